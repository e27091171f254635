package apply

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/linediff"
)

// difference describes an object that differs from its manifest.
type difference struct {
	Change     string // create, update or delete: what apply does
	Kind, Name string
	File       string          `json:",omitempty"` // with the line, unless it is a deletion
	Have       json.RawMessage `json:",omitempty"` // the spec in the cluster
	Want       json.RawMessage `json:",omitempty"` // the spec in the file
}

func toDifferences(changes []manifest.Change) []difference {
	list := make([]difference, 0, len(changes))
	for _, c := range changes {
		d := c.Document()
		row := difference{Change: c.Verb(), Kind: d.Kind, Name: d.Name, File: d.Position}
		if c.Have != nil {
			row.Have = redactedSpec(*c.Have, nil)
		}
		if c.Want != nil {
			row.Want = redactedSpec(*c.Want, c.Have)
		}
		list = append(list, row)
	}
	return list
}

// secretFieldPattern matches the fields with secrets in the canonical form of a spec. Quotes in values are escaped, so
// that a match is always a field. The keys of free-form maps keep the user's spelling, and a header can have a list of
// values.
var secretFieldPattern = lazyregexp.New(
	`(?i)"(?:Token|Private_?Key|Service_?Account_?JWT|OIDC_?Client_?Secret|JWKS|` + secretHeaders + `)":` +
		`(?:` + jsonStringPattern + `|\[(?:` + jsonStringPattern + `,?)+\])`)

const (
	jsonStringPattern = `"(?:[^"\\]|\\.)*"`
	secretHeaders     = `(?:Proxy-)?Authorization|(?:Set-)?Cookie|X-Api-Key|X-Consul-Token`
)

// A header match is an object without nested objects, with the header in Name and the value in another field.
var (
	// flatObjectPattern also matches strings, so that a brace in a string never starts an object.
	flatObjectPattern = lazyregexp.New(jsonStringPattern + `|\{(?:` + jsonStringPattern + `|[^{}"])*\}`)
	secretNamePattern = lazyregexp.New(`(?i)"Name":"(?:` + secretHeaders + `)"`)
	matchValuePattern = lazyregexp.New(`(?i)"(?:Exact|Prefix|Suffix|Contains|Regex|Value)":` + jsonStringPattern)
)

// redactedSpec returns a document's spec with its secrets redacted, for CI logs. If old is not nil, it marks the
// secrets that differ from old's.
func redactedSpec(d manifest.Document, old *manifest.Document) json.RawMessage {
	hideValue := func(field []byte) []byte {
		name, _, _ := bytes.Cut(field, []byte(":"))
		if old != nil && !bytes.Contains(old.Spec, field) {
			return append(slices.Clone(name), `:"(hidden, differs)"`...)
		}
		return append(slices.Clone(name), `:"(hidden)"`...)
	}
	spec := flatObjectPattern().ReplaceAllFunc(d.Spec, func(object []byte) []byte {
		if !secretNamePattern().Match(object) {
			return object
		}
		return matchValuePattern().ReplaceAllFunc(object, hideValue)
	})
	return secretFieldPattern().ReplaceAllFunc(spec, hideValue)
}

var changeSymbols = map[string]string{"create": "+", "update": "~", "delete": "-"}

var differenceView = cli.View[difference]{
	Name:  func(d difference) string { return d.Kind + "/" + d.Name },
	Empty: "No differences.",
	Line: func(w io.Writer, _ int, d difference) {
		at := ""
		if d.File != "" {
			at = " (" + d.File + ")"
		}
		fmt.Fprintf(w, "%s %s %s%s\n", changeSymbols[d.Change], d.Kind, d.Name, at)
		if d.Change != "delete" {
			_ = linediff.Write(w, "    ", specToYAML(d.Have), specToYAML(d.Want)) // write errors are kept by w, which is buffered
		}
	},
	Columns: []cli.Column[difference]{
		{Name: "Change", Value: func(d difference) string { return d.Change }, Tone: func(d difference) iostreams.Tone {
			return map[string]iostreams.Tone{"delete": iostreams.Bad, "create": iostreams.Good, "update": iostreams.Warn}[d.Change]
		}},
		{Name: "Kind", Value: func(d difference) string { return d.Kind }},
		{Name: "Name", Value: func(d difference) string { return d.Name }},
		{Name: "File", Wide: true, Value: func(d difference) string { return d.File }},
	},
}

// specToYAML returns the lines of a spec. A missing or empty spec has none.
func specToYAML(spec json.RawMessage) string {
	if len(spec) == 0 || string(spec) == "{}" {
		return ""
	}
	var b bytes.Buffer
	if err := iostreams.WriteYAML(&b, spec); err != nil {
		return string(spec)
	}
	return b.String()
}
