package model

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// Model holds the watcher's data, from which States are built. All of it is guarded by the watcher's lock.
type Model struct {
	// Version increases with each change.
	Version uint64

	now       func() time.Time
	lastState *source.State // last result of Current
	sections  []section

	// The sections that the watcher updates directly.
	Connection *Connection
	Raft       *Raft
	// The sections that other sections use.
	members   *membersSection
	services  *servicesSection
	instances *instancesSection
	nodes     *nodesSection
	node      *nodeDetailSection
	problems  *problemsSection
	recent    *eventsSection
	gaps      *gapsSection

	failing   *failingChecks
	histories map[string]*source.History // histories of checks, by checkKey
	outage    *outageState               // nil while the agent is connected
	undoLog   undolog.Log
}

// outageState holds the state at the time of a disconnect, and the changes since.
type outageState struct {
	leader  string
	commit  uint64
	summary source.OutageSummary
}

// New returns an empty model. now returns the time of changes.
func New(now func() time.Time) *Model {
	m := &Model{now: now, histories: map[string]*source.History{}, failing: newFailingChecks()}
	m.sections = newSections(m)
	var recorded []*undolog.Section
	for _, s := range m.sections {
		c := s.base()
		c.recordedStatus = c.status
		if c.recorded != nil {
			recorded = append(recorded, c.recorded)
		}
	}
	m.undoLog.Start(now(), recorded, func(st *source.State) {
		for _, s := range m.sections {
			s.finishHistoricalState(st)
		}
	})
	return m
}

// Recording returns the recording up to the current state.
func (m *Model) Recording(now time.Time) *undolog.Recording {
	return m.undoLog.Recording(m.Current(), now)
}

// WithAlwaysWatched adds the lists that are read whichever page is open, so that events and history are complete.
// Without a change stream it adds only the failing checks, because the other lists would be reread every few seconds.
func (m *Model) WithAlwaysWatched(in source.Interest) source.Interest {
	in.Sections |= source.SectionProblems
	if m.Connection.Transport != source.LongPoll {
		in.Sections |= source.SectionServices | source.SectionNodes
	}
	return in
}

// SetInterest tells the sections what is visible.
func (m *Model) SetInterest(in source.Interest) {
	for _, s := range m.sections {
		s.applyInterest(in)
	}
}

// appendCheckHistory appends c's status to its history and sets c.History. isTransition means that c previously had
// another status or did not exist.
func (m *Model) appendCheckHistory(c *source.Check, isTransition bool) {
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
	next := &source.History{Index: c.Index, Complete: isTransition}
	if h != nil {
		next.Flaps, next.Complete = h.Flaps, h.Complete
		next.Entries = append(make([]source.HistoryEntry, 0, len(h.Entries)+1), h.Entries...)
		if h.Entries[len(h.Entries)-1].Status != c.Status {
			next.Flaps++
		}
	}
	next.Entries = append(next.Entries, source.HistoryEntry{At: m.now(), Status: c.Status, Output: c.Output})
	next.Trim()
	m.histories[key], c.History = next, next
}

func (m *Model) appendCheckHistories(checks []*source.Check, isTransition bool) {
	for _, c := range checks {
		m.appendCheckHistory(c, isTransition)
	}
}

// maxHistories is the maximum number of checks with a history, except that visible ones always have
// one.
const maxHistories = 20_000

// pruneCheckHistories drops the histories of checks that are not visible, if there are too many.
func (m *Model) pruneCheckHistories() {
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

// Current returns the current State. Sections reuse unchanged data from the previous one.
func (m *Model) Current() *source.State {
	m.applyCheckChangesToRows()
	if m.lastState != nil && m.lastState.Version == m.Version {
		return m.lastState
	}
	st := &source.State{Version: m.Version}
	for _, s := range m.sections {
		s.buildState(st, m.lastState)
	}
	m.lastState = st
	return st
}
