package simulation

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// The flags are for package simulation/cmd, which plays each schedule in a separate process.
var (
	seed    = flag.Uint64("seed", 1, "first seed")
	count   = flag.Int("schedules", 6, "how many schedules")
	only    = flag.String("only", "", "only these kinds of operations and faults, separated by commas")
	without = flag.String("without", "", "without these kinds")
	result  = flag.String("report", "", "file for the report of the last schedule, as JSON")
	keep    = flag.String("keep", "", "directory for the evidence of violations")
	scratch = flag.String("scratch", TmpfsDir(), "directory for the files of the servers")
	level   = flag.String("log", "INFO", "log level of the servers")
)

func TestMain(m *testing.M) {
	flag.Parse()
	// Otherwise each agent tunes the GC based on its own memory usage.
	if os.Getenv("GOGC") == "" {
		os.Setenv("GOGC", "100")
	}
	os.Exit(m.Run())
}

// allowsKind reports whether the flags allow a kind and this package supports it.
func allowsKind(k schedule.Kind) bool {
	named := func(list string) bool { return slices.Contains(strings.Split(list, ","), string(k)) }
	return k != schedule.FillDisk && (*only == "" || named(*only)) && !named(*without)
}

// TestSchedules plays the same few seeds every time; the command plays many.
func TestSchedules(t *testing.T) {
	if failpoint.Enabled && os.Getenv("CTL_FAILPOINTS") == "" {
		t.Log("no fault is injected: CTL_FAILPOINTS is empty")
	}
	for n := range uint64(*count) {
		t.Run(fmt.Sprint("seed=", *seed+n), func(t *testing.T) {
			t.Parallel()
			playAndReport(t, *seed+n, schedule.Generate(*seed+n, allowsKind), Play, "")
		})
	}
}

// TestRecovery does the same with restores and rebuilt clusters.
func TestRecovery(t *testing.T) {
	for n := range uint64(*count) {
		t.Run(fmt.Sprint("seed=", *seed+n), func(t *testing.T) {
			t.Parallel()
			playAndReport(t, *seed+n, schedule.GenerateRecovery(*seed+n, allowsKind), PlayRecovery, " -recovery")
		})
	}
}

// playAndReport runs a schedule and reports its violations. option selects the type of schedule in simulation/cmd.
func playAndReport[S fmt.Stringer](t *testing.T, seed uint64, s S, run func(*testing.T, S, string, string) schedule.Report, option string) {
	root, err := os.MkdirTemp(*scratch, "ctl-simulation-") //nolint:usetesting // tmpfs
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	dir := filepath.Join(root, fmt.Sprint("seed-", seed))
	report := run(t, s, dir, *level)
	t.Logf("%s%v of cluster time in %v; done %v, not done %v, %d operations of clients, %d acknowledged writes",
		s, report.Cluster, report.Real, report.Done, report.Skipped, report.Operations, report.Writes)
	if *keep != "" && len(report.Violations) > 0 {
		if err := os.CopyFS(filepath.Join(*keep, filepath.Base(dir)), os.DirFS(dir)); err != nil {
			t.Error(err)
		}
	}
	if *result != "" {
		data, err := json.Marshal(report)
		if err = errors.Join(err, os.WriteFile(*result, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range report.Violations {
		t.Errorf("%.2000s\nrepeat with all logs: go run ./internal/test/simulation/cmd%s -schedules 1 -seed %d", v.Error(), option, seed)
	}
}
