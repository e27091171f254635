package operator

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/spf13/cobra"
)

func newReplicationAcceptCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
	)
	cmd := &cobra.Command{
		Use:   "accept [options] SOURCE",
		Short: "Accept a rebuilt datacenter as the source of replication",
		Long: `Resume replication from the datacenter SOURCE after it was rebuilt as a new cluster.
Run it in the datacenter that has the replicas. They are replaced with the data of
the new cluster: ACLs, configuration entries, intentions and the CA root if SOURCE is
the primary datacenter, and the keys of all mirrors from SOURCE.

To keep that data, restore a snapshot of the old cluster in SOURCE instead.
Replication then resumes by itself.

The token needs acl = "write" and operator = "write". In a datacenter without token
replication, use a token of the new primary datacenter.`,
		Example: `ctl operator replication accept -dry-run dc1
ctl operator replication accept -datacenter dc2 -yes dc1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "Name the datacenter that was rebuilt; `ctl doctor` shows it.")
			}
			source := args[0]
			if _, err := conn.Client(); err != nil {
				return err
			}
			change.RequireConfirmation()
			if ok, err := change.Begin("replace the data replicated from %s with that of its current cluster", source); !ok {
				return err
			}
			cluster, err := conn.API().AcceptSource(cmd.Context(), source)
			if err != nil {
				return cli.Failf("Error accepting datacenter %s: %w", source, err)
			}
			if cluster == "" {
				return change.Printf("Accepted datacenter %s; its version does not report a cluster ID", source)
			}
			return change.Printf("Accepted cluster %s as datacenter %s", cluster, source)
		},
	}
	conn = f.ConnectServer(cmd)
	cmd.ValidArgsFunction = conn.Complete(agentconn.DatacenterNames, 1)
	change = f.Change(cmd, conn)
	return cmd
}
