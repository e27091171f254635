//go:build linux

package tui

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// Config describes a measurement.
type Config struct {
	Binary   string // path to the ctl binary
	Dir      string // for the agents' files
	Services int
	Starts   int           // number of times that the dashboard is started
	Samples  int           // number of changes whose latency is measured
	Duration time.Duration // of scrolling, of changes and of idling
	NoStream bool          // the dashboard uses blocking queries
	Steps    []Step        // nil for all
}

// bench contains the settings and the agents of one run.
type bench struct {
	Config
	alloc         *agentproc.Allocator
	server        *agentproc.Process
	dashboardAddr string // address of the agent to which the dashboard connects
}

// Run performs the measurement and prints the results.
func Run(ctx context.Context, c Config) error {
	if c.Steps == nil {
		c.Steps = allSteps
	}
	b := &bench{Config: c, alloc: new(agentproc.Allocator)}
	addr := b.alloc.Loopback(1)[0]
	agent, err := agentproc.Start(agentproc.Spec{Binary: b.Binary, Dir: b.Dir, Name: "bench", Bind: addr, Dev: true})
	if err != nil {
		return err
	}
	defer agent.Kill()
	b.server, b.dashboardAddr = agent, agent.Spec.HTTPAddr()
	if err := agent.AwaitWritable(ctx, client); err != nil {
		return err
	}
	if err := b.registerAllServices(ctx); err != nil {
		return fmt.Errorf("register services: %w", err)
	}
	how := "change stream"
	if b.NoStream {
		how = "blocking queries"
	}
	fmt.Printf("%d services, 200x60, %s, %s\n\n", b.Services, how, formatLoadAverage())
	printRow("", "measured", "goal")
	for _, s := range c.Steps {
		if err := s.run(b, ctx); err != nil {
			return err
		}
	}
	fmt.Println(formatLoadAverage())
	return nil
}

// Step is one measurement.
type Step struct {
	name string
	run  func(*bench, context.Context) error
}

var allSteps = []Step{
	{"start", (*bench).measureStartup},
	{"change", (*bench).measureChanges},
	{"client", (*bench).measureChangesViaClient},
	{"scroll", (*bench).measureScrolling},
	{"load", (*bench).measureUnderLoad},
	{"idle", (*bench).measureIdle},
	{"frozen", (*bench).measureFrozenTerminal},
}

// StepNames returns the names of all steps.
func StepNames() []string {
	var names []string
	for _, s := range allSteps {
		names = append(names, s.name)
	}
	return names
}

// ParseSteps returns the steps in a comma-separated list of names.
func ParseSteps(list string) ([]Step, error) {
	var steps []Step
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(StepNames(), name)
		if i < 0 {
			return nil, fmt.Errorf("unknown measurement %q; must be one of %s", name, strings.Join(StepNames(), ", "))
		}
		steps = append(steps, allSteps[i])
	}
	return steps, nil
}

// formatLoadAverage returns the host's load average. Times are not meaningful if it is higher than the number of CPUs.
func formatLoadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "load unknown"
	}
	average, _, _ := strings.Cut(string(text), " ")
	return fmt.Sprintf("load %s on %d CPUs", average, runtime.NumCPU())
}

func printRow(what, got, goal string) { fmt.Printf("%-30s %-40s %s\n", what, got, goal) }

// formatPercentiles returns the median, the 95th percentile and the maximum.
func formatPercentiles(all []time.Duration) string {
	if len(all) == 0 {
		return "nothing measured"
	}
	slices.Sort(all)
	at := func(p int) time.Duration { return load.Percentile(all, p) }
	ms := func(d time.Duration) string { return fmt.Sprintf("%.0f", float64(d)/float64(time.Millisecond)) }
	return fmt.Sprintf("p50 %s, p95 %s, max %s ms", ms(at(50)), ms(at(95)), ms(all[len(all)-1]))
}
