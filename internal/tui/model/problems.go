package model

import (
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// problems is the section for checks that are not passing.
type problems struct {
	part
	rows    ordered.List[source.Check]
	changes *undolog.Kind                 // changes of rows
	worst   ordered.Ranking[source.Check] // rows in their displayed order
	over    source.Problems               // only its Recovered
}

func newProblems(m *Model) section {
	s := &problems{part: part{Model: m, confirmed: true}}
	s.rows.Key = checkKey
	s.worst.Order = source.WorseProblem
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Problems.Status },
		Empty:  func(st *source.State) { st.Problems.Rows = nil },
	}
	s.changes = undolog.Record(&m.undoLog, m.now, &s.rows, undolog.Rows[source.Check]{In: func(st *source.State) *[]*source.Check { return &st.Problems.Rows }, Same: sameCheck, Shown: source.WorseProblem})
	m.problems = s
	return s
}

func checkKey(c *source.Check) string { return c.Key() }

func (s *problems) want(in source.Interest) { s.setVisible(in.Sections&source.SectionProblems != 0) }

func (s *problems) topics(in source.Interest) []Topic {
	if in.Sections&source.SectionProblems == 0 {
		return nil
	}
	return []Topic{{"checks:failing", func() Receiver {
		return &listReceiver[source.Check]{read: api.DecodeCheck, key: checkKey, all: func(rows []*source.Check) { s.set(rows, false) }, one: s.put, removed: s.remove}
	}, s.fail}}
}

func (s *problems) readers(a *poll.Agent, in source.Interest) []reader { return s.catalog(a, in) }

func (s *problems) build(st, _ *source.State) {
	st.Problems = source.Problems{Status: s.status, Rows: s.worst.View(), Recovered: s.over.Recovered}
}

func (s *problems) finish(st *source.State) {
	st.Problems.Recovered = nil
	addWorst(st)
	st.JudgeServices()
}

func (s *problems) set(rows []*source.Check, stale bool) {
	first := s.ready(stale)
	s.observeAll(rows, !first)
	s.rows.Replace(rows, func(old, now *source.Check) {
		s.failing.Replace(old, now)
		s.changed(old, now, first)
	})
	s.worst.Replace(s.rows.Rows)
	s.forgetHistories()
}

func (s *problems) put(r *source.Check) {
	s.observe(r, true)
	s.changed(s.rows.Get(checkKey(r)), r, false)
	old := s.rows.Put(r)
	s.worst.Update(old, r)
	s.failing.Replace(old, r)
	s.touch()
}

func (s *problems) remove(key string) {
	if old := s.rows.Remove(key); old != nil {
		s.changed(old, nil, false)
		s.worst.Update(old, nil)
		s.failing.Replace(old, nil)
		s.touch()
	}
}

func (s *problems) changed(old, now *source.Check, first bool) {
	if first {
		return
	}
	switch {
	case now == nil:
		// The check is passing now or was deleted. If another section has already reported its new
		// state, the history contains it.
		over := *old
		over.Status, over.Output, over.Reason = source.Passing, "", ""
		if h := s.histories[checkKey(old)]; h == nil || h.Entries[len(h.Entries)-1].Status != source.Passing {
			s.observe(&over, true)
		} else {
			over.History = h
		}
		if old.Status != source.MaintenanceState {
			s.over.Recovered = s.over.WithRecovered(&over, s.now())
		}
		s.report(old.Describe(s.now(), true))
	case old == nil || old.Status != now.Status:
		if len(s.over.Recovered) > 0 {
			s.over.Recovered = s.over.WithRecovered(now, s.now())
		}
		s.report(now.Describe(s.now(), false))
	}
}
