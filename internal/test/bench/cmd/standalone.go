package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/fleet"
	"github.com/ctl-sh/ctl/internal/test/bench/mesh"
)

// standalone is a scenario that has its own flags and prints its own results.
type standalone struct {
	name, description string
	// run adds its flags to fs and parses args.
	run func(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error
}

var standaloneScenarios = append([]standalone{
	{"mesh", "time for a service instance change to reach downstream proxies", runMesh},
	{"fleet", "load on three servers from thousands of agents, when idle and after server crashes", runFleet},
}, linuxScenarios...)

// parseFlags parses arguments that must all be flags.
func parseFlags(fs *flag.FlagSet, args []string) error {
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: this scenario cannot be combined with others", fs.Arg(0))
	}
	return nil
}

func runMesh(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := mesh.Config{Out: os.Stdout}
	fs.IntVar(&c.Services, "services", 5000, "number of services with 3 instances each")
	fs.IntVar(&c.Proxies, "proxies", 100, "number of proxies")
	fs.BoolVar(&c.Tokens, "tokens", false, "use a separate token for each proxy, so that the agent cannot share queries between proxies")
	fs.IntVar(&c.Changes, "changes", 1000, "number of instance changes in each phase")
	fs.DurationVar(&c.Rest, "rest", 5*time.Second, "time to wait before measuring memory")
	fs.DurationVar(&c.Limit, "limit", 200*time.Millisecond, "maximum time allowed for a change to reach a proxy")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if c.Services < 10 || c.Proxies < 1 || c.Changes < 1 || c.Changes > min(c.Services, 10000) {
		return errors.New("-services must be at least 10, -proxies at least 1, and -changes between 1 and the number of " +
			"services (at most 10,000)")
	}
	var err error
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	return mesh.Run(ctx, c)
}

func runFleet(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := fleet.Config{Out: os.Stdout}
	agents := fs.String("agents", "100,1000,5000", "comma-separated client agent counts to grow the cluster to, in ascending order")
	fs.IntVar(&c.Watches, "watches", 3, "number of services each agent watches, in addition to its own and one shared service")
	fs.BoolVar(&c.Processes, "processes", false, "run the agents as real ctl processes for comparison; a host can run about 100")
	fs.DurationVar(&c.Duration, "duration", time.Minute, "duration of the idle measurement")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	for text := range strings.SplitSeq(*agents, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || len(c.Agents) > 0 && n <= c.Agents[len(c.Agents)-1] {
			return fmt.Errorf("invalid -agents value %q: expected positive numbers in ascending order, such as 100,1000", *agents)
		}
		c.Agents = append(c.Agents, n)
	}
	if c.Watches < 0 {
		return errors.New("-watches must be at least 0")
	}
	debug.SetGCPercent(300) // each GC cycle stalls the responses of all agents for a long time
	var err error
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	return fleet.Run(ctx, c)
}
