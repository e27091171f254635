// Package acl implements the ACL commands: tokens, policies, roles, auth methods, binding rules, login and logout.
package acl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl acl`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("acl", "Manage ACL tokens, policies and roles",
		`ctl acl bootstrap
ctl acl policy create -name deploy -rules @deploy.hcl
ctl acl token create -policy-name deploy
ctl acl explain -token=SECRET key:write config/web`,
		newBootstrapCommand(f), newInitCommand(f), newDeniedCommand(f), newEnforceCommand(f), newExplainCommand(f), newSetAgentTokenCommand(f),
		cli.Group("policy", "Manage ACL policies", "ctl acl policy list\nctl acl policy create -name deploy -rules @deploy.hcl", newPolicyWriteCommand(f, false), newPolicyWriteCommand(f, true), policies.newListCommand(f), policies.newReadCommand(f), policies.newDeleteCommand(f)),
		cli.Group("role", "Manage ACL roles", "ctl acl role list\nctl acl role create -name ops -policy-name deploy", newRoleWriteCommand(f, false), newRoleWriteCommand(f, true), roles.newListCommand(f), roles.newReadCommand(f), roles.newDeleteCommand(f)),
		cli.Group("token", "Manage ACL tokens", "ctl acl token list\nctl acl token create -policy-name deploy", newTokenCreateCommand(f), newTokenUpdateCommand(f), newTokenCloneCommand(f), newTokenListCommand(f), newTokenReadCommand(f), tokens.newDeleteCommand(f)),
		cli.Group("auth-method", "Manage auth methods", "ctl acl auth-method list\nctl acl auth-method read -name ci",
			newAuthMethodWriteCommand(f, false), newAuthMethodWriteCommand(f, true), authMethods.newListCommand(f), authMethods.newReadCommand(f), authMethods.newDeleteCommand(f)),
		cli.Group("binding-rule", "Manage binding rules for auth methods", "ctl acl binding-rule list\nctl acl binding-rule read -id 4b7c9a1e",
			newBindingRuleWriteCommand(f, false), newBindingRuleWriteCommand(f, true), newBindingRuleListCommand(f), bindingRules.newReadCommand(f), bindingRules.newDeleteCommand(f)),
		cli.Group("templated-policy", "Inspect the built-in templated policies", "ctl acl templated-policy list\nctl acl templated-policy read -name builtin/dns", newTemplateListCommand(f), newTemplateReadCommand(f), newTemplatePreviewCommand(f)),
	)
}

// resourceType describes a type of ACL object, which the client decodes as T.
type resourceType[T any] struct {
	// name and plural name the type in messages.
	name, plural string
	id           func(*T) string
	// writeText prints an object as text; meta adds its indexes and hash.
	writeText func(w io.Writer, o *T, meta bool)
	// writeListItem is like writeText for an object in a list. If it is nil, lists use writeText.
	writeListItem func(w io.Writer, o *T, meta bool)
	// blankLineAfterObject and blankLineAfterList end the text with an empty line, as in Consul.
	blankLineAfterObject, blankLineAfterList bool
	// listJSON returns the JSON form of an object in a list, if that has fewer fields than T.
	listJSON func(*T) any
	// objectJSON, if set, returns the JSON form of a single object.
	objectJSON func(*T) any
	columns    []cli.Column[*T]
	// builtInIDs maps the names that can be used instead of an ID to that ID.
	builtInIDs map[string]string

	listAll func(*api.ACL, *api.QueryOptions) ([]*T, *api.QueryMeta, error)
	// refineList, if set, filters the result of listAll for the list command.
	refineList func(*cobra.Command, *cli.Conn, []*T) ([]*T, error)
	// byID and byName look up an object. byName is nil if the type has no names, and byID is nil if it has no IDs.
	byID, byName func(*api.ACL, string, *api.QueryOptions) (*T, *api.QueryMeta, error)
	deleteByID   func(*api.ACL, string, *api.WriteOptions) (*api.WriteMeta, error)
	idFlag       string // name of the ID flag; "" means "id"
}

func (o *resourceType[T]) tableView() cli.View[*T] {
	return cli.View[*T]{Empty: "No " + o.plural, Columns: o.columns, Name: o.id}
}

func (o *resourceType[T]) printObject(out *cli.Output, v *T, showMeta bool) error {
	var document any = v
	if o.objectJSON != nil {
		document = o.objectJSON(v)
	}
	return cli.ShowDocument(out, o.tableView(), document, []*T{v}, func(w io.Writer) error {
		o.writeText(w, v, showMeta)
		if o.blankLineAfterObject {
			fmt.Fprintln(w)
		}
		return nil
	})
}

func addMetaFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("meta", false, "include hashes and Raft indexes in the output")
}

func (o *resourceType[T]) newListCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [options]",
		Short:   "List all " + o.plural,
		Example: "ctl acl " + strings.ReplaceAll(o.name, " ", "-") + " list",
		Args:    cli.IgnoreArguments,
	}
	withMeta := addMetaFlag(cmd)
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, err = cli.ReadDocument(cmd.Context(), watch, o.tableView(), o.id, func(q *api.QueryOptions) (cli.Document[*T], *api.QueryMeta, error) {
			found, meta, err := o.listAll(client.ACL(), q)
			if err != nil {
				err = cli.Failf("Failed to retrieve the %s: %w", o.plural, err)
			} else if o.refineList != nil {
				found, err = o.refineList(cmd, conn, found)
			}
			return cli.Document[*T]{JSON: o.listDocument(found), Rows: found, Text: func(w io.Writer) error {
				o.writeList(w, found, *withMeta)
				return nil
			}}, meta, err
		})
		return err
	}
	return cmd
}

// listDocument returns the JSON form of a list.
func (o *resourceType[T]) listDocument(list []*T) any {
	if o.listJSON == nil {
		return list
	}
	items := make([]any, len(list))
	for i, v := range list {
		items[i] = o.listJSON(v)
	}
	return items
}

func (o *resourceType[T]) writeList(w io.Writer, list []*T, showMeta bool) {
	for i, v := range list {
		if o.writeListItem != nil {
			o.writeListItem(w, v, showMeta)
			continue
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		o.writeText(w, v, showMeta)
	}
	if o.blankLineAfterList && len(list) > 0 {
		fmt.Fprintln(w)
	}
}

// selector contains the flags that select one object.
type selector[T any] struct {
	resource *resourceType[T]
	id, name string
	// deprecatedID is the value of -id if the ID flag has another name.
	deprecatedID string
}

func (o *resourceType[T]) addSelectorFlags(cmd *cobra.Command) *selector[T] {
	s := &selector[T]{resource: o}
	if o.byID != nil {
		cmd.Flags().StringVar(&s.id, cmp.Or(o.idFlag, "id"), "", "`ID` of the "+o.name+", or a unique ID prefix")
	}
	if o.idFlag != "" {
		cmd.Flags().StringVar(&s.deprecatedID, "id", "", "deprecated name of -"+o.idFlag)
		cmd.Flags().Lookup("id").Hidden = true
	}
	if o.byName != nil {
		cmd.Flags().StringVar(&s.name, "name", "", "`NAME` of the "+o.name)
	}
	return s
}

func (s *selector[T]) fetchSelected(cmd *cobra.Command, client *api.Client, q *api.QueryOptions) (*T, error) {
	o := s.resource
	var found *T
	var err error
	s.id = cmp.Or(s.id, s.deprecatedID)
	switch {
	case s.id != "":
		id, resolveErr := o.resolveID(client, s.id, q)
		if resolveErr != nil {
			return nil, resolveErr
		}
		found, _, err = o.byID(client.ACL(), id, q)
	case s.name != "":
		found, _, err = o.byName(client.ACL(), s.name, q)
	case o.byID == nil:
		return nil, cli.Usagef(cmd, "Must specify the -name parameter")
	case o.byName == nil:
		return nil, cli.Usagef(cmd, "Must specify the -%s parameter", cmp.Or(o.idFlag, "id"))
	default:
		return nil, cli.Usagef(cmd, "Must specify either the -id or -name parameters")
	}
	if err != nil {
		return nil, cli.Failf("Error reading the %s: %w", o.name, err)
	}
	if found == nil {
		return nil, cli.Failf("Error! Cannot find %s %q; run `ctl acl %s list` to see what exists", o.name, cmp.Or(s.id, s.name), strings.ReplaceAll(o.name, " ", "-"))
	}
	return found, nil
}

// uuidLength is the length of a full ID.
const uuidLength = 36

// resolveID returns the full ID for an ID, a unique ID prefix or the name of a built-in object.
func (o *resourceType[T]) resolveID(client *api.Client, prefix string, q *api.QueryOptions) (string, error) {
	if id, ok := o.builtInIDs[prefix]; ok {
		return id, nil
	}
	if len(prefix) >= uuidLength {
		return prefix, nil
	}
	found, _, err := o.listAll(client.ACL(), q)
	if err != nil {
		return "", cli.Failf("Failed to retrieve the %s: %w", o.plural, err)
	}
	match := ""
	for _, v := range found {
		if id := o.id(v); strings.HasPrefix(id, prefix) {
			if match != "" {
				return "", cli.Failf("Error! Multiple %s match the ID prefix %q", o.plural, prefix)
			}
			match = id
		}
	}
	if match == "" {
		return "", cli.Failf("Error! No %s matches the ID prefix %q", o.name, prefix)
	}
	return match, nil
}

// resolveLinkIDs replaces the ID prefixes in links with full IDs.
func (o *resourceType[T]) resolveLinkIDs(client *api.Client, links []*api.ACLLink, q *api.QueryOptions) (err error) {
	for _, l := range links {
		if l.ID == "" {
			continue
		}
		if l.ID, err = o.resolveID(client, l.ID, q); err != nil {
			return err
		}
	}
	return nil
}

func (o *resourceType[T]) newReadCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "read [options]", Short: "Show the details of one " + o.name, Args: cli.IgnoreArguments,
		Example: "ctl acl " + strings.ReplaceAll(o.name, " ", "-") + " read " + o.exampleSelectorFlag(),
	}
	meta, selected := addMetaFlag(cmd), o.addSelectorFlags(cmd)
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		found, err := selected.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
		if err != nil {
			return err
		}
		return o.printObject(out, found, *meta)
	}
	return cmd
}

func (o *resourceType[T]) exampleSelectorFlag() string {
	if o.byName != nil {
		return "-name example"
	}
	return "-" + cmp.Or(o.idFlag, "id") + " 4b7c9a1e"
}

func (o *resourceType[T]) newDeleteCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete [options]", Short: "Delete a " + o.name, Args: cli.IgnoreArguments,
		Example: "ctl acl " + strings.ReplaceAll(o.name, " ", "-") + " delete " + o.exampleSelectorFlag(),
	}
	selected := o.addSelectorFlags(cmd)
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		found, err := selected.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
		if err != nil {
			return err
		}
		id := o.id(found)
		if ok, err := change.Begin("delete the %s %s", o.name, id); !ok || err != nil {
			return err
		}
		if _, err := o.deleteByID(client.ACL(), id, conn.WriteOptions(cmd.Context())); err != nil {
			return cli.Failf("Error deleting the %s: %w", o.name, err)
		}
		return change.Record(id, "%s %q deleted successfully", strings.ToUpper(o.name[:1])+o.name[1:], id)
	}
	change = f.Change(cmd, conn)
	return cmd
}

func newBootstrapCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bootstrap [options] [SECRET-FILE]",
		Short: "Create the initial management token",
		Long: `Create and print the initial management token, which has unrestricted access. A
cluster can be bootstrapped only once.

If you lose all management tokens, run this command again. It fails with an
error that contains a reset index. Write that number to the file
acl-bootstrap-reset in the leader's data directory, then retry.

To choose the SecretID, pass a file that contains it, or - for stdin. By
default, a random SecretID is generated.`,
		Example: "ctl acl bootstrap\nctl acl bootstrap secret.txt",
		Args:    cobra.MaximumNArgs(1),
	}
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("create the initial management token"); !ok || err != nil {
			return err
		}
		secret := ""
		if len(args) == 1 {
			source := args[0]
			if source != "-" {
				source = "@" + strings.TrimPrefix(source, "@")
			}
			data, err := f.ReadData(source)
			if err != nil {
				return err
			}
			secret = strings.TrimSpace(string(data))
		}
		t, _, err := client.ACL().BootstrapWithToken(secret)
		if err != nil {
			if _, index, found := strings.Cut(err.Error(), "reset index: "); found {
				index, _, _ = strings.Cut(index, ")")
				return cli.Failf("Failed ACL bootstrapping: %w. If you have lost all management tokens, write %s to the file "+
					"acl-bootstrap-reset in the leader's data directory and run the command again", err, index)
			}
			return cli.Failf("Failed ACL bootstrapping: %w", err)
		}
		return tokens.printObject(out, t, false)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

// authzCheck is an authorization request together with its result.
type authzCheck struct {
	Resource, Segment, Access string
	Allow                     bool
	AccessorID                string `json:",omitempty"`
	Policy, Rule              string
}

func newExplainCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain [options] RESOURCE:ACCESS [NAME]",
		Short: "Check a token's permissions and explain the result",
		Long: `Check whether a token has access to a resource, and show the policy and rule
that apply. By default, the command checks the token from -token or the current
context. Use -accessor-id to check a different token (requires acl:read). The
exit code is 1 if access is denied.

RESOURCE is one of acl, agent, event, intention, key, keyring, mesh, node,
operator, peering, query, service or session. ACCESS is read or write; key also
supports list.`,
		Example: `ctl acl explain -token=SECRET key:write config/web
ctl acl explain -accessor-id 4b7c9a1e service:read web`,
	}
	selected := tokens.addSelectorFlags(cmd)
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || len(args) > 2 {
			return cli.Usagef(cmd, "expected one or two arguments: a permission and an optional resource name, such as "+
				"key:write config/web")
		}
		resource, access, found := strings.Cut(args[0], ":")
		if !found {
			return cli.Usagef(cmd, "%q is missing the access level; for example, use %s:read", args[0], args[0])
		}
		q := authzCheck{Resource: resource, Access: access}
		if len(args) == 2 {
			q.Segment = args[1]
		}
		consul, err := conn.Client()
		if err != nil {
			return err
		}
		if id := cmp.Or(selected.id, selected.deprecatedID); id != "" {
			if q.AccessorID, err = tokens.resolveID(consul, id, conn.QueryOptions(cmd.Context())); err != nil {
				return err
			}
		}
		explain := client.Options{Query: url.Values{"explain": {""}}}
		resp, err := conn.API().Post(cmd.Context(), "/v1/internal/acl/authorize", explain, []authzCheck{q}, nil)
		if err != nil {
			return err
		}
		var results []authzCheck
		if err := json.Unmarshal(resp.Body, &results); err != nil || len(results) != 1 {
			return cli.Failf("unexpected response from the agent: %s", bytes.TrimSpace(resp.Body))
		}
		if results[0].AccessorID != q.AccessorID {
			return cli.FailKindf(failure.Unsupported, "the servers do not support -accessor-id; upgrade them to this version "+
				"of ctl, or pass the token's SecretID with -token")
		}
		q = results[0]
		view := cli.View[authzCheck]{Columns: []cli.Column[authzCheck]{
			{Name: "Allowed", Value: func(q authzCheck) string { return fmt.Sprint(q.Allow) }},
			{Name: "Policy", Value: func(q authzCheck) string { return q.Policy }},
			{Name: "Rule", Value: func(q authzCheck) string { return q.Rule }},
		}}
		err = cli.ShowDocument(out, view, q, []authzCheck{q}, func(w io.Writer) error {
			verdict, reason := "Denied", "no rule matches, so the default policy applies"
			if q.Allow {
				verdict = "Allowed"
			}
			if q.Rule != "" {
				reason = fmt.Sprintf("rule %s in policy %s", q.Rule, q.Policy)
			}
			fmt.Fprintf(w, "%s: %s\n", verdict, reason)
			return nil
		})
		if err == nil && !q.Allow {
			err = cli.ExitWithCode(1, nil)
		}
		return err
	}
	return cmd
}

func newSetAgentTokenCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set-agent-token [options] TYPE TOKEN",
		Short: "Set one of an agent's ACL tokens",
		Long: `Set one of the agent's ACL tokens. TOKEN is the SecretID, @FILE, or - for
stdin. TYPE is one of:

  default      used for requests that have no token
  agent        used to update the agent's own catalog entry
  recovery     grants access to this agent while the servers are unreachable
  dns          used to answer DNS queries
  replication  used to replicate ACLs from the primary datacenter
  config_file_service_registration
               used to register services defined in configuration files

The token is lost when the agent stops, unless acl.enable_token_persistence is
set.`,
		Example: "ctl acl set-agent-token agent SECRET",
	}
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 2 {
			return cli.Usagef(cmd, "expected a token type and a SecretID (got %s)", cli.Pluralize(len(args), "argument", "arguments"))
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		agent, w := client.Agent(), conn.WriteOptions(cmd.Context())
		set, ok := map[string]func(string, *api.WriteOptions) (*api.WriteMeta, error){
			"default": agent.UpdateDefaultACLToken, "agent": agent.UpdateAgentACLToken, "recovery": agent.UpdateAgentRecoveryACLToken,
			"agent_recovery": agent.UpdateAgentRecoveryACLToken, "master": agent.UpdateAgentRecoveryACLToken, "replication": agent.UpdateReplicationACLToken,
			"config_file_service_registration": agent.UpdateConfigFileRegistrationToken, "dns": agent.UpdateDNSToken,
		}[args[0]]
		if !ok {
			return cli.Usagef(cmd, "unknown token type %q", args[0])
		}
		secret, err := f.ReadData(args[1])
		if err != nil {
			return cli.Failf("Error reading the token: %w", err)
		}
		if ok, err := change.Begin("set the agent's %q token", args[0]); !ok || err != nil {
			return err
		}
		if _, err := set(strings.TrimSpace(string(secret)), w); err != nil {
			return cli.Failf("Failed to set ACL token %q: %w", args[0], err)
		}
		return change.Printf("ACL token %q set successfully", args[0])
	}
	change = f.Change(cmd, conn)
	return cmd
}
