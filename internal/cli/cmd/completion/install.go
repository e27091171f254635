package completion

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// AddInstallFlags adds Consul's flags -autocomplete-install and -autocomplete-uninstall to the root command. They add
// the completion script to the user's existing .bashrc and .zshrc, or remove it.
func AddInstallFlags(f *cli.Factory, root *cobra.Command) {
	flags := root.Flags()
	install := flags.Bool("autocomplete-install", false, "load shell completion in ~/.bashrc and ~/.zshrc")
	uninstall := flags.Bool("autocomplete-uninstall", false, "undo -autocomplete-install")
	flags.Lookup("autocomplete-install").Hidden, flags.Lookup("autocomplete-uninstall").Hidden = true, true
	run := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !*install && !*uninstall:
			return run(cmd, args)
		case *install && *uninstall:
			return cli.Failf("-autocomplete-install and -autocomplete-uninstall are mutually exclusive")
		}
		home, _ := f.LookupEnv("HOME")
		if home == "" {
			return cli.Failf("cannot find the shell startup files because HOME is not set")
		}
		found := false
		for _, shell := range []string{"bash", "zsh"} {
			line := fmt.Sprintf("command -v ctl >/dev/null && source <(ctl completion %s)\n", shell)
			err := setLine(filepath.Join(home, "."+shell+"rc"), line, *install)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return cli.Failf("cannot update the shell startup file: %w", err)
			}
			found = found || err == nil
		}
		if !found {
			cli.Warnf(cmd, "~/.bashrc and ~/.zshrc not found; run `ctl completion -h` for other ways to set up completion")
		}
		return nil
	}
}

// setLine makes an existing file contain line or, if present is false, not contain it.
func setLine(path, line string, present bool) error {
	data, err := os.ReadFile(path)
	text := string(data)
	switch {
	case err != nil || strings.Contains(text, line) == present:
		return err
	case !present:
		return os.WriteFile(path, []byte(strings.ReplaceAll(text, line, "")), 0o600)
	case text != "" && !strings.HasSuffix(text, "\n"):
		line = "\n" + line
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(line)
	return errors.Join(err, file.Close())
}
