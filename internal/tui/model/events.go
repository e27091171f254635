package model

import (
	"sort"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// eventsSection is the section for observed changes, which other sections report.
type eventsSection struct {
	sectionBase
	rows ordered.Ring[source.Event]
	seq  uint64
	// complete means that all events since the start of the history are known. While disconnected, they are known only
	// up to knownUntil.
	complete   bool
	knownUntil time.Time
	lastAction *pendingAction // the operator's last action, or nil
}

func newEventsSection(m *Model) section {
	s := &eventsSection{sectionBase: sectionBase{Model: m, status: source.Status{Phase: source.Loading}}}
	s.rows.Max = source.MaxEvents
	m.recent = s
	return s
}

func (s *eventsSection) buildState(st, _ *source.State) {
	st.Recent = source.Recent{Status: s.status, Events: s.rows.View()}
}

func (s *eventsSection) finishHistoricalState(st *source.State) {
	all := st.Recent.Events
	n := sort.Search(len(all), func(i int) bool { return all[i].At.After(st.AsOf) })
	st.Recent.Events = all[:n:n]
}

// markEventsMissed records that the connection was lost. Events since the last received data may be missing.
func (s *eventsSection) markEventsMissed() {
	if s.complete {
		s.complete, s.knownUntil = false, s.now().Add(-maxSilence)
	}
}

// maxSilence is the maximum time between an agent's last data and detecting that the connection is lost.
const maxSilence = 20 * time.Second

func (s *eventsSection) dropExpired(now time.Time) {
	if s.rows.DropWhile(func(e *source.Event) bool { return now.Sub(e.At) > source.EventRetention }) {
		s.markChanged()
	}
}

// AddEvent adds an event with the current time.
func (m *Model) AddEvent(kind source.EventKind, sev source.Severity, object, text string) {
	m.appendEvent(source.Event{At: m.now(), Kind: kind, Severity: sev, Object: object, Text: text})
}

// appendEvent adds an event that has just occurred.
func (m *Model) appendEvent(e source.Event) {
	s := m.recent
	if s.lastAction.claimResultingEvent(&e) {
		return
	}
	s.seq++
	e.Seq = s.seq
	s.rows.Add(e)
	s.dropExpired(e.At)
	s.status.At = e.At
	s.markChanged()
}
