package dirlock

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"
)

// waitIfExiting waits for a killed process to finish exiting: until then, it holds its locks and ports. It returns
// immediately if the process is not exiting. Freeing gigabytes of memory takes a few tenths of a second.
func waitIfExiting(pid int) {
	for deadline := time.Now().Add(10 * time.Second); isExiting(pid) && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
}

// isExiting reports whether a process is exiting but still has open files.
//
// Source: proc_pid_stat and proc_pid_status in the Linux documentation.
func isExiting(pid int) bool {
	const (
		state   = 0      // index among the fields after the name
		flags   = 6      // likewise
		exiting = 0x4    // in flags
		killed  = 1 << 8 // SIGKILL in a set of signals
	)
	dir := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		return false // it has exited
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // the name may contain spaces and parentheses
	if len(fields) <= flags {
		return false
	}
	if fields[state][0] == 'Z' { // its files are closed when no thread is left
		threads, _ := os.ReadDir(dir + "task")
		return len(threads) > 1
	}
	if set, err := strconv.ParseUint(string(fields[flags]), 10, 64); err != nil || set&exiting != 0 {
		return err == nil
	}
	status, _ := os.ReadFile(dir + "status")
	for line := range bytes.Lines(status) {
		if name, value, _ := bytes.Cut(line, []byte(":")); bytes.HasSuffix(name, []byte("Pnd")) {
			if set, err := strconv.ParseUint(string(bytes.TrimSpace(value)), 16, 64); err == nil && set&killed != 0 {
				return true
			}
		}
	}
	return false
}
