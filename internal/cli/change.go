package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// noPromptEnv is the variable that disables all confirmation prompts.
const noPromptEnv = "CTL_NO_PROMPT"

// Change contains the common parts of commands that make changes: the flags --dry-run and --yes, the
// refusal of read-only contexts, the confirmation of protected ones, and a result that is text or,
// with --format, data.
//
// A command calls Begin before its first request and continues only if Begin returns true. It then
// reports each change with Printf or Made.
type Change struct {
	f      *Factory
	conn   *Conn // nil for commands that change only local files
	out    *Output
	sink   *Sink[done]
	action string
	dryRun bool
	yes    string
	ask    bool
	listed bool

	brief   bool // list only the first changes, unless verbose
	verbose bool
	more    int // changes that were not listed
}

// done describes one change that a command made or, in a dry run, would have made.
type done struct {
	Action  string
	Object  string `json:",omitempty"` // name of the created object, if it has one
	Message string
	DryRun  bool `json:",omitempty"`
}

var doneView = View[done]{
	Name: func(d done) string { return cmp.Or(d.Object, d.Message) },
	Line: func(w io.Writer, _ int, d done) { fmt.Fprintln(w, d.Message) },
	Columns: []Column[done]{
		{Name: "Action", Value: func(d done) string { return d.Action }},
		{Name: "Message", Value: func(d done) string { return d.Message }},
	},
}

const (
	changeKey  = "ctl.change"
	dryRunFlag = "dry-run"
	yesFlag    = "yes"
)

// Values of the annotation changeKey: the object that a command changes.
const (
	changesCluster = "cluster"
	changesFiles   = "files"
)

// Change adds the flags --dry-run, --yes and --format to cmd. It must be called after cmd.RunE is
// set. conn is the command's connection to the agent.
func (f *Factory) Change(cmd *cobra.Command, conn *Conn) *Change {
	c := f.change(cmd, changesCluster)
	c.conn = conn
	cmd.Flags().StringVar(&c.yes, yesFlag, "", "do not ask for confirmation; in a protected context, --yes=`CONTEXT`")
	cmd.Flags().Lookup(yesFlag).NoOptDefVal = "true"
	return c
}

// FileChange is Change for a command that changes local files and no cluster. It has no --yes,
// because it never asks for confirmation.
func (f *Factory) FileChange(cmd *cobra.Command) *Change { return f.change(cmd, changesFiles) }

func (f *Factory) change(cmd *cobra.Command, what string) *Change {
	c := &Change{f: f, out: f.Output(cmd)}
	cmd.Flags().BoolVar(&c.dryRun, dryRunFlag, false, "show what would be done, and change nothing")
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[changeKey] = what
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.action = strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
		c.sink = NewSink(c.out, doneView)
		err := run(cmd, args)
		if c.more > 0 {
			if added := c.sink.Add(done{Message: fmt.Sprintf("and %d more (-v lists all)", c.more)}); err == nil {
				err = added
			}
		}
		if c.listed || err != nil && c.sink.n == 0 {
			return err // nothing was done: no empty array
		}
		if closed := c.sink.Close(); err == nil {
			err = closed
		}
		return err
	}
	return c
}

// maxListed is the number of changes that a brief command lists.
const maxListed = 10

// Brief makes the text output list only the first 10 changes and count the others. It adds the flag
// --verbose to cmd, which lists all. It is for commands that may make thousands of changes.
func (c *Change) Brief(cmd *cobra.Command) {
	c.brief = true
	cmd.Flags().BoolVarP(&c.verbose, "verbose", "v", false, "list every change, not only the first 10")
}

// Changes reports whether cmd changes a cluster.
func Changes(cmd *cobra.Command) bool { return cmd.Annotations[changeKey] == changesCluster }

// ChangesFiles reports whether cmd changes only local files.
func ChangesFiles(cmd *cobra.Command) bool { return cmd.Annotations[changeKey] == changesFiles }

// List returns the output for a command that, called without a change to make, lists the current
// state instead.
func (c *Change) List() *Output {
	c.listed = true
	return c.out
}

// Ask makes Begin ask for confirmation on a terminal and require --yes elsewhere. It is for
// destructive commands that Consul does not have; Consul's commands never ask.
func (c *Change) Ask() { c.ask = true }

// Begin describes the intended change ("delete key a") and reports whether to make it. It returns
// false without an error in a dry run, whose description it prints. It returns false and an error
// if the context is read-only or a required confirmation is missing. In both cases no request has
// been sent.
func (c *Change) Begin(format string, args ...any) (bool, error) {
	what := fmt.Sprintf(format, args...)
	if c.conn != nil {
		if _, err := c.conn.Client(); err != nil {
			return false, err
		}
		if err := c.conn.ReadOnlyError(); err != nil {
			return false, err
		}
	}
	if c.dryRun {
		return false, c.sink.Add(done{Action: c.action, DryRun: true,
			Message: fmt.Sprintf("Dry run, nothing was changed. Would %s%s", what, c.where())})
	}
	if c.conn == nil {
		return true, nil
	}
	return c.allowed(what)
}

// DryRun reports whether --dry-run was given.
func (c *Change) DryRun() bool { return c.dryRun }

// Printf reports a completed change as one line of text.
func (c *Change) Printf(format string, args ...any) error { return c.Made("", format, args...) }

// Made is Printf for a change that has an object: with -o name only object is printed.
func (c *Change) Made(object, format string, args ...any) error {
	if c.brief && !c.verbose && c.out.Pretty() && c.sink.n >= maxListed {
		c.more++
		return nil
	}
	message := strings.TrimSuffix(fmt.Sprintf(format, args...), "\n")
	if err := c.sink.Add(done{Action: c.action, Object: object, Message: message}); err != nil {
		return err
	}
	return c.sink.Flush() // the next change may take long or fail
}

func (c *Change) where() string {
	if c.conn == nil {
		return ""
	}
	if context, name := c.conn.Context(); context != nil {
		return fmt.Sprintf(", in context %s (%s)", name, c.conn.Address())
	}
	return fmt.Sprintf(", at %s", c.conn.Address())
}

func (c *Change) allowed(what string) (bool, error) {
	context, name := c.conn.Context()
	switch {
	case context != nil && context.Protected:
		if c.yes == name {
			return true, nil
		}
		if c.yes != "" && c.yes != "true" {
			return false, Failf("--yes=%s is not the name of the context in use, which is %s. Nothing was changed.", c.yes, name)
		}
		if !c.f.CanAsk() {
			return false, Failf("Context %s is protected. To %s, give --yes=%s. Nothing was changed.", name, what, name)
		}
		answer, err := c.f.prompt(fmt.Sprintf("About to %s%s.\nThe context is protected: type its name to continue: ", what, c.where()))
		if err == nil && answer != name {
			err = Failf("The name does not match the context. Nothing was changed.")
		}
		return err == nil, err
	case c.yes != "" && c.yes != "true":
		return false, Failf("--yes=%s does not match a protected context in use. Nothing was changed.", c.yes)
	case c.ask && c.yes == "":
		if !c.f.CanAsk() {
			return false, Failf("To %s%s, give --yes. Nothing was changed.", what, c.where())
		}
		ok, err := c.f.Confirm(fmt.Sprintf("About to %s%s.\nContinue?", what, c.where()))
		if err == nil && !ok {
			err = Failf("Nothing was changed.")
		}
		return ok && err == nil, err
	default:
		return true, nil
	}
}

// CanAsk reports whether questions can be answered: standard input and standard error are
// terminals, and CTL_NO_PROMPT is not set.
func (f *Factory) CanAsk() bool {
	no, _ := f.LookupEnv(noPromptEnv)
	return f.Streams.InTerminal && f.Streams.ErrTerminal && no == ""
}

// Confirm asks a yes-or-no question; any answer but yes means no. CanAsk must be true.
func (f *Factory) Confirm(question string) (bool, error) {
	answer, err := f.prompt(question + " [y/N] ")
	answer = strings.ToLower(answer)
	return answer == "y" || answer == "yes", err
}

// prompt writes question to standard error and returns the line that the operator types.
func (f *Factory) prompt(question string) (string, error) {
	fmt.Fprint(f.Streams.Err, question)
	line, err := bufio.NewReader(f.Streams.In).ReadString('\n')
	if err != nil && (err != io.EOF || line == "") {
		fmt.Fprintln(f.Streams.Err)
		return "", Failf("No answer was given. Nothing was changed.")
	}
	return strings.TrimSpace(line), nil
}
