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

// difference is an object that is not as the files describe it.
type difference struct {
	Change     string // create, update or delete: what apply does
	Kind, Name string
	File       string          `json:",omitempty"` // with the line, unless it is a deletion
	Have       json.RawMessage `json:",omitempty"` // the spec in the cluster
	Want       json.RawMessage `json:",omitempty"` // the spec in the file
}

func differencesOf(changes []manifest.Change) []difference {
	list := make([]difference, 0, len(changes))
	for _, c := range changes {
		d := c.Document()
		row := difference{Change: c.Verb(), Kind: d.Kind, Name: d.Name, File: d.At}
		if c.Have != nil {
			row.Have = hideSecrets(*c.Have, nil)
		}
		if c.Want != nil {
			row.Want = hideSecrets(*c.Want, c.Have)
		}
		list = append(list, row)
	}
	return list
}

// secrets matches the fields with secrets in the canonical form of a spec. Quotes in values are escaped, so that a match is
// always a field.
var secrets = lazyregexp.New(`"(?:Token|PrivateKey|ServiceAccountJWT|OIDCClientSecret)":"(?:[^"\\]|\\.)*"`)

// hideSecrets returns the spec of a document without its secrets, for logs of pipelines. It marks those that differ from the
// secrets of old, unless that is nil.
func hideSecrets(d manifest.Document, old *manifest.Document) json.RawMessage {
	switch d.Kind {
	case manifest.KindPreparedQuery, manifest.KindAuthMethod, entryCertificate:
	default:
		return d.Spec
	}
	return secrets().ReplaceAllFunc(d.Spec, func(field []byte) []byte {
		name, _, _ := bytes.Cut(field, []byte(":"))
		if old != nil && !bytes.Contains(old.Spec, field) {
			return append(slices.Clone(name), `:"(hidden, differs)"`...)
		}
		return append(slices.Clone(name), `:"(hidden)"`...)
	})
}

// entryCertificate is the kind of the configuration entry that contains a private key.
const entryCertificate = "inline-certificate"

var marks = map[string]string{"create": "+", "update": "~", "delete": "-"}

var differences = cli.View[difference]{
	Name:  func(d difference) string { return d.Kind + "/" + d.Name },
	Empty: "No difference.",
	Line: func(w io.Writer, _ int, d difference) {
		at := ""
		if d.File != "" {
			at = " (" + d.File + ")"
		}
		fmt.Fprintf(w, "%s %s %s%s\n", marks[d.Change], d.Kind, d.Name, at)
		if d.Change == "update" {
			_ = linediff.Write(w, "    ", lines(d.Have), lines(d.Want)) // write errors are kept by w, which is buffered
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

// lines returns a spec as YAML.
func lines(spec json.RawMessage) string {
	var b bytes.Buffer
	if err := iostreams.WriteYAML(&b, spec); err != nil {
		return string(spec)
	}
	return b.String()
}
