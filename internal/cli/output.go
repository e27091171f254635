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

// form is an output format of a command.
type form string

const (
	formPretty       form = "pretty" // the text of Consul's command, if it has one
	formTable        form = "table"
	formWide         form = "wide" // the table with all columns
	formJSON         form = "json"
	formYAML         form = "yaml"
	formJSONL        form = "jsonl" // one JSON object per line
	formName         form = "name"  // the name of each row, one per line
	formTemplate     form = "go-template"
	formTemplateFile form = "go-template-file"
	formJQ           form = "jq" // cannot be given: the result of --jq
)

// forms lists all formats in the order of the help.
func forms() []string {
	return []string{"pretty", "table", "wide", "json", "yaml", "jsonl", "name", "go-template=TEMPLATE", "go-template-file=FILE"}
}

// formatFlag is the name of the flag; -o is the same.
const formatFlag = "format"

// Output holds the flags --format, short -o, and --jq of a command, and the destination of its
// results. Every command with results has one. A View declares the rows, and Show, ShowDocument or
// a Sink writes them.
type Output struct {
	f        *Factory
	form     form
	text     string // as given
	template *template.Template
	filter   *Filter
}

// Output adds the flags --format and --jq to cmd and returns the writer of its results.
func (f *Factory) Output(cmd *cobra.Command) *Output {
	o := &Output{f: f, form: formPretty, text: string(formPretty)}
	cmd.Flags().VarP(o, formatFlag, "o", "output `FORMAT`: pretty, table, wide, json, yaml, jsonl, name or go-template=TEMPLATE")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(formatFlag, completeForms)
	o.filter = f.Filter(cmd, o.fits)
	return o
}

func completeForms(_ *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var names []cobra.Completion
	for _, f := range forms() {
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
	switch f := form(name); f {
	case formTemplate, formTemplateFile:
		return o.setTemplate(f, argument, s)
	case formPretty, formTable, formWide, formJSON, formYAML, formJSONL, formName:
		if !given {
			o.form, o.text = f, s
			return o.fits()
		}
	default: // not a format that can be given
	}
	return fmt.Errorf("must be one of: %s%s", strings.Join(forms(), ", "), suggest.Hint(name, forms()))
}

func (o *Output) setTemplate(f form, argument, text string) error {
	if argument == "" {
		return fmt.Errorf("requires a template: -o %s=TEMPLATE", f)
	}
	source := argument
	if f == formTemplateFile {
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
	o.form, o.text, o.template = formTemplate, text, t
	return o.fits()
}

// fits returns an error if -o and --jq conflict. It is called for either flag, in any order.
func (o *Output) fits() error {
	if !o.filter.On() || o.form == formPretty || o.form == formJSON || o.form == formJSONL {
		return nil
	}
	return fmt.Errorf("--%s filters JSON: it can be combined with -o json and -o jsonl, not with -o %s", jqFlag, o.form)
}

// shape returns the format of the results: the one given, or formJQ with --jq. With -o jsonl the
// expression is applied to each row separately.
func (o *Output) shape() form {
	if o.filter.On() && o.form != formJSONL {
		return formJQ
	}
	return o.form
}

// writeFiltered applies the expression of --jq to v and writes the results, indented if -o json was
// given.
func (o *Output) writeFiltered(w io.Writer, v any, indent string) error {
	if o.form != formJSON {
		indent = ""
	}
	return o.filter.Write(w, v, indent)
}

// JSON reports whether the output format is JSON. It is for commands whose output Show cannot
// write.
func (o *Output) JSON() bool { return o.shape() == formJSON }

// Pretty reports whether the output is the default text.
func (o *Output) Pretty() bool { return o.shape() == formPretty }

// Text reports whether the output is for people: text or a table.
func (o *Output) Text() bool {
	f := o.shape()
	return f == formPretty || f == formTable || f == formWide
}

// machine reports whether the output is for a program, so that errors are JSON, too.
func (o *Output) machine() bool {
	return o.form == formJSON || o.form == formJSONL || o.form == formYAML
}

// Column is one column of a table.
type Column[T any] struct {
	Name  string
	Wide  bool // only with -o wide
	Value func(T) string
	Tone  func(T) iostreams.Tone // nil for none
	// Fit shortens the column on a terminal, so that rows fit into its width. The formats for programs,
	// -o wide and pipes have the whole text. Only one column of a view may have it.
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
	// NoHeader omits the header in the pretty format.
	NoHeader bool
	// Document makes JSON the pretty format.
	Document bool
	// JSON returns the JSON value of a row; nil uses the row itself.
	JSON func(T) any
	// Indent is the indentation of JSON; empty means four spaces.
	Indent string
}

// WriteJSON writes v with the indentation all commands use.
func WriteJSON(w io.Writer, v any) error { return iostreams.WriteJSON(w, v, "    ") }

// Count returns n with the noun for it, such as "1 node" or "3 nodes".
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
