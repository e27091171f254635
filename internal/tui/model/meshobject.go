package model

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// meshObjectJSON is an intention or a config entry in an API response.
type meshObjectJSON struct {
	Kind, Name                              string
	SourceName, SourcePeer, DestinationName string
	Action, Description                     string
	Permissions                             []json.RawMessage
	Precedence                              int

	raw json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *meshObjectJSON) UnmarshalJSON(text []byte) error {
	type plain meshObjectJSON
	o.raw = bytes.Clone(text)
	return json.Unmarshal(text, (*plain)(o))
}

// Config entry kinds that need special handling.
const (
	kindServiceIntentions = "service-intentions" // contains intentions, which are read separately
	kindMesh              = "mesh"               // its entry has no name
	kindInlineCertificate = "inline-certificate" // contains a private key
)

// toMeshRows converts a response for display.
func toMeshRows(objects []meshObjectJSON) []*source.MeshObject {
	all := make([]*source.MeshObject, 0, len(objects))
	for i := range objects {
		switch o := &objects[i]; {
		case o.DestinationName != "":
			all = append(all, o.toIntentionRow())
		case o.Kind != kindServiceIntentions:
			all = append(all, o.toConfigEntryRow())
		}
	}
	return all
}

func (o *meshObjectJSON) toIntentionRow() *source.MeshObject {
	i := &source.Intention{Source: o.SourceName, Destination: o.DestinationName, Peer: o.SourcePeer, Action: o.Action, Permissions: len(o.Permissions), Precedence: o.Precedence}
	if i.Permissions > 0 {
		i.Action = ""
	}
	name := i.Source + " => " + i.Destination
	if i.Peer != "" {
		name = i.Peer + "/" + name
	}
	return &source.MeshObject{Kind: source.KindIntention, Name: name, Summary: o.Description, Intention: i, Text: o.raw}
}

// maxEntrySummaryLen is in bytes.
const maxEntrySummaryLen = 200

func (o *meshObjectJSON) toConfigEntryRow() *source.MeshObject {
	if o.Kind == kindMesh {
		o.Name = kindMesh
	}
	var settings []string
	length := 0
	text, _ := jsonutil.EditMembers(o.raw, func(name string, value json.RawMessage) json.RawMessage { // already parsed, so valid
		switch name {
		case "Hash": // of no use to the operator
			return nil
		case "PrivateKey":
			if o.Kind == kindInlineCertificate {
				value = json.RawMessage(`"(hidden)"`)
			}
		case "Splits":
			settings = append(settings, formatServiceSplits(o.Name, value)...)
		case "Kind", "Name", "Partition", "Namespace", "CreateIndex", "ModifyIndex":
		default:
			settings = appendSettingSummary(settings, name, value, &length)
		}
		return value
	})
	return &source.MeshObject{Kind: o.Kind, Name: o.Name, Summary: strings.Join(settings, ", "), Text: text}
}

// formatServiceSplits formats each split like "90% web".
func formatServiceSplits(service string, splits json.RawMessage) (all []string) {
	var list []struct {
		Weight                 float64
		Service, ServiceSubset string
	}
	_ = json.Unmarshal(splits, &list) // an unknown format gives no summary; the full entry is shown beside it
	for _, s := range list {
		text := strconv.FormatFloat(s.Weight, 'f', -1, 64) + "% " + cmp.Or(s.Service, service)
		if s.ServiceSubset != "" {
			text += " (" + s.ServiceSubset + ")"
		}
		all = append(all, text)
	}
	return all
}

// appendSettingSummary appends the name and value of each setting that is set; for lists, it appends their length.
// totalLen tracks the size of the summary.
func appendSettingSummary(settings []string, name string, value json.RawMessage, totalLen *int) []string {
	text := string(value)
	switch {
	case text == "null" || text == `""` || text == "0" || text == "false" || *totalLen > maxEntrySummaryLen:
		return settings
	case text[0] == '{':
		_ = jsonutil.EachMember(value, func(member string, value json.RawMessage) { // part of a valid object
			settings = appendSettingSummary(settings, name+"."+member, value, totalLen)
		})
		return settings
	case text[0] == '[':
		var list []json.RawMessage
		if json.Unmarshal(value, &list) != nil || len(list) == 0 {
			return settings
		}
		text = strconv.Itoa(len(list))
	case text[0] == '"':
		_ = json.Unmarshal(value, &text) // part of a valid object
	}
	*totalLen += len(name) + len(text)
	return append(settings, name+" "+text)
}
