// Package reload implements the command that makes an agent reload its configuration.
package reload

import (
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl reload`.
func NewCommand(f *cli.Factory) *cobra.Command {
	var (
		conn   *cli.Conn
		change *cli.Change
	)
	cmd := &cobra.Command{
		Use:   "reload [options]",
		Short: "Reload the agent's configuration",
		Long: `Reload the agent's configuration files and apply the settings that can change at
runtime. If the files are invalid, the agent keeps its current settings and the
command reports the error. The command also lists any changed settings that
require a restart. Sending SIGHUP to the agent triggers the same reload.`,
		Example: `ctl validate /etc/ctl.d && ctl reload`,
		Args:    cli.IgnoreArguments,
		RunE: func(*cobra.Command, []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			if ok, err := change.Begin("reload the agent's configuration"); !ok {
				return err
			}
			var resp struct{ NeedRestart []string }
			_, err = client.Raw().Write("/v1/agent/reload", nil, &resp, nil)
			if err != nil && err != io.EOF { //nolint:errorlint // Write returns io.EOF for an empty body; another error that wraps it is a failure
				return cli.Failf("Error reloading: %w", err)
			}
			if err := change.Printf("Configuration reload triggered"); err != nil || len(resp.NeedRestart) == 0 {
				return err
			}
			fmt.Fprintf(f.Streams.Err, "Restart the agent to apply these changed settings: %s\n", strings.Join(resp.NeedRestart, ", "))
			return nil
		},
	}
	conn = f.Connect(cmd)
	change = f.Change(cmd, conn)
	return cmd
}
