package schedule

import (
	"errors"
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

func TestReportKeepsThreeViolationsOfAPromise(t *testing.T) {
	t.Parallel()
	r := newRecorder(7, t.TempDir())
	if r.violated() {
		t.Error("a new report has violations")
	}
	for n := range 5 {
		r.violate(workload.Violation{Promise: "one", Detail: fmt.Sprint(n)})
	}
	r.violate(workload.Violation{Promise: "two"})
	if got := len(r.report.Violations); got != 4 || !r.violated() {
		t.Errorf("violations after five of one promise and one of another = %d, want 4", got)
	}
}

func TestStepWithAnErrorIsSkipped(t *testing.T) {
	t.Parallel()
	r := newRecorder(7, t.TempDir())
	r.finish(Step{Kind: Grow}, nil)
	r.finish(Step{Kind: Grow}, errNoRoom)
	r.finish(Step{Kind: Shrink}, errors.New("no leader"))
	if r.report.Done[Grow] != 1 || r.report.Skipped[Grow] != 1 || r.report.Skipped[Shrink] != 1 || len(r.report.Timeline) != 2 {
		t.Errorf("done %v, skipped %v, timeline %q; want one grow done, one grow and one shrink skipped, with a reason each",
			r.report.Done, r.report.Skipped, r.report.Timeline)
	}
}
