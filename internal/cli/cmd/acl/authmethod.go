package acl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var authMethods = &resourceType[api.ACLAuthMethod]{
	name: "auth method", plural: "auth methods",
	id:                 func(m *api.ACLAuthMethod) string { return m.Name },
	writeText:          printAuthMethod,
	writeListItem:      printAuthMethodListItem,
	blankLineAfterList: true,
	listJSON: func(m *api.ACLAuthMethod) any {
		return &api.ACLAuthMethodListEntry{
			Name:          m.Name,
			Type:          m.Type,
			DisplayName:   m.DisplayName,
			Description:   m.Description,
			MaxTokenTTL:   m.MaxTokenTTL,
			TokenLocality: m.TokenLocality,
			CreateIndex:   m.CreateIndex,
			ModifyIndex:   m.ModifyIndex,
		}
	},
	columns: []cli.Column[*api.ACLAuthMethod]{
		{Name: "Name", Value: func(m *api.ACLAuthMethod) string { return m.Name }},
		{Name: "Type", Value: func(m *api.ACLAuthMethod) string { return m.Type }},
		{Name: "Description", Value: func(m *api.ACLAuthMethod) string { return m.Description }},
	},
	listAll: func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLAuthMethod, *api.QueryMeta, error) {
		found, meta, err := a.AuthMethodList(q)
		list := make([]*api.ACLAuthMethod, 0, len(found))
		for _, m := range found {
			list = append(list, &api.ACLAuthMethod{
				Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description, MaxTokenTTL: m.MaxTokenTTL, TokenLocality: m.TokenLocality,
				CreateIndex: m.CreateIndex, ModifyIndex: m.ModifyIndex,
			})
		}
		return list, meta, err
	},
	byName:     (*api.ACL).AuthMethodRead,
	deleteByID: (*api.ACL).AuthMethodDelete,
}

func printAuthMethod(w io.Writer, m *api.ACLAuthMethod, showMeta bool) {
	f := fieldWriter{w: w, width: authMethodWidth}
	f.field("Name", m.Name)
	f.field("Type", m.Type)
	f.fieldIfSet("DisplayName", m.DisplayName)
	f.field("Description", m.Description)
	if m.MaxTokenTTL != 0 {
		f.field("MaxTokenTTL", m.MaxTokenTTL)
	}
	f.fieldIfSet("TokenLocality", m.TokenLocality)
	if showMeta {
		f.indexes(m.CreateIndex, m.ModifyIndex)
	}
	fmt.Fprintln(w, "Config:")
	_ = iostreams.WriteJSON(w, m.Config, "  ") // w is a buffer
}

func printAuthMethodListItem(w io.Writer, m *api.ACLAuthMethod, showMeta bool) {
	f := startListItem(w, m.Name)
	f.field("Type", m.Type)
	f.fieldIfSet("DisplayName", m.DisplayName)
	f.field("Description", m.Description)
	if showMeta {
		f.indexes(m.CreateIndex, m.ModifyIndex)
	}
}

// newAuthMethodWriteCommand returns `ctl acl auth-method create` or `update`.
func newAuthMethodWriteCommand(f *cli.Factory, update bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create an auth method", Args: cli.IgnoreArguments,
		Long: `Create an auth method that lets clients log in with a JSON Web Token (type jwt)
or a Kubernetes service account (type kubernetes). Pass the method's
configuration as JSON with -config.`,
		Example: `ctl acl auth-method create -name ci -type jwt -config @ci.json`,
	}
	verb := "create"
	if update {
		cmd.Use, cmd.Short, verb = "update [options]", "Update an auth method", "update"
		cmd.Long = "Update an auth method. Fields that you omit keep their current values, unless\nyou pass -no-merge."
		cmd.Example = "ctl acl auth-method update -name ci -max-token-ttl 30m"
	}
	flags := cmd.Flags()
	name := flags.String("name", "", "`NAME` of the auth method")
	typ := flags.String("type", "", "auth method `TYPE`: jwt or kubernetes")
	display := flags.String("display-name", "", "display `NAME` for user interfaces")
	description := flags.String("description", "", "`DESCRIPTION` of the auth method")
	ttl := flags.Duration("max-token-ttl", 0, "`DURATION` after which tokens created by this auth method expire")
	locality := flags.String("token-locality", "", "`SCOPE` of the tokens that this auth method creates: local or global")
	config := flags.String("config", "", "auth method configuration as `JSON`, @FILE, or - for stdin")
	host := flags.String("kubernetes-host", "", "`URL` of the Kubernetes API server")
	ca := flags.String("kubernetes-ca-cert", "", "CA certificate of the Kubernetes API server as `PEM`, @FILE, or - for stdin")
	jwt := flags.String("kubernetes-service-account-jwt", "", "`JWT` of a service account that has permission to review tokens")
	noMerge := new(bool)
	if update {
		noMerge = flags.Bool("no-merge", false, "clear omitted fields instead of keeping their current values")
	}
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *name == "" {
			return cli.Usagef(cmd, "Missing required '-name' flag")
		}
		if !update && *typ == "" {
			return cli.Usagef(cmd, "Missing required '-type' flag")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("write the auth method %s", *name); !ok || err != nil {
			return err
		}
		m := &api.ACLAuthMethod{Name: *name, Type: *typ}
		write := client.ACL().AuthMethodCreate
		if update {
			write = client.ACL().AuthMethodUpdate
			old, _, err := client.ACL().AuthMethodRead(*name, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return cli.Failf("Error reading the auth method: %w", err)
			}
			if old == nil {
				return cli.Failf("Error! Cannot find auth method %q", *name)
			}
			if *noMerge {
				m.Type = old.Type
			} else {
				m = old
			}
		}
		m.DisplayName, m.Description = cmp.Or(*display, m.DisplayName), cmp.Or(*description, m.Description)
		m.MaxTokenTTL, m.TokenLocality = cmp.Or(*ttl, m.MaxTokenTTL), cmp.Or(*locality, m.TokenLocality)
		if *config != "" {
			data, err := f.ReadData(*config)
			if err != nil {
				return cli.Failf("Error loading the configuration: %w", err)
			}
			m.Config = nil
			if err := json.Unmarshal(data, &m.Config); err != nil {
				return cli.Failf("-config is not valid JSON: %w", err)
			}
		}
		if m.Config == nil {
			m.Config = map[string]any{}
		}
		for member, value := range map[string]string{"Host": *host, "CACert": *ca, "ServiceAccountJWT": *jwt} {
			if value == "" {
				continue
			}
			data, err := f.ReadData(value)
			if err != nil {
				return cli.Failf("Error loading %s: %w", member, err)
			}
			m.Config[member] = string(data)
		}
		written, _, err := write(m, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to %s the auth method: %w", verb, err)
		}
		return authMethods.printObject(out, written, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

var bindingRules = &resourceType[api.ACLBindingRule]{
	name: "binding rule", plural: "binding rules",
	id:                   func(r *api.ACLBindingRule) string { return r.ID },
	writeText:            printBindingRule,
	writeListItem:        printBindingRuleListItem,
	blankLineAfterObject: true, blankLineAfterList: true,
	columns: []cli.Column[*api.ACLBindingRule]{
		{Name: "ID", Value: func(r *api.ACLBindingRule) string { return r.ID }},
		{Name: "Method", Value: func(r *api.ACLBindingRule) string { return r.AuthMethod }},
		{Name: "Type", Value: func(r *api.ACLBindingRule) string { return string(r.BindType) }},
		{Name: "Name", Value: func(r *api.ACLBindingRule) string { return r.BindName }},
		{Name: "Selector", Value: func(r *api.ACLBindingRule) string { return r.Selector }},
	},
	listAll: func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLBindingRule, *api.QueryMeta, error) {
		return a.BindingRuleList("", q)
	},
	byID:       (*api.ACL).BindingRuleRead,
	deleteByID: (*api.ACL).BindingRuleDelete,
}

func printBindingRule(w io.Writer, r *api.ACLBindingRule, showMeta bool) {
	f := fieldWriter{w: w, width: defaultWidth}
	f.field("ID", r.ID)
	writeBindingRuleDetails(f, r, showMeta)
}

func printBindingRuleListItem(w io.Writer, r *api.ACLBindingRule, showMeta bool) {
	writeBindingRuleDetails(startListItem(w, r.ID), r, showMeta)
}

func writeBindingRuleDetails(f fieldWriter, r *api.ACLBindingRule, showMeta bool) {
	f.field("AuthMethod", r.AuthMethod)
	f.field("Description", r.Description)
	f.field("BindType", r.BindType)
	f.field("BindName", r.BindName)
	if r.BindVars != nil && r.BindVars.Name != "" {
		f.field("BindVars", "Name: "+r.BindVars.Name)
	}
	f.field("Selector", r.Selector)
	if showMeta {
		f.indexes(r.CreateIndex, r.ModifyIndex)
	}
}

func newBindingRuleListCommand(f *cli.Factory) *cobra.Command {
	var method string
	filtered := *bindingRules
	filtered.listAll = func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLBindingRule, *api.QueryMeta, error) {
		return a.BindingRuleList(method, q)
	}
	cmd := filtered.newListCommand(f)
	cmd.Flags().StringVar(&method, "method", "", "only list the binding rules of the auth method `NAME`")
	return cmd
}

// newBindingRuleWriteCommand returns `ctl acl binding-rule create` or `update`.
func newBindingRuleWriteCommand(f *cli.Factory, update bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a binding rule", Args: cli.IgnoreArguments,
		Long: `Create a binding rule. When a login matches the rule's selector, the rule grants
permissions to the resulting token. The value of -bind-name can include login
attributes, such as ${value.team} or ${serviceaccount.name}.`,
		Example: `ctl acl binding-rule create -method ci -bind-type role -bind-name deploy
ctl acl binding-rule create -method ci -bind-name '${value.team}-ci'`,
	}
	var r api.ACLBindingRule
	var id, bindType string
	flags := cmd.Flags()
	if update {
		cmd.Use, cmd.Short = "update [options]", "Update a binding rule"
		cmd.Long = "Update a binding rule. Fields that you omit keep their current values, unless\nyou pass -no-merge."
		cmd.Example = "ctl acl binding-rule update -id 4b7c9a1e -selector 'value.branch == main'"
		flags.StringVar(&id, "id", "", "`ID` of the binding rule, or a unique ID prefix")
	}
	flags.StringVar(&r.AuthMethod, "method", "", "`NAME` of the auth method")
	flags.StringVar(&bindType, "bind-type", "service", "binding `TYPE`: service, node, role, policy or templated-policy")
	flags.StringVar(&r.BindName, "bind-name", "", "`NAME` of the service, node, role or policy to bind to")
	vars := flags.StringArray("bind-vars", nil, "templated policy variable, as `NAME:VALUE`")
	flags.StringVar(&r.Selector, "selector", "", "`EXPRESSION` that selects the logins the rule applies to; empty matches all logins")
	flags.StringVar(&r.Description, "description", "", "`DESCRIPTION` of the binding rule")
	noMerge := new(bool)
	if update {
		noMerge = flags.Bool("no-merge", false, "clear omitted fields instead of keeping their current values")
	}
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !update && r.AuthMethod == "" {
			return cli.Usagef(cmd, "Missing required '-method' flag")
		}
		v, err := parseTemplateVariables(cmd, *vars)
		if err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("write a binding rule"); !ok || err != nil {
			return err
		}
		r.BindType, r.BindVars = api.BindingRuleBindType(bindType), v
		write := client.ACL().BindingRuleCreate
		if update {
			write = client.ACL().BindingRuleUpdate
			old, err := (&selector[api.ACLBindingRule]{resource: bindingRules, id: id}).fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return err
			}
			r.ID, r.AuthMethod = old.ID, old.AuthMethod
			if !*noMerge {
				r.Description, r.BindName = cmp.Or(r.Description, old.Description), cmp.Or(r.BindName, old.BindName)
				for flag, keep := range map[string]func(){
					"bind-type": func() { r.BindType = old.BindType },
					"bind-vars": func() { r.BindVars = old.BindVars },
					"selector":  func() { r.Selector = old.Selector },
				} {
					if !flags.Changed(flag) {
						keep()
					}
				}
			}
		}
		written, _, err := write(&r, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to write the binding rule: %w", err)
		}
		return bindingRules.printObject(out, written, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}

var templateView = cli.View[api.ACLTemplatedPolicyResponse]{Columns: []cli.Column[api.ACLTemplatedPolicyResponse]{
	{Name: "Name", Value: func(t api.ACLTemplatedPolicyResponse) string { return t.TemplateName }},
	{Name: "Variables", Value: func(t api.ACLTemplatedPolicyResponse) string {
		if t.Schema == "" {
			return ""
		}
		return "name"
	}},
	{Name: "Template", Wide: true, Value: func(t api.ACLTemplatedPolicyResponse) string { return strings.ReplaceAll(t.Template, "\n", " ") }},
}}

func newTemplateListCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{Use: "list [options]", Short: "List the templated policies", Args: cli.IgnoreArguments, Example: "ctl acl templated-policy list"}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		found, _, err := client.ACL().TemplatedPolicyList(conn.QueryOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to retrieve the templated policies: %w", err)
		}
		view := templateView
		view.Line = func(w io.Writer, _ int, t api.ACLTemplatedPolicyResponse) { fmt.Fprintln(w, t.TemplateName) }
		return cli.ShowDocument(out, view, found, sortedTemplates(found), nil)
	}
	return cmd
}

func newTemplateReadCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{Use: "read [options]", Short: "Show the rules of a templated policy", Args: cli.IgnoreArguments, Example: "ctl acl templated-policy read -name builtin/service"}
	name := cmd.Flags().String("name", "", "`NAME` of the templated policy")
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *name == "" {
			return cli.Usagef(cmd, "Must specify the -name parameter")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		t, _, err := client.ACL().TemplatedPolicyReadByName(*name, conn.QueryOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Error reading templated policy %q: %w", *name, err)
		}
		if t == nil {
			return cli.Failf("Error! Cannot find templated policy %q; run `ctl acl templated-policy list` to see what exists", *name)
		}
		return cli.ShowDocument(out, templateView, t, []api.ACLTemplatedPolicyResponse{*t}, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "Name: %s\nRules:\n%s", t.TemplateName, t.Template)
			return err
		})
	}
	return cmd
}

func newTemplatePreviewCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "preview [options]", Short: "Preview a templated policy with its variables filled in", Args: cli.IgnoreArguments,
		Example: "ctl acl templated-policy preview -name builtin/service -var name:web",
	}
	name := cmd.Flags().String("name", "", "`NAME` of the templated policy")
	vars := cmd.Flags().StringArray("var", nil, "template variable, as `NAME:VALUE`")
	meta, out, conn := addMetaFlag(cmd), f.Output(cmd), f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *name == "" {
			return cli.Usagef(cmd, "Must specify the -name parameter")
		}
		v, err := parseTemplateVariables(cmd, *vars)
		if err != nil {
			return err
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		p, _, err := client.ACL().TemplatedPolicyPreview(&api.ACLTemplatedPolicy{TemplateName: *name, TemplateVariables: v}, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to generate the templated policy: %w", err)
		}
		return policies.printObject(out, p, *meta)
	}
	return cmd
}

// sortedTemplates returns the templates sorted by name.
func sortedTemplates(all map[string]api.ACLTemplatedPolicyResponse) []api.ACLTemplatedPolicyResponse {
	list := make([]api.ACLTemplatedPolicyResponse, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[name])
	}
	return list
}
