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
		Short: "Resume replication from a rebuilt datacenter",
		Long: `Resume replication after the datacenter SOURCE has been rebuilt as a new
cluster. Run this command in the datacenter that replicates from SOURCE.

The new cluster's data replaces all previously replicated data, including KV
keys mirrored from SOURCE. If SOURCE is the primary datacenter, ACLs, config
entries, intentions and the CA root are also replaced.

To keep the existing data, restore a snapshot of the old cluster in SOURCE
instead. Replication then resumes automatically.

The token must have acl = "write" and operator = "write". If token replication
is disabled in this datacenter, use a token from the new primary datacenter.`,
		Example: `ctl operator replication accept -dry-run dc1
ctl operator replication accept -datacenter dc2 -yes dc1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "specify the datacenter that was rebuilt; run `ctl doctor` to identify it")
			}
			source := args[0]
			if _, err := conn.Client(); err != nil {
				return err
			}
			change.RequireConfirmation()
			if ok, err := change.Begin("replace the data replicated from %s with data from the rebuilt cluster", source); !ok {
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
