package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind names an operation or a fault.
type Kind string

// The operations.
const (
	ReplaceDisk       Kind = "replace disk"     // a server restarts with an empty disk, or without its log
	ReplaceServer     Kind = "replace server"   // another host replaces a server
	ForceLeave        Kind = "force leave"      // a dead server is removed, and it returns or is replaced
	ChangeAddress     Kind = "change address"   // a server restarts at another address
	Grow              Kind = "grow"             // from one server to three, or from three to five
	Shrink            Kind = "shrink"           // two servers leave a cluster of five, one after the other
	RestoreOldDataDir Kind = "restore old copy" // a server restarts with an old copy of its data directory
	JoinOther         Kind = "join other cluster"
	ReuseAddress      Kind = "address of other cluster" // a server of another cluster is started at the address of a dead one
	RestartAll        Kind = "restart all"
	Transfer          Kind = "transfer leadership"
	NeedSnapshot      Kind = "need snapshot" // a server is down until only a snapshot can bring it up to date
)

// The faults.
const (
	KillOne        Kind = "kill one"
	KillLeader     Kind = "kill leader"
	KillMajority   Kind = "kill majority"
	KillAll        Kind = "kill all"
	Pause          Kind = "pause" // an agent is suspended, as by SIGSTOP
	CutOne         Kind = "cut one"
	CutOneWay      Kind = "cut one way"
	CutLeader      Kind = "cut leader"
	CutInHalves    Kind = "cut in halves"
	SlowLinks      Kind = "slow links"
	LossyLinks     Kind = "lossy links"
	RefuseDials    Kind = "refuse connections"
	CorruptFile    Kind = "damage file"
	InvalidMessage Kind = "wild message" // the cluster port receives a message that no agent sends
	FillDisk       Kind = "fill disk"    // a disk is full after a random number of further bytes
)

// Step is one operation or fault.
type Step struct {
	Kind    Kind
	After   time.Duration // delay since the end of the previous operation or the start of the previous fault
	Hold    time.Duration // how long a fault lasts or a server is down
	Pick    int           // chooses among the servers that exist at that time
	Variant int           // chooses among the variants of the kind
	Apart   time.Duration // delay between the restarts of several killed servers
}

// String returns the kind of the step and its parameters.
func (s Step) String() string {
	return fmt.Sprintf("%s (after %v, for %v, pick %d, variant %d)", s.Kind, s.After, s.Hold, s.Pick, s.Variant)
}

// Schedule holds the operations and faults for one cluster. Operations run sequentially; faults run concurrently with
// them, and may overlap.
type Schedule struct {
	Seed       uint64
	Servers    int // initial number of voters
	Replicas   int // initial number of read replicas
	Workers    int // number of clients that read and write
	Pace       time.Duration
	Locks      int           // number of keys that further clients lock
	LockTTL    time.Duration // TTL of their sessions
	Operations []Step
	Faults     []Step
	// Last is a fault on a minority that outlasts all others. During it, the other servers must respond as they do
	// without a fault.
	Last Step
}

// SpeedUp returns the schedule with all times divided by n, to save real time.
func (s Schedule) SpeedUp(n int) Schedule {
	quick := func(st Step) Step {
		st.After, st.Hold, st.Apart = st.After/time.Duration(n), st.Hold/time.Duration(n), st.Apart/time.Duration(n)
		return st
	}
	s.Pace, s.Last = s.Pace/time.Duration(n), quick(s.Last)
	s.LockTTL = max(s.LockTTL/time.Duration(n), minLockTTL)
	s.Operations, s.Faults = slices.Clone(s.Operations), slices.Clone(s.Faults)
	for _, steps := range [][]Step{s.Operations, s.Faults} {
		for i, st := range steps {
			steps[i] = quick(st)
		}
	}
	return s
}

// String returns the schedule with a line for each step.
func (s Schedule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d servers, %d read replicas, %d clients every %v\n", s.Seed, s.Servers, s.Replicas, s.Workers, s.Pace)
	for _, x := range s.Operations {
		fmt.Fprintf(&b, "  operation %v\n", x)
	}
	for _, x := range s.Faults {
		fmt.Fprintf(&b, "  fault %v\n", x)
	}
	if s.Last.Kind != "" {
		fmt.Fprintf(&b, "  lasting fault %v\n", s.Last)
	}
	return b.String()
}

type weightedKind struct {
	weight   int
	kind     Kind
	min, max time.Duration // range of Hold
}

// operations are chosen by weight.
var operations = []weightedKind{
	{16, ReplaceDisk, 0, time.Minute},
	{12, ReplaceServer, 0, time.Minute},
	{8, ForceLeave, time.Second, 20 * time.Second},
	{8, ChangeAddress, 0, 20 * time.Second},
	{10, Grow, 0, 5 * time.Second},
	{8, Shrink, 0, 5 * time.Second},
	{8, RestoreOldDataDir, time.Second, 30 * time.Second},
	{8, JoinOther, 5 * time.Second, 30 * time.Second},
	{6, ReuseAddress, 5 * time.Second, 30 * time.Second},
	{6, RestartAll, 0, 3 * time.Second},
	{5, Transfer, 0, time.Second},
	{8, NeedSnapshot, 0, 5 * time.Second},
}

// faults are chosen by weight.
var faults = []weightedKind{
	{10, KillOne, 20 * time.Millisecond, 30 * time.Second},
	{14, KillLeader, 20 * time.Millisecond, 10 * time.Second},
	{8, KillMajority, 20 * time.Millisecond, 10 * time.Second},
	{10, KillAll, 20 * time.Millisecond, 5 * time.Second},
	{8, Pause, 200 * time.Millisecond, 15 * time.Second},
	{7, CutOne, time.Second, 30 * time.Second},
	{7, CutOneWay, time.Second, 20 * time.Second},
	{8, CutLeader, time.Second, 20 * time.Second},
	{6, CutInHalves, time.Second, 15 * time.Second},
	{6, SlowLinks, 2 * time.Second, 20 * time.Second},
	{6, LossyLinks, 2 * time.Second, 20 * time.Second},
	{4, RefuseDials, time.Second, 15 * time.Second},
	{6, CorruptFile, 0, 5 * time.Second},
	{4, InvalidMessage, 0, time.Second},
	{6, FillDisk, time.Second, 30 * time.Second},
}

// lastingFaults are the candidates for Schedule.Last.
var lastingFaults = []weightedKind{
	{3, KillOne, 0, 0},
	{3, KillLeader, 0, 0},
	{2, Pause, 0, 0},
	{3, CutOne, 0, 0},
	{2, CutOneWay, 0, 0},
	{3, CutLeader, 0, 0},
	{2, SlowLinks, 0, 0},
	{2, RefuseDials, 0, 0},
	{3, FillDisk, 0, 0},
}

// Generate returns the schedule for a seed. It contains only the kinds for which allowed reports true; nil allows all
// kinds.
func Generate(seed uint64, allowed func(Kind) bool) Schedule {
	if allowed == nil {
		allowed = func(Kind) bool { return true }
	}
	r := rand.New(rand.NewPCG(seed, 0))
	s := Schedule{
		Seed:    seed,
		Servers: []int{1, 3, 3, 3, 3, 5}[r.IntN(6)],
		Workers: 2 + r.IntN(3),
		Pace:    time.Duration(40+r.IntN(100)) * time.Millisecond,
		Locks:   3,
		LockTTL: 4 * time.Second,
	}
	for range 3 + r.IntN(3) {
		s.Operations = appendStep(s.Operations, r, operations, allowed, 5*time.Second)
	}
	for range 3 + r.IntN(4) {
		s.Faults = appendStep(s.Faults, r, faults, allowed, 15*time.Second)
	}
	if r.IntN(2) == 0 {
		if last := appendStep(nil, r, lastingFaults, allowed, time.Second); last != nil {
			s.Last = last[0]
		}
	}
	if r.IntN(4) > 0 && allowed(AddReplica) {
		s.addReplicaSteps(r, allowed)
	}
	return s
}

// appendStep draws a step from the table. Every call takes the same number of values
// from r, so that a kind that is not allowed does not change the other steps.
func appendStep(steps []Step, r *rand.Rand, table []weightedKind, allowed func(Kind) bool, after time.Duration) []Step {
	choice, step := r.Uint32(), Step{After: randomDuration(r, after), Pick: r.IntN(1 << 16), Variant: r.IntN(1 << 16)}
	step.Apart = []time.Duration{0, 0, time.Second, 4 * time.Second, 10 * time.Second}[step.Variant%5]
	share := r.Float64()
	total := 0
	for _, w := range table {
		if allowed(w.kind) {
			total += w.weight
		}
	}
	if total == 0 {
		return steps
	}
	n := int(choice % uint32(total))
	for _, w := range table {
		if !allowed(w.kind) {
			continue
		}
		if n -= w.weight; n < 0 {
			step.Kind = w.kind
			// Squaring makes short durations more frequent than long ones: they find more bugs.
			step.Hold = (w.min + time.Duration(share*share*float64(w.max-w.min))).Round(time.Millisecond)
			break
		}
	}
	return append(steps, step)
}

// randomDuration returns a random duration of at most n, rounded to milliseconds.
func randomDuration(r *rand.Rand, n time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(n) + 1)).Round(time.Millisecond)
}
