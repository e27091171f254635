package cli_test

import (
	"fmt"
	"io"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/spf13/cobra"
)

func TestCommandsCannotControlTheTerminal(t *testing.T) {
	const hostile, escaped = "\x1b]52;c;eA==\a\x1b[8m", `\x1b]52;c;eA==\a\x1b[8m`
	build := func(f *cli.Factory) *cobra.Command {
		cmd := &cobra.Command{Use: "show"}
		out := f.Output(cmd)
		cmd.RunE = func(*cobra.Command, []string) error {
			text := func(w io.Writer) error {
				_, err := fmt.Fprint(w, hostile+"\xc2")
				return err
			}
			if err := cli.ShowDocument(out, cli.View[string]{}, "", nil, text); err != nil {
				return err
			}
			return cli.Failf("%s", hostile)
		}
		return cmd
	}
	for terminal, want := range map[bool]clitest.Result{
		true:  {Code: 1, Out: escaped + `\xc2`, Err: "\x1b[31m" + escaped + "\x1b[0m\n"},
		false: {Code: 1, Out: hostile + "\xc2", Err: hostile + "\n"},
	} {
		if got := clitest.Do(t, build, clitest.Run{Args: []string{"show"}, Terminal: terminal}); got != want {
			t.Errorf("terminal %t: got %#v, want %#v", terminal, got, want)
		}
	}
}
