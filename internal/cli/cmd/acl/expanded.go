package acl

import (
	"fmt"
	"io"
	"slices"
	"strings"

	ctlapi "github.com/ctl-sh/ctl/internal/api"
	"github.com/hashicorp/consul/api"
)

// expandedTokenWriter writes a token with the rules of everything that it links to, in the layout of Consul's
// `acl token read -expanded`.
type expandedTokenWriter struct {
	w     io.Writer
	token *api.ACLTokenExpanded
}

func (e expandedTokenWriter) write(use *ctlapi.TokenUse, showMeta bool) {
	writeTokenFields(e.w, &e.token.ACLToken, use, showMeta)
	e.writeLinks(0, tokenLinks(&e.token.ACLToken))
	if len(e.token.ExpandedRoles) > 0 {
		e.printf(0, "Roles:")
	}
	for _, r := range e.token.ExpandedRoles {
		e.printf(1, "Role Name: %s\n\tID: %s\n\tDescription: %s", r.Name, r.ID, r.Description)
		e.writeLinks(2, roleLinks(&r))
	}
	e.printf(0, `=== End of Authorizer Layer 0: Token ===
=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===
Description: Settings of the agent that handled this request, which can differ on other agents
Resolved By Agent: %q

Default Policy: %s
	Description: Applies when no rule matches (acl.default_policy)

Down Policy: %s
	Description: Applies when the token cannot be read from the servers (acl.down_policy)

`, e.token.ResolvedByAgent, e.token.AgentACLDefaultPolicy, e.token.AgentACLDownPolicy)
}

// printf writes lines that are indented by depth tabs.
func (e expandedTokenWriter) printf(depth int, format string, args ...any) {
	fmt.Fprintln(e.w, indentLines(strings.Repeat("\t", depth), fmt.Sprintf(format, args...)))
}

// writeLinks writes the policies, identities and templated policies of a token or role.
func (e expandedTokenWriter) writeLinks(depth int, l *aclLinks) {
	title := func(text string, items int) {
		if items > 0 {
			e.printf(depth, "%s:", text)
		}
	}
	title("Policies", len(l.policies))
	for _, link := range l.policies {
		e.printf(depth+1, "Policy Name: %s\n\tID: %s", link.Name, link.ID)
		e.writePolicy(depth+2, func(p api.ACLPolicy) bool { return p.ID == link.ID })
	}
	title("Service Identities", len(l.services))
	for _, s := range l.services {
		e.printf(depth+1, "Name: %s", formatServiceIdentity(s))
		e.writePolicy(depth+2, isSyntheticPolicy("service identity", s.ServiceName, s.ServiceName))
	}
	title("Node Identities", len(l.nodes))
	for _, n := range l.nodes {
		e.printf(depth+1, "Name: %s", formatNodeIdentity(n))
		e.writePolicy(depth+2, isSyntheticPolicy("node identity", n.NodeName, n.NodeName))
	}
	title("Templated Policies", len(l.templates))
	for _, t := range l.templates {
		e.printf(depth+1, "%s", strings.ReplaceAll(formatTemplatedPolicy(t), "\n   ", "\n\t"))
		variable := ""
		if t.TemplateVariables != nil {
			variable = t.TemplateVariables.Name
		}
		e.writePolicy(depth+2, isSyntheticPolicy("templated policy", t.TemplateName, variable))
	}
}

// isSyntheticPolicy returns a function that matches the policy generated for an identity or template whose rules apply
// to subject. Servers identify these policies only by their description.
func isSyntheticPolicy(kind, name, subject string) func(api.ACLPolicy) bool {
	return func(p api.ACLPolicy) bool {
		return p.Name == "synthetic-policy-"+p.ID && p.Description == fmt.Sprintf("synthetic policy for %s %q", kind, name) &&
			(subject == "" || strings.Contains(p.Rules, `"`+subject+`"`))
	}
}

// writePolicy writes the description and rules of the first policy that matches, followed by an empty line.
func (e expandedTokenWriter) writePolicy(depth int, match func(api.ACLPolicy) bool) {
	if i := slices.IndexFunc(e.token.ExpandedPolicies, match); i >= 0 {
		p := e.token.ExpandedPolicies[i]
		if strings.HasPrefix(p.Name, "synthetic-policy-") {
			p.Rules = strings.TrimSpace(p.Rules)
		}
		e.printf(depth, "Description: %s\nRules:", p.Description)
		e.printf(depth+1, "%s", p.Rules)
	}
	fmt.Fprintln(e.w)
}
