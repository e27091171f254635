package model

import (
	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// problemsSection is the section for checks that are not passing.
type problemsSection struct {
	sectionBase
	rows      ordered.List[source.Check]
	changes   *undolog.Kind                 // changes of rows
	worst     ordered.Ranking[source.Check] // rows in their displayed order
	recovered source.Problems               // only Recovered is used
}

func newProblemsSection(m *Model) section {
	s := &problemsSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}}
	s.rows.Key = checkKey
	s.worst.Order = source.CompareProblems
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Problems.Status },
		Clear:  func(st *source.State) { st.Problems.Rows = nil },
	}
	s.changes = undolog.RecordList(&m.undoLog, m.now, &s.rows, undolog.RowSpec[source.Check]{Slice: func(st *source.State) *[]*source.Check { return &st.Problems.Rows }, Equal: checkRowsEqual, DisplayOrder: source.CompareProblems})
	m.problems = s
	return s
}

func checkKey(c *source.Check) string { return c.Key() }

func (s *problemsSection) applyInterest(in source.Interest) {
	s.setVisible(in.Sections&source.SectionProblems != 0)
}

func (s *problemsSection) streamTopics(in source.Interest) []Topic {
	if in.Sections&source.SectionProblems == 0 {
		return nil
	}
	return []Topic{{"checks:failing", func() Receiver {
		return &listReceiver[source.Check]{decode: tuiapi.DecodeCheck, key: checkKey, replaceAll: func(rows []*source.Check) { s.set(rows, false) }, put: s.put, remove: s.remove}
	}, s.markFailed}}
}

func (s *problemsSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	return s.catalogReaders(a, in)
}

func (s *problemsSection) buildState(st, _ *source.State) {
	st.Problems = source.Problems{Status: s.status, Rows: s.worst.View(), Recovered: s.recovered.Recovered}
}

func (s *problemsSection) finishHistoricalState(st *source.State) {
	st.Problems.Recovered = nil
	fillWorstChecks(st)
	st.EvaluateServiceHealth()
}

func (s *problemsSection) set(rows []*source.Check, stale bool) {
	first := s.markReady(stale)
	s.appendCheckHistories(rows, !first)
	s.rows.Replace(rows, func(old, cur *source.Check) {
		s.failing.Replace(old, cur)
		s.recordCheckTransition(old, cur, first)
	})
	s.worst.Replace(s.rows.Rows)
	s.pruneCheckHistories()
}

func (s *problemsSection) put(r *source.Check) {
	s.appendCheckHistory(r, true)
	s.recordCheckTransition(s.rows.Get(checkKey(r)), r, false)
	old := s.rows.Put(r)
	s.worst.Update(old, r)
	s.failing.Replace(old, r)
	s.markChanged()
}

func (s *problemsSection) remove(key string) {
	if old := s.rows.Remove(key); old != nil {
		s.recordCheckTransition(old, nil, false)
		s.worst.Update(old, nil)
		s.failing.Replace(old, nil)
		s.markChanged()
	}
}

func (s *problemsSection) recordCheckTransition(old, cur *source.Check, initialLoad bool) {
	if initialLoad {
		return
	}
	switch {
	case cur == nil:
		// The check is passing now or was deleted. If another section has already reported its new
		// state, the history contains it.
		recovered := *old
		recovered.Status, recovered.Output, recovered.Reason = api.Passing, "", ""
		if h := s.histories[checkKey(old)]; h == nil || h.Entries[len(h.Entries)-1].Status != api.Passing {
			s.appendCheckHistory(&recovered, true)
		} else {
			recovered.History = h
		}
		if old.Status != api.Maintenance {
			s.recovered.Recovered = s.recovered.WithRecovered(&recovered, s.now())
		}
		s.appendEvent(old.ChangeEvent(s.now(), true))
	case old == nil || old.Status != cur.Status:
		if len(s.recovered.Recovered) > 0 {
			s.recovered.Recovered = s.recovered.WithRecovered(cur, s.now())
		}
		s.appendEvent(cur.ChangeEvent(s.now(), false))
	}
}
