//go:build !race

// These tests run Bubble Tea's terminal reader, which closes its file while still reading from it on exit (cancelreader
// 0.2.2). This is harmless, but the race detector sometimes reports it. The model tests cover the rest of this package
// under the race detector.

package tui

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/ptyterm"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

const waitTimeout = 30 * time.Second

// The sequences that enable and disable the alternate screen.
const (
	enterScreen = "\x1b[?1049h"
	leaveScreen = "\x1b[?1049l"
)

// startOnPTY runs a dashboard on a pseudo-terminal.
func startOnPTY(t *testing.T, feed source.Feed, start page.Page) (*ptyterm.Terminal, <-chan error) {
	t.Helper()
	pty, err := ptyterm.Open(100, 30)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pty.Close)
	c := newTestConfig(t, feed, "services")
	if start != nil {
		c.Start = start
	}
	done := make(chan error, 1)
	go func() {
		done <- Run(t.Context(), c, Terminal{In: pty.Slave, Out: pty.Slave, Env: []string{"TERM=xterm-256color", "LANG=C.UTF-8"}})
	}()
	if !pty.AwaitText(enterScreen, waitTimeout) {
		t.Fatalf("no full screen: %q", pty.Output())
	}
	return pty, done
}

func waitForExit(t *testing.T, done <-chan error) error {
	t.Helper()
	select {
	case err := <-done:
		return err
	case <-time.After(waitTimeout):
		t.Fatal("the dashboard does not end")
		return nil
	}
}

// assertTerminalRestored fails unless the terminal has its previous settings.
func assertTerminalRestored(t *testing.T, pty *ptyterm.Terminal, before any) {
	t.Helper()
	if !pty.AwaitText(leaveScreen, waitTimeout) {
		t.Errorf("the screen was not given back: %q", tail(pty.Output()))
	}
	after, err := pty.Termios()
	if err != nil {
		t.Fatal(err)
	}
	if after != before {
		t.Errorf("the settings of the terminal are not as before:\n%+v\n%+v", before, after)
	}
}

func tail(b []byte) []byte { return b[max(0, len(b)-300):] }

func defaultPTYSettings(t *testing.T) any {
	t.Helper()
	pty, err := ptyterm.Open(80, 24)
	if err != nil {
		t.Fatal(err)
	}
	defer pty.Close()
	s, err := pty.Termios()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestTerminalIsRestored is not parallel, because its signals are sent to the whole process.
func TestTerminalIsRestored(t *testing.T) {
	before := defaultPTYSettings(t)
	t.Run("after q", func(t *testing.T) {
		pty, done := startOnPTY(t, tuitest.NewFeed(tuitest.LiveState()), nil)
		if !pty.AwaitText("consul", waitTimeout) {
			t.Fatal("no services")
		}
		if err := pty.SendKeys("q"); err != nil {
			t.Fatal(err)
		}
		if err := waitForExit(t, done); err != nil {
			t.Error(err)
		}
		assertTerminalRestored(t, pty, before)
	})
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		t.Run("after "+s.String(), func(t *testing.T) {
			pty, done := startOnPTY(t, tuitest.NewFeed(tuitest.LiveState()), nil)
			if !pty.AwaitText("consul", waitTimeout) {
				t.Fatal("no services")
			}
			if err := syscall.Kill(os.Getpid(), s); err != nil {
				t.Fatal(err)
			}
			var sig SignalError
			if err := waitForExit(t, done); !errors.As(err, &sig) || sig.Signal != s {
				t.Errorf("ended with %v", err)
			}
			assertTerminalRestored(t, pty, before)
		})
	}
}

// faultyPage is a page that panics.
type faultyPage struct {
	page.Page
	in string // name of the method that panics
}

func (f faultyPage) Do(*page.Env, ui.Action) page.Effect {
	if f.in == "a command" {
		return page.Effect{Fetch: &page.Fetch{Ranges: []source.KeyRange{{Key: "a"}}}}
	}
	panic("a fault, on purpose")
}

func faultyKeys(source.KeyRange) ([]source.Key, error) { panic("a fault, on purpose") }

func (f faultyPage) View(env *page.Env, width, height int) []string {
	if f.in == "drawing" && env.State.Connection.Link == source.Lost {
		panic("a fault, on purpose")
	}
	return f.Page.View(env, width, height)
}

// TestPanicsAreReported causes panics in all kinds of goroutines: the terminal must be restored, and a report must
// contain the location.
func TestPanicsAreReported(t *testing.T) {
	before := defaultPTYSettings(t)
	for _, in := range []string{"the model", "a command", "drawing", "the source"} {
		t.Run("in "+in, func(t *testing.T) {
			p, err := pages.Open("services")
			if err != nil {
				t.Fatal(err)
			}
			pty, err := ptyterm.Open(100, 30)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(pty.Close)
			feed := tuitest.NewFeed(tuitest.LiveState())
			feed.OnReadKeys = faultyKeys
			c := newTestConfig(t, feed, "services")
			c.Start, c.ReportDir, c.Version, c.Panics = faultyPage{p, in}, t.TempDir(), "ctl 1.2.3", NewPanicCollector()
			done := make(chan error, 1)
			go func() {
				done <- Run(t.Context(), c, Terminal{In: pty.Slave, Out: pty.Slave, Env: []string{"TERM=xterm-256color", "LANG=C.UTF-8"}})
			}()
			if !pty.AwaitText("consul", waitTimeout) {
				t.Fatalf("no services: %q", tail(pty.Output()))
			}
			switch in {
			case "drawing":
				lost := *tuitest.LiveState()
				lost.Connection.Link = source.Lost
				lost.Connection.Version++
				lost.Version++
				feed.Set(&lost)
			case "the source":
				src, err := watcher.New(watcher.Config{OnPanic: c.Panics.Report, Endpoints: []api.Endpoint{{URL: "http://127.0.0.1", HTTP: &http.Client{Transport: faultyTransport{}}}}})
				if err != nil {
					t.Fatal(err)
				}
				ctx, stop := context.WithCancel(t.Context())
				stopped := make(chan struct{})
				go func() { defer close(stopped); _ = src.Run(ctx) }()
				defer func() { stop(); <-stopped }()
			default:
				if err := pty.SendKeys("y"); err != nil {
					t.Fatal(err)
				}
			}
			if err = waitForExit(t, done); !errors.Is(err, ErrPanic) || !strings.Contains(err.Error(), "on purpose") {
				t.Errorf("ended with %v", err)
			}
			assertTerminalRestored(t, pty, before)
			files, err2 := filepath.Glob(filepath.Join(c.ReportDir, "*"))
			if err2 != nil || len(files) != 1 || !strings.Contains(err.Error(), files[0]) {
				t.Fatalf("reports %v, %v; the error says %v", files, err2, err)
			}
			report, err := os.ReadFile(files[0])
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Contains(pty.Output(), []byte("Caught")) {
				t.Errorf("the library had to catch something, too: %q", tail(pty.Output()))
			}
			for _, want := range []string{"ctl 1.2.3", "a fault, on purpose", "faulty"} {
				if !bytes.Contains(report, []byte(want)) {
					t.Errorf("the report has no %q:\n%s", want, report)
				}
			}
		})
	}
}

// faultyTransport panics in the goroutine that reads the stream.
type faultyTransport struct{}

func (faultyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/v1/ctl/stream" {
		panic("a fault, on purpose")
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// TestFrozenTerminal stops reading from the terminal while many changes arrive. The changes must
// not block or use more and more memory, and after the terminal reads again, it must show the
// current state.
func TestFrozenTerminal(t *testing.T) {
	feed := tuitest.NewFeed(stateForRound(0))
	pty, done := startOnPTY(t, feed, nil)
	if !pty.AwaitText("round-0-", waitTimeout) {
		t.Fatalf("no services: %q", tail(pty.Output()))
	}
	pty.PauseReading()
	// Fill the kernel's terminal buffer.
	for i := range 2000 {
		feed.Set(stateForRound(i))
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	goroutines := runtime.NumGoroutine()
	const changes = 20000
	for i := range changes { // blocks here if changes wait for the terminal
		feed.Set(stateForRound(i))
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 4<<20 {
		t.Errorf("the heap grew by %d bytes for %d changes nobody saw", grown, changes)
	}
	if n := runtime.NumGoroutine(); n > goroutines+5 {
		t.Errorf("%d goroutines, %d before", n, goroutines)
	}
	feed.Set(stateForRound(777777))
	pty.ClearOutput()
	pty.ResumeReading()
	if !pty.AwaitText("777777", waitTimeout) {
		t.Errorf("after the terminal reads again it does not show what is: %q", tail(pty.Output()))
	}
	if err := pty.SendKeys("q"); err != nil {
		t.Fatal(err)
	}
	if err := waitForExit(t, done); err != nil {
		t.Error(err)
	}
}

// TestFrozenTerminalExitsOnSignal sends a signal while the terminal does not read.
func TestFrozenTerminalExitsOnSignal(t *testing.T) {
	feed := tuitest.NewFeed(stateForRound(0))
	pty, done := startOnPTY(t, feed, nil)
	if !pty.AwaitText("round-0-", waitTimeout) {
		t.Fatalf("no services: %q", tail(pty.Output()))
	}
	pty.PauseReading()
	for i := range 5000 {
		feed.Set(stateForRound(i))
		if i%100 == 0 {
			runtime.Gosched()
		}
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	var sig SignalError
	if err := waitForExit(t, done); !errors.As(err, &sig) {
		t.Errorf("ended with %v", err)
	}
}

// stateForRound returns a state in which every row depends on n.
func stateForRound(n int) *source.State {
	s := tuitest.StateWithServices(0)
	s.Services.Version = uint64(n + 1)
	for i := range 25 {
		s.Services.Rows = append(s.Services.Rows, &source.Service{Name: "s" + strconv.Itoa(i), Tags: []string{"round-" + strconv.Itoa(n) + "-" + strconv.Itoa(i*7919+n)}, Counted: true, Passing: 1, Instances: 1})
	}
	return s
}

// TestFirstFrameIsImmediate draws the first frame before the feed has data.
func TestFirstFrameIsImmediate(t *testing.T) {
	feed := tuitest.NewFeed(tuitest.LoadingState())
	pty, done := startOnPTY(t, feed, nil)
	if !pty.AwaitText("Waiting for the agent", waitTimeout) {
		t.Errorf("got %q", tail(pty.Output()))
	}
	feed.Set(tuitest.LiveState())
	if !pty.AwaitText("consul", waitTimeout) {
		t.Errorf("got %q", tail(pty.Output()))
	}
	if err := pty.Resize(40, 8); err != nil {
		t.Fatal(err)
	}
	if err := pty.SendKeys("q"); err != nil {
		t.Fatal(err)
	}
	if err := waitForExit(t, done); err != nil {
		t.Error(err)
	}
	if bytes.Contains(pty.Output(), []byte("panic")) {
		t.Errorf("got %q", tail(pty.Output()))
	}
}
