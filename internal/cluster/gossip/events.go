package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/api"
)

// UserEvent is a message sent to all members by [Pool.FireUserEvent].
type UserEvent struct {
	LTime    uint64
	Name     string
	Payload  []byte
	Coalesce bool
}

// signalDelayPerMember, times the number of members, is the minimum interval between two signals about client agents.
// Each reader of [Pool.Changes] scans all members, so without it starting n agents costs n² on every one of them. A
// lower value costs CPU time while many agents start or fail; a higher one delays the catalog. 5,000 members make it
// one second.
const signalDelayPerMember = 200 * time.Microsecond

// consumeSerfEvents receives Serf's events until done is closed. It must be fast, because Serf drops events when its
// buffer is full.
func (p *Pool) consumeSerfEvents(done <-chan struct{}) {
	signals := &changeCoalescer{signal: p.members.notifyChanged}
	for {
		select {
		case e := <-p.events:
			p.handleSerfEvent(e, signals)
		case <-signals.due:
			signals.signalNow()
		case <-done:
			return
		}
	}
}

func (p *Pool) handleSerfEvent(e serf.Event, signals *changeCoalescer) {
	switch e := e.(type) {
	case serf.MemberEvent:
		for i := range e.Members {
			p.admission.updateMemberIndex(e.Type, &e.Members[i])
		}
		// The count does not come from Serf, because Serf holds its member lock while it sends events.
		signals.signalOrDefer(slices.ContainsFunc(e.Members, isServer), time.Duration(p.admission.memberCount())*signalDelayPerMember)
	case serf.UserEvent:
		if p.cfg.OnUserEvent != nil {
			p.cfg.OnUserEvent(UserEvent{
				LTime: uint64(e.LTime), Name: e.Name, Payload: e.Payload, Coalesce: e.Coalesce,
			})
		}
	}
}

func isServer(m serf.Member) bool { return m.Tags[tagRole] == api.RoleServer }

// changeCoalescer combines changes in quick succession into one signal. It belongs to one goroutine, which calls
// signalNow when due fires.
type changeCoalescer struct {
	signal func()
	last   time.Time        // time of the last signal
	due    <-chan time.Time // nil unless a change waits for its signal
}

// signalOrDefer signals immediately if the change is urgent or the last signal is older than minInterval, and otherwise
// once minInterval has passed.
func (p *changeCoalescer) signalOrDefer(urgent bool, minInterval time.Duration) {
	if left := minInterval - time.Since(p.last); urgent || left <= 0 {
		p.signalNow()
	} else if p.due == nil {
		p.due = time.After(left)
	}
}

func (p *changeCoalescer) signalNow() {
	p.last, p.due = time.Now(), nil
	p.signal()
}
