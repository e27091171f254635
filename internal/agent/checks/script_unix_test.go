//go:build unix

package checks

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

func shellCheck(text string) Definition {
	return Definition{ScriptArgs: []string{"/bin/sh", "-c", text}}
}

func TestScript(t *testing.T) {
	expectResult(t, shellCheck("echo fine; echo well >&2"), api.Passing, "fine\nwell\n")
	expectResult(t, shellCheck("exit 1"), api.Warning, "")
	expectResult(t, shellCheck("exit 2"), api.Critical, "")
	expectResult(t, shellCheck("kill -9 $$"), api.Critical, "")
	expectResult(t, shellCheck("yes | head -c 1000"), api.Passing, "Captured 100 of 1000 bytes")
	expectResult(t, Definition{ScriptArgs: []string{"/no/such/program"}}, api.Critical, "no such file")
}

// manualDeadline is a context that reaches its deadline when expired is closed.
type manualDeadline struct {
	context.Context
	expired chan struct{}
}

func (d manualDeadline) Done() <-chan struct{} { return d.expired }

func (d manualDeadline) Err() error {
	select {
	case <-d.expired:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// TestScriptKillsChildProcesses runs scripts with a child process that would keep running. The child holds a pipe open,
// so EOF on the pipe shows that it has exited.
func TestScriptKillsChildProcesses(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, end, output string
		timeUp            bool
		status            string
	}{
		{"its time is up", "wait", "Timed out (1m0s) running check\nbegun\n", true, api.Critical},
		{"it ended before its child", "exit 0", "begun\n", false, api.Passing},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			pipe, begun := filepath.Join(dir, "pipe"), filepath.Join(dir, "begun")
			for _, name := range []string{pipe, begun} {
				if err := syscall.Mkfifo(name, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			r, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			d := shellCheck("exec 3> " + pipe + "; echo begun; echo here >&3; sleep 1000 & : > " + begun + "; " + tt.end)
			d.Interval, d.Timeout = Duration(time.Second), Duration(time.Minute)
			ctx := manualDeadline{t.Context(), make(chan struct{})}
			var status, output string
			var wg sync.WaitGroup
			wg.Go(func() { status, output = New(Config{}).newProbe(&d)(ctx) })
			f, err := os.Open(begun) // blocks until the script opens it
			if err != nil {
				t.Fatal(err)
			}
			f.Close()
			if tt.timeUp {
				close(ctx.expired)
			}
			wg.Wait()
			if status != tt.status || output != tt.output {
				t.Errorf("got %s %q, want %s %q", status, output, tt.status, tt.output)
			}
			if b, err := io.ReadAll(r); err != nil || string(b) != "here\n" {
				t.Errorf("the child: %q %v", b, err)
			}
		})
	}
}
