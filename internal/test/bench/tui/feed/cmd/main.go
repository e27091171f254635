// Command cmd measures the latency and the CPU time of the dashboard's source. `make bench-tui` runs
// it.
package main

import (
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/tui/feed"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "watchbench:", err)
		os.Exit(1)
	}
}

func run() error {
	binary := flag.String("ctl", "", "path of the ctl program (default: built from this module)")
	services := flag.Int("services", 5000, "number of services in the catalog")
	samples := flag.Int("samples", 200, "number of changes whose latency is measured")
	rate := flag.Int("rate", 1000, "changes a second while CPU time is measured")
	duration := flag.Duration("duration", 10*time.Second, "duration of each measurement of CPU time")
	watch := flag.String("watch", "", "internal: watch the agent at this URL")
	noStream := flag.Bool("no-stream", false, "internal: use blocking queries")
	flag.Parse()
	ctx, stop := agentproc.SignalContext()
	defer stop()
	if *watch != "" {
		return feed.RunWatcher(ctx, *watch, *noStream, os.Stdin, os.Stdout)
	}
	dir, err := os.MkdirTemp("", "ctl-watchbench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if *binary == "" {
		if *binary, err = agentproc.Build(ctx, dir, ""); err != nil {
			return err
		}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return feed.Run(ctx, feed.Config{
		Binary: *binary, Self: self, Dir: dir, Services: *services, Samples: *samples, Rate: *rate, Duration: *duration, Out: os.Stdout,
	})
}
