package schedule

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Report is the result of a schedule.
type Report struct {
	Seed       uint64
	Done       map[Kind]int
	Skipped    map[Kind]int // not possible in the cluster's state at the time
	Operations int          // client operations
	Writes     int          // acknowledged, and each read back
	HandOvers  int          // lock handovers where the holder neither unlocked the key nor destroyed its session
	LockWrites workload.LockWrites
	Cluster    time.Duration
	Real       time.Duration
	Violations []workload.Violation
	Leaked     string // goroutines of killed agents that never exit
	Timeline   []string
}

// recorder writes the report of a schedule while it is played, and the evidence of
// violations into a directory. Safe for concurrent use.
type recorder struct {
	dir   string
	began time.Time

	mu     sync.Mutex
	report Report
}

func newRecorder(seed uint64, dir string) *recorder {
	return &recorder{dir: dir, began: time.Now(), report: Report{Seed: seed, Done: map[Kind]int{}, Skipped: map[Kind]int{}}}
}

// elapsed returns the time since the schedule began.
func (r *recorder) elapsed() time.Duration { return time.Since(r.began) }

// logf adds a line to the timeline.
func (r *recorder) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := fmt.Sprintf("%8.3f ", r.elapsed().Seconds()) + fmt.Sprintf(format, args...)
	r.report.Timeline = append(r.report.Timeline, line)
}

// addViolations adds violations, at most three per invariant: further ones add no information.
func (r *recorder) addViolations(violations ...workload.Violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range violations {
		same := 0
		for _, known := range r.report.Violations {
			if known.Invariant == v.Invariant {
				same++
			}
		}
		if same < 3 {
			r.report.Violations = append(r.report.Violations, v)
		}
	}
}

// addViolationf adds a violation of an invariant with a formatted detail.
func (r *recorder) addViolationf(invariant, format string, args ...any) {
	r.addViolations(workload.Violation{Invariant: invariant, Detail: fmt.Sprintf(format, args...)})
}

func (r *recorder) hasViolations() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.report.Violations) > 0
}

// countStep counts a step as done, or as skipped if there is an error.
func (r *recorder) countStep(k Kind, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.report.Skipped[k]++
		return
	}
	r.report.Done[k]++
}

func (r *recorder) recordLockCounts(handovers int, writes workload.LockWrites) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.report.HandOvers, r.report.LockWrites = handovers, writes
}

// finishStep counts a step and logs why it was skipped.
func (r *recorder) finishStep(s Step, err error) {
	r.countStep(s.Kind, err)
	if err != nil {
		r.logf("%s was not done: %v", s.Kind, err)
	}
}

// saveEvidence stores the timeline and the clients' history, beside the logs of the servers.
func (r *recorder) saveEvidence(s fmt.Stringer, ops []workload.Op) {
	text := s.String() + strings.Join(r.report.Timeline, "\n") + "\n"
	for _, v := range r.report.Violations {
		text += "VIOLATION " + v.Error() + "\n"
	}
	history, err := json.Marshal(ops)
	if err == nil {
		err = os.WriteFile(filepath.Join(r.dir, "history.json"), history, 0o600)
	}
	if err = errors.Join(err, os.WriteFile(filepath.Join(r.dir, "timeline"), []byte(text), 0o600)); err != nil {
		r.logf("evidence: %v", err)
	}
}

// saveGoroutines stores the stacks of all goroutines. Under fake time those of the
// servers are among them.
func (r *recorder) saveGoroutines() {
	f, err := os.Create(filepath.Join(r.dir, "goroutines"))
	if err == nil {
		err = errors.Join(pprof.Lookup("goroutine").WriteTo(f, 2), f.Close())
	}
	if err != nil {
		r.logf("evidence: %v", err)
	}
}
