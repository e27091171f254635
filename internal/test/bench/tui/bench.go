//go:build linux

// Command tui measures the dashboard: the real binary on a pseudo-terminal, with a real agent on this host.
//
//	go run ./internal/test/bench/tui
//	go run ./internal/test/bench/tui -binary bin/ctl -no-stream
//
// Times are measured from the system call that starts the process or sends a request to the byte on the terminal. CPU
// is the dashboard's CPU time, relative to one core. The goals are for an otherwise idle host.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

func main() {
	ctx, stop := agentproc.SignalContext()
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench-tui:", err)
		os.Exit(1)
	}
}

// bench contains the settings and the agents of one run.
type bench struct {
	binary        string
	dir           string
	alloc         *agentproc.Allocator
	server        string // address of the server
	agent         string // address of its HTTP API
	dashboardAddr string // address of the agent to which the dashboard connects
	agentPID      int
	services      int
	starts        int
	samples       int
	noStream      bool
	only          string
	duration      time.Duration
}

func run(ctx context.Context) error {
	b := &bench{alloc: new(agentproc.Allocator)}
	flag.StringVar(&b.binary, "binary", "", "the ctl to measure (default: built from this module)")
	flag.IntVar(&b.services, "services", 5000, "how many services there are")
	flag.IntVar(&b.starts, "starts", 20, "how often the dashboard is started")
	flag.IntVar(&b.samples, "samples", 100, "how many changes are timed")
	flag.DurationVar(&b.duration, "span", 5*time.Second, "how long to scroll, change and idle")
	flag.BoolVar(&b.noStream, "no-stream", false, "watch by blocking queries")
	flag.StringVar(&b.only, "only", "", "measure only these, with commas: "+strings.Join(stepNames(b.allSteps()), ", "))
	flag.Parse()
	steps, err := b.selectedSteps()
	if err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "ctl-bench-tui-"); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	defer os.RemoveAll(b.dir)
	if b.binary == "" {
		if b.binary, err = agentproc.Build(ctx, b.dir, ""); err != nil {
			return err
		}
	}
	addr := b.alloc.Loopback(1)[0]
	agent, err := agentproc.Start(agentproc.Spec{Binary: b.binary, Dir: b.dir, Name: "bench", Bind: addr, Dev: true})
	if err != nil {
		return err
	}
	defer agent.Kill()
	b.server, b.dashboardAddr = addr, agent.Spec.HTTPAddr()
	b.agent, b.agentPID = agent.Spec.HTTPAddr(), agent.PID()
	if err := agent.Await(ctx, 20*time.Millisecond, b.hasLeader); err != nil {
		return err
	}
	if err := b.registerAllServices(ctx); err != nil {
		return fmt.Errorf("register services: %w", err)
	}
	how := "change stream"
	if b.noStream {
		how = "blocking queries"
	}
	fmt.Printf("%d services, 200x60, %s, %s\n\n", b.services, how, formatLoadAverage())
	printRow("", "measured", "goal")
	for _, s := range steps {
		if err := s.run(ctx); err != nil {
			return err
		}
	}
	fmt.Println(formatLoadAverage())
	return nil
}

// step is one measurement.
type step struct {
	name string
	run  func(context.Context) error
}

func (b *bench) allSteps() []step {
	return []step{
		{"start", b.measureStartup}, {"change", b.measureChanges}, {"client", b.measureChangesViaClient}, {"scroll", b.measureScrolling}, {"load", b.measureUnderLoad}, {"idle", b.measureIdle}, {"frozen", b.measureFrozenTerminal},
	}
}

func stepNames(steps []step) []string {
	var out []string
	for _, s := range steps {
		out = append(out, s.name)
	}
	return out
}

// selectedSteps returns the selected steps, or all if none are selected.
func (b *bench) selectedSteps() ([]step, error) {
	all := b.allSteps()
	if b.only == "" {
		return all, nil
	}
	var out []step
	for name := range strings.SplitSeq(b.only, ",") {
		i := slices.IndexFunc(all, func(s step) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-only: there is no measurement %q; there are %s", name, strings.Join(stepNames(all), ", "))
		}
		out = append(out, all[i])
	}
	return out, nil
}

// formatLoadAverage returns the host's load average. Times are not meaningful if it is higher than the number of CPUs.
func formatLoadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "load unknown"
	}
	load, _, _ := strings.Cut(string(text), " ")
	return fmt.Sprintf("load %s on %d CPUs", load, runtime.NumCPU())
}

func printRow(what, got, goal string) { fmt.Printf("%-30s %-40s %s\n", what, got, goal) }

// formatPercentiles returns the median, the 95th percentile and the maximum.
func formatPercentiles(all []time.Duration) string {
	if len(all) == 0 {
		return "nothing measured"
	}
	slices.Sort(all)
	at := func(p int) time.Duration { return all[min(len(all)-1, len(all)*p/100)] }
	ms := func(d time.Duration) string { return fmt.Sprintf("%.0f", float64(d)/float64(time.Millisecond)) }
	return fmt.Sprintf("p50 %s, p95 %s, max %s ms", ms(at(50)), ms(at(95)), ms(all[len(all)-1]))
}
