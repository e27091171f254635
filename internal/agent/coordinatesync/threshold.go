package coordinatesync

import (
	"time"

	"github.com/ctl-sh/ctl/internal/state/coordinate"
)

// Initial threshold. If both coordinates differ from the stored ones by less than the threshold,
// the error of their distance is less than twice the threshold.
const (
	minShift = 500 * time.Microsecond
	// maxDoublings limits the threshold to 128 ms, the round-trip time across a continent.
	maxDoublings = 8
	// settlingTime is the time until the coordinate of a new agent is accurate.
	settlingTime = 3 * time.Minute
	// decayInterval is the time without an update after which the threshold is halved.
	decayInterval = time.Hour
)

// unmeasuredError is the Error of a coordinate without any measurement.
const unmeasuredError = 1.5

// threshold decides whether a coordinate is sent. It must be used by one goroutine only.
type threshold struct {
	settled   time.Time // when the threshold starts to double
	last      time.Time // last update, or last halving of the threshold
	doublings int       // current number of doublings
}

func newThreshold(now time.Time) *threshold {
	return &threshold{settled: now.Add(settlingTime), last: now}
}

// decayAndGetMinShift returns the distance that a node must have moved for an update.
func (t *threshold) decayAndGetMinShift(now time.Time) time.Duration {
	for t.doublings > 0 && now.Sub(t.last) >= decayInterval {
		t.doublings--
		t.last = t.last.Add(decayInterval)
	}
	return minShift << t.doublings
}

// isExceeded reports whether the new coordinate must be sent, given the stored one.
func (t *threshold) isExceeded(now time.Time, stored, current *coordinate.Coordinate) bool {
	return current.Error < unmeasuredError && coordinate.Drift(stored, current) >= t.decayAndGetMinShift(now)
}

// recordUpdate records that an update was sent.
func (t *threshold) recordUpdate(now time.Time) {
	t.last = now
	if now.After(t.settled) {
		t.doublings = min(t.doublings+1, maxDoublings)
	}
}
