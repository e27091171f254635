package model

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/failing"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// Model is the data of the watcher, from which States are created. All of it is guarded by the
// watcher's lock.
type Model struct {
	// Version increases with each change.
	Version uint64

	now      func() time.Time
	built    *source.State // last result of Current
	sections []section

	// The sections that the watcher updates directly.
	Connection *Connection
	Raft       *Raft
	// The sections that other sections use.
	members   *members
	services  *services
	instances *instances
	nodes     *nodes
	node      *nodeDetail
	problems  *problems
	recent    *events
	gaps      *gaps

	failing   *failing.FailingChecks
	histories map[string]*source.History // histories of checks, by checkKey
	away      *beforeLoss                // nil while the agent is connected
	undoLog   undolog.Log
}

// beforeLoss is the state when the connection was lost.
type beforeLoss struct {
	leader string
	commit uint64
	sum    source.Away
}

// New returns an empty model. now returns the time of changes.
func New(now func() time.Time) *Model {
	m := &Model{now: now, histories: map[string]*source.History{}, failing: failing.NewFailingChecks()}
	m.sections = newSections(m)
	var recorded []*undolog.Section
	for _, s := range m.sections {
		c := s.common()
		c.recordedStatus = c.status
		if c.recorded != nil {
			recorded = append(recorded, c.recorded)
		}
	}
	m.undoLog.Begin(now(), recorded, func(st *source.State) {
		for _, s := range m.sections {
			s.finish(st)
		}
	})
	return m
}

// Recording returns the recording up to the current state.
func (m *Model) Recording(now time.Time) *undolog.Recording {
	return m.undoLog.Recording(m.Current(), now)
}

// WithFollowed adds the lists that are read whichever page is open, so that the events and earlier
// states are complete. Without a change stream these are only the failing checks, because the other
// lists would be read again every few seconds.
func (m *Model) WithFollowed(in source.Interest) source.Interest {
	in.Sections |= source.SectionProblems
	if m.Connection.Transport != source.LongPoll {
		in.Sections |= source.SectionServices | source.SectionNodes
	}
	return in
}

// Wants prepares the sections for an interest.
func (m *Model) Wants(in source.Interest) {
	for _, s := range m.sections {
		s.want(in)
	}
}

// observe adds the state of c to its history, and sets the history of c. changed means that c had
// another state before, or did not exist.
func (m *Model) observe(c *source.Check, changed bool) {
	key := checkKey(c)
	h := m.histories[key]
	if h != nil {
		last := h.Entries[len(h.Entries)-1]
		// Sections are read at different times, so one may contain an older row than another.
		if last.Status == c.Status && last.Output == c.Output || c.Index < h.Index {
			c.History = h
			return
		}
	}
	next := &source.History{Index: c.Index, Complete: changed}
	if h != nil {
		next.Flaps, next.Complete = h.Flaps, h.Complete
		next.Entries = append(make([]source.HistoryEntry, 0, len(h.Entries)+1), h.Entries...)
		if h.Entries[len(h.Entries)-1].Status != c.Status {
			next.Flaps++
		}
	}
	next.Entries = append(next.Entries, source.HistoryEntry{At: m.now(), Status: c.Status, Output: c.Output})
	next.Shorten()
	m.histories[key], c.History = next, next
}

// observeAll adds the states of checks to their histories.
func (m *Model) observeAll(checks []*source.Check, changed bool) {
	for _, c := range checks {
		m.observe(c, changed)
	}
}

// maxHistories is the maximum number of checks with a history, except that visible ones always have
// one.
const maxHistories = 20_000

// forgetHistories removes histories of checks that are not visible if there are too many.
func (m *Model) forgetHistories() {
	if len(m.histories) <= maxHistories {
		return
	}
	kept := map[string]*source.History{}
	keep := func(checks []*source.Check) {
		for _, c := range checks {
			kept[checkKey(c)] = c.History
		}
	}
	keep(m.problems.rows.Rows)
	keep(m.node.checks.Rows)
	for _, i := range m.instances.rows.Rows {
		keep(i.Checks)
	}
	m.histories = kept
}

// Current returns the current State. Sections reuse unchanged data of the last one.
func (m *Model) Current() *source.State {
	m.updateWorst()
	if m.built != nil && m.built.Version == m.Version {
		return m.built
	}
	st := &source.State{Version: m.Version}
	for _, s := range m.sections {
		s.build(st, m.built)
	}
	m.built = st
	return st
}
