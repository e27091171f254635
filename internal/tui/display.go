package tui

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/colorprofile"
	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/term"

	"github.com/ctl-sh/ctl/internal/tui/paint"
)

// display is the terminal in raw mode, with a painter.
type display struct {
	t       Terminal
	painter *paint.Painter
	width   int
	height  int
	profile colorprofile.Profile
	// send sends a message to the loop. It is set before the loop runs.
	send func(tea.Msg)

	mu     sync.Mutex
	cooked *term.State // settings before raw mode; nil outside raw mode
}

// newDisplay determines the properties of the terminal, without changing its mode.
func newDisplay(t Terminal) (*display, error) {
	d := &display{t: t, painter: paint.New(t.Out), profile: colorprofile.Detect(t.Out, t.Env)}
	var err error
	if d.width, d.height, err = term.GetSize(t.Out.Fd()); err != nil {
		return nil, fmt.Errorf("read the size of the terminal: %w", err)
	}
	if d.width <= 0 || d.height <= 0 {
		d.width, d.height = 80, 24 // serial connections do not report it
	}
	return d, nil
}

// take enables raw mode, and reports the size to the loop if it has changed.
func (d *display) take() {
	d.mu.Lock()
	if d.cooked == nil && term.IsTerminal(d.t.In.Fd()) {
		// Without raw mode, keys arrive after a line break.
		d.cooked, _ = term.MakeRaw(d.t.In.Fd())
	}
	d.mu.Unlock()
	d.painter.Enter()
	d.resized()
}

// release restores the terminal. If the terminal does not read its output, release waits for at
// most restoreTimeout and restores only the settings. It reports whether the terminal has received
// all output.
func (d *display) release() (told bool) {
	left := make(chan struct{})
	go func() {
		defer close(left)
		d.painter.Leave()
	}()
	select {
	case <-left:
		told = true
	case <-time.After(restoreTimeout):
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cooked != nil {
		_ = term.Restore(d.t.In.Fd(), d.cooked) // nothing can be done about an error
		d.cooked = nil
	}
	return told
}

// resized sends the size to the loop, without waiting, because the loop may not be running.
func (d *display) resized() {
	w, h, err := term.GetSize(d.t.Out.Fd())
	if err != nil || w <= 0 || h <= 0 || d.send == nil {
		return
	}
	go d.send(tea.WindowSizeMsg{Width: w, Height: h})
}

func (d *display) sequence(text string) { _, _ = d.painter.Write([]byte(text)) } // it never fails

// questions are requests to the terminal. The answers arrive as messages.
const questions = ansi.RequestBackgroundColor + ansi.RequestModeSynchronizedOutput + ansi.RequestModeUnicodeCore

// options are the options of the library when the painter draws: the library only reads keys and
// runs the loop. It checks for output once per second instead of 60 times, because it never has
// any.
func (d *display) options(ctx context.Context) []tea.ProgramOption {
	return []tea.ProgramOption{
		tea.WithContext(ctx), tea.WithInput(d.t.In), tea.WithOutput(d.painter), tea.WithEnvironment(d.t.Env), tea.WithoutRenderer(), tea.WithFPS(1),
		tea.WithColorProfile(d.profile), tea.WithWindowSize(d.width, d.height), tea.WithFilter(filtered), tea.WithoutSignalHandler(),
	}
}

// filtered applies Filter to the model in a program.
func filtered(m tea.Model, msg tea.Msg) tea.Msg {
	if p, ok := m.(*terminalModel); ok {
		m = p.m
	}
	return FilterMouseEvents(m, msg)
}

// input opens the source of keys: that of t, or the controlling terminal.
func (t *Terminal) input() (end func(), err error) {
	if t.In != nil {
		return func() {}, nil
	}
	in, out, err := tea.OpenTTY()
	if err != nil {
		return nil, fmt.Errorf("open the terminal to read keys from: %w", err)
	}
	t.In = in
	return func() {
		for _, f := range []*os.File{in, out} {
			if f != nil {
				_ = f.Close() // nothing was written to it
			}
		}
	}, nil
}
