// Package command runs the configured commands of the dashboard.
//
// A command is prepared for the selected object, then it runs in the background or with access to
// the terminal. The dashboard displays its output.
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

// Command is a configured command with a key. Create it with New.
//
// It runs without a shell, with the configured arguments, because anyone who can register objects
// determines their names, which must not be executed as commands or options on the operator's
// machine.
type Command struct {
	Name, Key, Help string
	// On are the kinds of objects that it supports; empty means all.
	On   []string
	args []object.Template
	// Confirm asks for confirmation. Writes means that it changes the cluster, so it is not
	// available in read-only mode.
	Confirm, Writes bool
	// Terminal gives the command access to the terminal. Otherwise its output is shown on a page
	// after it has ended, at the latest after Timeout.
	Terminal bool
	Timeout  time.Duration
}

// DefaultTimeout is the default of Timeout.
const DefaultTimeout = time.Minute

// New returns c with its words, the program first. It fails if they are not valid.
func New(c Command, words []string) (Command, error) {
	for _, k := range c.On {
		if !slices.Contains(object.Kinds(), k) {
			return c, fmt.Errorf("on: there is no kind of object %q: use %s", k, strings.Join(object.Kinds(), ", "))
		}
	}
	if len(words) == 0 || words[0] == "" {
		return c, errors.New("run: enter a program and its arguments, as in [\"ping\", \"-c1\", \"{{.Address}}\"]")
	}
	for i, w := range words {
		t, err := object.ParseTemplate(w, c.On)
		if err != nil {
			return c, fmt.Errorf("run: %w", err)
		}
		switch {
		case t.IsLiteral():
		case i == 0:
			return c, fmt.Errorf("run: %q: the name of the program cannot contain fields", w)
		case i > 1 && isShell(words[0]) && asksForScript(words[i-1]):
			return c, fmt.Errorf("run: %q: fields are not allowed in scripts, because names from the cluster would be executed; use variables such as \"$CTL_SELECTED_NODE\", or \"$1\" with the field as the next argument", w)
		}
		c.args = append(c.args, t)
	}
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	return c, nil
}

// isShell reports whether a program executes scripts from its arguments.
func isShell(name string) bool {
	name = strings.TrimSuffix(strings.ToLower(filepath.Base(name)), ".exe")
	return slices.Contains([]string{"sh", "bash", "dash", "zsh", "ksh", "ash", "fish", "cmd", "powershell", "pwsh"}, name)
}

// asksForScript reports whether the argument after an option is a script.
func asksForScript(option string) bool {
	o := strings.ToLower(option)
	return strings.HasPrefix(o, "-") && !strings.HasPrefix(o, "--") && strings.Contains(o, "c") || o == "/c" || o == "/k" || o == "--command"
}

// words returns the program and its arguments for an object.
func (c *Command) words(o object.Object, values func(string) (string, bool)) ([]string, error) {
	var out []string
	options := true // arguments that begin with a dash are options until "--"
	for _, t := range c.args {
		w := t.Expand(o, values)
		if options && t.StartsWithField() && strings.HasPrefix(w, "-") {
			return nil, fmt.Errorf("%s begins with a dash, so the program would treat it as an option: write \"--\" before %s if the program supports it", strconv.Quote(w), t)
		}
		if strings.ContainsRune(w, 0) {
			return nil, fmt.Errorf("%s contains a zero byte, which is not allowed in arguments", strconv.Quote(w))
		}
		options = options && (w != "--" || !t.IsLiteral())
		out = append(out, w)
	}
	return out, nil
}

// fits reports whether the command supports the object; chosen is false if there is none.
func (c *Command) fits(o object.Object, chosen bool) bool {
	return len(c.On) == 0 || chosen && slices.Contains(c.On, o.Kind)
}

// Group contains the running commands, which end with the dashboard. The zero value is empty.
type Group struct {
	mu    sync.Mutex
	ended bool
	stops map[int]context.CancelFunc
	next  int
	all   sync.WaitGroup
}

// Begin adds a command. ok is false if the dashboard has ended. end must be called when the command
// has ended.
func (g *Group) Begin() (ctx context.Context, end func(), ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return nil, nil, false
	}
	if g.stops == nil {
		g.stops = map[int]context.CancelFunc{}
	}
	ctx, stop := context.WithCancel(context.Background())
	id := g.next
	g.next++
	g.stops[id] = stop
	g.all.Add(1)
	return ctx, func() {
		stop()
		g.mu.Lock()
		delete(g.stops, id)
		g.mu.Unlock()
		g.all.Done()
	}, true
}

// End stops all commands and waits for them.
func (g *Group) End() {
	g.mu.Lock()
	g.ended = true
	for _, stop := range g.stops {
		stop()
	}
	g.mu.Unlock()
	g.all.Wait()
}

// Target is the object and the environment of a command.
type Target struct {
	// Object is the selected object; Chosen is false if there is none.
	Object object.Object
	Chosen bool
	// ReadOnly is the reason why nothing can be changed, or "".
	ReadOnly string
	// Values returns the fields that are available for all objects.
	Values func(field string) (string, bool)
	// Environ contains the variables of the command, as NAME=value, except those of the object.
	Environ []string
}

// Prepared is a command with its arguments for an object.
type Prepared struct {
	*Command
	words   []string
	object  object.Object
	environ []string
}

// Prepare returns the command with the name. If several share a key, it selects the one that
// supports the object.
func Prepare(all []Command, name string, at Target) (*Prepared, error) {
	i := slices.IndexFunc(all, func(c Command) bool { return c.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no command %q in dashboard.json", ui.Sanitize(name))
	}
	o := at.Object
	var kinds []string
	for k := i; k < len(all); k++ {
		c := &all[k]
		if k > i && (c.Key == "" || c.Key != all[i].Key) {
			continue
		}
		if !c.fits(o, at.Chosen) {
			kinds = append(kinds, c.On...)
			continue
		}
		if c.Writes && at.ReadOnly != "" {
			return nil, fmt.Errorf("nothing can be changed now: %s", at.ReadOnly)
		}
		if len(c.On) == 0 {
			o = object.Object{}
		}
		words, err := c.words(o, at.Values)
		if err != nil {
			return nil, fmt.Errorf("did not run %s: %w", c.Name, err)
		}
		return &Prepared{c, words, o, append(slices.Clip(at.Environ), o.Environment("CTL_SELECTED_")...)}, nil
	}
	what := "nothing is selected"
	if at.Chosen {
		what = "a " + o.Kind + " is selected"
	}
	return nil, fmt.Errorf("%s is for a %s, and %s", name, strings.Join(kinds, ", a "), what)
}

// Line returns the command line, quoted for a shell.
func (p *Prepared) Line() string { return source.QuoteCommandLine(p.words) }

// Question returns the question before the command runs, or nil. require is the text that must be
// typed before a change; if empty, y is sufficient.
func (p *Prepared) Question(cluster, require string) *ui.ConfirmDialog {
	if !p.Writes {
		require = ""
	}
	if !p.Confirm && require == "" {
		return nil
	}
	object := p.object.Name
	if object == "" {
		object = "(nothing selected)"
	}
	effect := "the effects of this configured command are not known"
	return &ui.ConfirmDialog{Verb: "Run " + p.Name, Objects: []string{object}, Cluster: cluster, Effects: []string{effect}, Command: p.Line(), Require: require}
}

// Program returns the program with its arguments and environment.
func (p *Prepared) Program() *exec.Cmd {
	cmd := exec.Command(p.words[0], p.words[1:]...) //nolint:gosec // it is what the operator has written
	cmd.Env = p.environ
	return cmd
}

// maxOutput is the maximum size of the output that is kept.
const maxOutput = 1 << 20

// Run runs the command and returns its output. It does not wait for child processes that remain.
func (p *Prepared) Run(ctx context.Context) (output string, err error) {
	ctx, stop := context.WithTimeout(ctx, p.Timeout)
	defer stop()
	cmd := exec.CommandContext(ctx, p.words[0], p.words[1:]...) //nolint:gosec // it is what the operator has written
	cmd.Env = p.environ
	subprocess.SetProcessGroup(cmd)
	cmd.WaitDelay = time.Second
	out := subprocess.NewTailBuffer(maxOutput)
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("it was stopped after %s", p.Timeout)
	}
	return out.String(), err
}

// Ended describes the result of a command, from its error and its duration.
func Ended(err error, took time.Duration) string {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return "exit code 0 after " + format.Age(took)
	case errors.As(err, &exit) && exit.ExitCode() >= 0:
		return "exit code " + strconv.Itoa(exit.ExitCode())
	}
	return err.Error()
}
