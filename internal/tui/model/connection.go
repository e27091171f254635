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
	sectionBase
	source.Connection
	recordedLink source.Link   // last recorded value of Link
	linkChanges  *undolog.Kind // changes of Link
}

func newConnectionSection(m *Model) section {
	s := &Connection{sectionBase: sectionBase{Model: m}}
	s.linkChanges = m.undoLog.NewKind(func(u *undolog.Undo, c *undolog.Change) { u.State.Connection.Link, _ = c.Old.(source.Link) })
	m.Connection = s
	return s
}

func (s *Connection) buildState(st, _ *source.State) {
	st.Connection = s.Connection
	st.Connection.Version = s.status.Version
}

func (s *Connection) finishHistoricalState(st *source.State) { st.Connection.Away = nil }

// markChanged increments the version and records any change of Link.
func (s *Connection) markChanged() {
	if s.Link != s.recordedLink {
		s.Model.undoLog.Add(undolog.Change{At: s.now(), Kind: s.linkChanges, Old: s.recordedLink}, 1)
		s.recordedLink = s.Link
	}
	s.sectionBase.markChanged()
}

// SetTransport sets how changes are received.
func (s *Connection) SetTransport(t source.Transport) {
	s.Transport = t
	s.markChanged()
}

// SetReadOnly sets the reason why writes are rejected, or "" to allow them.
func (s *Connection) SetReadOnly(reason string) {
	s.ReadOnly, s.ReadOnlyReason = reason != "", reason
	s.markChanged()
}

// RecordAttempt records an attempt to connect to an address.
func (s *Connection) RecordAttempt(address string, others []string, attempt int) {
	s.Address, s.Others = address, others
	s.Attempt, s.RetryAt = attempt, time.Time{}
	s.markChanged()
}

// RecordConnected records that the agent at address has responded. configuredAddr is the address that it is a fallback
// for, or "".
func (s *Connection) RecordConnected(address, configuredAddr string, agent source.Agent, meta api.ResponseMeta) {
	was := s.Link
	s.Address, s.Instead = address, configuredAddr
	s.Link, s.Since, s.Attempt, s.Problem, s.RetryAt = source.Connected, s.now(), 0, nil, time.Time{}
	s.Agent = agent
	s.updateRTTAndSkew(meta)
	switch {
	case configuredAddr != "":
		s.AddEvent(source.EventSource, source.Warn, s.Address, "is the fallback for "+configuredAddr)
	case was == source.Lost:
		s.AddEvent(source.EventSource, source.Good, s.Address, "is reachable again")
	}
	if s.outage != nil {
		s.outage.summary.To = s.now()
	}
	s.markChanged()
}

// RecordPing records the response to a ping.
func (s *Connection) RecordPing(meta api.ResponseMeta) {
	before := s.RTT
	s.updateRTTAndSkew(meta)
	if before == 0 || s.RTT > 2*before || s.RTT < before/2 { // smaller differences are not displayed
		s.markChanged()
	}
}

// RecordDisconnected records that the connection was lost.
func (s *Connection) RecordDisconnected(problem *source.Problem, retryAt time.Time) {
	if s.Link == source.Connected {
		s.Link, s.Since = source.Lost, s.now()
		s.beginOutage()
		s.AddEvent(source.EventSource, source.Bad, s.Address, "is unreachable: "+problem.Text)
	}
	s.Problem, s.RetryAt, s.RTT = problem, retryAt, 0
	s.markChanged()
}

// beginOutage prepares the sections for the first read on a new connection, whose differences are not reported as
// events.
func (s *Connection) beginOutage() {
	now := s.now()
	for _, other := range s.sections {
		p := other.base()
		if p.readSinceConnect && p.status.Phase == source.Ready {
			p.status.At = now
		}
		p.readSinceConnect = false
	}
	s.recent.markEventsMissed()
	s.outage = &outageState{leader: s.Raft.cluster.LeaderAddr, commit: s.Raft.cluster.Commit, summary: source.OutageSummary{From: now}}
}

// RecordFailback records that the configured agent responds again and replaces the fallback member.
func (s *Connection) RecordFailback() {
	s.beginOutage()
	s.AddEvent(source.EventSource, source.Good, s.Instead, "is reachable again")
	s.markChanged()
}

// PublishOutageSummary publishes the changes since the connection was lost, after the visible sections have been
// reread. While no leader is known it does nothing and returns false, unless final is set.
func (s *Connection) PublishOutageSummary(final bool) (done bool) {
	if s.outage == nil {
		return true
	}
	r := s.Raft
	hasLeader := r.readSinceConnect && r.cluster.LeaderAddr != "" && (r.cluster.Commit > 0 || s.outage.commit == 0)
	if !final && !hasLeader {
		return false
	}
	summary := s.outage.summary
	slices.Sort(summary.ServicesCritical)
	slices.Sort(summary.ServicesRecovered)
	s.outage = nil
	s.Away = &summary
	s.markChanged()
	if summary.IsNoteworthy() {
		s.AddEvent(source.EventSource, source.Info, "while disconnected", summary.Text())
	}
	return true
}

// ClearOutageSummary discards the outage summary.
func (s *Connection) ClearOutageSummary() {
	if s.Away != nil {
		s.Away = nil
		s.markChanged()
	}
}

// updateRTTAndSkew updates the round-trip time and clock skew from a response.
func (s *Connection) updateRTTAndSkew(meta api.ResponseMeta) {
	s.RTT = meta.Latency
	if !meta.Date.IsZero() {
		// The Date header is truncated to seconds, so adding half a second gives the best estimate.
		skew := meta.Date.Add(500 * time.Millisecond).Sub(s.now().Add(-meta.Latency / 2))
		if s.Skew = skew.Truncate(time.Second); skew > -time.Second && skew < time.Second {
			s.Skew = 0
		}
	}
}
