// Package command runs the dashboard's custom commands.
//
// A command is prepared for the selected object, then it runs in the background or with access to the terminal. The
// dashboard displays its output.
package command

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// Command is a custom command with a shortcut. Create it with New.
//
// It runs without a shell, with the configured arguments: anyone who can register objects chooses their names, which
// must not be interpreted as commands or flags on the operator's host.
type Command struct {
	Name, Key, Help string
	// Kinds are the kinds of objects that the command supports; empty means all.
	Kinds []string
	args  []object.Template
	// Confirm prompts for confirmation. Writes means that the command changes the cluster, so it is not available in
	// read-only mode.
	Confirm, Writes bool
	// Terminal gives the command access to the terminal. Otherwise its output is shown on a page after it has exited,
	// at the latest after Timeout.
	Terminal bool
	Timeout  time.Duration
}

// DefaultTimeout is the default of Timeout.
const DefaultTimeout = time.Minute

// New returns c with the argument templates argv, the executable first. It fails if they are invalid.
func New(c Command, argv []string) (Command, error) {
	for _, k := range c.Kinds {
		if !slices.Contains(object.Kinds(), k) {
			return c, fmt.Errorf("on: unknown object kind %q: use %s", k, strings.Join(object.Kinds(), ", "))
		}
	}
	if len(argv) == 0 || argv[0] == "" {
		return c, errors.New("run: specify a command and its arguments, such as [\"ping\", \"-c1\", \"{{.Address}}\"]")
	}
	for i, w := range argv {
		t, err := object.ParseTemplate(w, c.Kinds)
		if err != nil {
			return c, fmt.Errorf("run: %w", err)
		}
		switch {
		case t.IsLiteral():
		case i == 0:
			return c, fmt.Errorf("run: %q: the executable name cannot contain template fields", w)
		case i > 1 && isShell(argv[0]) && isInlineScriptFlag(argv[i-1]):
			return c, fmt.Errorf("run: %q: template fields are not allowed in shell scripts, to prevent command injection; "+
				"use a variable such as \"$CTL_SELECTED_NODE\", or pass the field as an argument and use \"$1\"", w)
		}
		c.args = append(c.args, t)
	}
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	return c, nil
}

// isShell reports whether the named executable runs scripts from its arguments.
func isShell(name string) bool {
	name = strings.TrimSuffix(strings.ToLower(filepath.Base(name)), ".exe")
	return slices.Contains([]string{"sh", "bash", "dash", "zsh", "ksh", "ash", "fish", "cmd", "powershell", "pwsh"}, name)
}

// isInlineScriptFlag reports whether the argument after flag is a script.
func isInlineScriptFlag(flag string) bool {
	o := strings.ToLower(flag)
	return strings.HasPrefix(o, "-") && !strings.HasPrefix(o, "--") && strings.Contains(o, "c") || o == "/c" || o == "/k" || o == "--command"
}

// expandArgs returns the executable and its arguments for an object.
func (c *Command) expandArgs(o object.Object, commonFields func(string) (string, bool)) ([]string, error) {
	var out []string
	options := true // arguments that begin with a dash are flags until "--"
	for _, t := range c.args {
		w := t.Expand(o, commonFields)
		if options && t.StartsWithField() && strings.HasPrefix(w, "-") {
			return nil, fmt.Errorf("%s starts with a dash and would be parsed as a flag; add \"--\" before %s if the command supports it", strconv.Quote(w), t)
		}
		if strings.ContainsRune(w, 0) {
			return nil, fmt.Errorf("argument %s contains a NUL byte", strconv.Quote(w))
		}
		options = options && (w != "--" || !t.IsLiteral())
		out = append(out, w)
	}
	return out, nil
}

// supportsObject reports whether the command supports o; hasSelection is false if no object is selected.
func (c *Command) supportsObject(o object.Object, hasSelection bool) bool {
	return len(c.Kinds) == 0 || hasSelection && slices.Contains(c.Kinds, o.Kind)
}

// Group tracks the running commands so that they stop with the dashboard. The zero value is empty.
type Group struct {
	mu      sync.Mutex
	closed  bool
	cancels map[int]context.CancelFunc
	nextID  int
	running sync.WaitGroup
}

// Add registers a command. ok is false after Shutdown. done must be called when the command has exited.
func (g *Group) Add() (ctx context.Context, done func(), ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, nil, false
	}
	if g.cancels == nil {
		g.cancels = map[int]context.CancelFunc{}
	}
	ctx, stop := context.WithCancel(context.Background())
	id := g.nextID
	g.nextID++
	g.cancels[id] = stop
	g.running.Add(1)
	return ctx, func() {
		stop()
		g.mu.Lock()
		delete(g.cancels, id)
		g.mu.Unlock()
		g.running.Done()
	}, true
}

// Shutdown cancels all commands and waits for them.
func (g *Group) Shutdown() {
	g.mu.Lock()
	g.closed = true
	for _, stop := range g.cancels {
		stop()
	}
	g.mu.Unlock()
	g.running.Wait()
}

// Target is the object and the environment of a command.
type Target struct {
	// Object is the selected object; HasSelection is false if there is none.
	Object       object.Object
	HasSelection bool
	// ReadOnlyReason is why writes are disabled, or "".
	ReadOnlyReason string
	// CommonFields returns the fields that are available for all objects.
	CommonFields func(field string) (string, bool)
	// Environ is the command's environment, as NAME=value, without the object's variables.
	Environ []string
}

// Prepared is a command whose arguments have been expanded for an object.
type Prepared struct {
	*Command
	argv    []string
	object  object.Object
	environ []string
}

// Prepare returns the named command. If several share a shortcut, it selects the one that supports the object.
func Prepare(commands []Command, name string, target Target) (*Prepared, error) {
	i := slices.IndexFunc(commands, func(c Command) bool { return c.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("command %q not found in dashboard.json", ui.Sanitize(name))
	}
	o := target.Object
	var kinds []string
	for k := i; k < len(commands); k++ {
		c := &commands[k]
		if k > i && (c.Key == "" || c.Key != commands[i].Key) {
			continue
		}
		if !c.supportsObject(o, target.HasSelection) {
			kinds = append(kinds, c.Kinds...)
			continue
		}
		if c.Writes && target.ReadOnlyReason != "" {
			return nil, fmt.Errorf("changes are disabled: %s", target.ReadOnlyReason)
		}
		if len(c.Kinds) == 0 {
			o = object.Object{}
		}
		argv, err := c.expandArgs(o, target.CommonFields)
		if err != nil {
			return nil, fmt.Errorf("cannot run %s: %w", c.Name, err)
		}
		return &Prepared{c, argv, o, append(slices.Clip(target.Environ), o.Environment("CTL_SELECTED_")...)}, nil
	}
	what := "nothing is selected"
	if target.HasSelection {
		what = "the selection is of kind " + o.Kind
	}
	return nil, fmt.Errorf("%s requires a selected %s, but %s", name, strings.Join(kinds, " or "), what)
}

// CommandLine returns the command line, quoted for a shell.
func (p *Prepared) CommandLine() string { return source.QuoteCommandLine(p.argv) }

// ConfirmDialog returns the dialog to show before the command runs, or nil. confirmText must be typed before a write;
// if it is empty, y is sufficient.
func (p *Prepared) ConfirmDialog(cluster, confirmText string) *ui.ConfirmDialog {
	if !p.Writes {
		confirmText = ""
	}
	if !p.Confirm && confirmText == "" {
		return nil
	}
	object := p.object.Name
	if object == "" {
		object = "(nothing selected)"
	}
	effect := "unknown (custom command)"
	return &ui.ConfirmDialog{Verb: "Run " + p.Name, Objects: []string{object}, Cluster: cluster, Effects: []string{effect}, Command: p.CommandLine(), Require: confirmText}
}

// ExecCmd returns an exec.Cmd with the command's arguments and environment.
func (p *Prepared) ExecCmd() *exec.Cmd {
	cmd := exec.Command(p.argv[0], p.argv[1:]...)
	cmd.Env = p.environ
	return cmd
}

// maxOutput is the maximum size of the output that is kept.
const maxOutput = 1 << 20

// Run runs the command and returns its output. It does not wait for leftover child processes.
func (p *Prepared) Run(ctx context.Context) (output string, err error) {
	ctx, stop := context.WithTimeout(ctx, p.Timeout)
	defer stop()
	cmd := exec.CommandContext(ctx, p.argv[0], p.argv[1:]...)
	cmd.Env = p.environ
	subprocess.SetProcessGroup(cmd)
	cmd.WaitDelay = time.Second
	out := subprocess.NewTailBuffer(maxOutput)
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("timed out after %s", p.Timeout)
	}
	return out.String(), err
}

// DescribeExit describes a command's result, given its error and run time.
func DescribeExit(err error, elapsed time.Duration) string {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return "exit code 0 after " + format.Age(elapsed)
	case errors.As(err, &exit) && exit.ExitCode() >= 0:
		return "exit code " + strconv.Itoa(exit.ExitCode())
	}
	return err.Error()
}
