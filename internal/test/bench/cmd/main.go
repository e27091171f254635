// Command cmd runs the benchmarks.
//
//	go run ./internal/test/bench/cmd                       all server scenarios except the optional ones
//	go run ./internal/test/bench/cmd kv failover           these two
//	go run ./internal/test/bench/cmd -peers etcd=etcd kv   side by side with another system
//	go run ./internal/test/bench/cmd tui -only idle        a scenario that runs alone, with its own flags
//	go run ./internal/test/bench/cmd -h                    flags and scenarios
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench"
	"github.com/ctl-sh/ctl/internal/test/bench/compare"
	"github.com/ctl-sh/ctl/internal/test/bench/fleet"
)

func main() {
	fleet.ExitIfWorker()
	ctx, stop := agentproc.SignalContext()
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	var w workspace
	defer w.remove()
	fs := flag.NewFlagSet("bench", flag.ExitOnError)
	fs.StringVar(&w.binary, "binary", "", "path to the ctl binary to benchmark (default: build it from this module)")
	fs.StringVar(&w.parent, "dir", "", "parent directory for agent data; should be on a real disk (default: the system temp directory)")
	for _, s := range standaloneScenarios {
		if len(args) > 0 && args[0] == s.name {
			return s.run(ctx, &w, fs, args[1:])
		}
	}
	return runServerScenarios(ctx, &w, fs, args)
}

// workspace is the binary to measure and the temporary directory of a run.
type workspace struct {
	binary string
	parent string // of dir
	dir    string
}

func (w *workspace) createDir() (dir string, err error) {
	w.dir, err = os.MkdirTemp(w.parent, "ctl-bench-")
	return w.dir, err
}

// prepare creates the directory and builds the binary, unless -binary names one.
func (w *workspace) prepare(ctx context.Context) (binary, dir string, err error) {
	if dir, err = w.createDir(); err != nil || w.binary != "" {
		return w.binary, dir, err
	}
	binary, err = agentproc.Build(ctx, dir, "")
	return binary, dir, err
}

func (w *workspace) remove() { _ = os.RemoveAll(w.dir) }

// runServerScenarios runs scenarios of package bench, which share their flags and can be compared with other binaries.
func runServerScenarios(ctx context.Context, w *workspace, fs *flag.FlagSet, args []string) error {
	c := bench.DefaultConfig()
	c.Log = os.Stderr
	clients := fs.String("clients", "1,16,64,256", "comma-separated client counts for the kv scenario; also used by health "+
		"and dns if fewer than three are listed")
	fs.DurationVar(&c.Duration, "duration", c.Duration, "duration of each load test")
	fs.IntVar(&c.Trials, "trials", c.Trials, "number of startup and failover trials")
	fs.IntVar(&c.Keys, "keys", c.Keys, "number of keys in the restart and memory scenarios")
	fs.IntVar(&c.Watchers, "watchers", c.Watchers, "number of concurrent blocking queries")
	fs.IntVar(&c.Services, "services", c.Services, "number of services in the register scenario; the services scenario uses "+
		"five times as many")
	instances := fs.String("instances", "100000,200000", "comma-separated numbers of service instances for the catalog scenario")
	fs.DurationVar(&c.StabilityDuration, "calm", c.StabilityDuration, "duration of the calm scenario")
	fs.Int64Var(&c.StateBytes, "state", c.StateBytes, "state size in bytes for the snapshots scenario")
	fs.StringVar(&c.Profiles, "profiles", "", "directory to write ctl profiles to (CPU for kv, lists, health, dns and "+
		"register; heap for memory, watchers, services and catalog); cannot be used with -peers")
	peerList := fs.String("peers", "", "space-separated binaries to compare against, such as 'consul=PATH etcd=PATH'; any "+
		"other name is treated as a ctl build")
	rounds := fs.Int("rounds", 3, "number of times to run each scenario per binary when using -peers")
	jsonFile := fs.String("json", "", "also write the results to this file as JSON")
	fs.Usage = func() {
		fmt.Fprintln(fs.Output(), "usage: bench [flags] [scenario...]\n\nscenarios:")
		for _, s := range bench.Scenarios() {
			fmt.Fprintf(fs.Output(), "  %-11s %s\n", s.Name, s.Description)
		}
		fmt.Fprintln(fs.Output(), "\nstandalone scenarios (run bench SCENARIO -h to see their flags):")
		for _, s := range standaloneScenarios {
			fmt.Fprintf(fs.Output(), "  %-11s %s\n", s.name, s.description)
		}
		fmt.Fprintln(fs.Output(), "\nflags:")
		fs.PrintDefaults()
	}
	var names []string // before and after flags
	for rest := args; ; rest = fs.Args()[1:] {
		if err := fs.Parse(rest); err != nil {
			return err
		}
		if fs.NArg() == 0 {
			break
		}
		names = append(names, fs.Arg(0))
	}
	chosen, err := selectScenarios(names)
	if err != nil {
		return err
	}
	if c.Clients, err = parseCounts("-clients", *clients); err != nil {
		return err
	}
	if c.Instances, err = parseCounts("-instances", *instances); err != nil {
		return err
	}
	peers, err := compare.ParsePeers(*peerList)
	if err != nil {
		return fmt.Errorf("-peers: %w", err)
	}
	if *rounds < 1 || c.Trials < 1 || c.Duration <= 0 {
		return errors.New("-rounds, -trials and -duration must be greater than 0")
	}
	if err := writeJSON(*jsonFile, nil); err != nil { // fail before the measurements
		return fmt.Errorf("-json: %w", err)
	}
	if c.Profiles != "" {
		if len(peers) > 0 {
			return errors.New("-profiles and -peers are mutually exclusive because profiling slows ctl down; run them separately")
		}
		if err := os.MkdirAll(c.Profiles, 0o755); err != nil {
			return fmt.Errorf("-profiles: %w", err)
		}
	}
	if len(peers) == 0 {
		*rounds = 1
	}
	if c.Binary, c.Dir, err = w.prepare(ctx); err != nil {
		return err
	}
	targets := append([]compare.Target{{Name: "ctl", Path: c.Binary}}, peers...)
	results, err := compare.Run(ctx, c, targets, chosen, *rounds)
	return errors.Join(err, writeTable(targets, results), writeJSON(*jsonFile, results))
}

func writeTable(targets []compare.Target, results []compare.Result) error {
	if len(targets) > 1 {
		return compare.WriteTable(os.Stdout, targets, results)
	}
	var rows []bench.Measurement
	for _, r := range results {
		rows = append(rows, r.Measurement)
	}
	return bench.WriteTable(os.Stdout, rows)
}

// writeJSON writes the results to a file, unless its name is empty.
func writeJSON(name string, results []compare.Result) error {
	if name == "" {
		return nil
	}
	data, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(name, append(data, '\n'), 0o644)
}

// selectScenarios returns the named scenarios. Without names, or for "all", it returns all scenarios
// except the optional ones.
func selectScenarios(names []string) ([]bench.Scenario, error) {
	all := bench.Scenarios()
	if len(names) == 0 || slices.Equal(names, []string{"all"}) {
		return slices.DeleteFunc(all, func(s bench.Scenario) bool { return s.Optional }), nil
	}
	var out []bench.Scenario
	for _, name := range names {
		i := slices.IndexFunc(all, func(s bench.Scenario) bool { return s.Name == name })
		if slices.ContainsFunc(standaloneScenarios, func(s standalone) bool { return s.name == name }) {
			return nil, fmt.Errorf("%s is a standalone scenario and must be the first argument", name)
		}
		if i < 0 {
			return nil, fmt.Errorf("unknown scenario %q; use -h to list the scenarios", name)
		}
		out = append(out, all[i])
	}
	return out, nil
}

func parseCounts(flagName, list string) ([]int, error) {
	var out []int
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(field))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("invalid %s value %q: expected a list of positive numbers, such as 1,16,64", flagName, list)
		}
		out = append(out, n)
	}
	return out, nil
}
