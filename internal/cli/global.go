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

// choice is a flag that accepts one of a few words. set is called while flags are parsed, because
// the value also applies to errors in later flags.
type choice struct {
	value string
	words []string
	set   func(string)
}

// String implements pflag.Value.
func (c *choice) String() string { return c.value }

// Type implements pflag.Value.
func (c *choice) Type() string { return "string" }

// Set implements pflag.Value.
func (c *choice) Set(s string) error {
	if !slices.Contains(c.words, s) {
		return fmt.Errorf("must be one of: %s%s", strings.Join(c.words, ", "), suggest.Hint(s, c.words))
	}
	c.value = s
	c.set(s)
	return nil
}

// globalFlags gives root the flags that all commands have.
func (f *Factory) globalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	add := func(name, usage string, c *choice) {
		flags.Var(c, name, usage)
		flags.Lookup(name).Annotations = map[string][]string{groupKey: {groupGlobal}}
		// Names are fixed; this fails only for a flag that does not exist.
		_ = root.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(c.words, cobra.ShellCompDirectiveNoFileComp))
	}
	add("color", "`WHEN` to use colour: auto, always or never", &choice{
		value: "auto", words: []string{"auto", "always", "never"}, set: func(s string) { f.Streams.ColorMode = s },
	})
	add(exitCodesFlag, "`KIND` of exit codes: consul (0, 1, 2) or detailed", &choice{
		value: "consul", words: []string{"consul", "detailed"}, set: func(s string) { f.exitCodes = s },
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
