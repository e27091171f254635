package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/ctl-sh/ctl/internal/cli/jq"
	"github.com/spf13/cobra"
)

const jqFlag = "jq"

// Filter is a command's --jq flag: an expression that transforms its JSON output. Output includes one.
type Filter struct {
	jq             *jq.Filter // nil if the flag was not given
	checkConflicts func() error
	// context returns the command's context, or a narrower one during an operation with an earlier
	// deadline.
	context func() context.Context
}

// Filter adds the --jq flag to cmd. checkConflicts, if not nil, is called when the flag is set and returns an error if
// it conflicts with other flags.
func (f *Factory) Filter(cmd *cobra.Command, checkConflicts func() error) *Filter {
	l := &Filter{checkConflicts: checkConflicts, context: cmd.Context}
	cmd.Flags().Var(l, jqFlag, "filter JSON output with a jq `EXPRESSION`; strings are printed without quotes")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(jqFlag, cobra.NoFileCompletions)
	return l
}

// Enabled reports whether --jq was given.
func (l *Filter) Enabled() bool { return l.jq != nil }

// String implements pflag.Value.
func (l *Filter) String() string {
	if l.jq == nil {
		return ""
	}
	return l.jq.String()
}

// Type implements pflag.Value.
func (l *Filter) Type() string { return "string" }

// Set implements pflag.Value. An invalid expression is rejected before any request is sent.
func (l *Filter) Set(s string) error {
	var err error
	if l.jq, err = jq.New(s); err != nil || l.checkConflicts == nil {
		return err
	}
	return l.checkConflicts()
}

// Write applies the expression to v and writes the results, one per line or, if indent is not empty, indented. Enabled
// must be true.
func (l *Filter) Write(w io.Writer, v any, indent string) error {
	ctx := l.context()
	if ctx == nil { // the command was not started by a tree
		ctx = context.Background()
	}
	err := l.jq.Write(ctx, w, v, indent)
	if _, ok := errors.AsType[*jq.Error](err); ok {
		return fmt.Errorf("--%s: %w", jqFlag, err)
	}
	return err
}
