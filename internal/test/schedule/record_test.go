package schedule

import (
	"errors"
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

func TestReportKeepsThreeViolationsPerInvariant(t *testing.T) {
	t.Parallel()
	r := newRecorder(7, t.TempDir())
	if r.hasViolations() {
		t.Error("a new report has violations")
	}
	for n := range 5 {
		r.addViolations(workload.Violation{Invariant: "one", Detail: fmt.Sprint(n)})
	}
	r.addViolations(workload.Violation{Invariant: "two"})
	if got := len(r.report.Violations); got != 4 || !r.hasViolations() {
		t.Errorf("violations after five of one promise and one of another = %d, want 4", got)
	}
}

func TestStepWithAnErrorIsSkipped(t *testing.T) {
	t.Parallel()
	r := newRecorder(7, t.TempDir())
	r.finishStep(Step{Kind: Grow}, nil)
	r.finishStep(Step{Kind: Grow}, errNotApplicable)
	r.finishStep(Step{Kind: Shrink}, errors.New("no leader"))
	if r.report.Done[Grow] != 1 || r.report.Skipped[Grow] != 1 || r.report.Skipped[Shrink] != 1 || len(r.report.Timeline) != 2 {
		t.Errorf("done %v, skipped %v, timeline %q; want one grow done, one grow and one shrink skipped, with a reason each",
			r.report.Done, r.report.Skipped, r.report.Timeline)
	}
}
