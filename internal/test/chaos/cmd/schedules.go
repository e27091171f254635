package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/schedule"
)

// errFound stops a run whose injected fault was found.
var errFound = errors.New("found")

// allowsKind reports whether the options allow a kind of operation or fault.
func (o options) allowsKind(k schedule.Kind) bool {
	named := func(list string) bool { return slices.Contains(strings.Split(list, ","), string(k)) }
	return chaos.Supports(k) && (o.only == "" || named(o.only)) && !named(o.without)
}

// playSchedules plays random schedules, prints the totals, and reports whether all invariants held. It uses consecutive
// seeds starting at o.conf.Seed.
func playSchedules(ctx context.Context, o options) (clean bool, err error) {
	began := time.Now()
	var total schedule.Total
	running, ctx := errgroup.WithContext(ctx)
	running.SetLimit(o.parallel)
	for n := range uint64(o.schedules) {
		running.Go(func() error {
			if ctx.Err() != nil || o.handovers > 0 && total.Handovers() >= o.handovers {
				return nil
			}
			r, err := playSchedule(ctx, o, o.conf.Seed+n)
			if err != nil {
				return fmt.Errorf("seed %d: %w", o.conf.Seed+n, err)
			}
			total.Add(r)
			if o.failpoint != "" && len(r.Violations) > 0 {
				return errFound
			}
			return nil
		})
	}
	if err := running.Wait(); err != nil && !errors.Is(err, errFound) {
		return false, err
	}
	total.Print(os.Stdout, time.Since(began))
	failed := total.FailedReports()
	for _, r := range failed {
		fmt.Printf("repeat seed %d: go run ./internal/test/chaos/cmd %s\n", r.Seed, reproArgs(o, r.Seed))
	}
	return len(failed) == 0, nil
}

// reproArgs returns the arguments that repeat the schedule of a seed.
func reproArgs(o options, seed uint64) string {
	args := fmt.Sprintf("-schedules 1 -seed %d -hasten %d", seed, o.speedup)
	if o.locks > 0 {
		args += fmt.Sprintf(" -locks %d", o.locks)
	}
	for _, f := range [][2]string{{"only", o.only}, {"without", o.without}, {"failpoint", o.failpoint}} {
		if f[1] != "" {
			args += fmt.Sprintf(" -%s %q", f[0], f[1])
		}
	}
	return args
}

func playSchedule(ctx context.Context, o options, seed uint64) (schedule.Report, error) {
	fabric, err := chaos.NewFabric(chaos.Hosts)
	if err != nil {
		return schedule.Report{}, err
	}
	defer func() { _ = fabric.Close() }() // the next harness removes the rest
	dir := filepath.Join(o.dir, fmt.Sprintf("seed-%d", seed))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return schedule.Report{}, err
	}
	s := schedule.Generate(seed, o.allowsKind).SpeedUp(o.speedup)
	if o.locks > 0 {
		s.Locks = o.locks
	}
	r, err := chaos.PlaySchedule(ctx, s, chaos.ScheduleConfig{
		Binary: o.conf.Binary,
		Dir:    dir,
		Env:    o.conf.Env,
		Limits: chaos.DefaultLimits(),
	}, fabric)
	if err != nil {
		return r, err
	}
	fmt.Fprintf(os.Stderr, "seed %d: %v, done %v, not done %v, %d acknowledged writes, %d hand-overs of locks, %d violations\n",
		seed, r.Real.Round(time.Second), r.Done, r.Skipped, r.Writes, r.HandOvers, len(r.Violations))
	if len(r.Violations) > 0 {
		fmt.Fprintf(os.Stderr, "seed %d: %.500s\nevidence: %s\n", seed, r.Violations[0].Error(), dir)
		return r, nil
	}
	return r, os.RemoveAll(dir)
}
