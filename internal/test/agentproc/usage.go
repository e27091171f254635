package agentproc

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"time"
)

// Usage is the CPU time and memory usage of a process.
type Usage struct {
	CPU time.Duration // user and system time, in steps of 10 ms
	RSS int64         // resident bytes; 0 after exit
}

// ErrNoUsage is returned on systems without /proc.
var ErrNoUsage = errors.New("process usage is known on Linux only")

// clockTick is Linux's USER_HZ, which is 100 on every architecture Go runs on.
const clockTick = 10 * time.Millisecond

// Usage returns the current usage of the process.
func (p *Process) Usage() (Usage, error) { return readUsage(p.PID()) }

func readUsage(pid int) (Usage, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		if _, noProc := os.Stat("/proc/self/stat"); noProc != nil {
			return Usage{}, ErrNoUsage
		}
		return Usage{}, err
	}
	return parseStat(stat, os.Getpagesize())
}

// PrivateRSS returns the process's resident bytes, excluding file-backed pages such as its binary, which the kernel can
// reclaim. Source: proc(5), statm.
func (p *Process) PrivateRSS() (int64, error) {
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	if err != nil {
		return 0, err
	}
	var size, resident, shared int64
	if _, err := fmt.Sscan(string(statm), &size, &resident, &shared); err != nil {
		return 0, fmt.Errorf("read /proc statm: %w", err)
	}
	return (resident - shared) * int64(os.Getpagesize()), nil
}

// OpenFiles returns the number of the process's open file descriptors, or 0 if it is unknown.
func (p *Process) OpenFiles() int {
	open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.PID()))
	return len(open)
}

// ThreadUsage is the usage of a process, summed over its threads. Its CPU time is exact rather than in steps of 10 ms,
// but lacks threads that have exited, which Go's rarely do.
type ThreadUsage struct {
	Usage
	// Waited is the time that the threads were runnable but had no CPU.
	Waited   time.Duration
	Switches int64 // context switches
}

// ReadThreadUsage returns the current usage of any process.
func ReadThreadUsage(pid int) (ThreadUsage, error) {
	total, err := readUsage(pid)
	if err != nil {
		return ThreadUsage{}, err
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return ThreadUsage{}, err
	}
	u := ThreadUsage{Usage: Usage{RSS: total.RSS}}
	for _, t := range threads {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/schedstat", pid, t.Name()))
		if errors.Is(err, fs.ErrNotExist) { // the thread has exited
			continue
		} else if err != nil {
			return ThreadUsage{}, err
		}
		var cpu, waited time.Duration
		var timeslices int64
		if _, err := fmt.Sscan(string(text), &cpu, &waited, &timeslices); err != nil {
			return ThreadUsage{}, fmt.Errorf("read /proc schedstat: %q: %w", text, err)
		}
		u.CPU += cpu
		u.Waited += waited
		u.Switches += timeslices
	}
	return u, nil
}

// parseStat reads one line of /proc/<pid>/stat. The command name, in
// parentheses, may itself contain spaces and parentheses. Source: proc(5).
func parseStat(stat []byte, pageSize int) (Usage, error) {
	_, rest, ok := bytes.Cut(stat, []byte("("))
	end := bytes.LastIndexByte(rest, ')')
	if !ok || end < 0 {
		return Usage{}, errors.New("read /proc stat: no command name")
	}
	fields := bytes.Fields(rest[end+1:]) // from field 3, the state
	const utime, stime, rss = 14 - 3, 15 - 3, 24 - 3
	if len(fields) <= rss {
		return Usage{}, fmt.Errorf("read /proc stat: %d fields", len(fields))
	}
	var v [3]int64
	for i, f := range []int{utime, stime, rss} {
		n, err := strconv.ParseInt(string(fields[f]), 10, 64)
		if err != nil {
			return Usage{}, fmt.Errorf("read /proc stat: %w", err)
		}
		v[i] = n
	}
	return Usage{CPU: time.Duration(v[0]+v[1]) * clockTick, RSS: v[2] * int64(pageSize)}, nil
}
