package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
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
	{"reconnect", "time until 5,000 agents have current data after all servers are killed and restarted", runReconnect},
	{"churn", "time for the changes of a large service to reach 2,000 agents, and the load on the servers", runChurn},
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
	addOutageFlags(fs, &c)
	fs.BoolVar(&c.Processes, "processes", false, "run the agents as real ctl processes for comparison; a host can run about 100")
	fs.DurationVar(&c.Duration, "duration", time.Minute, "duration of the idle measurement")
	if err := prepareFleet(ctx, w, fs, args, &c, "100,1000,5000"); err != nil {
		return err
	}
	return fleet.Run(ctx, c)
}

func runReconnect(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := fleet.Config{Out: os.Stdout}
	addOutageFlags(fs, &c)
	fs.DurationVar(&c.Duration, "duration", 25*time.Second, "time to watch for elections and lost locks after each recovery")
	if err := prepareFleet(ctx, w, fs, args, &c, "5000"); err != nil {
		return err
	}
	return fleet.RunOutage(ctx, c)
}

func runChurn(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := fleet.Config{Out: os.Stdout}
	var service fleet.WatchConfig
	fs.IntVar(&service.Instances, "instances", 2000, "number of instances of the watched service")
	fs.IntVar(&service.ChangesPerSecond, "rate", 20, "number of instances that change per second")
	fs.IntVar(&service.Caches, "caches", 50, "number of agents with a full cache; the others decode and discard the changes")
	fs.DurationVar(&c.Duration, "duration", time.Minute, "duration of the changes")
	if err := prepareFleet(ctx, w, fs, args, &c, "2000"); err != nil {
		return err
	}
	if service.Instances < 1 || service.ChangesPerSecond < 1 || service.Caches < 0 || c.Duration < time.Second {
		return errors.New("-instances and -rate must be at least 1, -caches at least 0, and -duration at least 1s")
	}
	return fleet.RunWatch(ctx, c, service)
}

func addOutageFlags(fs *flag.FlagSet, c *fleet.Config) {
	fs.IntVar(&c.Watches, "watches", 3, "number of services each agent watches, in addition to its own and one shared service")
	fs.DurationVar(&c.Downtime, "downtime", 5*time.Second, "time between killing all servers and restarting them")
}

// prepareFleet adds the flags that all scenarios of package fleet have, parses args into c and prepares the workspace.
func prepareFleet(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string, c *fleet.Config, sizes string) error {
	agents := fs.String("agents", sizes, "number of client agents; fleet accepts a comma-separated list in ascending order")
	fs.IntVar(&c.AgentsPerWorker, "per-process", 1000, "number of simulated agents in each process")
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
	if c.Watches < 0 || c.AgentsPerWorker < 1 {
		return errors.New("-watches must be at least 0, and -per-process at least 1")
	}
	var err error
	c.Binary, c.Dir, err = w.prepare(ctx)
	return err
}
