package arch

import (
	"bufio"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Table contains the rows of layers.txt by package, relative to internal/; cmd/ctl keeps its name.
//
// Three rows are patterns for packages without their own row: NOUN for the rules of a noun,
// NOUN/NOUNapi for its edge, and cli/COMMAND for a command. A noun is a package x with an edge
// x/xapi.
type Table map[string]Row

const (
	nounPattern    = "NOUN"
	edgePattern    = "NOUN/NOUNapi"
	commandPattern = "cli/COMMAND"
)

// Complete adds a row for each package that has none and matches a pattern.
func (t Table) Complete(packages []string) {
	add := func(pkg, pattern, noun string) {
		if _, listed := t[pkg]; listed {
			return
		}
		row, ok := t[pattern]
		if !ok {
			return
		}
		row.Imports = slices.Clone(row.Imports)
		for i, imported := range row.Imports {
			if imported == nounPattern {
				row.Imports[i] = noun
			}
		}
		row.pattern = true
		t[pkg] = row
	}
	for _, pkg := range packages {
		dir, base := path.Split(pkg)
		switch dir = strings.TrimSuffix(dir, "/"); {
		case dir == "cli":
			add(pkg, commandPattern, "")
		case dir != "" && base == dir+"api":
			add(dir, nounPattern, dir)
			add(pkg, edgePattern, dir)
		}
	}
}

func isPattern(name string) bool {
	return name == nounPattern || name == edgePattern || name == commandPattern
}

// Row describes one package of a Table.
type Row struct {
	Layer   int
	Imports []string // packages it may import; "*" means every package of a lower layer, "x/*" those below x
	pattern bool     // the row was created from a pattern
}

// ParseTable reads lines of the form "layer package import...". Empty lines and lines that start
// with # are ignored. The imports must be in the table, on the same or a lower layer.
func ParseTable(r io.Reader) (Table, error) {
	t := Table{}
	err := lines(r, func(fields []string) error {
		layer, err := strconv.Atoi(fields[0])
		if err != nil || len(fields) < 2 {
			return fmt.Errorf("want: layer package import...; have %q", fields)
		}
		name := fields[1]
		if _, twice := t[name]; twice {
			return fmt.Errorf("%s is listed twice", name)
		}
		t[name] = Row{Layer: layer, Imports: fields[2:]}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return t, t.check()
}

func (t Table) check() error {
	for name, row := range t {
		for _, imported := range row.Imports {
			if strings.HasSuffix(imported, "*") {
				continue
			}
			other, ok := t[imported]
			switch {
			case !ok:
				return fmt.Errorf("%s may import %s, which is not in the table", name, imported)
			case other.Layer > row.Layer:
				return fmt.Errorf("%s on layer %d may import %s on layer %d: imports run downwards", name, row.Layer, imported, other.Layer)
			}
		}
	}
	return nil
}

// Allows returns the reason why pkg may not import other, or "" if it may. Both must be names as in
// the table.
func (t Table) Allows(pkg, other string) string {
	row, ok := t[pkg]
	if !ok {
		return fmt.Sprintf("%s is not in layers.txt: assign it to a layer", pkg)
	}
	to, ok := t[other]
	switch {
	case !ok:
		return fmt.Sprintf("%s imports %s, which is not in layers.txt: assign it to a layer", pkg, other)
	case slices.Contains(row.Imports, other):
		return ""
	case to.Layer > row.Layer:
		return fmt.Sprintf("%s (layer %d) imports %s (layer %d): imports run downwards; declare an interface where it is used instead", pkg, row.Layer, other, to.Layer)
	case slices.ContainsFunc(row.Imports, func(i string) bool { return strings.HasSuffix(i, "/*") && within(other, strings.TrimSuffix(i, "/*")) }):
		return ""
	case slices.Contains(row.Imports, "*") && to.Layer < row.Layer:
		return ""
	default:
		return fmt.Sprintf("%s imports %s, which its line in layers.txt does not name", pkg, other)
	}
}

// Library is an external library with the packages that may import it.
type Library struct {
	Prefix   string // beginning of the import path
	Packages []string
	Reason   string
}

// ParseLibraries reads lines of the form "prefix package... -- reason".
func ParseLibraries(r io.Reader) ([]Library, error) {
	var libraries []Library
	err := lines(r, func(fields []string) error {
		at := slices.Index(fields, "--")
		if at < 2 || at == len(fields)-1 {
			return fmt.Errorf("want: prefix package... -- reason; have %q", fields)
		}
		libraries = append(libraries, Library{fields[0], fields[1:at], strings.Join(fields[at+1:], " ")})
		return nil
	})
	return libraries, err
}

// Permitted returns the reason why pkg may not import the external path, or "" if it may. The
// longest matching prefix is used. A package name that ends in /... includes all packages below it,
// and * means every package.
func Permitted(libraries []Library, pkg, path string) string {
	var library Library
	for _, l := range libraries {
		if within(path, l.Prefix) && len(l.Prefix) > len(library.Prefix) {
			library = l
		}
	}
	if library.Prefix == "" {
		return fmt.Sprintf("%s imports %s, which is not in libraries.txt", pkg, path)
	}
	for _, p := range library.Packages {
		if p == "*" || p == pkg || strings.HasSuffix(p, "/...") && within(pkg, strings.TrimSuffix(p, "/...")) {
			return ""
		}
	}
	return fmt.Sprintf("%s imports %s: %s (allowed: %s)", pkg, path, library.Reason, strings.Join(library.Packages, ", "))
}

func within(path, prefix string) bool { return path == prefix || strings.HasPrefix(path, prefix+"/") }

// lines calls do with the fields of every line that is neither empty nor a comment.
func lines(r io.Reader, do func(fields []string) error) error {
	scanner := bufio.NewScanner(r)
	for n := 1; scanner.Scan(); n++ {
		fields := strings.Fields(scanner.Text())
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if err := do(fields); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
	return scanner.Err()
}
