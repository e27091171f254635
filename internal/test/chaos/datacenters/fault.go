package datacenters

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// FaultKind is the kind of a fault.
type FaultKind string

// The fault kinds. All are undone at the end of the fault.
const (
	Cut     FaultKind = "cut"     // no packets between a datacenter and the others
	OneWay  FaultKind = "one-way" // no packets from a datacenter to another one; the other direction stays open
	Half    FaultKind = "half"    // a datacenter's leader and one follower are cut off from the other datacenters only
	Kill    FaultKind = "kill"    // SIGKILL to the leader of a datacenter; started again afterwards
	Pause   FaultKind = "pause"   // SIGSTOP to a server of a datacenter, then SIGCONT
	Restart FaultKind = "restart" // SIGKILL to all servers of a datacenter; started again afterwards
)

// AllFaultKinds returns all fault kinds in a fixed order.
func AllFaultKinds() []FaultKind { return []FaultKind{Cut, OneWay, Half, Kill, Pause, Restart} }

// Fault is one fault of a run.
type Fault struct {
	Kind   FaultKind
	DC     int // the affected datacenter
	To     int // OneWay: the datacenter that receives no packets from DC
	Server int // Pause: the server
	Before time.Duration
	Hold   time.Duration
}

func (f Fault) String() string {
	s := fmt.Sprintf("%s %s for %v", f.Kind, dcName(f.DC), f.Hold)
	if f.Kind == OneWay {
		s = fmt.Sprintf("%s %s to %s for %v", f.Kind, dcName(f.DC), dcName(f.To), f.Hold)
	}
	return s
}

// disruptsLocally reports whether the fault disturbs requests within a datacenter.
func (f Fault) disruptsLocally(dc int) bool {
	return f.DC == dc && (f.Kind == Kill || f.Kind == Pause || f.Kind == Restart)
}

// partitions reports whether servers of a datacenter reach no server of another one during the fault.
func (f Fault) partitions(from, to int) bool {
	switch f.Kind {
	case Cut, Restart:
		return from != to && (f.DC == from || f.DC == to)
	case OneWay:
		return f.DC == from && f.To == to || f.DC == to && f.To == from
	case Half:
		return f.DC == from && from != to
	default:
		return false
	}
}

// schedule is an endless sequence of faults that depends only on the seed and the configuration.
type schedule struct {
	rand  *rand.Rand
	conf  Config
	order []FaultKind // the kinds of the next faults
}

// next returns the next fault. Each kind occurs once before any repeats.
func (s *schedule) next() Fault {
	if len(s.order) == 0 {
		s.order = slices.Clone(s.conf.FaultKinds)
		s.rand.Shuffle(len(s.order), func(i, j int) { s.order[i], s.order[j] = s.order[j], s.order[i] })
	}
	at := s.rand.IntN(s.conf.Datacenters)
	f := Fault{
		Kind: s.order[0], DC: at, To: (at + 1 + s.rand.IntN(s.conf.Datacenters-1)) % s.conf.Datacenters,
		Server: s.rand.IntN(s.conf.Servers),
		Before: 500 * time.Millisecond,
		Hold:   s.conf.MinHold + time.Duration(s.rand.Int64N(int64(s.conf.MaxHold-s.conf.MinHold)+1)).Round(time.Millisecond),
	}
	s.order = s.order[1:]
	return f
}
