package model

import (
	"sort"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// events is the section for observed changes, which other sections report.
type events struct {
	part
	rows ordered.Ring[source.Event]
	seq  uint64
	// complete means that the events since the start of the history are known. While the connection is
	// lost, they are known only until followed.
	complete bool
	followed time.Time
	own      *act // the operator's last action, or nil
}

func newEvents(m *Model) section {
	s := &events{part: part{Model: m, status: source.Status{Phase: source.Loading}}}
	s.rows.Max = source.MaxEvents
	m.recent = s
	return s
}

func (s *events) build(st, _ *source.State) {
	st.Recent = source.Recent{Status: s.status, Events: s.rows.View()}
}

func (s *events) finish(st *source.State) {
	all := st.Recent.Events
	n := sort.Search(len(all), func(i int) bool { return all[i].At.After(st.AsOf) })
	st.Recent.Events = all[:n:n]
}

// lost records that the connection was lost. Events may be missing since the last data has arrived.
func (s *events) lost() {
	if s.complete {
		s.complete, s.followed = false, s.now().Add(-maxSilence)
	}
}

// maxSilence is the maximum time between the last data of an agent and the loss of its connection.
const maxSilence = 20 * time.Second

// trim removes events that are too old.
func (s *events) trim(now time.Time) {
	if s.rows.DropWhile(func(e *source.Event) bool { return now.Sub(e.At) > source.KeepEvents }) {
		s.touch()
	}
}

// Event adds an event.
func (m *Model) Event(kind source.EventKind, sev source.Severity, object, text string) {
	m.report(source.Event{At: m.now(), Kind: kind, Severity: sev, Object: object, Text: text})
}

// report adds an event that has just occurred.
func (m *Model) report(e source.Event) {
	s := m.recent
	if s.own.causes(&e) {
		return
	}
	s.seq++
	e.Seq = s.seq
	s.rows.Add(e)
	s.trim(e.At)
	s.status.At = e.At
	s.touch()
}
