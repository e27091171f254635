package acl

import (
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var policies = &resourceType[api.ACLPolicy]{
	name: "policy", plural: "policies",
	id:                 func(p *api.ACLPolicy) string { return p.ID },
	writeText:          printPolicy,
	writeListItem:      printPolicyListItem,
	blankLineAfterList: true,
	listJSON: func(p *api.ACLPolicy) any {
		return struct {
			*api.ACLPolicy
			Rules string `json:",omitempty"` // lists have no rules
		}{ACLPolicy: p}
	},
	builtInIDs: map[string]string{
		"global-management":        "00000000-0000-0000-0000-000000000001",
		"builtin/global-read-only": "00000000-0000-0000-0000-000000000002",
	},
	columns: []cli.Column[*api.ACLPolicy]{
		{Name: "Name", Value: func(p *api.ACLPolicy) string { return p.Name }},
		{Name: "ID", Value: func(p *api.ACLPolicy) string { return p.ID }},
		{Name: "Description", Value: func(p *api.ACLPolicy) string { return p.Description }},
		{Name: "Datacenters", Wide: true, Value: func(p *api.ACLPolicy) string { return strings.Join(p.Datacenters, ",") }},
	},
	listAll: func(a *api.ACL, q *api.QueryOptions) ([]*api.ACLPolicy, *api.QueryMeta, error) {
		found, meta, err := a.PolicyList(q)
		list := make([]*api.ACLPolicy, 0, len(found))
		for _, p := range found {
			list = append(list, &api.ACLPolicy{
				ID: p.ID, Name: p.Name, Description: p.Description, Datacenters: p.Datacenters, Hash: p.Hash, CreateIndex: p.CreateIndex, ModifyIndex: p.ModifyIndex,
			})
		}
		return list, meta, err
	},
	byID:       (*api.ACL).PolicyRead,
	byName:     (*api.ACL).PolicyReadByName,
	deleteByID: (*api.ACL).PolicyDelete,
}

func printPolicy(w io.Writer, p *api.ACLPolicy, showMeta bool) {
	f := fieldWriter{w: w, width: defaultWidth}
	f.field("ID", p.ID)
	f.field("Name", p.Name)
	writePolicyDetails(f, p, showMeta)
	fmt.Fprintf(w, "Rules:\n%s\n", p.Rules)
}

func printPolicyListItem(w io.Writer, p *api.ACLPolicy, showMeta bool) {
	f := startListItem(w, p.Name)
	f.field("ID", p.ID)
	writePolicyDetails(f, p, showMeta)
}

func writePolicyDetails(f fieldWriter, p *api.ACLPolicy, showMeta bool) {
	f.field("Description", p.Description)
	f.field("Datacenters", strings.Join(p.Datacenters, ", "))
	if showMeta {
		f.hashAndIndexes(p.Hash, p.CreateIndex, p.ModifyIndex)
	}
}

// newPolicyWriteCommand returns `ctl acl policy create` or `update`.
func newPolicyWriteCommand(f *cli.Factory, update bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a policy", Args: cli.IgnoreArguments,
		Long: `Create a policy. Write the rules in HCL or JSON, and pass them inline, as @FILE,
or as - for stdin. Invalid rules are rejected with the line number of the error.`,
		Example: `ctl acl policy create -name deploy -rules @deploy.hcl
ctl acl policy create -name nodes -rules 'node_prefix "" { policy = "read" }'`,
	}
	flags := cmd.Flags()
	var id, name, newName string
	nameUsage := "`NAME` of the policy"
	if update {
		cmd.Use, cmd.Short = "update [options]", "Update a policy"
		nameUsage += "; to rename the policy, pass its -id and the new name"
		cmd.Long = `Update a policy. Fields that you omit keep their current values, unless you pass
-no-merge.`
		cmd.Example = "ctl acl policy update -name deploy -rules @deploy.hcl"
		flags.StringVar(&id, "id", "", "`ID` of the policy, or a unique ID prefix")
	}
	flags.StringVar(&name, "name", "", nameUsage)
	description := flags.String("description", "", "`DESCRIPTION` of the policy")
	rules := flags.String("rules", "", "policy `RULES`, @FILE, or - for stdin")
	datacenters := flags.StringArray("valid-datacenter", nil, "`DATACENTER` in which the policy applies; can be repeated")
	noMerge := new(bool)
	if update {
		noMerge = flags.Bool("no-merge", false, "clear omitted fields instead of keeping their current values")
	}
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !update && name == "" {
			return cli.Usagef(cmd, "Missing required '-name' flag")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("write the policy %s", name); !ok || err != nil {
			return err
		}
		p := &api.ACLPolicy{}
		if update {
			s := &selector[api.ACLPolicy]{resource: policies, id: id, name: name}
			if id != "" {
				s.name, newName = "", name
			}
			old, err := s.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return err
			}
			if p = old; *noMerge {
				p = &api.ACLPolicy{ID: old.ID, Name: old.Name}
			}
		} else {
			newName = name
		}
		if newName != "" {
			p.Name = newName
		}
		if flags.Changed("description") {
			p.Description = *description
		}
		if flags.Changed("valid-datacenter") {
			p.Datacenters = *datacenters
		}
		if flags.Changed("rules") {
			text, err := f.ReadData(*rules)
			if err != nil {
				return cli.Failf("Error loading rules: %w", err)
			}
			p.Rules = string(text)
		}
		write := client.ACL().PolicyCreate
		if update {
			write = client.ACL().PolicyUpdate
		}
		written, _, err := write(p, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to write the policy: %w", err)
		}
		return policies.printObject(out, written, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}
