package why

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewTroubleshootCommand returns `ctl troubleshoot`, which always fails and names the commands that replace Consul's.
func NewTroubleshootCommand(*cli.Factory) *cobra.Command {
	return &cobra.Command{
		Use:                "troubleshoot",
		Short:              "Not supported; use ctl why or ctl doctor",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Failf("The troubleshoot command is not supported. Run `ctl why SOURCE DESTINATION` to check a " +
				"service mesh connection, `ctl dash mesh/SERVICE` to list a service's upstreams, or `ctl doctor` to " +
				"check ports and connectivity")
		},
	}
}
