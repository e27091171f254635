package acl

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var tokens = &resourceType[api.ACLToken]{
	name: "token", plural: "tokens", idFlag: "accessor-id",
	id:        func(t *api.ACLToken) string { return t.AccessorID },
	writeText: printToken,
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

func printToken(w io.Writer, t *api.ACLToken, showMeta bool) {
	expires := formatOptionalTime(t.ExpirationTime)
	writeLabeledValues(w, "AccessorID", t.AccessorID, "SecretID", t.SecretID, "Description", t.Description, "Local", strconv.FormatBool(t.Local),
		labelIfSet("Auth Method", t.AuthMethod), t.AuthMethod, "Create Time", t.CreateTime.String(), labelIfSet("Expiration Time", expires), expires)
	if showMeta {
		writeLabeledValues(w, "Hash", fmt.Sprintf("%x", t.Hash), "Create Index", strconv.FormatUint(t.CreateIndex, 10), "Modify Index", strconv.FormatUint(t.ModifyIndex, 10))
	}
	tokenLinks(t).writeText(w)
}

func newTokenCreateCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a token", Args: cli.NoArguments,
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
		Use: "update [options]", Short: "Update a token", Args: cli.NoArguments,
		Long: `Update a token. If you specify policies, they replace all of the token's current
policies. Roles and identities work the same way. To add without replacing, use
the -append-* flags.`,
		Example: "ctl acl token update -accessor-id 4b7c9a1e -append-policy-name deploy",
	}
	selected := tokens.addSelectorFlags(cmd)
	description := cmd.Flags().String("description", "", "new `DESCRIPTION` of the token")
	replace, add := addLinkFlags(cmd, "", true), addLinkFlags(cmd, "append-", true)
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		replacements, err := replace.parseLinks(cmd)
		if err != nil {
			return err
		}
		additions, err := add.parseLinks(cmd)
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
		if ok, err := change.Begin("update a token"); !ok || err != nil {
			return err
		}
		if cmd.Flags().Changed("description") {
			t.Description = *description
		}
		t.Policies, t.Roles = mergeLinks(t.Policies, replacements.policies, additions.policies), mergeLinks(t.Roles, replacements.roles, additions.roles)
		t.ServiceIdentities, t.NodeIdentities = mergeLinks(t.ServiceIdentities, replacements.services, additions.services), mergeLinks(t.NodeIdentities, replacements.nodes, additions.nodes)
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

// mergeLinks appends additions to replacements, or to old if there are no replacements.
func mergeLinks[T any](old, replacements, additions []T) []T {
	if len(replacements) > 0 {
		old = replacements
	}
	return append(old, additions...)
}

func newTokenCloneCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "clone [options]", Short: "Create a token with the same permissions as another", Args: cli.NoArguments,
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
		Use: "read [options]", Short: "Show the details of a token", Args: cli.NoArguments,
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
		if !*expanded {
			return tokens.printObject(out, t, *meta)
		}
		e, _, err := client.ACL().TokenReadExpanded(t.AccessorID, q)
		if err != nil {
			return cli.Failf("Error reading token: %w", err)
		}
		return cli.ShowDocument(out, tokens.tableView(), e, []*api.ACLToken{&e.ACLToken}, func(w io.Writer) error {
			printToken(w, &e.ACLToken, *meta)
			fmt.Fprintf(w, "\nAgent default policy: %s\n", e.AgentACLDefaultPolicy)
			for _, p := range e.ExpandedPolicies {
				fmt.Fprintln(w)
				printPolicy(w, &p, *meta)
			}
			return nil
		})
	}
	return cmd
}
