//go:build linux

package main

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
	// waited is the time for which its threads were ready but had no processor, because of other
	// programs. On a busy machine, measured times include part of it.
	waited   time.Duration
	switches int64 // number of context switches
	rss      int64
	span     time.Duration // duration between two measurements
	at       time.Time
}

// usageOf adds up the threads of a process. Threads that have ended are missing; those of Go
// programs rarely do.
func usageOf(pid int) (usage, error) {
	u := usage{at: time.Now()}
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	threads, err := os.ReadDir(filepath.Join(dir, "task"))
	if err != nil {
		return u, fmt.Errorf("read the usage: %w", err)
	}
	for _, t := range threads {
		if err := u.add(filepath.Join(dir, "task", t.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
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

// add adds a thread.
func (u *usage) add(dir string) error {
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

// since returns the usage after before.
func (u usage) since(before usage) usage {
	u.cpu -= before.cpu
	u.waited -= before.waited
	u.switches -= before.switches
	u.span = u.at.Sub(before.at)
	return u
}

// String implements fmt.Stringer, for the result of since.
func (u usage) String() string {
	return fmt.Sprintf("%.2f%% of a core, %.0f wakes/s, %d MB", 100*float64(u.cpu)/float64(u.span), float64(u.switches)/u.span.Seconds(), u.rss>>20)
}

// over returns the dashboard's usage while f runs.
func (d *dash) over(f func() error) (usage, error) {
	before, err := usageOf(d.cmd.Process.Pid)
	if err != nil {
		return usage{}, err
	}
	if err := f(); err != nil {
		return usage{}, err
	}
	after, err := usageOf(d.cmd.Process.Pid)
	return after.since(before), err
}
