// Command cmd measures what the agents of a large cluster cost its servers. `make long fleet` runs it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/fleet"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "fleetbench:", err)
		os.Exit(1)
	}
}

func run() error {
	c := fleet.Config{Out: os.Stdout}
	flag.StringVar(&c.Binary, "ctl", "", "path of the ctl program (default: built from this module)")
	agents := flag.String("agents", "100,1000,5000", "numbers of client agents to measure, in ascending order: the cluster grows")
	flag.IntVar(&c.Watches, "watches", 3, "number of services that each agent watches, besides its own and one that all watch")
	flag.BoolVar(&c.Processes, "processes", false, "start the agents as processes of ctl, to compare; a machine carries about 100")
	flag.DurationVar(&c.Duration, "duration", time.Minute, "length of the measurement without changes")
	flag.Parse()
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
	ctx, stop := agentproc.SignalContext()
	defer stop()
	dir, err := os.MkdirTemp("", "ctl-fleetbench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c.Dir = dir
	if c.Binary == "" {
		if c.Binary, err = agentproc.Build(ctx, dir, ""); err != nil {
			return err
		}
	}
	return fleet.Run(ctx, c)
}
