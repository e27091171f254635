package acl

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	ctlapi "github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var tokens = &resourceType[api.ACLToken]{
	name: "token", plural: "tokens", idFlag: "accessor-id",
	id:                   func(t *api.ACLToken) string { return t.AccessorID },
	writeText:            printToken,
	blankLineAfterObject: true, blankLineAfterList: true,
	builtInIDs: map[string]string{"anonymous": "00000000-0000-0000-0000-000000000002"},
	columns: []cli.Column[*api.ACLToken]{
		{Name: "AccessorID", Value: func(t *api.ACLToken) string { return t.AccessorID }},
		{Name: "Description", Value: func(t *api.ACLToken) string { return t.Description }},
		{Name: "Policies", Value: func(t *api.ACLToken) string { return joinLinkNames(t.Policies) }},
		{Name: "Roles", Value: func(t *api.ACLToken) string { return joinLinkNames(t.Roles) }},
		{Name: "Expires", Value: func(t *api.ACLToken) string { return formatOptionalTime(t.ExpirationTime) }},
		{Name: "Local", Wide: true, Value: func(t *api.ACLToken) string { return strconv.FormatBool(t.Local) }},
	},
	listAll: func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLToken, *api.QueryMeta, error) {
		found, meta, err := a.TokenList(q)
		list := make([]*api.ACLToken, 0, len(found))
		for _, t := range found {
			list = append(list, &api.ACLToken{
				AccessorID: t.AccessorID, SecretID: t.SecretID, Description: t.Description, Policies: t.Policies, Roles: t.Roles,
				ServiceIdentities: t.ServiceIdentities, NodeIdentities: t.NodeIdentities, TemplatedPolicies: t.TemplatedPolicies, Local: t.Local,
				AuthMethod: t.AuthMethod, ExpirationTime: t.ExpirationTime, CreateTime: t.CreateTime, Hash: t.Hash,
				CreateIndex: t.CreateIndex, ModifyIndex: t.ModifyIndex,
			})
		}
		return list, meta, err
	},
	byID:       (*api.ACL).TokenRead,
	deleteByID: (*api.ACL).TokenDelete,
}

func joinLinkNames(links []*api.ACLLink) string {
	list := make([]string, len(links))
	for i, l := range links {
		list[i] = l.Name
	}
	return strings.Join(list, ",")
}

func formatOptionalTime(t *time.Time) string {
	if t == nil || t.IsZero() {
		return ""
	}
	return t.String()
}

func tokenLinks(t *api.ACLToken) *aclLinks {
	return &aclLinks{t.Policies, t.Roles, t.ServiceIdentities, t.NodeIdentities, t.TemplatedPolicies}
}

func writeTokenFields(w io.Writer, t *api.ACLToken, use *ctlapi.TokenUse, showMeta bool) {
	f := fieldWriter{w: w, width: tokenWidth}
	f.field("AccessorID", t.AccessorID)
	f.field("SecretID", t.SecretID)
	f.field("Description", t.Description)
	f.field("Local", t.Local)
	if t.AuthMethod != "" {
		f.field("Auth Method", fmt.Sprintf("%s (Namespace: %s)", t.AuthMethod, t.AuthMethodNamespace))
	}
	f.field("Create Time", t.CreateTime)
	f.fieldIfSet("Expiration Time", formatOptionalTime(t.ExpirationTime))
	f.fieldIfSet("Last Used", formatLastUsed(use))
	if showMeta {
		f.hashAndIndexes(t.Hash, t.CreateIndex, t.ModifyIndex)
	}
}

func printToken(w io.Writer, t *api.ACLToken, showMeta bool) {
	printTokenWithUsage(w, t, nil, showMeta)
}

func printTokenWithUsage(w io.Writer, t *api.ACLToken, use *ctlapi.TokenUse, showMeta bool) {
	writeTokenFields(w, t, use, showMeta)
	fieldWriter{w: w}.links(tokenLinks(t))
}

func newTokenCreateCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a token", Args: cli.IgnoreArguments,
		Example: "ctl acl token create -description 'deploys' -policy-name deploy\nctl acl token create -service-identity web\nctl acl token create -node-identity n1:dc1",
	}
	var t api.ACLToken
	flags := cmd.Flags()
	flags.StringVar(&t.AccessorID, "accessor", "", "AccessorID of the token, as a `UUID` (default: random)")
	flags.StringVar(&t.SecretID, "secret", "", "SecretID of the token, as a `UUID` (default: random)")
	flags.StringVar(&t.Description, "description", "", "`DESCRIPTION` of the token")
	flags.BoolVar(&t.Local, "local", false, "create a local token, valid only in this datacenter")
	flags.DurationVar(&t.ExpirationTTL, "expires-ttl", 0, "`DURATION` after which the token expires; 0 means never")
	g := addLinkFlags(cmd, "", true)
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		l, err := g.parseLinks(cmd)
		if err != nil {
			return err
		}
		if l.isEmpty() {
			return cli.Usagef(cmd, "Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, -service-identity, -node-identity, or -templated-policy at least once")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if err := l.resolveIDs(client, conn.QueryOptions(cmd.Context())); err != nil {
			return err
		}
		if ok, err := change.Begin("create a token"); !ok || err != nil {
			return err
		}
		t.Policies, t.Roles, t.ServiceIdentities, t.NodeIdentities, t.TemplatedPolicies = l.policies, l.roles, l.services, l.nodes, l.templates
		created, _, err := client.ACL().TokenCreate(&t, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to create new token: %w", err)
		}
		return tokens.printObject(out, created, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

func newTokenUpdateCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "update [options]", Short: "Update a token", Args: cli.IgnoreArguments,
		Long: `Update a token. If you specify policies, they replace all of the token's current
policies. Roles and identities work the same way. To add without replacing, use
the -append-* flags.`,
		Example: "ctl acl token update -accessor-id 4b7c9a1e -append-policy-name deploy",
	}
	selected := tokens.addSelectorFlags(cmd)
	description := cmd.Flags().String("description", "", "new `DESCRIPTION` of the token")
	linkFlags := addTokenUpdateFlags(cmd)
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		replacements, additions, err := linkFlags.parse(cmd)
		if err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		t, err := selected.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
		if err != nil {
			return err
		}
		for _, l := range []aclLinks{replacements, additions} {
			if err := l.resolveIDs(client, conn.QueryOptions(cmd.Context())); err != nil {
				return err
			}
		}
		if ok, err := change.Begin("update a token"); !ok || err != nil {
			return err
		}
		t.Description = cmp.Or(*description, t.Description)
		t.Policies, t.Roles = mergeLinks(t.Policies, replacements.policies, additions.policies), mergeLinks(t.Roles, replacements.roles, additions.roles)
		t.ServiceIdentities = addServiceIdentities(mergeLinks(t.ServiceIdentities, replacements.services, nil), additions.services)
		t.NodeIdentities = addNodeIdentities(mergeLinks(t.NodeIdentities, replacements.nodes, nil), additions.nodes)
		t.TemplatedPolicies = mergeLinks(t.TemplatedPolicies, replacements.templates, additions.templates)
		updated, _, err := client.ACL().TokenUpdate(t, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to update token %s: %w", t.AccessorID, err)
		}
		return tokens.printObject(out, updated, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

// tokenUpdateFlags contains the flags that replace a token's links or add to them.
type tokenUpdateFlags struct {
	replace, add *linkFlags
	// The deprecated -merge-* flags make the replacing flags add instead.
	mergePolicies, mergeRoles, mergeServices, mergeNodes bool
}

func addTokenUpdateFlags(cmd *cobra.Command) *tokenUpdateFlags {
	u := &tokenUpdateFlags{replace: addLinkFlags(cmd, "", true), add: addLinkFlags(cmd, "append-", true)}
	for name, value := range map[string]*bool{
		"merge-policies":           &u.mergePolicies,
		"merge-roles":              &u.mergeRoles,
		"merge-service-identities": &u.mergeServices,
		"merge-node-identities":    &u.mergeNodes,
	} {
		cmd.Flags().BoolVar(value, name, false, "deprecated; use the -append-* flags")
		cmd.Flags().Lookup(name).Hidden = true
	}
	return u
}

func (u *tokenUpdateFlags) parse(cmd *cobra.Command) (replace, add aclLinks, err error) {
	if u.replace.template == "" && u.add.template != "" { // -var also applies to -append-templated-policy
		u.add.vars, u.replace.vars = append(u.add.vars, u.replace.vars...), nil
	}
	if replace, err = u.replace.parseLinks(cmd); err != nil {
		return replace, add, err
	}
	if add, err = u.add.parseLinks(cmd); err != nil {
		return replace, add, err
	}
	return replace, add, cmp.Or(
		applyMergeFlag(cmd, "policies", u.mergePolicies, &replace.policies, &add.policies),
		applyMergeFlag(cmd, "roles", u.mergeRoles, &replace.roles, &add.roles),
		applyMergeFlag(cmd, "service identities", u.mergeServices, &replace.services, &add.services),
		applyMergeFlag(cmd, "node identities", u.mergeNodes, &replace.nodes, &add.nodes),
	)
}

// applyMergeFlag turns replacements into additions if merge is true. Otherwise it fails if there are both.
func applyMergeFlag[T any](cmd *cobra.Command, plural string, merge bool, replacements, additions *[]T) error {
	switch {
	case merge:
		*replacements, *additions = nil, append(*replacements, *additions...)
	case len(*replacements) > 0 && len(*additions) > 0:
		return cli.Usagef(cmd, "cannot both replace and append %s; use either the -append-* flags or the others", plural)
	}
	return nil
}

// mergeLinks appends additions to replacements, or to old if there are no replacements.
func mergeLinks[T any](old, replacements, additions []T) []T {
	if len(replacements) > 0 {
		old = replacements
	}
	return append(old, additions...)
}

func newTokenCloneCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "clone [options]", Short: "Create a token with the same permissions as another", Args: cli.IgnoreArguments,
		Example: "ctl acl token clone -accessor-id 4b7c9a1e -description 'second web server'",
	}
	selected := tokens.addSelectorFlags(cmd)
	description := cmd.Flags().String("description", "", "`DESCRIPTION` of the new token")
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		t, err := selected.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
		if err != nil {
			return err
		}
		if ok, err := change.Begin("clone a token"); !ok || err != nil {
			return err
		}
		clone, _, err := client.ACL().TokenClone(t.AccessorID, *description, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Error cloning token: %w", err)
		}
		return tokens.printObject(out, clone, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

func newTokenReadCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "read [options]", Short: "Show the details of a token", Args: cli.IgnoreArguments,
		Example: "ctl acl token read -self\nctl acl token read -accessor-id 4b7c9a1e -expanded",
	}
	selected := tokens.addSelectorFlags(cmd)
	self := cmd.Flags().Bool("self", false, "show the token used to run this command")
	expanded := cmd.Flags().Bool("expanded", false, "include the rules of all the token's policies")
	meta, out, conn := addMetaFlag(cmd), f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		q := conn.QueryOptions(cmd.Context())
		var t *api.ACLToken
		if *self {
			if t, _, err = client.ACL().TokenReadSelf(q); err != nil {
				return cli.Failf("Error reading token: %w", err)
			}
		} else if t, err = selected.fetchSelected(cmd, client, q); err != nil {
			return err
		}
		var usage tokenUsage
		if !*self { // that token is in use, and may lack acl:read
			_ = usage.fetch(cmd, conn, t.AccessorID) // the agent may be older; the output then omits the usage
		}
		withUsage := usage.resourceType()
		if !*expanded {
			return withUsage.printObject(out, t, *meta)
		}
		e, _, err := client.ACL().TokenReadExpanded(t.AccessorID, q)
		if err != nil {
			return cli.Failf("Error reading token: %w", err)
		}
		document := struct {
			*api.ACLTokenExpanded
			Usage *ctlapi.TokenUse `json:",omitempty"`
		}{e, usage.lookup(t)}
		return cli.ShowDocument(out, withUsage.tableView(), document, []*api.ACLToken{&e.ACLToken}, func(w io.Writer) error {
			expandedTokenWriter{w, e}.write(document.Usage, *meta)
			return nil
		})
	}
	return cmd
}
