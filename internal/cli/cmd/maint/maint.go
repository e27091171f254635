// Package maint implements the commands that enable and disable maintenance mode: maint for the queried agent's node
// and services, and drain for any node.
//
// The output and exit codes of maint match Consul's CLI.
package maint

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type maintOptions struct {
	conn   *cli.Conn
	change *cli.Change

	enable, disable bool
	reason, service string
	node            string
}

// NewCommand returns `ctl maint`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &maintOptions{}
	cmd := &cobra.Command{
		Use:   "maint [options]",
		Short: "Manage maintenance mode for a node or service",
		Long: `Enable or disable maintenance mode for the agent's node or one of its services.
A node or service in maintenance mode stays registered but is marked critical,
which excludes it from DNS responses and from queries with ?passing. Maintenance
mode persists across agent restarts.

Without flags, the command lists what is currently in maintenance mode.`,
		Example: `ctl maint
ctl maint -enable -reason "new disk"
ctl maint -enable -service web1 -reason "deploy"
ctl maint -disable -service web1
ctl maint -enable -node n2      # same as ctl drain n2
ctl maint -enable -node n2 -service web1`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runMaint(cmd) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.enable, "enable", false, "enable maintenance mode")
	flags.BoolVar(&o.disable, "disable", false, "disable maintenance mode")
	flags.StringVar(&o.reason, "reason", "", "`TEXT` describing the reason for the maintenance, shown to other operators")
	flags.StringVar(&o.service, "service", "", "`ID` of the service instance (default: the whole node)")
	flags.StringVar(&o.node, "node", "", "`NAME` of a remote node; see \"ctl drain -h\" for connection requirements")
	o.conn = f.Connect(cmd)
	o.change = f.Change(cmd, o.conn)
	o.conn.CompleteFlag(cmd, "service", agentconn.InstanceIDs)
	o.conn.CompleteFlag(cmd, "node", agentconn.NodeNames)
	return cmd
}

func (o *maintOptions) runMaint(cmd *cobra.Command) error {
	switch {
	case o.enable && o.disable:
		return cli.Usagef(cmd, "Only one of -enable or -disable may be provided")
	case !o.enable && o.reason != "":
		return cli.Usagef(cmd, "Reason may only be provided with -enable")
	case !o.enable && !o.disable && o.service != "":
		return cli.Usagef(cmd, "Service requires either -enable or -disable")
	case o.node != "" && !o.enable && !o.disable:
		return cli.Usagef(cmd, "Node requires either -enable or -disable")
	case o.node != "":
		d := &drainOptions{conn: o.conn, change: o.change, undo: o.disable, reason: o.reason, timeout: defaultDrainTimeout}
		if o.service != "" {
			return d.setServiceMaintenance(cmd.Context(), o.node, o.service)
		}
		return d.runDrain(cmd.Context(), o.node)
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if !o.enable && !o.disable {
		return o.listMaintenance(client, cmd)
	}
	return o.setLocalMaintenance(client.Agent(), o.conn.QueryOptions(cmd.Context()))
}

// setLocalMaintenance enables or disables maintenance mode on the queried agent, and prints Consul's message.
func (o *maintOptions) setLocalMaintenance(agent *consulapi.Agent, q *consulapi.QueryOptions) error {
	state, what := "disabled", "node maintenance"
	if o.enable {
		state = "enabled"
	}
	if o.service != "" {
		what = fmt.Sprintf("maintenance mode for service %q", o.service)
	}
	if ok, err := o.change.Begin("%s %s", strings.TrimSuffix(state, "d"), what); !ok {
		return err
	}
	var err error
	switch {
	case o.service != "" && o.enable:
		err = agent.EnableServiceMaintenanceOpts(o.service, o.reason, q)
	case o.service != "":
		err = agent.DisableServiceMaintenanceOpts(o.service, q)
	case o.enable:
		err = agent.EnableNodeMaintenance(o.reason)
	default:
		err = agent.DisableNodeMaintenance()
	}
	if err != nil {
		what := "node"
		if o.service != "" {
			what = "service"
		}
		return cli.Failf("Error setting %s maintenance: %w", what, err)
	}
	if o.service != "" {
		return o.change.Printf("Service maintenance is now %s for %q", state, o.service)
	}
	return o.change.Printf("Node maintenance is now %s", state)
}

// maintenanceView lists the node and the services that are in maintenance mode.
var maintenanceView = cli.View[*consulapi.AgentCheck]{
	Columns: []cli.Column[*consulapi.AgentCheck]{
		{Name: "Kind", Value: func(c *consulapi.AgentCheck) string {
			if c.CheckID == api.NodeMaintenanceCheckID {
				return "node"
			}
			return "service"
		}},
		{Name: "ID", Value: nodeOrServiceID},
		{Name: "Reason", Value: func(c *consulapi.AgentCheck) string { return c.Notes }},
	},
	Name: nodeOrServiceID,
	Line: func(w io.Writer, _ int, c *consulapi.AgentCheck) {
		if c.CheckID == api.NodeMaintenanceCheckID {
			fmt.Fprintf(w, "Node:\n  Name:   %s\n  Reason: %s\n\n", c.Node, c.Notes)
			return
		}
		fmt.Fprintf(w, "Service:\n  ID:     %s\n  Reason: %s\n\n", c.ServiceID, c.Notes)
	},
}

func nodeOrServiceID(c *consulapi.AgentCheck) string {
	if c.CheckID == api.NodeMaintenanceCheckID {
		return c.Node
	}
	return c.ServiceID
}

func (o *maintOptions) listMaintenance(client *consulapi.Client, cmd *cobra.Command) error {
	checks, err := client.Agent().ChecksWithFilterOpts("", o.conn.QueryOptions(cmd.Context()))
	if err != nil {
		return cli.Failf("Error getting checks: %w", err)
	}
	var found []*consulapi.AgentCheck
	for _, id := range slices.Sorted(maps.Keys(checks)) {
		if api.IsMaintenanceCheck(id) {
			found = append(found, checks[id])
		}
	}
	return cli.Show(o.change.List(), maintenanceView, found)
}
