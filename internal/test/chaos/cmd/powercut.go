package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/ctl-sh/ctl/internal/test/chaos"
)

// runPowerCuts cuts the power of servers, and returns the exit code: 1 if a server lost an
// acknowledged write. The disks are in the directory of the run, which is removed if it is
// temporary and has no evidence.
func runPowerCuts(ctx context.Context, o options, temporary bool) (int, error) {
	fabric, err := newFabric(o.conf.Servers, o.noRoot)
	if err != nil {
		return 2, err
	}
	defer func() { _ = fabric.Close() }() // the next harness removes the rest
	fmt.Fprintf(os.Stderr, "seed %d; disks, data and logs: %s\n", o.conf.Seed, o.dir)
	report, err := chaos.RunPowerCuts(ctx, chaos.PowerCutConfig{
		Binary: o.conf.Binary, Dir: o.dir, Seed: o.conf.Seed, Cuts: o.powerCuts, Controls: min(o.powerCuts, 20),
		Servers: o.conf.Servers, Env: o.conf.Env, RecoverBound: time.Minute, Log: os.Stderr,
	}, fabric)
	fmt.Println(report)
	for _, lost := range report.Lost {
		fmt.Println("  lost:", lost)
	}
	switch {
	case err != nil:
		return 2, err
	case len(report.Lost) > 0:
		return 1, nil
	case temporary:
		return 0, os.RemoveAll(o.dir)
	}
	return 0, nil
}
