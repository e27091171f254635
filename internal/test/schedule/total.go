package schedule

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Total is the sum of several reports. The zero value is ready. Safe for concurrent use.
type Total struct {
	mu            sync.Mutex
	schedules     int
	done, skipped map[Kind]int
	operations    int
	writes        int
	handovers     int
	lockWrites    workload.LockWrites
	leaked        int
	cluster       time.Duration
	failed        []Report
}

// Add adds the report of one schedule.
func (t *Total) Add(r Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done == nil {
		t.done, t.skipped = map[Kind]int{}, map[Kind]int{}
	}
	t.schedules++
	for k, n := range r.Done {
		t.done[k] += n
	}
	for k, n := range r.Skipped {
		t.skipped[k] += n
	}
	t.operations += r.Operations
	t.writes += r.Writes
	t.handovers += r.HandOvers
	t.lockWrites.Accepted += r.LockWrites.Accepted
	t.lockWrites.Refused += r.LockWrites.Refused
	t.cluster += r.Cluster
	if r.Leaked != "" {
		t.leaked++
	}
	if len(r.Violations) > 0 {
		t.failed = append(t.failed, r)
	}
}

// Handovers returns the sum of Report.HandOvers.
func (t *Total) Handovers() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.handovers
}

// FailedReports returns the reports with violations.
func (t *Total) FailedReports() []Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.failed)
}

// Print writes a table of the number of steps of each kind, and the seeds that violated each invariant. took is the
// real time of all schedules.
func (t *Total) Print(w io.Writer, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(w, "\n%-32s %6s %6s\n", "operation or fault", "done", "not")
	kinds := maps.Clone(t.done)
	maps.Copy(kinds, t.skipped)
	for _, k := range slices.Sorted(maps.Keys(kinds)) {
		fmt.Fprintf(w, "%-32s %6d %6d\n", k, t.done[k], t.skipped[k])
	}
	fmt.Fprintf(w, "\n%d schedules in %v: %v of cluster time, %d operations of clients, %d acknowledged writes\n",
		t.schedules, took.Round(time.Second), t.cluster.Round(time.Minute), t.operations, t.writes)
	if t.handovers > 0 || t.lockWrites != (workload.LockWrites{}) {
		fmt.Fprintf(w, "%d locks passed from a client that had stopped renewing to the next; "+
			"%d writes with the number of a lock were accepted, %d with an older number refused\n",
			t.handovers, t.lockWrites.Accepted, t.lockWrites.Refused)
	}
	if t.leaked > 0 {
		fmt.Fprintf(w, "%d schedules left goroutines behind that never end\n", t.leaked)
	}
	seeds := map[string][]string{}
	for _, r := range t.failed {
		invariants := map[string]bool{}
		for _, v := range r.Violations {
			invariants[v.Invariant] = true
		}
		for invariant := range invariants {
			seeds[invariant] = append(seeds[invariant], strconv.FormatUint(r.Seed, 10))
		}
	}
	fmt.Fprintf(w, "schedules that broke a promise: %d\n", len(t.failed))
	for _, invariant := range slices.Sorted(maps.Keys(seeds)) {
		fmt.Fprintf(w, "  %s: seeds %s\n", invariant, strings.Join(seeds[invariant], " "))
	}
}
