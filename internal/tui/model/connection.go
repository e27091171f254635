package model

import (
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// Connection is the section for the connection to the agent.
type Connection struct {
	part
	source.Connection
	link  source.Link   // last recorded value of Link
	links *undolog.Kind // changes of Link
}

func newConnection(m *Model) section {
	s := &Connection{part: part{Model: m}}
	s.links = m.undoLog.Kind(func(u *undolog.Undo, c *undolog.Change) { u.State.Connection.Link, _ = c.Old.(source.Link) })
	m.Connection = s
	return s
}

func (s *Connection) build(st, _ *source.State) {
	st.Connection = s.Connection
	st.Connection.Version = s.status.Version
}

func (s *Connection) finish(st *source.State) { st.Connection.Away = nil }

// touch updates the version, and records a change of Link.
func (s *Connection) touch() {
	if s.Link != s.link {
		s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.links, Old: s.link}, 0)
		s.link = s.Link
	}
	s.part.touch()
}

// SetTransport sets the way in which changes are received.
func (s *Connection) SetTransport(t source.Transport) {
	s.Transport = t
	s.touch()
}

// SetReadOnly sets the reason why writes are refused, or "" to allow them.
func (s *Connection) SetReadOnly(reason string) {
	s.ReadOnly, s.ReadOnlyReason = reason != "", reason
	s.touch()
}

// Try records an attempt to connect to an address.
func (s *Connection) Try(address string, others []string, attempt int) {
	s.Address, s.Others = address, others
	s.Attempt, s.RetryAt = attempt, time.Time{}
	s.touch()
}

// Connected records that the agent at an address has responded. instead is the configured address that it
// replaces, or "".
func (s *Connection) Connected(address, instead string, agent source.Agent, got api.ResponseMeta) {
	was := s.Link
	s.Address, s.Instead = address, instead
	s.Link, s.Since, s.Attempt, s.Problem, s.RetryAt = source.Connected, s.now(), 0, nil, time.Time{}
	s.Agent = agent
	s.timed(got)
	switch {
	case instead != "":
		s.Event(source.EventSource, source.Warn, s.Address, "is used instead of "+instead)
	case was == source.Lost:
		s.Event(source.EventSource, source.Good, s.Address, "responds again")
	}
	if s.away != nil {
		s.away.sum.To = s.now()
	}
	s.touch()
}

// Pinged records the response to a ping.
func (s *Connection) Pinged(got api.ResponseMeta) {
	before := s.RTT
	s.timed(got)
	if before == 0 || s.RTT > 2*before || s.RTT < before/2 { // smaller differences are not displayed
		s.touch()
	}
}

// Lost records that the connection was lost.
func (s *Connection) Lost(problem *source.Problem, retry time.Time) {
	if s.Link == source.Connected {
		s.Link, s.Since = source.Lost, s.now()
		s.interrupt()
		s.Event(source.EventSource, source.Bad, s.Address, "cannot be reached: "+problem.Text)
	}
	s.Problem, s.RetryAt, s.RTT = problem, retry, 0
	s.touch()
}

// interrupt prepares the sections for the first read from another connection, whose differences are not new
// changes.
func (s *Connection) interrupt() {
	now := s.now()
	for _, other := range s.sections {
		p := other.common()
		if p.fresh && p.status.Phase == source.Ready {
			p.status.At = now
		}
		p.fresh = false
	}
	s.recent.lost()
	s.away = &beforeLoss{leader: s.Raft.cluster.LeaderAddr, commit: s.Raft.cluster.Commit, sum: source.Away{From: now}}
}

// Return records that the configured agent responds again and is used instead of the other member.
func (s *Connection) Return() {
	s.interrupt()
	s.Event(source.EventSource, source.Good, s.Instead, "responds again")
	s.touch()
}

// Reconnected publishes the changes since the connection was lost, after the visible sections have
// been read again. While no leader is known it does nothing and returns false, unless final is set.
func (s *Connection) Reconnected(final bool) (done bool) {
	if s.away == nil {
		return true
	}
	r := s.Raft
	led := r.fresh && r.cluster.LeaderAddr != "" && (r.cluster.Commit > 0 || s.away.commit == 0)
	if !final && !led {
		return false
	}
	sum := s.away.sum
	slices.Sort(sum.ServicesCritical)
	slices.Sort(sum.ServicesRecovered)
	s.away = nil
	s.Away = &sum
	s.touch()
	if sum.News() {
		s.Event(source.EventSource, source.Info, "while away", sum.Text())
	}
	return true
}

// ForgetAway deletes the summary of changes.
func (s *Connection) ForgetAway() {
	if s.Away != nil {
		s.Away = nil
		s.touch()
	}
}

// timed updates the round-trip time and the clock's difference from a response.
func (s *Connection) timed(got api.ResponseMeta) {
	s.RTT = got.Latency
	if !got.Date.IsZero() {
		// The time in the header is truncated to seconds, so half a second is the best estimate.
		skew := got.Date.Add(500 * time.Millisecond).Sub(s.now().Add(-got.Latency / 2))
		if s.Skew = skew.Truncate(time.Second); skew > -time.Second && skew < time.Second {
			s.Skew = 0
		}
	}
}
