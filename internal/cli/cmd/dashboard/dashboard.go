// Package dashboard holds the command that opens the dashboard (package tui) for the cluster of the
// settings.
//
// It detects the capabilities of the terminal, selects the context with its protection, and starts
// the source that watches the cluster. Package tui decides what is shown and which actions there
// are.
package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/tui"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

type options struct {
	f         *cli.Factory
	conn      *cli.Conn
	format    *cli.Output
	once      bool
	plain     bool
	noStream  bool
	readOnly  bool
	printKeys bool
	schema    bool
	ascii     bool
	noMouse   bool
	theme     string

	mu      sync.Mutex                   // guards targets while contexts are switched and checked
	targets map[string]*agentconn.Target // resolved contexts, by name
	tokens  map[string]string            // entered tokens, by context; guarded by mu and never stored
	feeds   sync.WaitGroup               // running sources
	faults  *tui.PanicCollector          // collects panics of the sources; nil without a screen to restore
}

// NewCommand returns `ctl dashboard`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:        "dashboard [options] [PAGE[/NAME]]",
		SuggestFor: []string{"top", "ui"},
		Aliases:    []string{"dash"},
		Short:      "Watch and operate the cluster in the terminal",
		Long: `Watch and operate the cluster in the terminal: leader and failure tolerance, members,
services down to the output of a failing check, nodes, keys, events and the agent's
log, Raft, DNS and other clusters, all updated live. Press ? for the keys.

PAGE selects the first page: ` + strings.Join(pages.ScreenNames(), ", ") + `.
NAME selects an object on it, as in services/web or kv/app/. search/NAME lists
everything with this name.

If standard output is not a terminal, the screen is printed once, as with --once.
With --plain or CTL_ACCESSIBLE=1, the dashboard prints line by line with numbered
rows and never redraws the screen, which suits screen readers. Colours, keys, columns
and custom commands are configured in dashboard.json, beside the contexts file.`,
		Example: `ctl dash
ctl dash services/web
ctl dash search/web
ctl dash --once
ctl dash raft -o json
ctl dash --context=prod --read-only
ctl dash --print-keys
ctl dash --print-schema > dashboard.schema.json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return cli.Usagef(cmd, "Too many arguments (expected 1, got %d)", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), cmd, args) },
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return pages.ScreenNames(), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.once, "once", false, "print the screen once and exit")
	flags.BoolVar(&o.plain, "plain", false, "print line by line with numbered choices, for screen readers and simple terminals")
	flags.BoolVar(&o.noStream, "no-stream", false, "use blocking queries even if the agent offers the change stream")
	flags.BoolVar(&o.readOnly, "read-only", false, "disable all actions that change the cluster")
	flags.BoolVar(&o.printKeys, "print-keys", false, "print the keys and exit")
	flags.BoolVar(&o.schema, "print-schema", false, "print the JSON Schema of dashboard.json, for editors, and exit")
	flags.BoolVar(&o.ascii, "ascii", false, "draw with ASCII characters only")
	flags.BoolVar(&o.noMouse, "no-mouse", false, "do not capture the mouse")
	flags.StringVar(&o.theme, "theme", "", "`NAME` of the colours: "+strings.Join(ui.ThemeNames(), ", "))
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc("theme", cobra.FixedCompletions(ui.ThemeNames(), cobra.ShellCompDirectiveNoFileComp))
	o.format = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	cli.DetailedExit(cmd)
	return cmd
}

func (o *options) run(ctx context.Context, cmd *cobra.Command, args []string) error {
	defer putOffCollection()()
	if o.schema { // before the settings are read, because the schema helps to correct them
		return o.writeSchema()
	}
	set, err := o.settings()
	if err != nil {
		return err
	}
	keys, err := set.keymap()
	if err != nil {
		return err
	}
	if o.printKeys {
		return o.writeKeys(keys)
	}
	path := "overview"
	if len(args) > 0 {
		path = args[0]
	}
	start, err := pages.Open(path)
	if err != nil {
		return cli.Usagef(cmd, "%w", err)
	}
	target, err := o.conn.Target()
	if err != nil {
		return err
	}
	defer o.feeds.Wait()
	form := o.form()
	if form == onScreen {
		o.faults = tui.NewPanicCollector()
	}
	session, err := o.open(target, target.Datacenter, start.Interest())
	if err != nil {
		return err
	}
	c := tui.Config{Session: session, Start: start, Keys: keys, Looks: o.looks(set), Contexts: o.contexts(target), Filters: set.Filters, Columns: set.allColumns(), Commands: set.commands(), Editor: o.editor(), Clipboard: o.clipboard(runtime.GOOS, exec.LookPath),
		DraftDir: o.kept("drafts"), NoMouse: o.noMouse || set.NoMouse, Panics: o.faults, ReportDir: o.kept("reports"),
		Version:  "ctl " + o.f.Build.Version + " " + o.f.Build.Commit,
		Connect:  func(to page.Switch) (tui.Session, error) { return o.connect(target, to) },
		ReadKeys: o.readKeys,
		Survey:   func(ctx context.Context, name string) *source.Overview { return o.survey(ctx, target, name) }}
	return o.show(ctx, c, form)
}

// form is a way to show the dashboard: full screen, once, plain, or as data.
type form uint8

const (
	onScreen form = iota
	once
	lineByLine
)

// form returns the form selected by the flags or, without them, by the terminal.
func (o *options) form() form {
	switch {
	case o.once || !o.format.Text() || !o.f.Streams.OutTerminal:
		return once
	case o.plain || o.env("CTL_ACCESSIBLE") != "" && o.env("CTL_ACCESSIBLE") != "0" || o.env("TERM") == "dumb":
		return lineByLine
	}
	return onScreen
}

// putOffCollection lets the heap grow during the start of the dashboard, which allocates a few
// megabytes of rows and frees little, while the operator waits. The returned function ends this
// early.
func putOffCollection() (end func()) {
	const percent, start = 800, 2 * time.Second
	before := debug.SetGCPercent(percent)
	t := time.AfterFunc(start, func() {
		debug.SetGCPercent(before)
		debug.FreeOSMemory() // otherwise the process keeps most of it for minutes
	})
	return func() {
		if t.Stop() {
			debug.SetGCPercent(before)
		}
	}
}

// show runs the dashboard in the given form.
func (o *options) show(ctx context.Context, c tui.Config, f form) error {
	s := o.f.Streams
	switch f {
	case once:
		return o.print(ctx, c)
	case lineByLine:
		if err := tui.RunLineMode(ctx, c, tui.Streams{In: s.In, Out: s.Out}); err != nil {
			return cli.Failf("Error showing the dashboard: %w", err)
		}
		return nil
	default: // full screen, below
	}
	t := tui.Terminal{Out: os.Stdout}
	if s.InTerminal {
		t.In = os.Stdin
	} else if tty, err := os.OpenFile("/dev/tty", os.O_RDWR, 0); err == nil {
		defer tty.Close()
		t.In = tty
	} else {
		closeSession(c)
		return cli.Failf("The dashboard reads keys from a terminal, but standard input is not one: use --once to print the screen, or --plain for line-by-line output")
	}
	err := tui.Run(ctx, c, t)
	if by, ok := errors.AsType[tui.SignalError](err); ok {
		if by.Signal == syscall.SIGTERM {
			return cli.ErrTerminated
		}
		return cli.ErrInterrupted
	}
	return err
}

// pipeWidth is the width of the screen in a pipe or file. It is large enough that no text is cut.
const pipeWidth = 400

// print writes the screen once, as text.
func (o *options) print(ctx context.Context, c tui.Config) error {
	ctx, stop := context.WithTimeout(ctx, tui.OnceTimeout)
	defer stop()
	if !o.f.Streams.ColorOut() {
		c.Looks.Plain = true
	}
	var err error
	if o.format.Text() {
		width := o.f.Streams.Width()
		if !o.f.Streams.OutTerminal && o.env("COLUMNS") == "" {
			width = pipeWidth
		}
		err = tui.PrintOnce(ctx, c, o.f.Streams.Out, tui.AsScreen, width)
	} else {
		err = o.printData(ctx, c)
	}
	if err != nil {
		return cli.Failf("Error showing the dashboard: %w", err)
	}
	return nil
}

// printData writes the content of the screen as data: the rows of a list, or the whole document of
// other screens.
func (o *options) printData(ctx context.Context, c tui.Config) error {
	var b bytes.Buffer
	if err := tui.PrintOnce(ctx, c, &b, tui.AsJSON, 0); err != nil {
		return err
	}
	if o.format.JSON() {
		_, err := o.f.Streams.Out.Write(b.Bytes())
		return err
	}
	var data any
	if err := json.Unmarshal(b.Bytes(), &data); err != nil {
		return err
	}
	rows, list := data.([]any)
	if !list {
		rows = []any{data}
	}
	return cli.ShowDocument(o.format, cli.View[any]{Name: nameOf}, data, rows, nil)
}

// nameOf returns the name of a row of any screen.
func nameOf(row any) string {
	fields, _ := row.(map[string]any)
	for _, field := range []string{"Name", "Key", "Node", "ID", "Address"} {
		if name, ok := fields[field].(string); ok {
			return name
		}
	}
	return ""
}

func closeSession(c tui.Config) {
	if c.Session.Close != nil {
		c.Session.Close()
	}
}

// open starts watching a cluster, with the data of the first screen first.
func (o *options) open(t *agentconn.Target, datacenter string, in source.Interest) (tui.Session, error) {
	conf := configOf(t, datacenter)
	conf.NoStream, conf.ReadOnly = o.noStream, t.ReadOnly
	if o.readOnly {
		conf.ReadOnly = "the dashboard was started with --read-only"
	}
	if o.faults != nil {
		conf.OnPanic = o.faults.Report
	}
	if o.form() != once {
		conf.StartupDelay = settleTime
	}
	src, err := watcher.New(conf)
	if err != nil {
		return tui.Session{}, cli.Failf("Error watching the cluster: %w", err)
	}
	src.SetInterest(in)
	ctx, stop := context.WithCancel(context.Background())
	o.feeds.Go(func() {
		// The source ends with ctx. It returns no error, because its failures are part of what it
		// shows.
		_ = src.Run(ctx)
	})
	s := tui.Session{Feed: src, Context: t.Context, Datacenter: datacenter, Accent: t.Color, Environ: t.Environ, Close: stop}
	if t.Protected {
		s.ConfirmText = t.Context
	}
	return s, nil
}

// settleTime is the time in which the first rows are drawn.
const settleTime = 200 * time.Millisecond

// connect switches to another context, or to another datacenter. The first context keeps the settings of
// the command.
func (o *options) connect(first *agentconn.Target, to page.Switch) (tui.Session, error) {
	t := first
	if to.Context != "" && to.Context != page.NoContext && to.Context != first.Context {
		o.mu.Lock()
		var err error
		t, err = o.f.Target(to.Context)
		o.mu.Unlock()
		if err != nil {
			return tui.Session{}, err
		}
	}
	if to.Token != "" {
		o.mu.Lock()
		if o.tokens == nil {
			o.tokens = map[string]string{}
		}
		o.tokens[t.Context] = to.Token
		o.mu.Unlock()
	}
	return o.open(o.withEntered(t), cmp.Or(to.Datacenter, t.Datacenter), source.Interest{})
}

// withEntered returns the target with the token that the operator has entered for its context, if any.
func (o *options) withEntered(t *agentconn.Target) *agentconn.Target {
	o.mu.Lock()
	defer o.mu.Unlock()
	if secret := o.tokens[t.Context]; secret != "" {
		return t.WithToken(secret, page.EnteredToken)
	}
	return t
}

func endpointOf(e agentconn.Endpoint) api.Endpoint {
	return api.Endpoint{Name: e.Address, URL: e.URL, HTTP: e.HTTP}
}

// configOf returns the source's configuration for the agents of a target.
func configOf(t *agentconn.Target, datacenter string) watcher.Config {
	conf := watcher.Config{Context: t.Context, Datacenter: datacenter, TokenSource: t.TokenFrom}
	for _, e := range t.Endpoints {
		conf.Endpoints = append(conf.Endpoints, endpointOf(e))
	}
	conf.MemberEndpoint = func(address string) (api.Endpoint, error) {
		found, err := t.ServerEndpoint(address)
		return endpointOf(found), err
	}
	conf.NodeEndpoint = func(via api.Endpoint, node, address string) (api.Endpoint, error) {
		through := agentconn.Endpoint{Address: via.Name, URL: via.URL, HTTP: via.HTTP}
		found, err := t.NodeEndpoint(through, agentconn.Node{Name: node, Address: address})
		return endpointOf(found), err
	}
	return conf
}

// readKeys reads keys from the cluster of a context. It tries its agents in order.
func (o *options) readKeys(ctx context.Context, r source.KeyRange) (keys []source.Key, err error) {
	o.mu.Lock()
	t, err := o.f.Target(r.Context)
	o.mu.Unlock()
	if err != nil {
		return nil, err
	}
	for _, e := range t.Endpoints {
		keys, err = api.NewClient(endpointOf(e), t.Datacenter, t.TokenFrom, time.Now).ReadKeys(ctx, r)
		if source.KindOf(err) != source.Unreachable {
			break
		}
	}
	return keys, err
}

// survey checks a context: the one in use with the settings of the command, others without running
// a token command.
func (o *options) survey(ctx context.Context, first *agentconn.Target, name string) *source.Overview {
	t := first
	if name != first.Context && name != page.NoContext {
		var err error
		if t, err = o.quietly(name); err != nil {
			return &source.Overview{At: time.Now(), Problem: &source.Problem{Text: err.Error(), At: time.Now()}}
		}
	}
	return watcher.ReadOverview(ctx, configOf(o.withEntered(t), t.Datacenter))
}

// quietly returns the target of a context that is only checked, not opened.
func (o *options) quietly(name string) (*agentconn.Target, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t := o.targets[name]; t != nil {
		return t, nil
	}
	t, err := o.f.TargetQuietly(name)
	if err != nil {
		return nil, err // not cached: the file may be corrected meanwhile
	}
	if o.targets == nil {
		o.targets = map[string]*agentconn.Target{}
	}
	o.targets[name] = t
	return t, nil
}

// contexts lists the contexts to switch to. Errors of the contexts file have been reported before.
func (o *options) contexts(t *agentconn.Target) []page.Context {
	file, path, err := o.f.Contexts()
	if err != nil {
		return nil
	}
	var out []page.Context
	for _, name := range file.Names() {
		c, err := file.Get(name)
		if err != nil {
			continue
		}
		out = append(out, page.Context{Name: name, Addresses: c.Addresses, ReadOnly: c.ReadOnly, Protected: c.Protected, Current: name == t.Context, From: path})
	}
	if t.Context == "" {
		var addresses []string
		for _, e := range t.Endpoints {
			addresses = append(addresses, e.Address)
		}
		out = append(out, page.Context{Name: page.NoContext, Addresses: addresses, Current: true, From: t.AddressFrom})
	}
	return out
}

func (o *options) env(name string) string {
	v, _ := o.f.LookupEnv(name)
	return v
}

// looks returns the capabilities of the terminal, according to flags and environment.
func (o *options) looks(s *settings) ui.ThemeOptions {
	l := ui.ThemeOptions{Name: s.Theme, ASCII: o.ascii || s.ASCII || !o.unicode(), Plain: o.env("NO_COLOR") != "", Dumb: o.env("TERM") == "dumb"}
	if o.theme != "" {
		l.Name = o.theme
	}
	return l
}

// unicode reports whether the locale supports more than ASCII. Without a locale, as is common in
// containers, it assumes a modern terminal that does.
func (o *options) unicode() bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := strings.ToLower(o.env(name)); v != "" {
			return strings.Contains(v, "utf-8") || strings.Contains(v, "utf8")
		}
	}
	return true
}
