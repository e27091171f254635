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

// Change implements the behavior shared by mutating commands: the --dry-run and --yes flags, rejecting read-only
// contexts, confirming protected ones, and printing results as text or, with --format, as data.
//
// A command calls Begin before its first request and continues only if Begin returns true. It then reports each change
// with Printf or Record.
type Change struct {
	f            *Factory
	conn         *Conn // nil for commands that change only local files
	out          *Output
	sink         *Sink[changeRecord]
	action       string
	dryRun       bool
	yes          string
	needsConfirm bool
	listOnly     bool

	brief   bool // list only the first changes, unless verbose
	verbose bool
	omitted int // changes that were not listed
}

// changeRecord describes one change that a command made or, in a dry run, would have made.
type changeRecord struct {
	Action  string
	Object  string `json:",omitempty"` // name of the created object, if it has one
	Message string
	DryRun  bool `json:",omitempty"`
}

var changeRecordView = View[changeRecord]{
	Name: func(d changeRecord) string { return cmp.Or(d.Object, d.Message) },
	Line: func(w io.Writer, _ int, d changeRecord) { fmt.Fprintln(w, d.Message) },
	Columns: []Column[changeRecord]{
		{Name: "Action", Value: func(d changeRecord) string { return d.Action }},
		{Name: "Message", Value: func(d changeRecord) string { return d.Message }},
	},
}

const (
	changeKey  = "ctl.change"
	dryRunFlag = "dry-run"
	yesFlag    = "yes"
)

// Values of the changeKey annotation, which says what a command modifies.
const (
	changesCluster = "cluster"
	changesFiles   = "files"
)

// Change adds the flags --dry-run, --yes and --format to cmd. It must be called after cmd.RunE is
// set. conn is the command's connection to the agent.
func (f *Factory) Change(cmd *cobra.Command, conn *Conn) *Change {
	c := f.registerChangeFlags(cmd, changesCluster)
	c.conn = conn
	cmd.Flags().StringVar(&c.yes, yesFlag, "", "skip the confirmation prompt; if the context was added with "+
		"--protected, pass its name: --yes=`CONTEXT`")
	cmd.Flags().Lookup(yesFlag).NoOptDefVal = "true"
	return c
}

// FileChange is like Change for a command that modifies only local files. It adds no --yes flag, because such a command
// never prompts.
func (f *Factory) FileChange(cmd *cobra.Command) *Change {
	return f.registerChangeFlags(cmd, changesFiles)
}

func (f *Factory) registerChangeFlags(cmd *cobra.Command, scope string) *Change {
	c := &Change{f: f, out: f.Output(cmd)}
	cmd.Flags().BoolVar(&c.dryRun, dryRunFlag, false, "show what would be done without making changes")
	setAnnotation(cmd, changeKey, scope)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.action = strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
		c.sink = NewSink(c.out, changeRecordView)
		err := run(cmd, args)
		if c.omitted > 0 {
			if addErr := c.sink.Add(changeRecord{Message: fmt.Sprintf("and %d more (use -v to list all)", c.omitted)}); err == nil {
				err = addErr
			}
		}
		if c.listOnly || err != nil && c.sink.n == 0 {
			return err // nothing was done: no empty array
		}
		if closeErr := c.sink.Close(); err == nil {
			err = closeErr
		}
		return err
	}
	return c
}

// maxListed is the number of changes listed after LimitOutput.
const maxListed = 10

// LimitOutput makes the text output list only the first 10 changes and count the rest. It adds the --verbose flag,
// which lists all. It is for commands that may make thousands of changes.
func (c *Change) LimitOutput(cmd *cobra.Command) {
	c.brief = true
	cmd.Flags().BoolVarP(&c.verbose, "verbose", "v", false, "list all changes instead of the first 10")
}

// ChangesCluster reports whether cmd modifies a cluster.
func ChangesCluster(cmd *cobra.Command) bool { return cmd.Annotations[changeKey] == changesCluster }

// ChangesFiles reports whether cmd changes only local files.
func ChangesFiles(cmd *cobra.Command) bool { return cmd.Annotations[changeKey] == changesFiles }

// List returns the output for a command that, called without a change to make, lists the current
// state instead.
func (c *Change) List() *Output {
	c.listOnly = true
	return c.out
}

// RequireConfirmation makes Begin prompt on a terminal and require --yes elsewhere. It is for destructive commands that
// Consul does not have; Consul's commands never prompt.
func (c *Change) RequireConfirmation() { c.needsConfirm = true }

// Begin describes the intended change ("delete key a") and reports whether to make it. It returns
// false without an error in a dry run, whose description it prints. It returns false and an error
// if the context is read-only or a required confirmation is missing. In both cases no request has
// been sent.
func (c *Change) Begin(format string, args ...any) (bool, error) {
	description := fmt.Sprintf(format, args...)
	if c.conn != nil {
		if _, err := c.conn.Client(); err != nil {
			return false, err
		}
		if err := c.conn.ReadOnlyError(); err != nil {
			return false, err
		}
	}
	if c.dryRun {
		return false, c.sink.Add(changeRecord{Action: c.action, DryRun: true,
			Message: fmt.Sprintf("Dry run, nothing was changed. Would %s%s", description, c.describeTargetCluster())})
	}
	if c.conn == nil {
		return true, nil
	}
	return c.promptIfRequired(description)
}

// DryRun reports whether --dry-run was given.
func (c *Change) DryRun() bool { return c.dryRun }

// Printf reports a completed change as one line of text.
func (c *Change) Printf(format string, args ...any) error { return c.Record("", format, args...) }

// Record is like Printf for a change to a named object; -o name prints only that name.
func (c *Change) Record(object, format string, args ...any) error {
	if c.brief && !c.verbose && c.out.IsPretty() && c.sink.n >= maxListed {
		c.omitted++
		return nil
	}
	message := strings.TrimSuffix(fmt.Sprintf(format, args...), "\n")
	if err := c.sink.Add(changeRecord{Action: c.action, Object: object, Message: message}); err != nil {
		return err
	}
	return c.sink.Flush() // the next change may be slow or fail
}

// RecordOnStderr is like Record, but prints the default text to stderr. It is for changes for which Consul prints
// nothing.
func (c *Change) RecordOnStderr(object, format string, args ...any) error {
	if !c.out.IsPretty() {
		return c.Record(object, format, args...)
	}
	fmt.Fprintf(c.f.Streams.Err, format+"\n", args...)
	return nil
}

func (c *Change) describeTargetCluster() string {
	if c.conn == nil {
		return ""
	}
	if context, name := c.conn.Context(); context != nil {
		return fmt.Sprintf(", in context %s (%s)", name, c.conn.Address())
	}
	return fmt.Sprintf(", at %s", c.conn.Address())
}

func (c *Change) promptIfRequired(description string) (bool, error) {
	context, name := c.conn.Context()
	switch {
	case context != nil && context.Protected:
		if c.yes == name {
			return true, nil
		}
		if c.yes != "" && c.yes != "true" {
			return false, Failf("--yes=%s does not match the current context, %s. Nothing was changed.", c.yes, name)
		}
		if !c.f.CanPrompt() {
			return false, Failf("Context %s is protected. To %s, pass --yes=%s. Nothing was changed.", name, description, name)
		}
		input, err := c.f.promptLine(fmt.Sprintf("About to %s%s.\nThis context is protected. Type its name to continue: ", description, c.describeTargetCluster()))
		if err == nil && input != name {
			err = Failf("The name does not match the context. Nothing was changed.")
		}
		return err == nil, err
	case c.yes != "" && c.yes != "true":
		return false, Failf("--yes=%s was specified, but no protected context is in use. Nothing was changed.", c.yes)
	case c.needsConfirm && c.yes == "":
		if !c.f.CanPrompt() {
			return false, Failf("To %s%s, pass --yes. Nothing was changed.", description, c.describeTargetCluster())
		}
		ok, err := c.f.Confirm(fmt.Sprintf("About to %s%s.\nContinue?", description, c.describeTargetCluster()))
		if err == nil && !ok {
			err = Failf("Nothing was changed.")
		}
		return ok && err == nil, err
	default:
		return true, nil
	}
}

// CanPrompt reports whether the user can be prompted: stdin and stderr are terminals, and CTL_NO_PROMPT is not set.
func (f *Factory) CanPrompt() bool {
	noPrompt, _ := f.LookupEnv(noPromptEnv)
	return f.Streams.InTerminal && f.Streams.ErrTerminal && noPrompt == ""
}

// Confirm prompts for yes or no; any input but yes means no. CanPrompt must be true.
func (f *Factory) Confirm(question string) (bool, error) {
	input, err := f.promptLine(question + " [y/N] ")
	input = strings.ToLower(input)
	return input == "y" || input == "yes", err
}

// promptLine writes question to stderr and returns the line that the user types.
func (f *Factory) promptLine(question string) (string, error) {
	fmt.Fprint(f.Streams.Err, question)
	line, err := bufio.NewReader(f.Streams.In).ReadString('\n')
	if err != nil && (err != io.EOF || line == "") {
		fmt.Fprintln(f.Streams.Err)
		return "", Failf("No confirmation received. Nothing was changed.")
	}
	return strings.TrimSpace(line), nil
}
