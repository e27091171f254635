// Command cli generates the CLI reference from the command tree: one page per command, one for the environment and one
// for exit codes. For packaging, -man writes man pages instead, and -completion shell completion scripts.
//
//	go run ./scripts/gen/cli docs/reference/cli
//	go run ./scripts/gen/cli -man build/man
//	go run ./scripts/gen/cli -completion build/completion
package main

//go:generate go run . ../../../docs/reference/cli

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/cmd"
	"github.com/ctl-sh/ctl/internal/cli/cmd/agent"
	"github.com/spf13/cobra"
)

func main() {
	man := flag.Bool("man", false, "write man pages instead of Markdown")
	completion := flag.Bool("completion", false, "write completion scripts instead of Markdown")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: gen [-man|-completion] DIR")
		os.Exit(1)
	}
	write := writePages
	switch {
	case *man:
		write = writeManPages
	case *completion:
		write = writeCompletions
	}
	if err := write(flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

// newRootCommand returns the whole command tree, as in cmd/ctl.
func newRootCommand() *cobra.Command {
	f := cli.NewFactory()
	f.Agent = agent.NewCommand
	return cmd.New(f)
}

func writePages(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	if err := removePages(dir); err != nil {
		return err
	}
	for name, text := range renderAllPages(newRootCommand()) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return fmt.Errorf("write page: %w", err)
		}
	}
	return nil
}

// writeManPages writes one man page per command. They contain no date, so that the output is
// reproducible.
func writeManPages(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	var visit func(c *cobra.Command) error
	visit = func(c *cobra.Command) error {
		name := strings.ReplaceAll(c.CommandPath(), " ", "-")
		if err := os.WriteFile(filepath.Join(dir, name+".1"), []byte(manPage(c)), 0o644); err != nil {
			return fmt.Errorf("write page: %w", err)
		}
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				if err := visit(sub); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return visit(newRootCommand())
}

// writeCompletions writes the scripts under the names that shells expect.
func writeCompletions(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	root := newRootCommand()
	for name, script := range map[string]func(io.Writer) error{
		"ctl.bash": func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
		"_ctl":     root.GenZshCompletion,
		"ctl.fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
	} {
		var b bytes.Buffer
		if err := script(&b); err != nil {
			return fmt.Errorf("generate %s: %w", name, err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), b.Bytes(), 0o644); err != nil {
			return fmt.Errorf("write completion: %w", err)
		}
	}
	return nil
}

// removePages deletes the pages of commands that no longer exist.
func removePages(dir string) error {
	old, err := filepath.Glob(filepath.Join(dir, "*.md"))
	if err != nil {
		return fmt.Errorf("list pages: %w", err)
	}
	for _, p := range old {
		if err := os.Remove(p); err != nil {
			return fmt.Errorf("remove page: %w", err)
		}
	}
	return nil
}
