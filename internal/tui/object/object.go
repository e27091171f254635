// Package object exposes table rows to user-defined commands and columns: their kinds, their fields, and templates that
// refer to the fields.
package object

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Object is an object with its kind and its fields by name.
type Object struct {
	Kind string
	// Name is the name for display.
	Name string
	row  any
}

// Field is a field that templates can use for objects of a kind: {{.Node}}, or {{.Meta.KEY}} if
// Keyed is set.
type Field struct {
	Name, Doc string
	Keyed     bool
}

// Kinds returns the kinds of objects.
func Kinds() []string {
	return []string{"service", "instance", "node", "member", "check", "key", "server"}
}

// commonFields are available for all objects.
var commonFields = []Field{
	{"Context", "context name, if any", false},
	{"Datacenter", "datacenter shown in the dashboard", false},
	{"Agent", "address of the connected agent", false},
}

// FieldsForKind returns the fields of a kind; for "", the fields common to all objects.
func FieldsForKind(kind string) []Field {
	tag := Field{"Tag", "value of the tag KEY=value, or KEY if the tag has no value", true}
	meta := Field{"Meta", "metadata value", true}
	switch kind {
	case "service":
		return []Field{{"Service", "name", false}, {"Health", "worst status among its instances", false}, {"Kind", "service kind, for proxies and gateways", false},
			{"Instances", "number of instances", false}, {"Passing", "number of passing instances", false}, {"Warning", "number of instances in the warning state", false}, {"Critical", "number of critical instances", false},
			{"Tags", "comma-separated tags", false}, tag}
	case "instance":
		return []Field{{"Service", "service name", false}, {"ID", "instance ID", false}, {"Node", "node name", false}, {"NodeAddress", "node address", false},
			{"Address", "instance address, or the node address if unset", false}, {"Port", "port, or 0 if unset", false}, {"Health", "worst check status, or maintenance", false},
			{"Tags", "comma-separated tags", false}, tag, meta}
	case "node":
		return []Field{{"Node", "name", false}, {"ID", "ID", false}, {"Address", "address", false}, {"NodeDatacenter", "datacenter", false},
			{"Health", "worst check status, or maintenance", false}, {"Services", "number of service instances", false}, {"Reason", "maintenance reason", false}, meta}
	case "member":
		return []Field{{"Node", "name", false}, {"ID", "ID", false}, {"Address", "address", false}, {"Port", "gossip port", false}, {"State", "alive, leaving, left or failed", false},
			{"Type", "server or client", false}, {"Build", "version", false}, {"Protocol", "gossip protocol version", false}, {"NodeDatacenter", "datacenter", false},
			{"Tag", "tag value", true}}
	case "check":
		return []Field{{"Check", "name", false}, {"ID", "ID", false}, {"Node", "node name", false}, {"Service", "service name; empty for a node check", false},
			{"ServiceID", "service instance ID", false}, {"Status", "passing, warning or critical", false}, {"Output", "output", false}, {"Notes", "notes from the check definition", false},
			{"Type", "check type, such as http", false}, {"Interval", "interval", false}}
	case "key":
		return []Field{{"Key", "full key name; prefixes end with a slash", false}}
	case "server":
		return []Field{{"Node", "name", false}, {"ID", "ID", false}, {"Address", "Raft address", false}, {"Role", "leader, voter, non-voter or read replica", false}, {"Version", "version, if known", false}}
	}
	return commonFields
}

// FieldValue returns the value of a field, or of a key in it, or "" if it does not exist.
func (o Object) FieldValue(field, key string) string {
	switch r := o.row.(type) {
	case *source.Service:
		return serviceField(r, field, key)
	case *source.Instance:
		return instanceField(r, field, key)
	case *source.Node:
		return lookupPair(field, "Node", r.Name, "ID", r.ID, "Address", r.Address, "NodeDatacenter", r.Datacenter, "Health", r.Health(),
			"Services", strconv.Itoa(r.Services), "Reason", r.MaintenanceReason, "Meta", r.Meta[key])
	case *source.Member:
		kind := "client"
		if r.Server {
			kind = "server"
		}
		return lookupPair(field, "Node", r.Name, "ID", r.ID, "Address", r.Address, "Port", strconv.Itoa(r.Port), "State", r.State, "Type", kind,
			"Build", r.Build, "Protocol", r.Protocol, "NodeDatacenter", r.Datacenter, "Tag", r.Tags[key])
	case *source.Check:
		return lookupPair(field, "Check", cmp.Or(r.Name, r.ID), "ID", r.ID, "Node", r.Node, "Service", r.ServiceName, "ServiceID", r.ServiceID,
			"Status", r.Status, "Output", r.Output, "Notes", r.Notes, "Type", r.Type, "Interval", r.Interval)
	case *source.Peer:
		return lookupPair(field, "Node", r.Name, "ID", r.ID, "Address", r.Address, "Role", RaftRole(r), "Version", r.Version)
	case string:
		return lookupPair(field, "Key", r)
	}
	return ""
}

func serviceField(r *source.Service, field, tagKey string) string {
	return lookupPair(field, "Service", r.Name, "Health", r.Health(), "Kind", r.Kind, "Instances", strconv.Itoa(r.Instances), "Passing", strconv.Itoa(r.Passing),
		"Warning", strconv.Itoa(r.Warning), "Critical", strconv.Itoa(r.Critical), "Tags", strings.Join(r.Tags, ","), "Tag", tagValue(r.Tags, tagKey))
}

func instanceField(r *source.Instance, field, tagOrMetaKey string) string {
	return lookupPair(field, "Service", r.Service, "ID", r.ID, "Node", r.Node, "NodeAddress", r.NodeAddress, "Address", r.Address, "Port", strconv.Itoa(r.Port),
		"Health", r.Health, "Tags", strings.Join(r.Tags, ","), "Tag", tagValue(r.Tags, tagOrMetaKey), "Meta", r.Meta[tagOrMetaKey])
}

// lookupPair returns the value for a name from alternating names and values.
func lookupPair(name string, namesAndValues ...string) string {
	for i := 0; i < len(namesAndValues); i += 2 {
		if namesAndValues[i] == name {
			return namesAndValues[i+1]
		}
	}
	return ""
}

// tagValue returns the value of a tag: v2 for the key version and the tag version=v2. For a tag
// without a value it returns the tag.
func tagValue(tags []string, key string) string {
	for _, t := range tags {
		if name, value, ok := strings.Cut(t, "="); name == key {
			if !ok {
				return t
			}
			return value
		}
	}
	return ""
}

// FromKey returns the object for a key or a prefix.
func FromKey(key string) Object { return Object{"key", key, key} }

// RaftRole returns the role of a server in the Raft configuration.
func RaftRole(p *source.Peer) string {
	switch {
	case p.Leader:
		return "leader"
	case p.ReadReplica:
		return "read replica"
	case p.Voter:
		return "voter"
	}
	return "non-voter"
}

// FromRow returns the object for a table row. A row that wraps another one exposes it with a Row method.
func FromRow(row any) (Object, bool) {
	switch r := row.(type) {
	case interface{ Row() any }:
		return FromRow(r.Row())
	case *source.Service:
		return Object{"service", r.Name, r}, true
	case *source.Instance:
		return Object{"instance", r.ID + " on " + r.Node, r}, true
	case *source.Node:
		return Object{"node", r.Name, r}, true
	case *source.Member:
		return Object{"member", r.Name, r}, true
	case *source.Check:
		return Object{"check", cmp.Or(r.Name, r.ID) + " on " + r.Node, r}, true
	case *source.Peer:
		return Object{"server", r.Name, r}, true
	}
	return Object{}, false
}

// Template is a text with fields, such as {{.Node}}:{{.Port}}.
type Template struct {
	text     string
	segments []segment
}

// segment is literal text, or a field with its key.
type segment struct{ text, field, key string }

// ParseTemplate parses a template for objects of all given kinds, or of any kind if there are none.
// If a field does not exist, the error contains the available ones.
func ParseTemplate(text string, kinds []string) (Template, error) {
	t := Template{text: text}
	rest := text
	for rest != "" {
		before, after, found := strings.Cut(rest, "{{")
		if before != "" {
			t.segments = append(t.segments, segment{text: before})
		}
		if !found {
			break
		}
		inside, more, closed := strings.Cut(after, "}}")
		name, dotted := strings.CutPrefix(strings.TrimSpace(inside), ".")
		if !closed || !dotted {
			return t, fmt.Errorf("%q: invalid template field; use the form {{.Name}}", text)
		}
		field, key, _ := strings.Cut(name, ".")
		if err := validateField(field, key, kinds); err != nil {
			return t, fmt.Errorf("%q: %w", text, err)
		}
		t.segments = append(t.segments, segment{field: field, key: key})
		rest = more
	}
	return t, nil
}

// validateField returns an error unless all the kinds have the field.
func validateField(field, key string, kinds []string) error {
	check := func(kind string) error {
		all := append(slices.Clone(FieldsForKind(kind)), commonFields...)
		if kind == "" {
			all = commonFields
		}
		i := slices.IndexFunc(all, func(f Field) bool { return f.Name == field })
		switch {
		case i < 0:
			var names []string
			for _, f := range all {
				names = append(names, f.Name)
			}
			return fmt.Errorf("%s has no field %q: use %s", cmp.Or(kind, "this template"), field, strings.Join(names, ", "))
		case all[i].Keyed && key == "":
			return fmt.Errorf("missing key: use {{.%s.KEY}}", field)
		case !all[i].Keyed && key != "":
			return fmt.Errorf("{{.%s}} does not accept a key", field)
		}
		return nil
	}
	if len(kinds) == 0 {
		return check("")
	}
	for _, k := range kinds {
		if err := check(k); err != nil {
			return err
		}
	}
	return nil
}

// String returns the template's text.
func (t Template) String() string { return t.text }

// IsLiteral reports whether the template has no fields.
func (t Template) IsLiteral() bool {
	return !slices.ContainsFunc(t.segments, func(p segment) bool { return p.field != "" })
}

// StartsWithField reports whether the template begins with a field.
func (t Template) StartsWithField() bool { return len(t.segments) > 0 && t.segments[0].field != "" }

// FirstCommonField returns the first field that is available for all objects, or "".
func (t Template) FirstCommonField() string {
	for _, f := range commonFields {
		if slices.ContainsFunc(t.segments, func(p segment) bool { return p.field == f.Name }) {
			return f.Name
		}
	}
	return ""
}

// Expand returns the text for an object. values returns the common fields.
func (t Template) Expand(o Object, values func(field string) (string, bool)) string {
	var b strings.Builder
	for _, p := range t.segments {
		b.WriteString(p.text)
		if p.field == "" {
			continue
		}
		if values != nil {
			if v, ok := values(p.field); ok {
				b.WriteString(v)
				continue
			}
		}
		b.WriteString(o.FieldValue(p.field, p.key))
	}
	return b.String()
}

// Environment returns an object's unkeyed fields as environment variables with a prefix. ServiceID becomes SERVICE_ID.
func (o Object) Environment(prefix string) []string {
	var out []string
	for _, f := range FieldsForKind(o.Kind) {
		if o.Kind != "" && !f.Keyed {
			out = append(out, prefix+toEnvName(f.Name)+"="+strings.ReplaceAll(o.FieldValue(f.Name, ""), "\x00", ""))
		}
	}
	return out
}

// toEnvName converts a field name to UPPER_SNAKE_CASE.
func toEnvName(name string) string {
	var b strings.Builder
	for i, r := range name {
		if i > 0 && r >= 'A' && r <= 'Z' && name[i-1] >= 'a' && name[i-1] <= 'z' {
			b.WriteByte('_')
		}
		b.WriteString(strings.ToUpper(string(r)))
	}
	return b.String()
}
