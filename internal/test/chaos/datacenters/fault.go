package datacenters

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Act is the kind of a fault.
type Act string

// The acts. All are undone at the end of the fault.
const (
	Cut     Act = "cut"     // no packets between a datacenter and the others
	OneWay  Act = "one-way" // no packets from a datacenter to another one; the other direction stays open
	Half    Act = "half"    // the leader and a follower of a datacenter are cut off from the others, but not from their own
	Kill    Act = "kill"    // SIGKILL to the leader of a datacenter; started again afterwards
	Pause   Act = "pause"   // SIGSTOP to a server of a datacenter, then SIGCONT
	Restart Act = "restart" // SIGKILL to all servers of a datacenter; started again afterwards
)

// Acts returns all acts in a fixed order.
func Acts() []Act { return []Act{Cut, OneWay, Half, Kill, Pause, Restart} }

// Fault is one fault of a run.
type Fault struct {
	Act    Act
	At     int // the datacenter
	To     int // OneWay: the datacenter that receives no packets from At
	Server int // Pause: the server
	Before time.Duration
	Hold   time.Duration
}

func (f Fault) String() string {
	s := fmt.Sprintf("%s %s for %v", f.Act, name(f.At), f.Hold)
	if f.Act == OneWay {
		s = fmt.Sprintf("%s %s to %s for %v", f.Act, name(f.At), name(f.To), f.Hold)
	}
	return s
}

// concerns reports whether the fault disturbs requests within a datacenter.
func (f Fault) concerns(dc int) bool {
	return f.At == dc && (f.Act == Kill || f.Act == Pause || f.Act == Restart)
}

// separates reports whether servers of a datacenter reach no server of another one during the fault.
func (f Fault) separates(from, to int) bool {
	switch f.Act {
	case Cut, Restart:
		return from != to && (f.At == from || f.At == to)
	case OneWay:
		return f.At == from && f.To == to || f.At == to && f.To == from
	case Half:
		return f.At == from && from != to
	default:
		return false
	}
}

// schedule is an endless sequence of faults that depends only on the seed and the configuration.
type schedule struct {
	rand  *rand.Rand
	conf  Config
	order []Act // the acts of the next faults
}

// next returns the next fault. Each act occurs once before one occurs again.
func (s *schedule) next() Fault {
	if len(s.order) == 0 {
		s.order = slices.Clone(s.conf.Acts)
		s.rand.Shuffle(len(s.order), func(i, j int) { s.order[i], s.order[j] = s.order[j], s.order[i] })
	}
	at := s.rand.IntN(s.conf.Datacenters)
	f := Fault{
		Act: s.order[0], At: at, To: (at + 1 + s.rand.IntN(s.conf.Datacenters-1)) % s.conf.Datacenters,
		Server: s.rand.IntN(s.conf.Servers),
		Before: 500 * time.Millisecond,
		Hold:   s.conf.MinHold + time.Duration(s.rand.Int64N(int64(s.conf.MaxHold-s.conf.MinHold)+1)).Round(time.Millisecond),
	}
	s.order = s.order[1:]
	return f
}
