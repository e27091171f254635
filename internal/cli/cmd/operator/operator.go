// Package operator implements the server administration commands: operator raft, operator autopilot, operator
// replication and operator usage.
//
// Output, columns and exit codes match Consul's CLI.
package operator

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl operator` with its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("operator", "Manage Raft peers, autopilot and replication", `ctl operator raft list-peers
ctl operator autopilot state
ctl operator raft transfer-leader`,
		cli.Group("raft", "Manage the Raft configuration", `ctl operator raft list-peers
ctl operator raft transfer-leader
ctl operator raft remove-peer -address 10.0.0.3:8300`,
			newListPeersCommand(f), newRemovePeerCommand(f), newTransferLeaderCommand(f)),
		cli.Group("autopilot", "Inspect and configure autopilot",
			`ctl operator autopilot state
ctl operator autopilot get-config
ctl operator autopilot set-config -cleanup-dead-servers=false`,
			newAutopilotGetConfigCommand(f), newAutopilotSetConfigCommand(f), newAutopilotStateCommand(f)),
		cli.Group("replication", "Manage replication from other datacenters", `ctl operator replication accept -dry-run dc1
ctl operator replication accept -datacenter dc2 -yes dc1`,
			newReplicationAcceptCommand(f)),
		cli.Group("usage", "Show catalog usage statistics", `ctl operator usage instances
ctl operator usage instances -all-datacenters`,
			newUsageInstancesCommand(f)),
	)
}
