// Command cmd measures how fast changed instances reach the proxies of a mesh. `make long mesh` runs it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/mesh"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "meshbench:", err)
		os.Exit(1)
	}
}

func run() error {
	c := mesh.Config{Out: os.Stdout}
	flag.StringVar(&c.Binary, "ctl", "", "path of the ctl program (default: built from this module)")
	flag.IntVar(&c.Services, "services", 5000, "number of services with 3 instances each")
	flag.IntVar(&c.Proxies, "proxies", 100, "number of proxies")
	flag.BoolVar(&c.Tokens, "tokens", false, "give each proxy a token of its own, so that the agent shares no queries among them")
	flag.IntVar(&c.Changes, "changes", 1000, "number of changed instances in each part")
	flag.DurationVar(&c.Rest, "rest", 5*time.Second, "time before memory is measured")
	flag.DurationVar(&c.Limit, "limit", 200*time.Millisecond, "longest permitted time until a proxy knows a change")
	flag.Parse()
	if c.Services < 10 || c.Proxies < 1 || c.Changes < 1 || c.Changes > min(c.Services, 10000) {
		return errors.New("there must be at least 10 services, 1 proxy and 1 change, and at most as many changes as services, or 10,000")
	}
	ctx, stop := agentproc.SignalContext()
	defer stop()
	dir, err := os.MkdirTemp("", "ctl-meshbench-")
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
	return mesh.Run(ctx, c)
}
