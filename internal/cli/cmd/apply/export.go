package apply

import (
	"fmt"
	"io"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/cobra"
)

// NewExportCommand returns `ctl export`.
func NewExportCommand(f *cli.Factory) *cobra.Command {
	var (
		conn *cli.Conn
		out  *cli.Output
	)
	kinds := manifest.KindNames()
	cmd := &cobra.Command{
		Use:   "export [options] [KIND [PREFIX]]",
		Short: "Export cluster configuration for ctl apply",
		Long: `Export KV keys, config entries, intentions, policies, roles, auth methods,
prepared queries and external nodes in the format that "ctl apply" reads.
Specify KIND to export only one kind of object, and PREFIX to filter by name.
The output is deterministic, so you can diff it against an earlier export.

Objects owned by a running process, such as locks, are skipped and listed on
stderr. ACL tokens are not exported. However, the output can still contain
secrets in KV keys, auth methods, prepared queries and certificates.`,
		Example: `ctl export > cluster.yaml
ctl export key config/ > config.yaml
ctl export service-defaults -o json`,
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return kinds, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 {
				return cli.Usagef(cmd, "expected at most a KIND and a PREFIX (got %d arguments)", len(args))
			}
			var selected []string
			prefix := ""
			if len(args) > 0 {
				if manifest.FindKind(args[0]) == nil {
					return cli.Usagef(cmd, "unknown kind %q%s", args[0], suggest.Hint(args[0], kinds))
				}
				selected = args[:1]
			}
			if len(args) > 1 {
				prefix = args[1]
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			found, omitted, err := manifest.List(cmd.Context(), conn, selected, prefix)
			if err != nil {
				return cli.Failf("Error reading the cluster state: %w", err)
			}
			for _, o := range omitted {
				fmt.Fprintf(f.Streams.Err, "Skipped %s %s: %s\n", o.Kind, o.Name, o.Reason)
			}
			return cli.Show(out, documentView, found)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

var documentView = cli.View[manifest.Document]{
	Name: func(d manifest.Document) string { return d.Kind + "/" + d.Name },
	Line: func(w io.Writer, i int, d manifest.Document) {
		if i > 0 {
			fmt.Fprintln(w, "---")
		}
		_ = manifest.WriteYAML(w, d) // write errors are kept by w, which is buffered
	},
	Columns: []cli.Column[manifest.Document]{
		{Name: "Kind", Value: func(d manifest.Document) string { return d.Kind }},
		{Name: "Name", Value: func(d manifest.Document) string { return d.Name }},
	},
}
