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

var tokens = &object[api.ACLToken]{
	name: "token", plural: "tokens", idFlag: "accessor-id",
	id:   func(t *api.ACLToken) string { return t.AccessorID },
	text: writeToken,
	columns: []cli.Column[*api.ACLToken]{
		{Name: "AccessorID", Value: func(t *api.ACLToken) string { return t.AccessorID }},
		{Name: "Description", Value: func(t *api.ACLToken) string { return t.Description }},
		{Name: "Policies", Value: func(t *api.ACLToken) string { return names(t.Policies) }},
		{Name: "Roles", Value: func(t *api.ACLToken) string { return names(t.Roles) }},
		{Name: "Expires", Value: func(t *api.ACLToken) string { return timeOf(t.ExpirationTime) }},
		{Name: "Local", Wide: true, Value: func(t *api.ACLToken) string { return strconv.FormatBool(t.Local) }},
	},
	all: func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLToken, *api.QueryMeta, error) {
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
	byID:   (*api.ACL).TokenRead,
	remove: (*api.ACL).TokenDelete,
}

func names(links []*api.ACLLink) string {
	list := make([]string, len(links))
	for i, l := range links {
		list[i] = l.Name
	}
	return strings.Join(list, ",")
}

func timeOf(t *time.Time) string {
	if t == nil || t.IsZero() {
		return ""
	}
	return t.String()
}

func linksOf(t *api.ACLToken) *linked {
	return &linked{t.Policies, t.Roles, t.ServiceIdentities, t.NodeIdentities, t.TemplatedPolicies}
}

func writeToken(w io.Writer, t *api.ACLToken, meta bool) {
	expires := timeOf(t.ExpirationTime)
	fields(w, "AccessorID", t.AccessorID, "SecretID", t.SecretID, "Description", t.Description, "Local", strconv.FormatBool(t.Local),
		optional("Auth Method", t.AuthMethod), t.AuthMethod, "Create Time", t.CreateTime.String(), optional("Expiration Time", expires), expires)
	if meta {
		fields(w, "Hash", fmt.Sprintf("%x", t.Hash), "Create Index", strconv.FormatUint(t.CreateIndex, 10), "Modify Index", strconv.FormatUint(t.ModifyIndex, 10))
	}
	linksOf(t).write(w)
}

func newTokenCreate(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a token", Args: cli.NoArguments,
		Example: "ctl acl token create -description 'deploys' -policy-name deploy\nctl acl token create -service-identity web\nctl acl token create -node-identity n1:dc1",
	}
	var t api.ACLToken
	flags := cmd.Flags()
	flags.StringVar(&t.AccessorID, "accessor", "", "`UUID` by which the token is named; random if empty")
	flags.StringVar(&t.SecretID, "secret", "", "`UUID` that proves who sends a request; random if empty")
	flags.StringVar(&t.Description, "description", "", "`TEXT` for lists")
	flags.BoolVar(&t.Local, "local", false, "valid only in this datacenter")
	flags.DurationVar(&t.ExpirationTTL, "expires-ttl", 0, "`TIME` after which the token is not valid any more; 0 is no limit")
	g := addGrants(cmd, "", true)
	meta, conn := metaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		l, err := g.parse(cmd)
		if err != nil {
			return err
		}
		if l.empty() {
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
		created, _, err := client.ACL().TokenCreate(&t, conn.Write(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to create new token: %w", err)
		}
		return tokens.show(out, created, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

func newTokenUpdate(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "update [options]", Short: "Change a token", Args: cli.NoArguments,
		Long: `Change a token. Links that are given replace those of the same type, and those with
"append" are added.`,
		Example: "ctl acl token update -accessor-id 4b7c9a1e -append-policy-name deploy",
	}
	selected := tokens.selectBy(cmd)
	description := cmd.Flags().String("description", "", "new `TEXT` for lists")
	replace, add := addGrants(cmd, "", true), addGrants(cmd, "append-", true)
	meta, conn := metaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		fresh, err := replace.parse(cmd)
		if err != nil {
			return err
		}
		more, err := add.parse(cmd)
		if err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		t, err := selected.find(cmd, client, conn.Query(cmd.Context()))
		if err != nil {
			return err
		}
		if ok, err := change.Begin("change a token"); !ok || err != nil {
			return err
		}
		if cmd.Flags().Changed("description") {
			t.Description = *description
		}
		t.Policies, t.Roles = merge(t.Policies, fresh.policies, more.policies), merge(t.Roles, fresh.roles, more.roles)
		t.ServiceIdentities, t.NodeIdentities = merge(t.ServiceIdentities, fresh.services, more.services), merge(t.NodeIdentities, fresh.nodes, more.nodes)
		t.TemplatedPolicies = merge(t.TemplatedPolicies, fresh.templates, more.templates)
		updated, _, err := client.ACL().TokenUpdate(t, conn.Write(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to update token %s: %w", t.AccessorID, err)
		}
		return tokens.show(out, updated, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

// merge returns the new links, or the old ones if there are none, with those to add.
func merge[T any](old, fresh, add []T) []T {
	if len(fresh) > 0 {
		old = fresh
	}
	return append(old, add...)
}

func newTokenClone(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "clone [options]", Short: "Create a token with the rights of another one", Args: cli.NoArguments,
		Example: "ctl acl token clone -accessor-id 4b7c9a1e -description 'second web server'",
	}
	selected := tokens.selectBy(cmd)
	description := cmd.Flags().String("description", "", "`TEXT` for lists")
	meta, conn := metaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		t, err := selected.find(cmd, client, conn.Query(cmd.Context()))
		if err != nil {
			return err
		}
		if ok, err := change.Begin("clone a token"); !ok || err != nil {
			return err
		}
		clone, _, err := client.ACL().TokenClone(t.AccessorID, *description, conn.Write(cmd.Context()))
		if err != nil {
			return cli.Failf("Error cloning token: %w", err)
		}
		return tokens.show(out, clone, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

func newTokenRead(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "read [options]", Short: "Show one token", Args: cli.NoArguments,
		Example: "ctl acl token read -self\nctl acl token read -accessor-id 4b7c9a1e -expanded",
	}
	selected := tokens.selectBy(cmd)
	self := cmd.Flags().Bool("self", false, "show the token of this command")
	expanded := cmd.Flags().Bool("expanded", false, "also show the rules of all its policies")
	meta, out, conn := metaFlag(cmd), f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		q := conn.Query(cmd.Context())
		var t *api.ACLToken
		if *self {
			if t, _, err = client.ACL().TokenReadSelf(q); err != nil {
				return cli.Failf("Error reading token: %w", err)
			}
		} else if t, err = selected.find(cmd, client, q); err != nil {
			return err
		}
		if !*expanded {
			return tokens.show(out, t, *meta)
		}
		e, _, err := client.ACL().TokenReadExpanded(t.AccessorID, q)
		if err != nil {
			return cli.Failf("Error reading token: %w", err)
		}
		return cli.ShowDocument(out, tokens.view(), e, []*api.ACLToken{&e.ACLToken}, func(w io.Writer) error {
			writeToken(w, &e.ACLToken, *meta)
			fmt.Fprintf(w, "\nDefault policy of the agent: %s\n", e.AgentACLDefaultPolicy)
			for _, p := range e.ExpandedPolicies {
				fmt.Fprintln(w)
				writePolicy(w, &p, *meta)
			}
			return nil
		})
	}
	return cmd
}
