package acl

import (
	"fmt"
	"io"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

var roles = &resourceType[api.ACLRole]{
	name: "role", plural: "roles",
	id:        func(r *api.ACLRole) string { return r.ID },
	writeText: printRole,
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

func printRole(w io.Writer, r *api.ACLRole, showMeta bool) {
	writeLabeledValues(w, "ID", r.ID, "Name", r.Name, "Description", r.Description)
	if showMeta {
		writeLabeledValues(w, "Hash", fmt.Sprintf("%x", r.Hash), "Create Index", strconv.FormatUint(r.CreateIndex, 10), "Modify Index", strconv.FormatUint(r.ModifyIndex, 10))
	}
	(&aclLinks{policies: r.Policies, services: r.ServiceIdentities, nodes: r.NodeIdentities, templates: r.TemplatedPolicies}).writeText(w)
}

// newRoleWriteCommand returns `ctl acl role create` or `update`.
func newRoleWriteCommand(f *cli.Factory, update bool) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [options]", Short: "Create a role", Args: cli.NoArguments,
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
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("write the role %s", *name); !ok || err != nil {
			return err
		}
		r := &api.ACLRole{Name: *name}
		write := client.ACL().RoleCreate
		if update {
			write = client.ACL().RoleUpdate
			s := &selector[api.ACLRole]{resource: roles, id: id}
			if id == "" {
				s.name = *name
			}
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
		if flags.Changed("description") {
			r.Description = *description
		}
		r.Policies, r.ServiceIdentities = append(r.Policies, l.policies...), append(r.ServiceIdentities, l.services...)
		r.NodeIdentities, r.TemplatedPolicies = append(r.NodeIdentities, l.nodes...), append(r.TemplatedPolicies, l.templates...)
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
