// Package greet implements `ctl greet`, which prints a greeting.
package greet

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl greet`.
func NewCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	cmd := &cobra.Command{
		Use:     "greet NAME",
		Short:   "Print a greeting",
		Long:    "Print the greeting with a name.",
		Example: "ctl greet morning",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			var greeting struct{ Text string }
			_, err = client.Raw().Query("/v1/greeting/"+args[0], &greeting, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(f.Streams.Out, greeting.Text)
			return err
		},
	}
	conn = f.ConnectServer(cmd)
	return cmd
}
