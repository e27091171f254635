package snapshot

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// newAgentStubCommand returns `ctl snapshot agent`, which does nothing: Consul has a separate process for scheduled
// snapshots, but here the leader saves them.
func newAgentStubCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "agent",
		Short:              "Not needed: the leader saves scheduled snapshots",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Failf("No snapshot agent was started, because the leader saves scheduled snapshots itself. Copy the " +
				"snapshot_agent block to the server configuration and run \"ctl reload\" on each server (see " +
				"docs/how-to/backup-and-restore.md)")
		},
	}
}
