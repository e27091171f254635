package coordinatesync

import (
	"time"

	"github.com/ctl-sh/ctl/internal/state/coordinate"
)

// Initial threshold. If both coordinates differ from the stored ones by less than the threshold,
// the error of their distance is less than twice the threshold.
const (
	leastMove = 500 * time.Microsecond
	// doublings limits the threshold to 128 ms, the round-trip time across a continent.
	doublings = 8
	// settling is the time until the coordinate of a new agent is accurate.
	settling = 3 * time.Minute
	// calm is the time without an update after which the threshold is halved.
	calm = time.Hour
)

// unmeasured is the Error of a coordinate without any measurement.
const unmeasured = 1.5

// threshold decides whether a coordinate is sent. It must be used by one goroutine only.
type threshold struct {
	settled time.Time // when the threshold starts to double
	last    time.Time // last update, or last halving of the threshold
	steps   int       // current number of doublings
}

func newThreshold(now time.Time) *threshold { return &threshold{settled: now.Add(settling), last: now} }

// distance returns the distance that a node must have moved for an update.
func (t *threshold) distance(now time.Time) time.Duration {
	for t.steps > 0 && now.Sub(t.last) >= calm {
		t.steps--
		t.last = t.last.Add(calm)
	}
	return leastMove << t.steps
}

// exceeded reports whether the new coordinate must be sent, given the stored one.
func (t *threshold) exceeded(now time.Time, known, here *coordinate.Coordinate) bool {
	return here.Error < unmeasured && coordinate.Drift(known, here) >= t.distance(now)
}

// sent records that an update was sent.
func (t *threshold) sent(now time.Time) {
	t.last = now
	if now.After(t.settled) {
		t.steps = min(t.steps+1, doublings)
	}
}
