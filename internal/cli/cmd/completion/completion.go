// Package completion implements `ctl completion`, which writes shell completion scripts.
package completion

import (
	"io"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl completion`. The scripts call the binary for completions, so they need not be regenerated
// when commands change.
func NewCommand(f *cli.Factory) *cobra.Command {
	scripts := map[string]func(*cobra.Command, io.Writer) error{
		"bash":       writeBashScript,
		"zsh":        func(root *cobra.Command, w io.Writer) error { return root.GenZshCompletion(w) },
		"fish":       func(root *cobra.Command, w io.Writer) error { return root.GenFishCompletion(w, true) },
		"powershell": func(root *cobra.Command, w io.Writer) error { return root.GenPowerShellCompletionWithDesc(w) },
	}
	cmd := cli.Group("completion", "Generate a shell completion script", `source <(ctl completion bash)                     # this shell
ctl completion bash > /etc/bash_completion.d/ctl  # all shells, as root
ctl completion zsh > "${fpath[1]}/_ctl"
ctl completion fish > ~/.config/fish/completions/ctl.fish
ctl completion powershell | Out-String | Invoke-Expression`)
	cmd.Long = `Print a shell completion script to stdout. The script completes flags in both
the single-dash and double-dash forms.`
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		cmd.AddCommand(&cobra.Command{
			Use:   shell,
			Short: "Generate the completion script for " + shell,
			Args:  cli.NoArguments,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return scripts[shell](cmd.Root(), f.Streams.Out)
			},
		})
	}
	return cmd
}
