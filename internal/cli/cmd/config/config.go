// Package config holds the commands about configuration entries of the service mesh, and config explain, which shows the
// source of each setting that commands use.
//
// Texts and exit codes follow Consul's command line, which has no explain.
package config

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl config` with its commands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("config", "Manage the configuration entries of the service mesh", `ctl config write web.hcl
ctl config list
ctl config read -kind service-defaults -name web
ctl config chain web
ctl config explain`,
		newWrite(f), newRead(f), newList(f), newDelete(f), newChain(f), newExplain(f))
}

var explained = cli.View[agentconn.Explained]{
	Columns: []cli.Column[agentconn.Explained]{
		{Name: "Setting", Value: func(e agentconn.Explained) string { return e.Setting }},
		{Name: "Value", Value: func(e agentconn.Explained) string { return e.Value }},
		{Name: "Source", Value: func(e agentconn.Explained) string { return e.Source }},
		{Name: "Note", Value: func(e agentconn.Explained) string { return e.Note }},
	},
}

func newExplain(f *cli.Factory) *cobra.Command {
	var (
		conn *cli.Conn
		out  *cli.Output
	)
	cmd := &cobra.Command{
		Use:   "explain [options]",
		Short: "Show the source of each setting",
		Long: `Show the settings that a command with these options, in this environment, would
use to reach an agent, and the source of each: an option, an environment variable,
the context or the default. Secrets are not shown. No agent is contacted and no
token command is run.`,
		Example: `ctl config explain
CONSUL_HTTP_ADDR=10.0.0.1:8500 ctl config explain -datacenter dc2
ctl config explain -o json`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			rows, err := f.Explain(conn)
			if err != nil {
				return err
			}
			return cli.Show(out, explained, rows)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}
