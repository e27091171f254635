// Command cmd plays random schedules, each in a separate process, and prints how often each kind of operation and fault
// ran and which seeds violated an invariant.
//
//	go run ./internal/test/simulation/cmd -schedules 900
//	go run ./internal/test/simulation/cmd -recovery -schedules 500
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/simulation"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

func main() {
	ctx, stop := agentproc.SignalContext()
	defer stop()
	violated, err := run(ctx, os.Args[1:])
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "simulation:", err)
		os.Exit(2)
	case violated:
		os.Exit(1)
	}
}

type options struct {
	seed          uint64
	schedules     int
	recovery      bool
	parallel      int
	only, without string
	failpoint     string
	dir           string
	timeout       time.Duration
	invariant     string
	// binary plays a schedule in a separate process, with the servers' files in scratch.
	binary, scratch string
}

// logLevel is the log level of the servers. A single schedule is usually played to study its
// logs.
func (o options) logLevel() string {
	if o.schedules == 1 {
		return "DEBUG"
	}
	return "INFO"
}

// testPattern returns the pattern of the test that plays the schedules.
func (o options) testPattern() string {
	if o.recovery {
		return "^TestRecovery$"
	}
	return "^TestSchedules$"
}

func parseFlags(args []string) (options, error) {
	var o options
	fs := flag.NewFlagSet("simulation", flag.ContinueOnError)
	fs.Uint64Var(&o.seed, "seed", 1, "first seed; the next schedules use the next numbers")
	fs.IntVar(&o.schedules, "schedules", 100, "number of schedules")
	fs.BoolVar(&o.recovery, "recovery", false, "play restores and rebuilt clusters in two federated datacenters and a peer")
	fs.IntVar(&o.parallel, "parallel", runtime.NumCPU(), "number of schedules played at the same time")
	fs.StringVar(&o.only, "only", "", "only these kinds of operations and faults, separated by commas")
	fs.StringVar(&o.without, "without", "", "without these kinds of operations and faults, separated by commas")
	fs.StringVar(&o.failpoint, "failpoint", "", "inject this fault into the servers (see internal/util/failpoint) and end when a promise is broken")
	fs.StringVar(&o.invariant, "promise", "", "with -failpoint: end only when a promise whose text contains this is broken")
	fs.StringVar(&o.dir, "dir", "", "directory for the evidence of violations (default: temporary)")
	fs.DurationVar(&o.timeout, "limit", 3*time.Minute, "real time after which a schedule counts as hanging")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if err := failpoint.ValidateNames(o.failpoint); err != nil {
		return o, fmt.Errorf("-failpoint: %w", err)
	}
	return o, nil
}

func run(ctx context.Context, args []string) (violated bool, err error) {
	o, err := parseFlags(args)
	if err != nil {
		return false, err
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "ctl-simulation-"); err != nil {
			return false, err
		}
	}
	if err := o.buildTestBinary(ctx); err != nil {
		return false, err
	}
	// A schedule that hangs is killed and cannot clean up.
	if o.scratch, err = os.MkdirTemp(simulation.TmpfsDir(), "ctl-simulations-"); err != nil {
		return false, err
	}
	defer os.RemoveAll(o.scratch)
	total, err := playAll(ctx, o)
	if err != nil {
		return false, err
	}
	if violated := total.FailedReports(); len(violated) > 0 {
		printReproCommand(o, violated[0].Seed)
		return true, nil
	}
	return false, nil
}

// buildTestBinary compiles the binary that plays schedules into o.dir.
func (o *options) buildTestBinary(ctx context.Context) error {
	o.binary = filepath.Join(o.dir, "simulation.test")
	build := exec.CommandContext(ctx, "go", "test", "-c", "-o", o.binary)
	if o.failpoint != "" {
		build.Args = append(build.Args, "-tags", "failpoint")
	}
	build.Args = append(build.Args, "github.com/ctl-sh/ctl/internal/test/simulation")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return nil
}

// playAll plays the schedules until all are done or the injected fault was found, and
// prints the total.
func playAll(ctx context.Context, o options) (*schedule.Total, error) {
	began := time.Now()
	total := new(schedule.Total)
	running, ctx := errgroup.WithContext(ctx)
	running.SetLimit(o.parallel)
	for n := range o.schedules {
		if ctx.Err() != nil {
			break
		}
		running.Go(func() error {
			if ctx.Err() != nil {
				return nil
			}
			r, err := playSeed(ctx, o, o.seed+uint64(n))
			if err != nil || ctx.Err() != nil {
				return err
			}
			total.Add(r)
			if len(r.Violations) > 0 {
				fmt.Printf("seed %d: %.300s\n", r.Seed, r.Violations[0].Error())
			}
			if o.failpoint != "" && slices.ContainsFunc(r.Violations, func(v workload.Violation) bool { return strings.Contains(v.Invariant, o.invariant) }) {
				return errFound
			}
			return nil
		})
	}
	if err := running.Wait(); err != nil && !errors.Is(err, errFound) {
		return nil, err
	}
	total.Print(os.Stdout, time.Since(began))
	return total, nil
}

// errFound stops a run whose injected fault was found.
var errFound = errors.New("found")

// playSeed plays one schedule. A process that crashes or hangs counts as a violation.
func playSeed(ctx context.Context, o options, seed uint64) (schedule.Report, error) {
	report := filepath.Join(o.dir, fmt.Sprintf("report-%d.json", seed))
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, o.binary, "-test.run", o.testPattern(), "-seed", strconv.FormatUint(seed, 10), "-schedules=1",
		"-only", o.only, "-without", o.without, "-keep", o.dir, "-report", report, "-log", o.logLevel(), "-scratch", o.scratch)
	cmd.Env = append(os.Environ(), "CTL_FAILPOINTS="+o.failpoint, "GOGC=400", "GOMAXPROCS=2")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the stacks of all goroutines
	cmd.WaitDelay = 10 * time.Second
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	runErr := cmd.Run()
	r := schedule.Report{Seed: seed}
	data, err := os.ReadFile(report)
	if err == nil {
		return r, errors.Join(json.Unmarshal(data, &r), os.Remove(report))
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return r, nil
	}
	path := filepath.Join(o.dir, fmt.Sprintf("crash-%d.txt", seed))
	r.Violations = []workload.Violation{{Invariant: "the program neither crashes nor hangs", Detail: fmt.Sprintf("%v: see %s", runErr, path)}}
	return r, os.WriteFile(path, out.Bytes(), 0o600)
}

// printReproCommand prints the command that repeats the schedule of a seed.
func printReproCommand(o options, seed uint64) {
	fmt.Printf("evidence: %s\nrepeat: go run ./internal/test/simulation/cmd -schedules 1 -seed %d", o.dir, seed)
	if o.recovery {
		fmt.Print(" -recovery")
	}
	for _, f := range [][2]string{{"only", o.only}, {"without", o.without}, {"failpoint", o.failpoint}} {
		if f[1] != "" {
			fmt.Printf(" -%s %q", f[0], f[1])
		}
	}
	fmt.Println()
}
