package main

import (
	"context"
	"errors"
	"flag"
	"os"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/proxy"
	"github.com/ctl-sh/ctl/internal/test/bench/tui"
	"github.com/ctl-sh/ctl/internal/test/bench/tui/feed"
)

// linuxScenarios need /proc or a pseudo-terminal.
var linuxScenarios = []standalone{
	{"proxy", "built-in proxy compared with HAProxy: throughput, connection rate and memory", runProxy},
	{"tui", "dashboard in a pseudo-terminal: startup, update latency, scrolling and CPU usage", runTUI},
	{"feed", "dashboard data source without a terminal: update latency and CPU usage", runFeed},
}

func runProxy(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	var c proxy.Config
	fs.IntVar(&c.Rounds, "rounds", 3, "number of rounds for each proxy")
	fs.IntVar(&c.Streams, "streams", 4, "number of concurrent connections in the throughput test")
	fs.IntVar(&c.Workers, "workers", 16, "number of clients in the connection rate test")
	fs.IntVar(&c.Idle, "idle", 10000, "number of idle connections; each uses two file descriptors per proxy")
	fs.DurationVar(&c.Duration, "duration", 5*time.Second, "duration of each measurement")
	fs.StringVar(&c.Kinds, "kinds", "ctl,haproxy", "comma-separated list of proxies to benchmark")
	fs.StringVar(&c.Host, "host", "127.0.0.1", "loopback address for all ports")
	fs.StringVar(&c.Profiles, "profiles", "", "existing directory to write CPU profiles of the built-in proxy to")
	fs.StringVar(&c.Role, "role", "", "internal: run the proxy client or server")
	fs.StringVar(&c.Dir, "certificates", "", "internal: directory with the certificates")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if c.Role != "" {
		return c.RunRole(ctx)
	}
	if w.binary != "" {
		return errors.New("-binary is not supported: this scenario uses the proxy linked into the benchmark")
	}
	var err error
	if c.Dir, err = w.createDir(); err != nil {
		return err
	}
	return c.Run(ctx)
}

func runTUI(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	var c tui.Config
	fs.IntVar(&c.Services, "services", 5000, "number of services")
	fs.IntVar(&c.Starts, "starts", 20, "number of dashboard starts to measure")
	fs.IntVar(&c.Samples, "samples", 100, "number of changes to measure")
	fs.DurationVar(&c.Duration, "duration", 5*time.Second, "duration of the scrolling, load and idle tests")
	fs.BoolVar(&c.NoStream, "no-stream", false, "use blocking queries instead of streaming")
	fs.Func("only", "comma-separated list of measurements to run: "+strings.Join(tui.StepNames(), ", "), func(list string) (err error) {
		c.Steps, err = tui.ParseSteps(list)
		return err
	})
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	var err error
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	return tui.Run(ctx, c)
}

func runFeed(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := feed.Config{Out: os.Stdout}
	fs.IntVar(&c.Services, "services", 5000, "number of services in the catalog")
	fs.IntVar(&c.Samples, "samples", 200, "number of changes to measure latency for")
	fs.IntVar(&c.Rate, "rate", 1000, "changes per second during the CPU measurement")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "duration of each CPU measurement")
	watch := fs.String("watch", "", "internal: watch the agent at this URL")
	noStream := fs.Bool("no-stream", false, "internal: use blocking queries")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if *watch != "" {
		return feed.RunWatcher(ctx, *watch, *noStream, os.Stdin, os.Stdout)
	}
	var err error
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	return feed.Run(ctx, c)
}
