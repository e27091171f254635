package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Group returns a command that only contains subcommands. examples, one per line, are shown in its help. Run alone, it
// prints its help to stderr and exits 1, as Consul does. An unknown subcommand also exits 1, with a short error that
// suggests the likely one.
func Group(name, short, examples string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:     name + " COMMAND [options] [ARGS]",
		Short:   short,
		Example: examples,
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return Usagef(cmd, "%s: missing subcommand", cmd.CommandPath())
			}
			return unknownCommandError(cmd, ExitError, "unknown command %q for %q%s", args[0], cmd.CommandPath(), unknownCommandHint(cmd, args[0]))
		},
	}
	cmd.AddCommand(commands...)
	return cmd
}

// NoArguments is the argument check of commands that accept only options.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return Usagef(cmd, "Too many arguments (expected 0, got %d)", len(args))
	}
	return nil
}

// IgnoreArguments is the argument check of commands that accept only options, but whose Consul counterparts ignore
// arguments. It prints a warning.
func IgnoreArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		Warnf(cmd, "ignoring %s", Pluralize(len(args), "unexpected argument", "unexpected arguments"))
	}
	return nil
}

// Warnf prints a warning line to stderr.
func Warnf(cmd *cobra.Command, format string, args ...any) {
	fmt.Fprintf(cmd.ErrOrStderr(), "Warning: "+format+"\n", args...)
}

// Root returns the root command. version is run by -v and --version. Without a known command
// nothing is done and the exit code is 127.
func (f *Factory) Root(name, short, long string, version *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	root := Group(name, short, "", append(commands, version)...)
	root.Long = long
	root.SilenceErrors, root.SilenceUsage = true, true
	root.CompletionOptions.DisableDefaultCmd = true
	f.addGlobalFlags(root)
	showVersion := root.Flags().BoolP("version", "v", false, "show the version and exit")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case *showVersion:
			return version.RunE(version, nil)
		case len(args) == 0:
			return &exitError{code: ExitUnknownCommand, err: errors.New("missing command" + f.dashboardHint(cmd)), help: cmd}
		default:
			return unknownCommandError(cmd, ExitUnknownCommand, "unknown command %q%s", args[0], unknownCommandHint(cmd, args[0]))
		}
	}
	root.SetHelpCommand(f.newHelpCommand(root))
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		// Cobra ignores errors here; the stream keeps the first one.
		_ = f.writePaged(func(w io.Writer) { writeHelp(w, cmd) })
	})
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
			return Usagef(cmd, "%w%s", err, suggestFlag(cmd, unknown))
		}
		if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			if takes := describeFlagValues(invalid.GetFlag()); takes != "" {
				return Usagef(cmd, "invalid argument %q for \"--%s\" flag: expected %s", invalid.GetValue(), invalid.GetFlag().Name, takes)
			}
		}
		return Usagef(cmd, "%w", err)
	})
	root.SetIn(f.Streams.In)
	root.SetOut(f.Streams.Out)
	root.SetErr(f.Streams.Err)
	f.sharedConnFlags = nil // another tree has its own flags
	return root
}

// describeFlagValues describes the values a flag accepts, or returns "" if the flag's own error does.
func describeFlagValues(flag *pflag.Flag) string {
	switch kind := flag.Value.Type(); {
	case kind == "bool":
		return "true or false"
	case kind == "duration":
		return `a duration with a unit, such as "30s" or "5m"; the largest unit is "h"`
	case strings.HasPrefix(kind, "uint"):
		return "a non-negative integer"
	case strings.HasPrefix(kind, "int"):
		return "an integer"
	case strings.HasPrefix(kind, "float"):
		return "a number"
	}
	return ""
}

// newHelpCommand returns `ctl help COMMAND`, the same as `ctl COMMAND -h`, and `ctl help TOPIC`.
func (f *Factory) newHelpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND...|TOPIC]",
		Short: "Show help for a command or topic",
		RunE: func(_ *cobra.Command, args []string) error {
			cmd := root
			for i, name := range args {
				parent := cmd
				if t, ok := lookupTopic(name); ok && i == 0 {
					return f.writePaged(t.Write)
				}
				if cmd = argv.FindSubcommand(parent, name); cmd == nil {
					return unknownCommandError(parent, ExitUnknownCommand, "unknown command or topic %q%s", name, suggestCommandOrTopic(parent, name))
				}
			}
			return f.writePaged(func(w io.Writer) { writeHelp(w, cmd) })
		},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return completeHelp(root, args), cobra.ShellCompDirectiveNoFileComp
		},
	}
}

// completeHelp completes the arguments of `ctl help`.
func completeHelp(root *cobra.Command, args []string) []cobra.Completion {
	parent, rest := argv.FindCommand(root, args)
	if len(rest) > 0 {
		return nil
	}
	var names []cobra.Completion
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, cobra.CompletionWithDesc(c.Name(), c.Short))
		}
	}
	if parent == root {
		for _, t := range Topics() {
			names = append(names, cobra.CompletionWithDesc(t.Name, t.Short))
		}
	}
	return names
}

// dashboardHint returns a suggestion to open the dashboard, for errors shown on a terminal. It is
// empty if this tree has no such command.
func (f *Factory) dashboardHint(root *cobra.Command) string {
	if dash, _, err := root.Find([]string{"dashboard"}); err != nil || dash == root || !f.Streams.OutTerminal {
		return ""
	}
	return "; run `" + root.Name() + " dash` to open the dashboard"
}

// Run executes the command line args with root, prints any error and returns the exit code. args excludes the binary
// name. Run may be called only once per tree.
func (f *Factory) Run(ctx context.Context, root *cobra.Command, args []string) int {
	argv.Prepare(root)
	if argv.IsCompletion(args) {
		return f.runCompletion(ctx, root, args)
	}
	args = argv.MoveFlagsAfterCommand(root, argv.JoinBoolValues(root, argv.Rewrite(root, args)))
	if len(args) > 0 && (args[0] == "-v" || args[0] == "--version") {
		args = args[:1] // ignore any command after it
	}
	if group, rest := argv.FindCommand(root, args); group.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		// An unknown command must be reported before cobra reports its flags as unknown.
		return f.reportAndExitCode(group, group.RunE(group, rest))
	}
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	return f.reportAndExitCode(cmd, err)
}

// runCompletion handles a shell's completion request. Its stderr is only for debugging, and its exit code is ignored.
func (f *Factory) runCompletion(ctx context.Context, root *cobra.Command, args []string) int {
	args, restore := argv.PrepareCompletion(root, args)
	var completions bytes.Buffer
	root.SetArgs(args)
	root.SetOut(&completions)
	root.SetErr(io.Discard)
	if err := root.ExecuteContext(ctx); err != nil {
		return ExitError
	}
	// The shell may have closed the pipe.
	_, _ = f.Streams.Out.Write(stripDescriptionBackquotes(restore(completions.Bytes())))
	return ExitOK
}

// stripDescriptionBackquotes removes the backquotes around value names from the descriptions, which follow
// the tab of each line.
func stripDescriptionBackquotes(completions []byte) []byte {
	lines := bytes.SplitAfter(completions, []byte("\n"))
	for i, l := range lines {
		if word, description, ok := bytes.Cut(l, []byte("\t")); ok {
			lines[i] = slices.Concat(word, []byte("\t"), bytes.ReplaceAll(description, []byte("`"), nil))
		}
	}
	return bytes.Join(lines, nil)
}
