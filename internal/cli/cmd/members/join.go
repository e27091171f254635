package members

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

type joinOptions struct {
	f      *cli.Factory
	conn   *cli.Conn
	change *cli.Change
	wan    bool
}

// NewJoinCommand returns `ctl join`.
func NewJoinCommand(f *cli.Factory) *cobra.Command {
	o := &joinOptions{f: f}
	cmd := &cobra.Command{
		Use:   "join [options] ADDRESS...",
		Short: "Join the agent to a cluster",
		Long: `Join the agent to a cluster, using the gossip address (host or host:port) of one
or more existing members. The default port is 8301, or 8302 with -wan. The
command succeeds if at least one address responds. To federate two datacenters,
you only need to join one pair of servers; the remaining servers join
automatically.`,
		Example: `ctl join 192.168.17.161
ctl join -wan dc2-server1.example.com`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runJoin(cmd, args) },
	}
	cmd.Flags().BoolVar(&o.wan, "wan", false, "join servers in another datacenter (WAN gossip)")
	o.conn = f.Connect(cmd)
	o.change = f.Change(cmd, o.conn)
	return cmd
}

func (o *joinOptions) runJoin(cmd *cobra.Command, addrs []string) error {
	if len(addrs) == 0 {
		return cli.Usagef(cmd, "At least one address to join must be specified.")
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("join the cluster at %s", strings.Join(addrs, ", ")); !ok {
		return err
	}
	joined := 0
	for _, addr := range addrs {
		if err := client.Agent().Join(addr, o.wan); err != nil {
			o.f.ReportError(cmd, fmt.Errorf("Error joining address '%s': %w", addr, err)) //nolint:staticcheck // Consul's text
			continue
		}
		joined++
	}
	if joined == 0 {
		return cli.Failf("Failed to join any nodes.")
	}
	return o.change.Printf("Successfully joined cluster by contacting %d nodes.", joined)
}
