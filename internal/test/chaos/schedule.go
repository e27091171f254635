package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// FaultKind is the kind of a fault.
type FaultKind string

// The fault kinds. All but Transfer are undone at the end of the fault.
const (
	Kill     FaultKind = "kill"     // SIGKILL; started again afterwards
	Pause    FaultKind = "pause"    // SIGSTOP, then SIGCONT
	Isolate  FaultKind = "isolate"  // no packets to and from other servers; clients still reach it
	Restart  FaultKind = "restart"  // SIGTERM; started again afterwards
	Transfer FaultKind = "transfer" // leadership transferred to another server by request
)

var faultKinds = []FaultKind{Kill, Pause, Isolate, Restart, Transfer}

// Target selects the servers of a fault by their role when the fault begins.
type Target string

// The targets.
const (
	Leader   Target = "leader"
	Follower Target = "follower"
	Majority Target = "majority" // the leader and one follower
	All      Target = "all"
)

// Fault is one fault of a run.
type Fault struct {
	Kind   FaultKind
	Target Target
	Before time.Duration // duration of fault-free load before the fault
	Hold   time.Duration // duration of the fault
	Pick   int           // chooses the follower, counted from the leader
	// AtAck starts the fault when a write is acknowledged while no other write runs that would fsync it too. At that
	// moment a write that was acknowledged too early is lost.
	AtAck bool
}

func (f Fault) String() string {
	s := fmt.Sprintf("%s %s for %v", f.Kind, f.Target, f.Hold)
	if f.AtAck {
		s += " at an acknowledgement"
	}
	return s
}

// Schedule is an endless sequence of faults that depends only on the seed.
type Schedule struct {
	rand    *rand.Rand
	weights []weightedFault
}

type weightedFault struct {
	weight   int
	kind     FaultKind
	target   Target
	min, max time.Duration // range of Hold
}

// faultMix lists the faults by weight. Kills are the most frequent, because they test durability.
var faultMix = []weightedFault{
	{30, Kill, Leader, 20 * time.Millisecond, 1500 * time.Millisecond},
	{10, Kill, Follower, 20 * time.Millisecond, 2 * time.Second},
	{15, Kill, All, 20 * time.Millisecond, 500 * time.Millisecond},
	{7, Kill, Majority, 20 * time.Millisecond, time.Second},
	{10, Pause, Leader, 200 * time.Millisecond, 4 * time.Second},
	{4, Pause, Follower, 200 * time.Millisecond, 3 * time.Second},
	{12, Isolate, Leader, 500 * time.Millisecond, 5 * time.Second},
	{4, Isolate, Follower, 500 * time.Millisecond, 4 * time.Second},
	{4, Restart, Leader, 20 * time.Millisecond, 500 * time.Millisecond},
	{2, Restart, Follower, 20 * time.Millisecond, 500 * time.Millisecond},
	{2, Transfer, Leader, 500 * time.Millisecond, time.Second},
}

// NewSchedule returns the seed's fault sequence, excluding the kinds in without. If only is not empty, the sequence is
// limited to those kinds.
func NewSchedule(seed uint64, only []FaultKind, without ...FaultKind) *Schedule {
	s := &Schedule{rand: rand.New(rand.NewPCG(seed, 0))}
	for _, w := range faultMix {
		if slices.Contains(without, w.kind) || len(only) > 0 && !slices.Contains(only, w.kind) {
			continue
		}
		s.weights = append(s.weights, w)
	}
	return s
}

// Next returns the next fault.
func (s *Schedule) Next() Fault {
	total := 0
	for _, w := range s.weights {
		total += w.weight
	}
	n := s.rand.IntN(total)
	for _, w := range s.weights {
		if n -= w.weight; n < 0 {
			return Fault{
				Kind: w.kind, Target: w.target,
				Before: 300*time.Millisecond + randomDuration(s.rand, 500*time.Millisecond),
				Hold:   w.min + randomDuration(s.rand, w.max-w.min),
				Pick:   s.rand.IntN(1 << 16),
				AtAck:  s.rand.IntN(2) == 0 && w.kind == Kill,
			}
		}
	}
	panic("chaos: weights do not add up") // cannot happen: n < total
}

// randomDuration returns a random duration of at most n, rounded to milliseconds.
func randomDuration(r *rand.Rand, n time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(n) + 1)).Round(time.Millisecond)
}
