package simulation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
)

// Play plays a schedule with the servers' files in dir. It empties dir first, and removes it afterward unless an
// invariant was violated. logLevel is the servers' log level.
func Play(t *testing.T, s schedule.Schedule, dir, logLevel string) schedule.Report {
	return playInDir(t, dir, func(ctx context.Context) func() schedule.Report {
		return schedule.Play(ctx, s, newSite(s.Seed, dir, logLevel))
	})
}

// recoveryDate is the fake time at which a recovery starts. Restores derive an index from the clock, which must
// therefore be later than the year 2000 at which synctest starts.
var recoveryDate = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// PlayRecovery is like Play, for a schedule of restores and rebuilt clusters.
func PlayRecovery(t *testing.T, s schedule.Recovery, dir, logLevel string) schedule.Report {
	return playInDir(t, dir, func(ctx context.Context) func() schedule.Report {
		time.Sleep(time.Until(recoveryDate))
		network := NewNetwork(s.Seed)
		report := schedule.PlayRecovery(ctx, s, schedule.RecoverySite{
			NewCluster: func() schedule.Cluster { return newCluster(dir, logLevel, network, clientAddr) },
			Network:    network,
			Dir:        dir,
		})
		return func() schedule.Report { return report }
	})
}

// playInDir calls play under fake time, and the function that it returns under real time.
func playInDir(t *testing.T, dir string, play func(context.Context) func() schedule.Report) schedule.Report {
	began := time.Now()
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	var check func() schedule.Report
	leaked := runInBubble(t, func(ctx context.Context) { check = play(ctx) })
	report := check()
	report.Leaked, report.Real = leaked, time.Since(began)
	if len(report.Violations) == 0 {
		_ = os.RemoveAll(dir) // a temporary directory
	}
	return report
}

// newSite returns a site with an in-memory network.
func newSite(seed uint64, dir, logLevel string) schedule.Site {
	c := NewCluster(dir, logLevel, seed)
	return schedule.Site{
		Cluster: c,
		Network: c.net,
		Other: func() (schedule.Cluster, error) {
			other := newCluster(filepath.Join(dir, "other"), logLevel, c.net, otherClientAddr)
			return other, os.MkdirAll(other.dir, 0o700)
		},
		Dir:    dir,
		Limits: schedule.Limits{Settle: 15 * time.Second, Detect: 20 * time.Second, Response: 4 * time.Second, Wake: 2 * time.Second},
	}
}

// runInBubble runs f under fake time. It returns synctest's message about leaked goroutines: those of the Raft library
// can deadlock after a shutdown.
func runInBubble(t *testing.T, f func(context.Context)) (leaked string) {
	defer func() {
		if p := recover(); p != nil {
			leaked = fmt.Sprint(p)
			if !strings.Contains(leaked, "blocked goroutines remain") {
				panic(p)
			}
		}
	}()
	synctest.Test(t, func(t *testing.T) { f(t.Context()) })
	return ""
}

// TmpfsDir returns a memory-backed directory, or "" if the host has none.
func TmpfsDir() string {
	if fi, err := os.Stat("/dev/shm"); err == nil && fi.IsDir() {
		return "/dev/shm"
	}
	return ""
}
