package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"text/template"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/cobra"
)

type outputFormat string

const (
	formatPretty       outputFormat = "pretty" // the text of Consul's command, if it has one
	formatTable        outputFormat = "table"
	formatWide         outputFormat = "wide" // the table with all columns
	formatJSON         outputFormat = "json"
	formatYAML         outputFormat = "yaml"
	formatJSONL        outputFormat = "jsonl" // one JSON object per line
	formatName         outputFormat = "name"  // the name of each row, one per line
	formatTemplate     outputFormat = "go-template"
	formatTemplateFile outputFormat = "go-template-file"
	formatJQ           outputFormat = "jq" // not selectable; implied by --jq
)

// formatNames lists all formats in the order of the help.
func formatNames() []string {
	return []string{"pretty", "table", "wide", "json", "yaml", "jsonl", "name", "go-template=TEMPLATE", "go-template-file=FILE"}
}

// formatFlag is the name of the flag; -o is the same.
const formatFlag = "format"

// Output holds a command's --format (-o) and --jq flags and the destination of its results. Every command with results
// has one. A View declares the rows, and Show, ShowDocument or a Sink writes them.
type Output struct {
	f        *Factory
	format   outputFormat
	text     string // as given
	template *template.Template
	filter   *Filter
}

// Output adds the flags --format and --jq to cmd and returns the writer of its results.
func (f *Factory) Output(cmd *cobra.Command) *Output {
	o := &Output{f: f, format: formatPretty, text: string(formatPretty)}
	cmd.Flags().VarP(o, formatFlag, "o", "output `FORMAT`: pretty, table, wide, json, yaml, jsonl, name or go-template=TEMPLATE")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(formatFlag, completeFormats)
	o.filter = f.Filter(cmd, o.checkJQConflict)
	return o
}

func completeFormats(_ *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var names []cobra.Completion
	for _, f := range formatNames() {
		name, _, argument := strings.Cut(f, "=")
		if argument {
			name += "="
		}
		names = append(names, name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// String implements pflag.Value.
func (o *Output) String() string { return o.text }

// Type implements pflag.Value.
func (o *Output) Type() string { return "string" }

// Set implements pflag.Value. It reads and parses a template, so that an invalid one is rejected
// before any request is sent.
func (o *Output) Set(s string) error {
	name, argument, given := strings.Cut(s, "=")
	switch f := outputFormat(name); f {
	case formatTemplate, formatTemplateFile:
		return o.parseTemplateFlag(f, argument, s)
	case formatPretty, formatTable, formatWide, formatJSON, formatYAML, formatJSONL, formatName:
		if !given {
			o.format, o.text = f, s
			return o.checkJQConflict()
		}
	default: // not a selectable format
	}
	return fmt.Errorf("must be one of: %s%s", strings.Join(formatNames(), ", "), suggest.Hint(name, formatNames()))
}

func (o *Output) parseTemplateFlag(f outputFormat, argument, rawFlagValue string) error {
	if argument == "" {
		return fmt.Errorf("requires a template: -o %s=TEMPLATE", f)
	}
	source := argument
	if f == formatTemplateFile {
		data, err := os.ReadFile(argument)
		if err != nil {
			return fmt.Errorf("read template: %w", err)
		}
		source = string(data)
	}
	t, err := template.New("-o").Funcs(templateFuncs()).Parse(source)
	if err != nil {
		return fmt.Errorf("parse template: %w", err)
	}
	o.format, o.text, o.template = formatTemplate, rawFlagValue, t
	return o.checkJQConflict()
}

// checkJQConflict returns an error if -o and --jq conflict. It is called for either flag, in any order.
func (o *Output) checkJQConflict() error {
	if !o.filter.Enabled() || o.format == formatPretty || o.format == formatJSON || o.format == formatJSONL {
		return nil
	}
	return fmt.Errorf("--%s can only be combined with -o json or -o jsonl, not with -o %s", jqFlag, o.format)
}

// effectiveFormat returns the format of the results: the one given, or formatJQ with --jq. With -o jsonl the
// expression is applied to each row separately.
func (o *Output) effectiveFormat() outputFormat {
	if o.filter.Enabled() && o.format != formatJSONL {
		return formatJQ
	}
	return o.format
}

// writeThroughJQ applies the expression of --jq to v and writes the results, indented if -o json was
// given.
func (o *Output) writeThroughJQ(w io.Writer, v any, indent string) error {
	if o.format != formatJSON {
		indent = ""
	}
	return o.filter.Write(w, v, indent)
}

// IsJSON reports whether the output format is JSON. It is for commands whose output Show cannot
// write.
func (o *Output) IsJSON() bool { return o.effectiveFormat() == formatJSON }

// IsPretty reports whether the output is the default text.
func (o *Output) IsPretty() bool { return o.effectiveFormat() == formatPretty }

// IsText reports whether the output is human-readable: text or a table.
func (o *Output) IsText() bool {
	f := o.effectiveFormat()
	return f == formatPretty || f == formatTable || f == formatWide
}

// isMachineReadable reports whether the output is JSON or YAML, in which case errors are JSON too.
func (o *Output) isMachineReadable() bool {
	return o.format == formatJSON || o.format == formatJSONL || o.format == formatYAML
}

// Column is one column of a table.
type Column[T any] struct {
	Name  string
	Wide  bool // only with -o wide
	Value func(T) string
	Tone  func(T) iostreams.Tone // nil for none
	// Fit truncates the column on a terminal so that rows fit its width. Machine-readable formats, -o wide and pipes
	// get the full text. At most one column of a view may set it.
	Fit bool
}

// View declares how a listing is shown, in every format.
type View[T any] struct {
	Columns []Column[T]
	// Name returns the name of a row, for -o name; nil uses the first column.
	Name func(T) string
	// Line writes row number i, counted from 0, as text. If it is nil, the pretty format is the
	// table. Write errors are kept by w, which is buffered.
	Line func(w io.Writer, i int, row T)
	// Empty is printed in the pretty format if there are no rows.
	Empty string
	// EmptyOnStderr prints Empty to stderr, for lists that scripts read line by line.
	EmptyOnStderr bool
	// NoHeader omits the header in the pretty format.
	NoHeader bool
	// Document makes JSON the pretty format.
	Document bool
	// JSON returns the JSON value of a row; nil uses the row itself.
	JSON func(T) any
	// Indent is the indentation of JSON; empty means four spaces. Documents can also use NoIndent.
	Indent string
}

// NoIndent is the value of View.Indent that writes a JSON document on one line.
const NoIndent = "none"

// WriteJSON writes v with the indentation all commands use.
func WriteJSON(w io.Writer, v any) error { return iostreams.WriteJSON(w, v, "    ") }

// Pluralize returns n followed by singular or plural, such as "1 node" or "3 nodes".
func Pluralize(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, plural)
}
