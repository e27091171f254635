package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

func TestTotalNamesKindsAndSeeds(t *testing.T) {
	t.Parallel()
	var total Total
	total.Add(Report{Seed: 1, Done: map[Kind]int{Grow: 2}, Skipped: map[Kind]int{Shrink: 1}})
	total.Add(Report{Seed: 2, Done: map[Kind]int{Grow: 1}, Violations: []workload.Violation{{Invariant: "one"}, {Invariant: "one"}}})
	var b strings.Builder
	total.Print(&b, time.Minute)
	got := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"grow 3 0", "shrink 0 1", "2 schedules in 1m0s", "broke a promise: 1 one: seeds 2"} {
		if !strings.Contains(got, want) {
			t.Errorf("the table has no %q:\n%s", want, b.String())
		}
	}
	if broken := total.FailedReports(); len(broken) != 1 || broken[0].Seed != 2 {
		t.Errorf("broken: %v, want seed 2", broken)
	}
}
