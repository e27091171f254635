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
		Short: "Compare the cluster with files",
		Long: `List the objects that ctl apply would create (+), update (~) or delete (-), with the lines
that differ. Nothing is changed. Values of keys are shown, too; -o name lists only names.
Tokens of prepared queries, private keys and the credentials of auth methods are hidden.

Exit codes: 0 no difference, 1 a difference, 2 and above a failure, such as an invalid file.`,
		Example: `ctl diff -f cluster/
ctl diff -f shop/ -label shop -prune
ctl diff -f cluster/ -o name`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.validateFlags(cmd); err != nil {
				return err
			}
			want, err := manifest.ReadFiles(s.files, f.Streams.In)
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
	s.addFlags(cmd, "include what apply would delete with -prune")
	out = f.Output(cmd)
	s.conn = f.ConnectServer(cmd)
	cli.UseDiffExitCodes(cmd)
	return cmd
}
