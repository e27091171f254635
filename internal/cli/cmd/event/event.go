// Package event implements the command that sends an event to agents, and a stub for Consul's exec command.
package event

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl event`. Flags and messages match Consul's CLI.
func NewCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var change *cli.Change
	var e api.UserEvent
	cmd := &cobra.Command{
		Use:   "event [options] [PAYLOAD]",
		Short: "Send a user event to the agents in a datacenter",
		Long: `Send a user event to the agents in a datacenter. To limit the recipients, filter
by node, service or tag with regular expressions. To receive events, run
"ctl watch -type=event". The name and payload are limited to about 400 bytes in
total. Agents that are down when the event is sent do not receive it.`,
		Example: `ctl event -name deploy v42
ctl event -name reload -service '^web' -tag canary
ctl watch -type event -name deploy cat`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case e.Name == "":
				return cli.Usagef(cmd, "Event name must be specified")
			case len(args) > 1:
				return cli.Usagef(cmd, "Too many arguments (expected 1, got %d)", len(args))
			case len(args) == 1:
				e.Payload = []byte(args[0])
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("send event %s", e.Name); !ok || err != nil {
				return err
			}
			id, _, err := client.Event().Fire(&e, conn.WriteOptions(cmd.Context()))
			if err != nil {
				return cli.Failf("Error firing event: %w", err)
			}
			return change.Record(id, "Event ID: %s", id)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&e.Name, "name", "", "`NAME` of the event")
	flags.StringVar(&e.NodeFilter, "node", "", "only target nodes whose name matches `REGEXP`")
	flags.StringVar(&e.ServiceFilter, "service", "", "only target nodes with a service ID that matches `REGEXP`")
	flags.StringVar(&e.TagFilter, "tag", "", "only target services with a tag that matches `REGEXP`; requires -service")
	conn = f.ConnectServer(cmd)
	change = f.Change(cmd, conn)
	return cmd
}

// NewExecCommand returns `ctl exec`, which always fails. With Consul's exec, any token that can write KV keys can run
// commands on all hosts.
func NewExecCommand(*cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:                "exec",
		Short:              "Not supported; use ssh or ctl watch",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Failf("Remote execution is intentionally not supported, because it would let a single token run " +
				"commands on every host. Use ssh, or run \"ctl watch -type=event -name=NAME COMMAND\" on the hosts and " +
				"trigger it with \"ctl event -name=NAME\". Nothing was done")
		},
	}
	return cmd
}
