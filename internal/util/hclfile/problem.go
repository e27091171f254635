// Package hclfile reads configuration files: it finds them in directories, parses HCL and JSON to
// values with their positions, and collects the problems and warnings about these values.
//
// It does not know which keys exist; package schema checks them. Every value keeps its position, so
// that a problem found later can name file, line and column.
package hclfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Origin is the location of a setting: a file with line and column (1-based), or a flag, whose line is 0. The zero
// Origin is a default.
type Origin struct {
	Source    string
	Line, Col int
}

// String returns file:line:column, the flag, or nothing.
func (o Origin) String() string {
	if o.Line == 0 {
		return o.Source
	}
	return fmt.Sprintf("%s:%d:%d", o.Source, o.Line, o.Col)
}

// Problem is an error in a configuration.
type Problem struct {
	Where Origin // zero if there is no single location
	Key   string // path with dots; empty if the whole file is affected
	What  string // description, with the invalid value
	Do    string // how to correct it
	// Option continues Do with an alternative that needs the -config-format flag, or is "".
	Option string
	// Here is true if the configuration may be valid, but this host lacks the address or name that it requires.
	Here bool
}

// String returns the problem as one line: location, key, description and fix.
func (p Problem) String() string {
	var b strings.Builder
	for _, part := range []string{p.Where.String(), p.Key} {
		if part != "" {
			b.WriteString(part + ": ")
		}
	}
	b.WriteString(p.What)
	if p.Do != "" {
		b.WriteString("; " + p.Do)
	}
	if p.Option != "" {
		b.WriteString(" " + p.Option)
	}
	return b.String()
}

// Problems is the error type for configurations: all problems, in source order. As an error it is never empty.
type Problems []Problem

// Error lists the problems, one per line if there are several.
func (p Problems) Error() string {
	if len(p) == 1 {
		return p[0].String()
	}
	lines := make([]string, 0, len(p)+1)
	lines = append(lines, fmt.Sprintf("%d problems in the configuration:", len(p)))
	for _, x := range p {
		lines = append(lines, "  * "+x.String())
	}
	return strings.Join(lines, "\n")
}

// WithoutFormatFlagHint returns err without advice to use -config-format, for commands that do not have this flag.
func WithoutFormatFlagHint(err error) error {
	problems, ok := errors.AsType[Problems](err)
	if !ok {
		return err
	}
	problems = slices.Clone(problems)
	for i := range problems {
		problems[i].Option = ""
	}
	return problems
}

// Warning is information for the operator that does not prevent the agent from starting.
type Warning struct {
	Where Origin
	Key   string
	Text  string
}

// String returns the warning as one line: location, key, text.
func (w Warning) String() string { return Problem{Where: w.Where, Key: w.Key, What: w.Text}.String() }
