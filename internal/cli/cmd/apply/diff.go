package apply

import (
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/spf13/cobra"
)

// NewDiffCommand returns `ctl diff`.
func NewDiffCommand(f *cli.Factory) *cobra.Command {
	s := &desiredStateOptions{f: f}
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "diff [options] -f FILE",
		Short: "Show the changes that ctl apply would make",
		Long: `List the objects that "ctl apply" would create (+), update (~) or delete (-),
along with the contents of new objects and the lines that differ. Nothing is
changed. The output includes KV values; use -o name to list only names.

Tokens, private keys, auth method credentials and inline JWKS are redacted. The
following headers are also redacted: Authorization, Proxy-Authorization, Cookie,
Set-Cookie, X-Api-Key and X-Consul-Token. Secrets in other fields are printed.

The exit code is 0 if there are no differences, 1 if there are differences, and
2 or higher on errors such as an invalid file.`,
		Example: `ctl diff -f cluster/
ctl diff -f shop/ -label shop -prune
ctl diff -f cluster/ -o name`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.validateFlags(cmd); err != nil {
				return err
			}
			want, err := manifest.ReadFiles(s.files, f.Streams.In, s.skipFileWithoutKind)
			if err != nil {
				return err
			}
			changes, err := s.planChanges(cmd.Context(), want)
			if err != nil {
				return err
			}
			if err := cli.Show(out, differenceView, toDifferences(changes)); err != nil || len(changes) == 0 {
				return err
			}
			return cli.ErrReported
		},
	}
	s.addFlags(cmd, "include the objects that ctl apply -prune would delete")
	out = f.Output(cmd)
	s.conn = f.ConnectServer(cmd)
	cli.UseDiffExitCodes(cmd)
	return cmd
}
