package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/test/e2e/auditlog"
	"github.com/rogpeppe/go-internal/testscript"
)

// processTableKey is the script value key for the script's background processes.
type processTableKey struct{}

type processTable struct {
	mu     sync.Mutex
	byName map[string]*backgroundProcess
}

// backgroundProcess is a ctl command that runs in the background of a script.
type backgroundProcess struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

func scriptProcesses(ts *testscript.TestScript) *processTable {
	return ts.Value(processTableKey{}).(*processTable)
}

func (a *processTable) get(ts *testscript.TestScript, name string) *backgroundProcess {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.byName[name]
	if b == nil {
		ts.Fatalf("no %q was started", name)
	}
	return b
}

func cmdAgent(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "agent NAME ARGS...")
	cmdStart(ts, neg, append([]string{args[0], "agent"}, args[1:]...))
}

func cmdStart(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "start NAME COMMAND ARGS...")
	log, err := os.OpenFile(ts.MkAbs(args[0]+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	ts.Check(err)
	defer log.Close() // the child has its own descriptor
	command := args[1:]
	var record *auditlog.Agent
	if command[0] == "agent" && auditlog.Enabled() {
		command, record = withRecordSettings(ts, args[0], command[1:])
	}
	cmd := exec.Command(ts.Getenv("CTL"), command...)
	cmd.Dir = ts.MkAbs(".")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(os.Environ(), "HOME="+ts.Getenv("HOME"), "XDG_DATA_HOME="+ts.Getenv("XDG_DATA_HOME"))
	ts.Check(cmd.Start())
	b := &backgroundProcess{cmd: cmd, exited: make(chan struct{})}
	go func() { // awaited by the script's deferred function
		_ = cmd.Wait() // the exit code is read from ProcessState
		record.End(cmd.ProcessState.ExitCode() < 0)
		close(b.exited)
	}()
	a := scriptProcesses(ts)
	a.mu.Lock()
	defer a.mu.Unlock()
	if old := a.byName[args[0]]; old != nil {
		select {
		case <-old.exited:
		default:
			_ = cmd.Process.Kill() // it has just started
			ts.Fatalf("%q still runs", args[0])
		}
	}
	a.byName[args[0]] = b
}

// withRecordSettings returns the command for an agent that package auditlog checks. The agent's own settings override
// the added ones.
func withRecordSettings(ts *testscript.TestScript, name string, args []string) ([]string, *auditlog.Agent) {
	f := auditlog.Files{Log: ts.MkAbs(name + ".log"), Audit: ts.MkAbs(name + ".audit.json"), Data: ts.MkAbs(".")}
	settings, err := json.Marshal(auditlog.Settings(f.Audit))
	ts.Check(err)
	file := ts.MkAbs(name + ".records.json")
	ts.Check(os.WriteFile(file, settings, 0o600))
	return append([]string{"agent", "-config-file", file}, args...), auditlog.Begin(name, f)
}

var signals = map[string]os.Signal{
	"SIGTERM": syscall.SIGTERM, "SIGINT": syscall.SIGINT, "SIGKILL": syscall.SIGKILL, "SIGHUP": syscall.SIGHUP,
}

func cmdHalt(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "halt NAME [SIGNAL]")
	if len(args) == 1 {
		args = append(args, "SIGTERM")
	}
	cmdSignal(ts, neg, args)
	waitForExit(ts, args[0], scriptProcesses(ts).get(ts, args[0]))
}

func cmdSignal(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "signal NAME SIGNAL")
	sig := signals[args[1]]
	if sig == nil {
		ts.Fatalf("unknown signal %q", args[1])
	}
	ts.Check(scriptProcesses(ts).get(ts, args[0]).cmd.Process.Signal(sig))
}

func waitForExit(ts *testscript.TestScript, name string, b *backgroundProcess) {
	select {
	case <-b.exited:
	case <-time.After(waitTimeout):
		ts.Fatalf("%s still runs after %v:%s", name, waitTimeout, logTails(ts))
	}
}

func cmdExit(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "exit NAME CODE")
	b := scriptProcesses(ts).get(ts, args[0])
	waitForExit(ts, args[0], b)
	if got := strconv.Itoa(b.cmd.ProcessState.ExitCode()); got != args[1] {
		ts.Fatalf("%s exited %s, want %s:%s", args[0], got, args[1], logTails(ts))
	}
}

func cmdLogged(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, false, args, 2, "[!] logged NAME REGEXP")
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	if neg {
		if line := want.FindString(ts.ReadFile(args[0] + ".log")); line != "" {
			ts.Fatalf("%s logged %q", args[0], line)
		}
		return
	}
	poll(ts, "logged "+strings.Join(args, " "), logPollInterval, func() error {
		if !want.MatchString(ts.ReadFile(args[0] + ".log")) {
			return fmt.Errorf("%s.log does not match", args[0])
		}
		return nil
	})
}

// logTails returns the tail of every agent's output.
func logTails(ts *testscript.TestScript) string {
	var out strings.Builder
	a := scriptProcesses(ts)
	a.mu.Lock()
	defer a.mu.Unlock()
	for name := range a.byName {
		text, _ := os.ReadFile(ts.MkAbs(name + ".log")) // a command that did not start has no log
		fmt.Fprintf(&out, "\n--- %s.log\n%s", name, text[max(0, len(text)-3000):])
	}
	return out.String()
}
