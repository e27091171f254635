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
	{"proxy", "the built-in proxy beside HAProxy: streams, new connections and memory", runProxy},
	{"tui", "the dashboard on a pseudo-terminal: startup, latency of changes, scrolling and CPU time", runTUI},
	{"feed", "the dashboard's data source without a terminal: latency of changes and CPU time", runFeed},
}

func runProxy(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	var c proxy.Config
	fs.IntVar(&c.Rounds, "rounds", 3, "number of measurements of each kind")
	fs.IntVar(&c.Streams, "streams", 4, "number of connections that transfer data at the same time")
	fs.IntVar(&c.Workers, "workers", 16, "number of clients that open connections one after the other")
	fs.IntVar(&c.Idle, "idle", 10000, "number of idle connections; each proxy needs two file descriptors for one")
	fs.DurationVar(&c.Duration, "duration", 5*time.Second, "duration of each measurement")
	fs.StringVar(&c.Kinds, "kinds", "ctl,haproxy", "kinds of proxies to measure")
	fs.StringVar(&c.Host, "host", "127.0.0.1", "loopback address for all ports")
	fs.StringVar(&c.Profiles, "profiles", "", "existing directory for processor profiles of the built-in proxies")
	fs.StringVar(&c.Role, "role", "", "internal: run the proxy client or server")
	fs.StringVar(&c.Dir, "certificates", "", "internal: directory with the certificates")
	if err := parseFlags(fs, args); err != nil {
		return err
	}
	if c.Role != "" {
		return c.RunRole(ctx)
	}
	if w.binary != "" {
		return errors.New("-binary: this scenario measures the proxy that is linked into the benchmark")
	}
	var err error
	if c.Dir, err = w.createDir(); err != nil {
		return err
	}
	return c.Run(ctx)
}

func runTUI(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	var c tui.Config
	fs.IntVar(&c.Services, "services", 5000, "how many services there are")
	fs.IntVar(&c.Starts, "starts", 20, "how often the dashboard is started")
	fs.IntVar(&c.Samples, "samples", 100, "how many changes are timed")
	fs.DurationVar(&c.Duration, "duration", 5*time.Second, "how long to scroll, change and idle")
	fs.BoolVar(&c.NoStream, "no-stream", false, "watch by blocking queries")
	fs.Func("only", "measure only these, with commas: "+strings.Join(tui.StepNames(), ", "), func(list string) (err error) {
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
	fs.IntVar(&c.Samples, "samples", 200, "number of changes whose latency is measured")
	fs.IntVar(&c.Rate, "rate", 1000, "changes a second while CPU time is measured")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "duration of each measurement of CPU time")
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
