// Package config implements the commands for service mesh config entries, and config explain, which shows where each
// CLI setting comes from.
//
// Messages and exit codes match Consul's CLI, which has no explain command.
package config

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl config` and its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("config", "Manage service mesh config entries", `ctl config write web.hcl
ctl config list
ctl config read -kind service-defaults -name web
ctl config chain web
ctl config explain`,
		newWriteCommand(f), newReadCommand(f), newListCommand(f), newDeleteCommand(f), newChainCommand(f), newExplainCommand(f))
}

var explainView = cli.View[agentconn.ExplainedSetting]{
	Columns: []cli.Column[agentconn.ExplainedSetting]{
		{Name: "Setting", Value: func(e agentconn.ExplainedSetting) string { return e.Setting }},
		{Name: "Value", Value: func(e agentconn.ExplainedSetting) string { return e.Value }},
		{Name: "Source", Value: func(e agentconn.ExplainedSetting) string { return e.Source }},
		{Name: "Note", Value: func(e agentconn.ExplainedSetting) string { return e.Note }},
	},
}

func newExplainCommand(f *cli.Factory) *cobra.Command {
	var (
		conn *cli.Conn
		out  *cli.Output
	)
	cmd := &cobra.Command{
		Use:   "explain [options]",
		Short: "Show where each connection setting comes from",
		Long: `Show the settings that ctl would use to connect to an agent, given the current
flags and environment. Each setting is listed with its source: a flag, an
environment variable, the context or the default. Secrets are hidden. This
command does not contact an agent or run a token command.`,
		Example: `ctl config explain
CONSUL_HTTP_ADDR=10.0.0.1:8500 ctl config explain -datacenter dc2
ctl config explain -o json`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			rows, err := f.ExplainSettings(conn)
			if err != nil {
				return err
			}
			return cli.Show(out, explainView, rows)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}
