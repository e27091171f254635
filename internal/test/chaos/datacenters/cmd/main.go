// Command cmd runs several datacenters of ctl agents under faults and checks the responses to clients.
//
//	go run ./internal/test/chaos/datacenters/cmd -runs 10
//	go run ./internal/test/chaos/datacenters/cmd -runs 1 -seed 42 -datacenters 3 -only cut,one-way
//	go run ./internal/test/chaos/datacenters/cmd -runs 1 -rounds 1 -only cut -min-hold 10m -hold 10m -pace 300ms
//	go run ./internal/test/chaos/datacenters/cmd -failpoint all
//
// It needs root on Linux. It exits 0 if every invariant held, 1 if one was violated, and 2 if the harness failed.
// Package datacenters lists the invariants.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos/datacenters"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

func main() {
	ctx, stop := agentproc.SignalContext()
	defer stop()
	violated, err := run(ctx, os.Args[1:])
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "datacenters:", err)
		os.Exit(2)
	case violated:
		os.Exit(1)
	}
}

type options struct {
	conf            datacenters.Config
	runs            int
	only, failpoint string
}

func parseFlags(args []string) (options, error) {
	o := options{conf: datacenters.DefaultConfig()}
	fs := flag.NewFlagSet("datacenters", flag.ContinueOnError)
	fs.IntVar(&o.runs, "runs", 10, "number of runs, each with new datacenters and the next seed")
	fs.Uint64Var(&o.conf.Seed, "seed", 0, "first seed; 0 draws one")
	fs.IntVar(&o.conf.Datacenters, "datacenters", 0, "number of datacenters; 0 is 2 for even seeds and 3 for odd ones")
	fs.IntVar(&o.conf.Rounds, "rounds", 2*len(datacenters.AllFaultKinds()), "number of faults of each run")
	fs.DurationVar(&o.conf.Delay, "delay", o.conf.Delay, "time that a packet needs from one datacenter to another")
	fs.DurationVar(&o.conf.MaxHold, "hold", o.conf.MaxHold, "duration of the longest fault")
	fs.DurationVar(&o.conf.MinHold, "min-hold", o.conf.MinHold, "duration of the shortest fault")
	fs.DurationVar(&o.conf.Pace, "pace", o.conf.Pace, "mean pause between a client's operations; longer for long faults, whose histories take long to check")
	fs.StringVar(&o.only, "only", "", "only these faults, separated by commas: cut, one-way, half, kill, pause, restart")
	fs.StringVar(&o.failpoint, "failpoint", "", "inject this fault into the agents (see internal/util/failpoint) and end when it is found; all: each fault between datacenters in turn")
	fs.StringVar(&o.conf.Binary, "binary", "", "the ctl program to run (default: built from this module)")
	fs.StringVar(&o.conf.Dir, "dir", "", "directory for data, logs and evidence (default: a temporary one, which is kept after a violation)")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if err := failpoint.ValidateNames(o.failpoint); err != nil && o.failpoint != "all" {
		return o, fmt.Errorf("-failpoint: %w", err)
	}
	if o.conf.Seed == 0 {
		o.conf.Seed = rand.Uint64N(1_000_000) + 1
	}
	if o.only != "" {
		o.conf.FaultKinds = nil
		for kind := range strings.SplitSeq(o.only, ",") {
			o.conf.FaultKinds = append(o.conf.FaultKinds, datacenters.FaultKind(kind))
		}
	}
	o.conf.MinHold = min(o.conf.MinHold, o.conf.MaxHold)
	o.conf.Log = os.Stderr
	return o, nil
}

func run(ctx context.Context, args []string) (violated bool, err error) {
	o, err := parseFlags(args)
	if err != nil {
		return false, err
	}
	if o.conf.Dir == "" {
		if o.conf.Dir, err = os.MkdirTemp("", "ctl-datacenters-"); err != nil {
			return false, err
		}
	}
	if err := buildBinary(ctx, &o); err != nil {
		return false, err
	}
	if o.failpoint == "all" {
		violated, err = checkAllFailpoints(ctx, o)
	} else {
		violated, err = runSeeds(ctx, o)
	}
	if violated || err != nil {
		return violated, err
	}
	return false, os.RemoveAll(o.conf.Dir)
}

// runSeeds runs consecutive seeds and stops after the first one that violates an invariant.
func runSeeds(ctx context.Context, o options) (violated bool, err error) {
	if o.failpoint != "" {
		o.conf.Env = []string{"CTL_FAILPOINTS=" + o.failpoint}
	}
	for seed := o.conf.Seed; seed < o.conf.Seed+uint64(o.runs); seed++ {
		if violated, err := runSeed(ctx, o, seed); violated || err != nil {
			return violated, err
		}
	}
	return false, nil
}

// checkAllFailpoints injects each cross-datacenter failpoint and reports whether the runs missed one.
func checkAllFailpoints(ctx context.Context, o options) (missed bool, err error) {
	for _, name := range failpoint.CrossDatacenterNames() {
		o := o
		o.failpoint, o.conf.Dir = name, filepath.Join(o.conf.Dir, name)
		began := time.Now()
		found, err := runSeeds(ctx, o)
		if err != nil {
			return false, err
		}
		result := "found"
		if !found {
			result, missed = "MISSED", true
		}
		fmt.Printf("%s: %s after %v\n", name, result, time.Since(began).Round(time.Second))
	}
	return missed, nil
}

// buildBinary compiles ctl, unless the options name a binary.
func buildBinary(ctx context.Context, o *options) (err error) {
	tags := ""
	if o.failpoint != "" {
		tags = "failpoint"
	}
	if o.conf.Binary == "" {
		o.conf.Binary, err = agentproc.Build(ctx, o.conf.Dir, tags)
	}
	return err
}

// runSeed runs one seed and reports whether an invariant was violated.
func runSeed(ctx context.Context, o options, seed uint64) (violated bool, err error) {
	c := o.conf
	c.Seed, c.Dir = seed, filepath.Join(c.Dir, fmt.Sprintf("seed-%d", seed))
	if c.Datacenters == 0 {
		c.Datacenters = 2 + int(seed%2)
	}
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return false, err
	}
	r, err := datacenters.Run(ctx, c)
	if err != nil {
		return false, fmt.Errorf("seed %d: %w", seed, err)
	}
	longest := time.Duration(0)
	for _, took := range r.Recoveries {
		longest = max(longest, took)
	}
	fmt.Printf("seed %d: %d datacenters, %v: faults %v, %d operations, %d acknowledged writes, %d changes seen everywhere, "+
		"longest recovery %v, %d violations\n", seed, c.Datacenters, r.Elapsed.Round(time.Second), r.Faults, r.Operations,
		r.Acknowledged, r.Wakeups, longest.Round(time.Millisecond), len(r.Violations))
	if len(r.Violations) == 0 {
		return false, os.RemoveAll(c.Dir)
	}
	fmt.Printf("%.2000s\nevidence: %s\nrepeat: go run ./internal/test/chaos/datacenters/cmd -runs 1 -seed %d -datacenters %d -rounds %d -hold %v",
		r.Violations[0].Error(), c.Dir, seed, c.Datacenters, c.Rounds, c.MaxHold)
	if o.only != "" {
		fmt.Printf(" -only %s", o.only)
	}
	if o.failpoint != "" {
		fmt.Printf(" -failpoint %s", o.failpoint)
	}
	fmt.Println()
	return true, nil
}
