package acl

import (
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/consul/api"
)

// fieldWriter writes the labeled lines that describe an object. Scripts parse these lines, so labels and alignment
// match Consul's output.
type fieldWriter struct {
	w      io.Writer
	indent string
	width  int // of a label with its colon and padding
}

// Label widths.
const (
	defaultWidth    = 14
	authMethodWidth = 15
	tokenWidth      = 18
)

// startListItem writes the heading of an object in a list, and returns the writer for its fields.
func startListItem(w io.Writer, heading string) fieldWriter {
	fmt.Fprintf(w, "%s:\n", heading)
	return fieldWriter{w: w, indent: "   ", width: defaultWidth}
}

func (f fieldWriter) field(label string, value any) {
	fmt.Fprintf(f.w, "%s%-*s%v\n", f.indent, f.width, label+":", value)
}

func (f fieldWriter) fieldIfSet(label, value string) {
	if value != "" {
		f.field(label, value)
	}
}

func (f fieldWriter) indexes(created, modified uint64) {
	f.field("Create Index", created)
	f.field("Modify Index", modified)
}

func (f fieldWriter) hashAndIndexes(hash []byte, created, modified uint64) {
	f.field("Hash", fmt.Sprintf("%x", hash))
	f.indexes(created, modified)
}

// writeSection writes a title and the lines of each item below it, or nothing if there are no items.
func writeSection[T any](f fieldWriter, title string, items []T, format func(T) string) {
	if len(items) > 0 {
		fmt.Fprintf(f.w, "%s%s:\n", f.indent, title)
	}
	for _, item := range items {
		fmt.Fprintln(f.w, indentLines(f.indent+"   ", format(item)))
	}
}

func indentLines(indent, text string) string {
	return indent + strings.ReplaceAll(text, "\n", "\n"+indent)
}

func (f fieldWriter) links(l *aclLinks) {
	formatLink := func(l *api.ACLLink) string { return l.ID + " - " + l.Name }
	writeSection(f, "Policies", l.policies, formatLink)
	writeSection(f, "Roles", l.roles, formatLink)
	writeSection(f, "Service Identities", l.services, formatServiceIdentity)
	writeSection(f, "Node Identities", l.nodes, formatNodeIdentity)
	writeSection(f, "Templated Policies", l.templates, formatTemplatedPolicy)
}

func formatDatacenters(names []string) string {
	if len(names) == 0 {
		return "all"
	}
	return strings.Join(names, ", ")
}

func formatServiceIdentity(s *api.ACLServiceIdentity) string {
	return fmt.Sprintf("%s (Datacenters: %s)", s.ServiceName, formatDatacenters(s.Datacenters))
}

func formatNodeIdentity(n *api.ACLNodeIdentity) string {
	return fmt.Sprintf("%s (Datacenter: %s)", n.NodeName, n.Datacenter)
}

func formatTemplatedPolicy(t *api.ACLTemplatedPolicy) string {
	text := t.TemplateName
	if t.TemplateVariables != nil && t.TemplateVariables.Name != "" {
		text += "\n   Name: " + t.TemplateVariables.Name
	}
	return text + "\n   Datacenters: " + formatDatacenters(t.Datacenters)
}
