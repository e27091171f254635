package members

import (
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewLeaveCommand returns `ctl leave`.
func NewLeaveCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
	)
	cmd := &cobra.Command{
		Use:   "leave [options]",
		Short: "Gracefully leave the cluster and stop the agent",
		Long: `Gracefully leave the cluster and stop the agent. Other members mark the agent as
left rather than failed. A server first transfers leadership and removes itself
from the Raft configuration.`,
		Example: `ctl leave
ctl leave -http-addr http://192.168.17.161:8500`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("make the agent leave the cluster and stop"); !ok {
				return err
			}
			if err := client.Agent().Leave(); err != nil {
				return cli.Failf("Error leaving: %w", err)
			}
			return change.Printf("Graceful leave complete")
		},
	}
	conn = f.Connect(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

// NewForceLeaveCommand returns `ctl force-leave`.
func NewForceLeaveCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
		opts   api.ForceLeaveOpts
	)
	cmd := &cobra.Command{
		Use:   "force-leave [options] NODE",
		Short: "Mark a failed member as left",
		Long: `Mark a failed member as left, so that the cluster stops trying to reach it and
deletes its registrations. The command prints nothing on success. If the member
is alive, it is not removed and the exit code is 1.

A member that has just stopped can still appear to be alive. In that case, it
is marked as left as soon as the other members detect the failure.`,
		Example: `ctl force-leave server03
ctl force-leave server03 -prune`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "A single node name must be specified to force leave.")
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("mark member %s as left", args[0]); !ok {
				return err
			}
			alive := isMemberAlive(client, args[0], opts.WAN)
			if err := client.Agent().ForceLeaveOptions(args[0], opts, conn.QueryOptions(cmd.Context())); err != nil {
				return cli.Failf("Error force leaving: %w", err)
			}
			if alive {
				return cli.Failf("Error force leaving: %s is alive and was not removed. Run `ctl leave` on that node, or stop "+
					"its agent first. If it has only just stopped, it will be marked as left as soon as the other members detect the failure.", args[0])
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&opts.Prune, "prune", false, "also remove the member from the member list")
	cmd.Flags().BoolVar(&opts.WAN, "wan", false, "apply only to the WAN pool; specify NODE as name.datacenter")
	conn = f.Connect(cmd)
	change = f.Change(cmd, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.MemberNames, 1)
	return cmd
}

// statusAlive is the status of a running member, as numbered by Serf.
const statusAlive = 1

// isMemberAlive reports whether the agent sees the member as alive. If the query fails, it returns false,
// because the error of force-leave is more useful.
func isMemberAlive(client *api.Client, name string, wan bool) bool {
	opts := api.MembersOpts{WAN: wan, Filter: "Name == " + strconv.Quote(name)}
	if !wan {
		opts.Segment = api.AllSegments
	}
	members, err := client.Agent().MembersOpts(opts)
	return err == nil && slices.ContainsFunc(members, func(m *api.AgentMember) bool { return m.Name == name && m.Status == statusAlive })
}
