//go:build linux

package tui

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// usage is the resource usage of a process.
type usage struct {
	cpu time.Duration
	// waited is the time its threads were runnable but had no CPU, because of other processes. On a busy host, measured
	// times include some of it.
	waited   time.Duration
	switches int64 // number of context switches
	rss      int64
	span     time.Duration // duration between two measurements
	at       time.Time
}

// readProcessUsage sums the usage of a process's threads. Threads that have exited are missing; Go threads rarely exit.
func readProcessUsage(pid int) (usage, error) {
	u := usage{at: time.Now()}
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	threads, err := os.ReadDir(filepath.Join(dir, "task"))
	if err != nil {
		return u, fmt.Errorf("read the usage: %w", err)
	}
	for _, t := range threads {
		if err := u.addThread(filepath.Join(dir, "task", t.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return u, err
		}
	}
	statm, err := os.ReadFile(filepath.Join(dir, "statm"))
	if err != nil {
		return u, fmt.Errorf("read the usage: %w", err)
	}
	var total, resident int64
	if _, err := fmt.Sscan(string(statm), &total, &resident); err != nil {
		return u, fmt.Errorf("read the usage: %q: %w", statm, err)
	}
	u.rss = resident * int64(os.Getpagesize())
	return u, nil
}

func (u *usage) addThread(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, "schedstat"))
	if err != nil {
		return fmt.Errorf("read the usage: %w", err)
	}
	var cpu, waited int64
	if _, err := fmt.Sscan(string(text), &cpu, &waited); err != nil {
		return fmt.Errorf("read the usage: %q: %w", text, err)
	}
	u.cpu += time.Duration(cpu)
	u.waited += time.Duration(waited)
	status, err := os.ReadFile(filepath.Join(dir, "status"))
	if err != nil {
		return fmt.Errorf("read the usage: %w", err)
	}
	for line := range strings.Lines(string(status)) {
		if name, n, ok := strings.Cut(line, ":"); ok && strings.HasSuffix(name, "voluntary_ctxt_switches") {
			count, err := strconv.ParseInt(strings.TrimSpace(n), 10, 64)
			if err != nil {
				return fmt.Errorf("read the usage: %q: %w", line, err)
			}
			u.switches += count
		}
	}
	return nil
}

// sub returns the usage after before.
func (u usage) sub(before usage) usage {
	u.cpu -= before.cpu
	u.waited -= before.waited
	u.switches -= before.switches
	u.span = u.at.Sub(before.at)
	return u
}

// String implements fmt.Stringer, for the result of sub.
func (u usage) String() string {
	return fmt.Sprintf("%.2f%% of a core, %.0f wakes/s, %d MB", 100*float64(u.cpu)/float64(u.span), float64(u.switches)/u.span.Seconds(), u.rss>>20)
}

// measureUsage returns the dashboard's usage while f runs.
func (d *dash) measureUsage(f func() error) (usage, error) {
	before, err := readProcessUsage(d.cmd.Process.Pid)
	if err != nil {
		return usage{}, err
	}
	if err := f(); err != nil {
		return usage{}, err
	}
	after, err := readProcessUsage(d.cmd.Process.Pid)
	return after.sub(before), err
}
