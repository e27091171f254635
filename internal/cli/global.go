package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/cobra"
)

// groupGlobal is the heading of the flags every command has.
const groupGlobal = "Global Options"

// enumFlag is a flag that accepts one of a fixed set of values. onSet is called during flag parsing, because the value
// also applies to errors in later flags.
type enumFlag struct {
	value   string
	allowed []string
	onSet   func(string)
}

// String implements pflag.Value.
func (c *enumFlag) String() string { return c.value }

// Type implements pflag.Value.
func (c *enumFlag) Type() string { return "string" }

// Set implements pflag.Value.
func (c *enumFlag) Set(s string) error {
	if !slices.Contains(c.allowed, s) {
		return fmt.Errorf("must be one of: %s%s", strings.Join(c.allowed, ", "), suggest.Hint(s, c.allowed))
	}
	c.value = s
	c.onSet(s)
	return nil
}

// EnumFlag adds a flag that sets *value to one of allowed. The first is the default. Help and completion list them.
func EnumFlag(cmd *cobra.Command, value *string, name, usage string, allowed []string) {
	*value = allowed[0]
	flag := &enumFlag{value: *value, allowed: allowed, onSet: func(s string) { *value = s }}
	cmd.Flags().Var(flag, name, usage+": "+strings.Join(allowed, ", "))
	// This fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(allowed, cobra.ShellCompDirectiveNoFileComp))
}

func (f *Factory) addGlobalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	add := func(name, usage string, c *enumFlag) {
		flags.Var(c, name, usage)
		flags.Lookup(name).Annotations = map[string][]string{groupKey: {groupGlobal}}
		// Names are fixed; this fails only for a flag that does not exist.
		_ = root.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(c.allowed, cobra.ShellCompDirectiveNoFileComp))
	}
	add("color", "`WHEN` to use color: auto, always or never", &enumFlag{
		value: "auto", allowed: []string{"auto", "always", "never"}, onSet: func(s string) { f.Streams.ColorMode = s },
	})
	add(exitCodesFlag, "exit code `STYLE`: consul (0, 1, 2) or detailed", &enumFlag{
		value: "consul", allowed: []string{"consul", "detailed"}, onSet: func(s string) { f.exitCodes = s },
	})
}

// OtherVariables lists the environment variables that are not part of Settings, for help and the
// reference.
func OtherVariables() []struct{ Name, Meaning string } {
	return []struct{ Name, Meaning string }{
		{agentconn.ContextEnv, "name of the context to use; --context takes precedence"},
		{exitCodesEnv, "set to \"detailed\" to report the type of failure with exit codes 10 to 16; --exit-codes takes precedence"},
		{noPromptEnv, "set to any value to disable prompts; commands that require confirmation then fail"},
		{pagerEnv, "pager for help that does not fit on the screen; set to \"cat\" or an empty string to disable paging"},
		{commonPagerEnv, "used if " + pagerEnv + " is not set; if neither is set, help is not paged"},
		{"NO_COLOR", "set to any value to disable color; --color takes precedence"},
		{"CLICOLOR_FORCE", "set to any value except 0 to use color even when output is piped"},
		{"CLICOLOR", "set to 0 to disable color"},
		{"COLUMNS", "terminal width"},
		{"LINES", "terminal height"},
		{"XDG_CONFIG_HOME", "base directory for the contexts file, ctl/config.json (default ~/.config)"},
	}
}
