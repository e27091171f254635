package acl

import (
	"cmp"
	"io"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var roles = &resourceType[api.ACLRole]{
	name: "role", plural: "roles",
	id:                   func(r *api.ACLRole) string { return r.ID },
	writeText:            printRole,
	writeListItem:        printRoleListItem,
	blankLineAfterObject: true, blankLineAfterList: true,
	columns: []cli.Column[*api.ACLRole]{
		{Name: "Name", Value: func(r *api.ACLRole) string { return r.Name }},
		{Name: "ID", Value: func(r *api.ACLRole) string { return r.ID }},
		{Name: "Policies", Value: func(r *api.ACLRole) string { return joinLinkNames(r.Policies) }},
		{Name: "Description", Value: func(r *api.ACLRole) string { return r.Description }},
	},
	listAll:    (*api.ACL).RoleList,
	byID:       (*api.ACL).RoleRead,
	byName:     (*api.ACL).RoleReadByName,
	deleteByID: (*api.ACL).RoleDelete,
}

func roleLinks(r *api.ACLRole) *aclLinks {
	return &aclLinks{r.Policies, nil, r.ServiceIdentities, r.NodeIdentities, r.TemplatedPolicies}
}

func printRole(w io.Writer, r *api.ACLRole, showMeta bool) {
	f := fieldWriter{w: w, width: defaultWidth}
	f.field("ID", r.ID)
	f.field("Name", r.Name)
	writeRoleDetails(f, r, showMeta)
}

func printRoleListItem(w io.Writer, r *api.ACLRole, showMeta bool) {
	f := startListItem(w, r.Name)
	f.field("ID", r.ID)
	writeRoleDetails(f, r, showMeta)
}

func writeRoleDetails(f fieldWriter, r *api.ACLRole, showMeta bool) {
	f.field("Description", r.Description)
	if showMeta {
		f.hashAndIndexes(r.Hash, r.CreateIndex, r.ModifyIndex)
	}
	f.links(roleLinks(r))
}

// newRoleWriteCommand returns `ctl acl role create` or `update`.
func newRoleWriteCommand(f *cli.Factory, update bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a role", Args: cli.IgnoreArguments,
		Example: "ctl acl role create -name ops -policy-name deploy -policy-name restart",
	}
	flags := cmd.Flags()
	var id string
	nameUsage := "`NAME` of the role"
	if update {
		cmd.Use, cmd.Short = "update [options]", "Update a role"
		nameUsage += "; to rename the role, pass its -id and the new name"
		cmd.Long = `Update a role. The policies and identities that you specify are added to the
existing ones. To replace them instead, use -no-merge. With -no-merge, the
description is also cleared unless you pass -description.`
		cmd.Example = "ctl acl role update -name ops -policy-name restart"
		flags.StringVar(&id, "id", "", "`ID` of the role, or a unique ID prefix")
	}
	name := flags.String("name", "", nameUsage)
	description := flags.String("description", "", "`DESCRIPTION` of the role")
	noMerge := new(bool)
	if update {
		noMerge = flags.Bool("no-merge", false, "clear omitted fields instead of keeping their current values")
	}
	g := addLinkFlags(cmd, "", false)
	meta, conn := addMetaFlag(cmd), f.ConnectServer(cmd)
	var change *cli.Change
	var out *cli.Output
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		l, err := g.parseLinks(cmd)
		if err != nil {
			return err
		}
		if !update && *name == "" {
			return cli.Usagef(cmd, "Missing required '-name' flag")
		}
		if !update && l.isEmpty() {
			return cli.Usagef(cmd, "a role requires at least one -policy-name, -policy-id, -service-identity, "+
				"-node-identity or -templated-policy")
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if err := l.resolveIDs(client, conn.QueryOptions(cmd.Context())); err != nil {
			return err
		}
		if ok, err := change.Begin("write the role %s", *name); !ok || err != nil {
			return err
		}
		r := &api.ACLRole{Name: *name}
		write := client.ACL().RoleCreate
		if update {
			write = client.ACL().RoleUpdate
			s := &selector[api.ACLRole]{resource: roles, id: id, name: *name}
			old, err := s.fetchSelected(cmd, client, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return err
			}
			if r = old; *noMerge {
				r = &api.ACLRole{ID: old.ID, Name: old.Name}
			}
			if *name != "" {
				r.Name = *name
			}
		}
		r.Description = cmp.Or(*description, r.Description)
		r.Policies, r.ServiceIdentities = append(r.Policies, l.policies...), addServiceIdentities(r.ServiceIdentities, l.services)
		r.NodeIdentities, r.TemplatedPolicies = addNodeIdentities(r.NodeIdentities, l.nodes), append(r.TemplatedPolicies, l.templates...)
		written, _, err := write(r, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Failed to write the role: %w", err)
		}
		return roles.printObject(out, written, *meta)
	}
	change = f.Change(cmd, conn)
	out = change.List()
	return cmd
}
