package acl

import (
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// linkFlags contains the flags that link a token or role to policies, roles, identities and templates.
type linkFlags struct {
	policyIDs, policyNames, roleIDs, roleNames []string
	services, nodes                            []string
	template                                   string
	vars                                       []string
}

// aclLinks holds the policies, roles, identities and templated policies linked to a token or role.
type aclLinks struct {
	policies  []*api.ACLLink
	roles     []*api.ACLLink
	services  []*api.ACLServiceIdentity
	nodes     []*api.ACLNodeIdentity
	templates []*api.ACLTemplatedPolicy
}

// addLinkFlags registers the link flags, each with prefix ("" or "append-").
func addLinkFlags(cmd *cobra.Command, prefix string, withRoles bool) *linkFlags {
	g := &linkFlags{}
	flags := cmd.Flags()
	flags.StringArrayVar(&g.policyIDs, prefix+"policy-id", nil, "`ID` of a policy to attach; can be repeated")
	flags.StringArrayVar(&g.policyNames, prefix+"policy-name", nil, "`NAME` of a policy to attach; can be repeated")
	if withRoles {
		flags.StringArrayVar(&g.roleIDs, prefix+"role-id", nil, "`ID` of a role to attach; can be repeated")
		flags.StringArrayVar(&g.roleNames, prefix+"role-name", nil, "`NAME` of a role to attach; can be repeated")
	}
	flags.StringArrayVar(&g.services, prefix+"service-identity", nil, "service identity to attach, as `SERVICE[:DC,...]`; can be repeated")
	flags.StringArrayVar(&g.nodes, prefix+"node-identity", nil, "node identity to attach, as `NODE:DC`; can be repeated")
	flags.StringVar(&g.template, prefix+"templated-policy", "", "`NAME` of a templated policy to attach; set its variables with -"+prefix+"var")
	flags.StringArrayVar(&g.vars, prefix+"var", nil, "templated policy variable, as `NAME:VALUE`")
	return g
}

func (g *linkFlags) parseLinks(cmd *cobra.Command) (l aclLinks, err error) {
	for _, id := range g.policyIDs {
		l.policies = append(l.policies, &api.ACLLink{ID: id})
	}
	for _, name := range g.policyNames {
		l.policies = append(l.policies, &api.ACLLink{Name: name})
	}
	for _, id := range g.roleIDs {
		l.roles = append(l.roles, &api.ACLLink{ID: id})
	}
	for _, name := range g.roleNames {
		l.roles = append(l.roles, &api.ACLLink{Name: name})
	}
	for _, text := range g.services {
		name, datacenters, found := strings.Cut(text, ":")
		s := &api.ACLServiceIdentity{ServiceName: name}
		if found {
			s.Datacenters = strings.Split(datacenters, ",")
		}
		l.services = append(l.services, s)
	}
	for _, text := range g.nodes {
		name, datacenter, found := strings.Cut(text, ":")
		if !found || datacenter == "" {
			return l, cli.Usagef(cmd, "node identity %q is missing the datacenter; for example, use %s:dc1", text, name)
		}
		l.nodes = append(l.nodes, &api.ACLNodeIdentity{NodeName: name, Datacenter: datacenter})
	}
	if len(g.vars) > 0 && g.template == "" {
		return l, cli.Usagef(cmd, "template variables require a templated policy")
	}
	if g.template != "" {
		t := &api.ACLTemplatedPolicy{TemplateName: g.template}
		if t.TemplateVariables, err = parseTemplateVariables(cmd, g.vars); err != nil {
			return l, err
		}
		l.templates = append(l.templates, t)
	}
	return l, nil
}

// parseTemplateVariables parses NAME:VALUE arguments. It returns nil if there are none.
func parseTemplateVariables(cmd *cobra.Command, args []string) (*api.ACLTemplatedPolicyVariables, error) {
	if len(args) == 0 {
		return nil, nil
	}
	v := &api.ACLTemplatedPolicyVariables{}
	for _, text := range args {
		name, value, _ := strings.Cut(text, ":")
		if !strings.EqualFold(name, "name") || value == "" {
			return nil, cli.Usagef(cmd, "invalid variable %q; expected name:VALUE", text)
		}
		v.Name = value
	}
	return v, nil
}

func (l *aclLinks) isEmpty() bool {
	return len(l.policies)+len(l.roles)+len(l.services)+len(l.nodes)+len(l.templates) == 0
}

func (l *aclLinks) writeText(w io.Writer) {
	links := func(title string, list []*api.ACLLink) {
		if len(list) > 0 {
			fmt.Fprintln(w, title+":")
			for _, x := range list {
				fmt.Fprintf(w, "   %s - %s\n", x.ID, x.Name)
			}
		}
	}
	links("Policies", l.policies)
	links("Roles", l.roles)
	if len(l.services) > 0 {
		fmt.Fprintln(w, "Service Identities:")
		for _, s := range l.services {
			where := "all"
			if len(s.Datacenters) > 0 {
				where = strings.Join(s.Datacenters, ", ")
			}
			fmt.Fprintf(w, "   %s (Datacenters: %s)\n", s.ServiceName, where)
		}
	}
	if len(l.nodes) > 0 {
		fmt.Fprintln(w, "Node Identities:")
		for _, n := range l.nodes {
			fmt.Fprintf(w, "   %s (Datacenter: %s)\n", n.NodeName, n.Datacenter)
		}
	}
	if len(l.templates) > 0 {
		fmt.Fprintln(w, "Templated Policies:")
		for _, t := range l.templates {
			variable := ""
			if t.TemplateVariables != nil && t.TemplateVariables.Name != "" {
				variable = " (Name: " + t.TemplateVariables.Name + ")"
			}
			fmt.Fprintf(w, "   %s%s\n", t.TemplateName, variable)
		}
	}
}

// writeLabeledValues writes aligned label and value pairs, skipping those with an empty label.
func writeLabeledValues(w io.Writer, pairs ...string) {
	const width = 18
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i] != "" {
			fmt.Fprintf(w, "%-*s%s\n", width, pairs[i]+":", pairs[i+1])
		}
	}
}

// labelIfSet returns label, or "" if value is empty, so that writeLabeledValues omits the field.
func labelIfSet(label, value string) string {
	if value == "" {
		return ""
	}
	return label
}
