package acl

import (
	"slices"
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
		if strings.Contains(datacenters, ":") {
			return l, cli.Usagef(cmd, "invalid service identity %q; expected SERVICE or SERVICE:DC,...", text)
		}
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
		if strings.Contains(datacenter, ":") {
			return l, cli.Usagef(cmd, "invalid node identity %q; expected NODE:DC", text)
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

// resolveIDs replaces policy and role ID prefixes with full IDs.
func (l *aclLinks) resolveIDs(client *api.Client, q *api.QueryOptions) error {
	if err := policies.resolveLinkIDs(client, l.policies, q); err != nil {
		return err
	}
	return roles.resolveLinkIDs(client, l.roles, q)
}

// addNodeIdentities returns old with the additions that it does not contain yet.
func addNodeIdentities(old, additions []*api.ACLNodeIdentity) []*api.ACLNodeIdentity {
	for _, add := range additions {
		if !slices.ContainsFunc(old, func(n *api.ACLNodeIdentity) bool { return *n == *add }) {
			old = append(old, add)
		}
	}
	return old
}

// addServiceIdentities returns old with additions. An addition replaces the identity of the same service, and thus its
// datacenters.
func addServiceIdentities(old, additions []*api.ACLServiceIdentity) []*api.ACLServiceIdentity {
	for _, add := range additions {
		sameService := func(s *api.ACLServiceIdentity) bool { return s.ServiceName == add.ServiceName }
		if i := slices.IndexFunc(old, sameService); i >= 0 {
			old[i] = add
		} else {
			old = append(old, add)
		}
	}
	return old
}
