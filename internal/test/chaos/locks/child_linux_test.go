package locks

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The test binary is also the child that `ctl lock` runs, with the arguments ROLE FILE. It ignores SIGTERM.
const (
	// recorder appends the time to FILE until the file is deleted.
	recorder = "recorder"
	// parent starts a recorder in another session. It exits when FILE.exit exists, and leaves the recorder behind.
	parent = "parent"
)

const recordInterval = 50 * time.Millisecond

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && (os.Args[1] == recorder || os.Args[1] == parent) {
		if err := runProgram(os.Args[1], os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func runProgram(role, file string) error {
	signal.Ignore(syscall.SIGTERM)
	if role == parent {
		cmd := exec.Command(os.Args[0], recorder, file)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if err := cmd.Start(); err != nil {
			return err
		}
		for fileExists(file) && !fileExists(file+".exit") {
			time.Sleep(4 * recordInterval)
		}
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0)
	for ; err == nil && fileExists(file); time.Sleep(recordInterval) {
		_, err = fmt.Fprintln(f, int64(monotonicNow()))
	}
	return err
}

func fileExists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// monotonicNow returns the time of the monotonic clock that all processes share.
func monotonicNow() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return time.Duration(t.Nano())
}

// lifetime is the first and the last time that a recorder wrote. Both are 0 if it has not started.
type lifetime struct{ first, last time.Duration }

func readLifetime(t *testing.T, file string) lifetime {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(data), "\n")
	if len(lines) < 2 {
		return lifetime{}
	}
	parse := func(line string) time.Duration {
		n, err := strconv.ParseInt(line, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		return time.Duration(n)
	}
	return lifetime{parse(lines[0]), parse(lines[len(lines)-2])}
}
