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
	{"mesh", "time from a changed instance to the configuration of its downstream proxies", runMesh},
	{"fleet", "what thousands of agents cost three servers, idle and after servers were killed", runFleet},
}, linuxScenarios...)

// parseFlags parses arguments that must all be flags.
func parseFlags(fs *flag.FlagSet, args []string) error {
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: this scenario runs alone", fs.Arg(0))
	}
	return nil
}

func runMesh(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := mesh.Config{Out: os.Stdout}
	fs.IntVar(&c.Services, "services", 5000, "number of services with 3 instances each")
	fs.IntVar(&c.Proxies, "proxies", 100, "number of proxies")
	fs.BoolVar(&c.Tokens, "tokens", false, "give each proxy a token of its own, so that the agent shares no queries among them")
	fs.IntVar(&c.Changes, "changes", 1000, "number of changed instances in each part")
	fs.DurationVar(&c.Rest, "rest", 5*time.Second, "time before memory is measured")
	fs.DurationVar(&c.Limit, "limit", 200*time.Millisecond, "longest permitted time until a proxy knows a change")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if c.Services < 10 || c.Proxies < 1 || c.Changes < 1 || c.Changes > min(c.Services, 10000) {
		return errors.New("there must be at least 10 services, 1 proxy and 1 change, and at most as many changes as services, or 10,000")
	}
	var err error
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	return mesh.Run(ctx, c)
}

func runFleet(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := fleet.Config{Out: os.Stdout}
	agents := fs.String("agents", "100,1000,5000", "numbers of client agents to measure, in ascending order: the cluster grows")
	fs.IntVar(&c.Watches, "watches", 3, "number of services that each agent watches, besides its own and one that all watch")
	fs.BoolVar(&c.Processes, "processes", false, "start the agents as processes of ctl, to compare; a machine carries about 100")
	fs.DurationVar(&c.Duration, "duration", time.Minute, "length of the measurement without changes")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	for text := range strings.SplitSeq(*agents, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || len(c.Agents) > 0 && n <= c.Agents[len(c.Agents)-1] {
			return fmt.Errorf("-agents %q: must be numbers above 0 in ascending order, such as 100,1000", *agents)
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
