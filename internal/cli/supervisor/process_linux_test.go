package supervisor

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == Arg {
		os.Exit(Main(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func deadlineIn(term, kill time.Duration) Deadline {
	return Deadline{time.Now().Add(term), time.Now().Add(kill)}
}

// startShell runs a shell command and returns its output, which reaches EOF when its last descendant has exited.
func startShell(t *testing.T, line string, terminal bool, d Deadline) (*Supervisor, *bufio.Reader) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	t.Cleanup(func() { r.Close() })
	if err := r.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	s, err := Start(Command{Args: []string{"/bin/sh", "-c", line}, Stdout: w, Terminal: terminal}, d)
	if err != nil {
		t.Fatal(err)
	}
	return s, bufio.NewReader(r)
}

func TestDescendantsAreTerminated(t *testing.T) {
	// The first line of the output is the PID of the supervisor.
	const (
		daemon  = `(setsid sh -c "trap '' TERM; echo $PPID; exec sleep 100" &); sleep 100`
		cleanup = `(setsid sh -c "trap 'sleep 0.1; echo clean; exit' TERM; echo $PPID; while :; do sleep 0.01; done" &); exec sleep 100`
	)
	expire := func(kill time.Duration) func(*Supervisor, int) {
		return func(s *Supervisor, _ int) { s.SetDeadline(deadlineIn(0, kill)) }
	}
	forward := func(sig syscall.Signal) func(*Supervisor, int) {
		return func(s *Supervisor, _ int) { s.Signal(sig) }
	}
	hangUp := func(s *Supervisor, _ int) {
		if socket, err := s.socket.SyscallConn(); err == nil { // Fd would race with Close
			_ = socket.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_WR) })
		}
	}
	for _, c := range []struct {
		name, line string
		end        func(s *Supervisor, pid int)
		out, err   string
	}{
		{"a daemon ignores SIGTERM", daemon, expire(time.Second), "", "signal: terminated"},
		{"a daemon cleans up", cleanup, expire(time.Hour), "clean\n", "signal: terminated"},
		{"the program exits before its daemon", cleanup, forward(syscall.SIGUSR1), "clean\n", "signal: user defined signal 1"},
		{
			"the program handles a signal", `trap 'echo usr2; exit 3' USR2; echo $PPID; while :; do sleep 0.01; done`,
			forward(syscall.SIGUSR2), "usr2\n", "exit status 3",
		},
		{"the caller dies", daemon, hangUp, "", "signal: killed"},
		{
			"the supervisor survives SIGTERM", cleanup,
			func(s *Supervisor, pid int) { _ = syscall.Kill(pid, syscall.SIGTERM); s.Signal(syscall.SIGTERM) }, "clean\n", "signal: terminated",
		},
		{
			"the supervisor is killed", daemon, func(_ *Supervisor, pid int) { _ = syscall.Kill(pid, syscall.SIGKILL) },
			"", "the child process was killed because its supervisor exited: signal: killed",
		},
	} {
		for _, terminal := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", terminal ", terminal), func(t *testing.T) {
				s, out := startShell(t, c.line, terminal, deadlineIn(time.Hour, time.Hour))
				c.end(s, readPID(t, out))
				if rest, err := io.ReadAll(out); err != nil || string(rest) != c.out {
					t.Fatalf("output %q, %v; want %q", rest, err, c.out)
				}
				if got := fmt.Sprint((<-s.Done).Err); got != c.err {
					t.Errorf("result %q, want %q", got, c.err)
				}
			})
		}
	}
}

func TestChildDoesNotStartAfterDeadline(t *testing.T) {
	s, out := startShell(t, "trap '' TERM; echo started", false, deadlineIn(0, time.Hour))
	text, err := io.ReadAll(out)
	if result := <-s.Done; err != nil || len(text) > 0 || !result.Expired || fmt.Sprint(result.Err) != "the child process was not started" {
		t.Errorf("output %q, %v, result %+v; want no start", text, err, result)
	}
}

// A process can only read from the terminal if it is in the foreground process group.
func TestProcessGroup(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		s, out := startShell(t, `read -r _ _ _ _ group _ </proc/$$/stat; echo $group`, terminal, deadlineIn(time.Hour, time.Hour))
		group, _ := out.ReadString('\n')
		if result := <-s.Done; result.Err != nil || (group == fmt.Sprintln(syscall.Getpgrp())) != terminal {
			t.Errorf("terminal %t: group %q, result %+v; the caller's group is %d", terminal, group, result, syscall.Getpgrp())
		}
	}
}

// readPID reads a line that contains a PID.
func readPID(t *testing.T, out *bufio.Reader) int {
	t.Helper()
	line, _ := out.ReadString('\n')
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

// awaitResult waits for the child's result. On timeout it kills the supervisor, whose PID is pid.
func awaitResult(t *testing.T, s *Supervisor, pid int) Result {
	t.Helper()
	select {
	case r := <-s.Done:
		return r
	case <-time.After(30 * time.Second):
		_ = syscall.Kill(pid, syscall.SIGKILL)
		t.Fatal("no result after 30 s")
		return Result{}
	}
}

func TestDeadlineHoldsWhileSupervisorIsStopped(t *testing.T) {
	s, out := startShell(t, `trap '' TERM; setsid sleep 100 & echo $PPID; wait`, false, deadlineIn(time.Hour, time.Hour))
	pid := readPID(t, out)
	s.SetDeadline(deadlineIn(time.Second, time.Second))
	_ = syscall.Kill(pid, syscall.SIGSTOP)
	if r := awaitResult(t, s, pid); !r.Expired || r.Err == nil {
		t.Errorf("result %+v, want an expired deadline and an error", r)
	}
	if _, err := io.ReadAll(out); err != nil {
		t.Errorf("a descendant is still running: %v", err)
	}
}

func TestStoppedSupervisorReportsExitAfterRenewal(t *testing.T) {
	s, out := startShell(t, `kill -STOP $PPID; echo $PPID; exit 3`, false, deadlineIn(time.Hour, time.Hour))
	pid := readPID(t, out)
	s.SetDeadline(deadlineIn(time.Hour, time.Hour))
	if r := awaitResult(t, s, pid); r.Expired || fmt.Sprint(r.Err) != "exit status 3" {
		t.Errorf("result %+v, want exit status 3", r)
	}
}

// A descendant that keeps moving to a new PID and session has exited before a scan of all processes finishes.
func TestDescendantThatKeepsForkingIsKilled(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/children"); err == nil { // without it, the guarantee needs a quiet host
		for range 1000 {
			other := exec.CommandContext(t.Context(), "sleep", "100")
			if err := other.Start(); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = other.Wait() })
		}
	}
	for name, end := range map[string]func(s *Supervisor, pid int){
		"at the deadline":        func(s *Supervisor, _ int) { s.SetDeadline(deadlineIn(0, 0)) },
		"without the supervisor": func(_ *Supervisor, pid int) { _ = syscall.Kill(pid, syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			// Removing the directory stops a descendant that has escaped.
			line := `export dir='` + t.TempDir() + `' hop='[ -d "$dir" ] && { echo; setsid sh -c "$hop" & }'
				echo $PPID; for i in 1 2 3; do setsid sh -c "$hop"; done; exec sleep 100`
			s, out := startShell(t, line, false, deadlineIn(time.Hour, time.Hour))
			pid := readPID(t, out)
			// Each fork writes one byte. Unlike a time limit, their number does not depend on the speed of the host.
			if _, err := out.Discard(30); err != nil {
				t.Fatal(err)
			}
			end(s, pid)
			if forks, err := out.Discard(1000); !errors.Is(err, io.EOF) {
				t.Errorf("descendants are still running after %d more forks (read error: %v)", forks, err)
			}
			awaitResult(t, s, pid)
		})
	}
}

func TestScanFindsChildren(t *testing.T) {
	s, out := startShell(t, `echo $$; sleep 100 & echo $!; setsid sleep 100 & echo $!; wait`, false, deadlineIn(time.Hour, time.Hour))
	parent := readPID(t, out)
	want := []int{readPID(t, out), readPID(t, out)}
	slices.Sort(want)
	if got := slices.Sorted(scanChildren()(parent)); !slices.Equal(got, want) {
		t.Errorf("children of %d: got %v, want %v", parent, got, want)
	}
	s.SetDeadline(deadlineIn(0, 0))
	<-s.Done
}

func TestKeepDaemons(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	input, feed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Close()
	const line = `exec 3<&0; (read -r word <&3; echo "$word") & exit 3`
	command := Command{Args: []string{"/bin/sh", "-c", line}, Stdin: input, Stdout: w, KeepDaemons: true}
	s, err := Start(command, deadlineIn(time.Minute, time.Minute))
	if err := errors.Join(err, w.Close(), input.Close()); err != nil {
		t.Fatal(err)
	}
	if result := <-s.Done; fmt.Sprint(result.Err) != "exit status 3" || result.Expired {
		t.Errorf("result of %q = %+v, want exit status 3", line, result)
	}
	fmt.Fprintln(feed, "alive")
	if out, err := io.ReadAll(r); string(out) != "alive\n" {
		t.Errorf("the daemon printed %q, %v; want alive", out, err)
	}
}
