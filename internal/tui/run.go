package tui

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/term"
)

// ErrPanic is returned by Run after a panic of the dashboard. The terminal has been restored and a
// report written.
var ErrPanic = errors.New("the dashboard has crashed")

// Terminal is the terminal that Run uses.
type Terminal struct {
	In  *os.File // nil means the controlling terminal
	Out *os.File
	Env []string // nil means the environment of the process
}

// SignalError is returned by Run if a signal terminated it. The terminal has been restored.
type SignalError struct{ os.Signal }

// Error implements error.
func (s SignalError) Error() string { return "ended by signal: " + s.String() }

// restoreTimeout is the maximum time for sending the last output. If the terminal does not read it,
// only its settings are restored.
const restoreTimeout = 2 * time.Second

// Run shows the dashboard until the operator quits, ctx is done or a signal arrives. Then it restores the terminal and
// closes the session, including those that were opened by switching.
func Run(ctx context.Context, c Config, t Terminal) error {
	m := New(c)
	defer m.close()
	defer m.commands.Shutdown()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r := &runner{m: m, panics: c.Panics, signals: make(chan os.Signal, 4), resized: make(chan os.Signal, 1)}
	// Register before changing the terminal's mode: from then on, a signal must not kill the process without restoring
	// it.
	signal.Notify(r.signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer signal.Stop(r.signals)
	notifyResize(r.resized)
	defer signal.Stop(r.resized)
	if r.panics == nil {
		r.panics = NewPanicCollector()
	}
	if t.Env == nil {
		t.Env = os.Environ()
	}
	closeInput, err := t.input()
	if err != nil {
		return err
	}
	defer closeInput()
	if err := r.initTerminal(ctx, t); err != nil {
		return err
	}
	err = r.runUntilExit(ctx)
	stop()
	r.restore()
	select {
	case f := <-r.panics.first: // the loop exited before runUntilExit received the panic
		r.recovered = &f
	default:
	}
	if r.recovered != nil {
		return r.recovered.reportAsError(c.ReportDir, c.Version, os.Stderr)
	}
	return err
}

// runner is the state of one call to Run.
type runner struct {
	m         *Model
	panics    *PanicCollector
	recovered *recoveredPanic // the panic that caused the exit
	display   *display        // nil if Bubble Tea renders
	program   *tea.Program
	restore   func() // restores the terminal

	signals, resized chan os.Signal
}

// initTerminal enables raw mode and shows the first frame immediately.
func (r *runner) initTerminal(ctx context.Context, t Terminal) error {
	p := &terminalModel{m: r.m, panics: r.panics}
	if runtime.GOOS == "windows" {
		// Bubble Tea sets up Windows consoles itself.
		r.restore = saveTerminalState(t)
		r.program = tea.NewProgram(p, t.teaOptions(ctx)...)
		return nil
	}
	d, err := newDisplay(t)
	if err != nil {
		return err
	}
	r.m.width, r.m.height = d.width, d.height
	r.m.c.setColorProfile(d.profile)
	r.m.updateTheme()
	d.painter.Show(p.buildFrame())
	d.take()
	d.sequence(questions)
	r.program = tea.NewProgram(p, d.options(ctx)...)
	d.send = r.program.Send
	painting, stopPainting := context.WithCancel(ctx)
	painted := make(chan struct{})
	go func() {
		defer close(painted)
		d.painter.Run(painting)
	}()
	p.display, r.display = d, d
	r.restore = func() {
		stopPainting()
		if d.release() {
			<-painted
		} // otherwise the painter is blocked in a write until the process exits
	}
	return nil
}

// runUntilExit runs the event loop until it exits, or until a signal or panic stops it.
func (r *runner) runUntilExit(ctx context.Context) error {
	finished := make(chan error, 1)
	go func() {
		_, err := r.program.Run()
		finished <- err
	}()
	var sig os.Signal
	var deadline <-chan time.Time
	quit := func() {
		deadline = time.After(restoreTimeout)
		// Quit waits for the loop, which may be blocked in a write. It returns when the tea.Program's context is done.
		go r.program.Quit()
	}
	for {
		select {
		case err := <-finished:
			if sig != nil {
				return SignalError{sig}
			}
			return translateRunError(ctx, err)
		case s := <-r.signals:
			if sig == nil {
				sig = s
				quit()
			}
		case <-r.resized:
			if r.display != nil {
				r.display.resized()
			}
		case f := <-r.panics.first:
			r.recovered = &f
			if deadline == nil {
				quit()
			}
			select {
			case <-finished: //nolint:errcheck // the panic is reported instead
			case <-deadline:
			}
			return nil
		case <-deadline:
			// The loop is blocked in a write until the process exits.
			return SignalError{sig}
		}
	}
}

func (t Terminal) teaOptions(ctx context.Context) []tea.ProgramOption {
	return []tea.ProgramOption{tea.WithContext(ctx), tea.WithInput(t.In), tea.WithOutput(t.Out), tea.WithEnvironment(t.Env), tea.WithFilter(filtered), tea.WithoutSignalHandler()}
}

// saveTerminalState returns a function that restores the current settings of the terminal.
func saveTerminalState(t Terminal) (restore func()) {
	f := t.In
	if f == nil || !term.IsTerminal(f.Fd()) {
		f = t.Out
	}
	state, err := term.GetState(f.Fd())
	if err != nil {
		return func() {}
	}
	return func() {
		_ = term.Restore(f.Fd(), state) // nothing can be done about an error
	}
}

// translateRunError converts the tea.Program's error to the error that Run returns.
func translateRunError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, tea.ErrProgramPanic):
		return ErrPanic
	case err == nil, errors.Is(err, tea.ErrInterrupted), errors.Is(err, tea.ErrProgramKilled) && ctx.Err() != nil:
		return nil
	}
	return fmt.Errorf("run the dashboard: %w", err)
}
