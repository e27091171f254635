package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"
)

// UserEvent is a message sent to all members by [Pool.FireUserEvent].
type UserEvent struct {
	LTime    uint64
	Name     string
	Payload  []byte
	Coalesce bool
}

// pausePerMember, times the number of members, is the least time between two signals about client agents. Each reader of
// [Pool.Changes] goes through all members, so without it the start of n agents costs n² on every one of them. Lower costs
// processor time while many agents start or fail; higher delays the catalog. 5,000 members make it one second.
const pausePerMember = 200 * time.Microsecond

// drain receives serf's events until done is closed. It must be fast, because serf drops events
// when its buffer is full.
func (p *Pool) drain(done <-chan struct{}) {
	signals := &pacer{signal: p.members.changed}
	for {
		select {
		case e := <-p.events:
			p.handle(e, signals)
		case <-signals.due:
			signals.flush()
		case <-done:
			return
		}
	}
}

func (p *Pool) handle(e serf.Event, signals *pacer) {
	switch e := e.(type) {
	case serf.MemberEvent:
		for i := range e.Members {
			p.admission.observe(e.Type, &e.Members[i])
		}
		// Serf is not asked for the size, because it sends events while it holds the lock of its members.
		signals.changed(slices.ContainsFunc(e.Members, isServer), time.Duration(p.admission.size())*pausePerMember)
	case serf.UserEvent:
		if p.cfg.OnUserEvent != nil {
			p.cfg.OnUserEvent(UserEvent{
				LTime: uint64(e.LTime), Name: e.Name, Payload: e.Payload, Coalesce: e.Coalesce,
			})
		}
	}
}

func isServer(m serf.Member) bool { return m.Tags[tagRole] == roleServer }

// pacer combines changes that follow each other closely into one signal. It belongs to one goroutine, which calls flush when
// due delivers.
type pacer struct {
	signal func()
	last   time.Time        // of the last signal
	due    <-chan time.Time // nil unless a change waits for its signal
}

// changed signals a change at once if it is urgent or the last signal is older than pause, and otherwise at the end of the pause.
func (p *pacer) changed(urgent bool, pause time.Duration) {
	if left := pause - time.Since(p.last); urgent || left <= 0 {
		p.flush()
	} else if p.due == nil {
		p.due = time.After(left)
	}
}

func (p *pacer) flush() {
	p.last, p.due = time.Now(), nil
	p.signal()
}
