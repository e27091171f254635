package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// terminalQueryPattern matches escape sequences that query a terminal for its attributes, cursor position, version, a
// mode or colors.
var terminalQueryPattern = regexp.MustCompile("\x1b\\[[>=?]?[0-9;]*[cnqu]|\x1b\\[\\?[0-9;]*\\$p|\x1b\\][0-9;]*;\\?")

// TestCommandsDoNotQueryTheTerminal runs commands without a terminal, and on a terminal that ignores queries: they must
// not wait for a response. It logs each command's duration.
func TestCommandsDoNotQueryTheTerminal(t *testing.T) {
	c := startCLIEnv(t, "")
	for _, r := range []struct {
		args   string
		code   int
		silent bool
	}{
		{"version", 0, false},
		{"members", 0, false},
		{"version", 0, true},
		{"members", 0, true},
		{"-h", 0, true},
		{"help formatting", 0, true},
		{"kv get -h", 0, true},
		{"nope", 127, true},
		{"members -nope", 1, true},
		{"kv get missing", 1, true},
		{"members -http-addr 127.0.0.1:1", 1, true},
	} {
		name := r.args
		if r.silent {
			name += " on a silent terminal"
		}
		t.Run(name, func(t *testing.T) {
			var took []time.Duration
			for range 11 {
				got := c.execCtl(t, r.silent, strings.Fields(r.args)...)
				took = append(took, got.took)
				if got.code != r.code || got.out == "" {
					t.Fatalf("exit code %d, want %d: %q", got.code, r.code, got.out)
				}
				if q := terminalQueryPattern.FindString(got.out); q != "" {
					t.Fatalf("the command sent the query %q to the terminal", q)
				}
			}
			slices.Sort(took)
			t.Logf("best %v, median %v, worst %v", took[0], took[len(took)/2], took[len(took)-1])
		})
	}
}

type commandResult struct {
	code int
	out  string
	took time.Duration
}

// execCtl runs ctl without a shell. With silent it runs on a terminal that ignores queries.
func (c *cliEnv) execCtl(t *testing.T, silent bool, args ...string) commandResult {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(c.bin, "ctl"), args...)
	cmd.Dir = c.dir
	cmd.Env = []string{"HOME=" + c.dir, "TERM=xterm-256color", "CONSUL_HTTP_ADDR=http://" + c.address + ":8500"}
	result := func(began time.Time, out []byte) commandResult {
		return commandResult{cmd.ProcessState.ExitCode(), string(out), time.Since(began)}
	}
	if !silent {
		began := time.Now()
		text, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			t.Fatal(err)
		}
		return result(began, text)
	}
	master, slave, err := openTerminal()
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	began := time.Now()
	err = cmd.Start()
	slave.Close()
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(master) // returns EIO once the process has exited
	_ = cmd.Wait()                // the exit code is in ProcessState
	return result(began, text)
}

// openTerminal returns both sides of a new pseudoterminal.
func openTerminal() (master, slave *os.File, err error) {
	master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, nil, err
	}
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		return nil, nil, err
	}
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		return nil, nil, err
	}
	slave, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	return master, slave, err
}
