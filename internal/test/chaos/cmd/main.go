// Command cmd runs three ctl servers under faults and checks the responses to clients.
//
//	go run ./internal/test/chaos/cmd -cycles 200
//	go run ./internal/test/chaos/cmd -duration 5m -seed 42 -only kill,isolate
//	go run ./internal/test/chaos/cmd -schedules 100
//	go run ./internal/test/chaos/cmd -schedules 100 -locks 50 -handovers 1000
//	go run ./internal/test/chaos/cmd -powercuts 200 -dir /dev/shm/cuts
//
// With -schedules it plays random schedules of operations and faults (see package schedule), each on its own cluster.
//
// It exits 0 if every invariant held, 1 if one was violated, and 2 if the harness failed. Package chaos lists the
// invariants.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

func main() {
	ctx, stop := agentproc.SignalContext()
	defer stop()
	code, err := run(ctx, os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		code = 2
	}
	os.Exit(code)
}

type options struct {
	conf            chaos.Config
	binary, dir     string
	only, failpoint string
	noRoot, jsonOut bool

	schedules, parallel, speedup int
	locks, handovers             int
	without                      string
	powerCuts                    int
}

func parseFlags(args []string) (options, error) {
	o := options{conf: chaos.DefaultConfig()}
	fs := flag.NewFlagSet("chaos", flag.ContinueOnError)
	fs.IntVar(&o.conf.Kills, "cycles", 0, "end after this number of rounds with a kill -9")
	fs.DurationVar(&o.conf.Duration, "duration", 0, "end after this time (default 1m without -cycles)")
	fs.Uint64Var(&o.conf.Seed, "seed", 0, "repeat the faults of this seed; 0 draws a new seed")
	fs.IntVar(&o.conf.Workers, "workers", o.conf.Workers, "number of clients at each server")
	fs.DurationVar(&o.conf.Pace, "pace", o.conf.Pace, "mean pause between a client's operations")
	fs.BoolVar(&o.conf.KeepGoing, "keep-going", false, "continue after a violation")
	fs.StringVar(&o.binary, "binary", "", "the ctl program to run (default: built from this module)")
	fs.StringVar(&o.dir, "dir", "", "directory for data, logs and evidence (default: a temporary one, which is kept after a violation)")
	fs.StringVar(&o.only, "only", "", "only these acts, separated by commas: kill, pause, isolate, restart, transfer")
	fs.StringVar(&o.failpoint, "failpoint", "", "inject this fault into the servers (see internal/util/failpoint); builds with -tags failpoint")
	fs.BoolVar(&o.noRoot, "loopback", false, "use loopback addresses even where network namespaces would work")
	fs.BoolVar(&o.jsonOut, "json", false, "print the report as JSON")
	fs.IntVar(&o.schedules, "schedules", 0, "play this number of random schedules of operations and faults, instead of rounds with one fault")
	fs.IntVar(&o.parallel, "parallel", 2, "with -schedules: number of schedules played at the same time")
	fs.IntVar(&o.speedup, "hasten", 3, "with -schedules: divide all pauses and outages by this number")
	fs.IntVar(&o.locks, "locks", 0, "with -schedules: number of keys that clients lock; 0 keeps the few of each schedule")
	fs.IntVar(&o.handovers, "handovers", 0, "with -schedules: end when this number of locks has passed from a client that stopped renewing to the next")
	fs.StringVar(&o.without, "without", "", "with -schedules: without these kinds of operations and faults, separated by commas; -only then takes kinds, too")
	fs.IntVar(&o.powerCuts, "powercuts", 0, "cut the power of one or all servers this number of times, instead of other faults; needs root and loop devices")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if err := failpoint.ValidateNames(o.failpoint); err != nil {
		return o, fmt.Errorf("-failpoint: %w", err)
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	if o.conf.Kills == 0 && o.conf.Duration == 0 {
		o.conf.Duration = time.Minute
	}
	if o.conf.Seed == 0 {
		o.conf.Seed = rand.Uint64N(1_000_000) + 1
	}
	for kind := range strings.SplitSeq(o.only, ",") {
		if kind != "" {
			o.conf.Only = append(o.conf.Only, chaos.FaultKind(kind))
		}
	}
	return o, nil
}

func run(ctx context.Context, args []string) (int, error) {
	o, err := parseFlags(args)
	if err != nil {
		return 2, err
	}
	temporary := o.dir == ""
	if temporary {
		if o.dir, err = os.MkdirTemp("", "ctl-chaos-"); err != nil {
			return 2, err
		}
	}
	o.conf.Dir, o.conf.Binary, o.conf.Log = o.dir, o.binary, os.Stderr
	if o.binary == "" {
		tags := ""
		if o.failpoint != "" {
			tags = "failpoint"
		}
		if o.conf.Binary, err = agentproc.Build(ctx, o.dir, tags); err != nil {
			return 2, err
		}
	}
	if o.failpoint != "" {
		o.conf.Env = append(o.conf.Env, "CTL_FAILPOINTS="+o.failpoint)
	}
	if o.schedules > 0 {
		clean, err := playSchedules(ctx, o)
		return cleanUpAndExitCode(o, temporary, clean, err)
	}
	if o.powerCuts > 0 {
		return runPowerCuts(ctx, o, temporary)
	}
	fabric, err := newFabric(o.conf.Servers, o.noRoot)
	if err != nil {
		return 2, err
	}
	defer func() { _ = fabric.Close() }() // the next harness removes the rest
	if !fabric.CanIsolate() {
		fmt.Fprintln(os.Stderr, "note: this run does not isolate servers: that needs Linux, root and iproute2")
	}
	fmt.Fprintf(os.Stderr, "seed %d; repeat the same faults: go run ./internal/test/chaos/cmd -seed %d %s\n",
		o.conf.Seed, o.conf.Seed, strings.Join(withoutSeed(args), " "))

	report, err := chaos.Run(ctx, o.conf, fabric)
	if printErr := printReport(report, o.jsonOut); printErr != nil {
		return 2, printErr
	}
	return cleanUpAndExitCode(o, temporary, len(report.Violations) == 0, err)
}

// cleanUpAndExitCode returns the exit code, and removes a temporary directory that has no evidence.
func cleanUpAndExitCode(o options, temporary, clean bool, err error) (int, error) {
	if temporary && clean && err == nil {
		return 0, os.RemoveAll(o.dir)
	}
	fmt.Fprintf(os.Stderr, "data, logs and evidence: %s\n", o.dir)
	if err != nil {
		return 2, err
	}
	if !clean {
		return 1, nil
	}
	return 0, nil
}

func newFabric(n int, loopback bool) (chaos.Fabric, error) {
	if loopback {
		return chaos.NewLoopback(n)
	}
	return chaos.NewFabric(n)
}

// withoutSeed returns the arguments without -seed, for the command that repeats a run.
func withoutSeed(args []string) []string {
	var out []string
	for i := 0; i < len(args); i++ {
		name := strings.TrimLeft(args[i], "-")
		switch {
		case name == "seed":
			i++ // skip its value
		case strings.HasPrefix(name, "seed="):
		default:
			out = append(out, args[i])
		}
	}
	return out
}

func printReport(r chaos.Report, asJSON bool) error {
	if asJSON {
		enc := json.NewEncoder(os.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(r)
	}
	fmt.Printf("seed %d: %d rounds, %d with a kill -9, in %v\n", r.Seed, r.Rounds, r.Kills, r.Elapsed.Round(time.Second))
	var faults []string
	for name, n := range r.Faults {
		faults = append(faults, fmt.Sprintf("%d x %s", n, name))
	}
	slices.Sort(faults)
	fmt.Printf("faults: %s\n", strings.Join(faults, ", "))
	fmt.Printf("operations: %d; writes refused %d, of unknown outcome %d\n", r.Operations, r.Rejected, r.Unknown)
	fmt.Printf("acknowledged writes read back: %d; changes seen by all watchers in time: %d\n", r.Acknowledged, r.Wakeups)
	if n := len(r.Recoveries); n > 0 {
		slices.Sort(r.Recoveries)
		fmt.Printf("time until every server accepted writes after a fault: median %v, longest %v\n",
			r.Recoveries[n/2].Round(time.Millisecond), r.Recoveries[n-1].Round(time.Millisecond))
	}
	fmt.Printf("violations: %d\n", len(r.Violations))
	for _, v := range r.Violations {
		fmt.Printf("  %s\n", filepath.ToSlash(v.Error()))
	}
	return nil
}
