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

func (f *Factory) addGlobalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	add := func(name, usage string, c *enumFlag) {
		flags.Var(c, name, usage)
		flags.Lookup(name).Annotations = map[string][]string{groupKey: {groupGlobal}}
		// Names are fixed; this fails only for a flag that does not exist.
		_ = root.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(c.allowed, cobra.ShellCompDirectiveNoFileComp))
	}
	add("color", "`WHEN` to use colour: auto, always or never", &enumFlag{
		value: "auto", allowed: []string{"auto", "always", "never"}, onSet: func(s string) { f.Streams.ColorMode = s },
	})
	add(exitCodesFlag, "`KIND` of exit codes: consul (0, 1, 2) or detailed", &enumFlag{
		value: "consul", allowed: []string{"consul", "detailed"}, onSet: func(s string) { f.exitCodes = s },
	})
}

// OtherVariables lists the environment variables that are not part of Settings, for help and the
// reference.
func OtherVariables() []struct{ Name, Meaning string } {
	return []struct{ Name, Meaning string }{
		{agentconn.ContextEnv, "name of the context to use; --context has precedence"},
		{exitCodesEnv, "detailed: use exit codes 10 to 16 for the kinds of failure; --exit-codes has precedence"},
		{noPromptEnv, "any value: never prompt; commands that need a confirmation fail"},
		{pagerEnv, "pager for help that does not fit on the terminal; empty or cat disables it"},
		{commonPagerEnv, "used if " + pagerEnv + " is not set; without either, help is not paged"},
		{"NO_COLOR", "any value: no colour; --color has precedence"},
		{"CLICOLOR_FORCE", "any value but 0: use colour in pipes, too"},
		{"CLICOLOR", "0: no colour"},
		{"COLUMNS", "width of the terminal"},
		{"LINES", "height of the terminal"},
		{"XDG_CONFIG_HOME", "directory of ctl/config.json, the file of contexts (default ~/.config)"},
	}
}
