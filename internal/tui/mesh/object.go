package mesh

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// object is an intention or a configuration entry in a response.
type object struct {
	Kind, Name                              string
	SourceName, SourcePeer, DestinationName string
	Action, Description                     string
	Permissions                             []json.RawMessage
	Precedence                              int

	text json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *object) UnmarshalJSON(text []byte) error {
	type plain object
	o.text = bytes.Clone(text)
	return json.Unmarshal(text, (*plain)(o))
}

// The kinds of configuration entries with special rules.
const (
	kindIntentions  = "service-intentions" // contains intentions, which are read as such
	kindMesh        = "mesh"               // its entry has no name
	kindCertificate = "inline-certificate" // contains a private key
)

// rows converts a response for display.
func rows(objects []object) []*source.MeshObject {
	all := make([]*source.MeshObject, 0, len(objects))
	for i := range objects {
		switch o := &objects[i]; {
		case o.DestinationName != "":
			all = append(all, o.intention())
		case o.Kind != kindIntentions:
			all = append(all, o.entry())
		}
	}
	return all
}

func (o *object) intention() *source.MeshObject {
	i := &source.Intention{Source: o.SourceName, Destination: o.DestinationName, Peer: o.SourcePeer, Action: o.Action, Permissions: len(o.Permissions), Precedence: o.Precedence}
	if i.Permissions > 0 {
		i.Action = ""
	}
	name := i.Source + " => " + i.Destination
	if i.Peer != "" {
		name = i.Peer + "/" + name
	}
	return &source.MeshObject{Kind: source.KindIntention, Name: name, Summary: o.Description, Intention: i, Text: o.text}
}

// maxSummary limits the length of a summary, in bytes.
const maxSummary = 200

func (o *object) entry() *source.MeshObject {
	if o.Kind == kindMesh {
		o.Name = kindMesh
	}
	var settings []string
	length := 0
	text, _ := jsonutil.EditMembers(o.text, func(name string, value json.RawMessage) json.RawMessage { // is a part of a valid response
		switch name {
		case "Hash": // of no use to readers
			return nil
		case "PrivateKey":
			if o.Kind == kindCertificate {
				value = json.RawMessage(`"(hidden)"`)
			}
		case "Splits":
			settings = append(settings, shares(o.Name, value)...)
		case "Kind", "Name", "Partition", "Namespace", "CreateIndex", "ModifyIndex":
		default:
			settings = summarize(settings, name, value, &length)
		}
		return value
	})
	return &source.MeshObject{Kind: o.Kind, Name: o.Name, Summary: strings.Join(settings, ", "), Text: text}
}

// shares returns the splits of a service in the form "90% web".
func shares(service string, splits json.RawMessage) (all []string) {
	var list []struct {
		Weight                 float64
		Service, ServiceSubset string
	}
	_ = json.Unmarshal(splits, &list) // a newer form shows nothing here; the whole entry is beside it
	for _, s := range list {
		text := strconv.FormatFloat(s.Weight, 'f', -1, 64) + "% " + cmp.Or(s.Service, service)
		if s.ServiceSubset != "" {
			text += " (" + s.ServiceSubset + ")"
		}
		all = append(all, text)
	}
	return all
}

// summarize adds the values that are set, with their names, and the lengths of lists. length is that of the result.
func summarize(all []string, name string, value json.RawMessage, length *int) []string {
	text := string(value)
	switch {
	case text == "null" || text == `""` || text == "0" || text == "false" || *length > maxSummary:
		return all
	case text[0] == '{':
		_ = jsonutil.EachMember(value, func(member string, value json.RawMessage) { // part of a valid object
			all = summarize(all, name+"."+member, value, length)
		})
		return all
	case text[0] == '[':
		var list []json.RawMessage
		if json.Unmarshal(value, &list) != nil || len(list) == 0 {
			return all
		}
		text = strconv.Itoa(len(list))
	case text[0] == '"':
		_ = json.Unmarshal(value, &text) // part of a valid object
	}
	*length += len(name) + len(text)
	return append(all, name+" "+text)
}
