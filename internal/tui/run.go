package tui

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/term"
)

// ErrPanic is returned by Run after a panic of the dashboard. The terminal has been restored and a
// report written.
var ErrPanic = errors.New("the dashboard crashed")

// Terminal is the terminal that Run uses.
type Terminal struct {
	In  *os.File // nil means the controlling terminal
	Out *os.File
	Env []string // nil means the environment of the process
}

// SignalError is returned by Run if a signal terminated it. The terminal has been restored.
type SignalError struct{ os.Signal }

// Error implements error.
func (s SignalError) Error() string { return "terminated by signal: " + s.String() }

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
	r := &runner{panics: c.Panics, signals: make(chan os.Signal, 4)}
	// Register before changing the terminal's mode: from then on, a signal must not kill the process without restoring
	// it.
	signal.Notify(r.signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer signal.Stop(r.signals)
	if r.panics == nil {
		r.panics = NewPanicCollector()
	}
	if t.Env == nil {
		t.Env = os.Environ()
	}
	if t.In == nil {
		in, out, err := tea.OpenTTY()
		if err != nil {
			return fmt.Errorf("cannot open the terminal for input: %w", err)
		}
		defer in.Close()
		defer out.Close()
		t.In = in
	}
	r.program = tea.NewProgram(&terminalModel{m: m, panics: r.panics},
		tea.WithContext(ctx),
		tea.WithInput(t.In),
		tea.WithOutput(t.Out),
		tea.WithEnvironment(t.Env),
		tea.WithFilter(func(_ tea.Model, msg tea.Msg) tea.Msg { return m.mouse.coalesceEvents(msg) }),
		tea.WithoutSignalHandler(),
	)
	// Bubble Tea restores the terminal too, but not while it is blocked in a write.
	restore := saveTerminalState(t)
	err := r.runUntilExit(ctx)
	stop()
	restore()
	select {
	case f := <-r.panics.first: // the loop exited before runUntilExit received the panic
		r.recovered = &f
	default:
	}
	if r.recovered != nil {
		return r.recovered.writeReportAndError(c.ReportDir, c.Version, os.Stderr)
	}
	return err
}

// runner is the state of one call to Run.
type runner struct {
	program   *tea.Program
	signals   chan os.Signal
	panics    *PanicCollector
	recovered *recoveredPanic // the panic that caused the exit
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

// saveTerminalState returns a function that restores the current settings of the terminal.
func saveTerminalState(t Terminal) (restore func()) {
	f := t.In
	if !term.IsTerminal(f.Fd()) {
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
	return fmt.Errorf("cannot run the dashboard: %w", err)
}
