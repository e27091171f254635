package acl

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// Template is a built-in policy with a variable for the name of a service, a node or a gateway.
type Template struct {
	TemplateName string
	// Schema is a JSON Schema of the variables; "" if there are none.
	Schema string
	// Template contains the rules, with {{.Name}} in place of the name.
	Template    string
	Description string
}

const (
	// nameSchema requires the variable Name.
	nameSchema   = `{"type":"object","properties":{"name":{"type":"string"}},"required":["name"]}`
	nameVariable = "{{.Name}}"
	readNodes    = "node_prefix \"\" {\n  policy = \"read\"\n}\n"
	readServices = "service_prefix \"\" {\n  policy = \"read\"\n}\n"
)

// templates contains the built-in templates by name.
var templates = []Template{
	{
		"builtin/api-gateway", nameSchema,
		"mesh = \"read\"\nservice \"{{.Name}}\" {\n  policy = \"write\"\n}\n" + readNodes + readServices,
		"Permissions for an API gateway",
	},
	{
		"builtin/dns", "",
		readNodes + "query_prefix \"\" {\n  policy = \"read\"\n}\n" + readServices,
		"Permissions for the DNS interface to discover all services",
	},
	{
		"builtin/node", nameSchema,
		"node \"{{.Name}}\" {\n  policy = \"write\"\n}\n" + readServices,
		"Permissions for a node's agent",
	},
	{
		"builtin/nomad-client", "",
		"agent_prefix \"\" {\n  policy = \"read\"\n}\nkey_prefix \"\" {\n  policy = \"read\"\n}\n" + readNodes + "service_prefix \"\" {\n  policy = \"write\"\n}\n",
		"Permissions for a Nomad client",
	},
	{
		"builtin/nomad-server", "",
		"acl = \"write\"\nagent_prefix \"\" {\n  policy = \"read\"\n}\n" + readNodes + "service_prefix \"\" {\n  policy = \"write\"\n}\n",
		"Permissions for a Nomad server",
	},
	{
		"builtin/service", nameSchema,
		"service \"{{.Name}}\" {\n  policy = \"write\"\n}\nservice \"{{.Name}}-sidecar-proxy\" {\n  policy = \"write\"\n}\n" + readNodes + readServices,
		"Permissions for a service instance and its sidecar proxy",
	},
}

// Templates returns the built-in templates, by name.
func Templates() []Template { return slices.Clone(templates) }

// FindTemplate returns the template with a name. It fails if there is none.
func FindTemplate(name string) (Template, error) {
	names := make([]string, 0, len(templates))
	for _, t := range templates {
		if t.TemplateName == name {
			return t, nil
		}
		names = append(names, t.TemplateName)
	}
	return Template{}, invalidf("no such ACL templated policy %q%s", name, suggest.Hint(name, names))
}

// renderRules returns the rules of the template with its variables. It fails if a variable is missing or superfluous.
func (p TemplatedPolicy) renderRules() (string, error) {
	t, err := FindTemplate(p.TemplateName)
	if err != nil {
		return "", err
	}
	name := ""
	if p.TemplateVariables != nil {
		name = p.TemplateVariables.Name
	}
	switch {
	case t.Schema == "" && name != "":
		return "", invalidf("%s does not accept variables; remove Name", p.TemplateName)
	case t.Schema != "" && name == "":
		return "", invalidf("%s requires the Name variable", p.TemplateName)
	case t.Schema != "" && !names.ValidIdentity(name):
		return "", invalidf("%s has an invalid name %q: only lowercase alphanumeric characters, '-' and '_' are allowed", p.TemplateName, name)
	}
	return strings.ReplaceAll(t.Template, nameVariable, name), nil
}

// renderRules returns the rules of a service identity.
func (s ServiceIdentity) renderRules() string {
	text, _ := TemplatedPolicy{TemplateName: "builtin/service", TemplateVariables: &TemplateVariables{Name: s.ServiceName}}.renderRules()
	return text
}

func (n NodeIdentity) renderRules() string {
	text, _ := TemplatedPolicy{TemplateName: "builtin/node", TemplateVariables: &TemplateVariables{Name: n.NodeName}}.renderRules()
	return text
}
