package model

import (
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// services is the section for the services of the catalog.
type services struct {
	part
	rows    ordered.List[source.Service]
	changes *undolog.Kind  // changes of rows
	health  map[string]int // number of services by hclfile.Service.Health
	down    []string       // services without a healthy instance
	shared  bool           // a State contains down, so it must not be modified
}

func newServices(m *Model) section {
	s := &services{part: part{Model: m, confirmed: true}, health: map[string]int{}}
	s.rows.Key = serviceName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Services.Status },
		Empty:  func(st *source.State) { st.Services.Rows = nil },
	}
	s.changes = undolog.Record(&m.undoLog, m.now, &s.rows, undolog.Rows[source.Service]{In: func(st *source.State) *[]*source.Service { return &st.Services.Rows }, Same: sameService})
	m.services = s
	return s
}

func serviceName(r *source.Service) string { return r.Name }

func (s *services) want(in source.Interest) { s.setVisible(in.Sections&source.SectionServices != 0) }

func (s *services) topics(in source.Interest) []Topic {
	if in.Sections&source.SectionServices == 0 {
		return nil
	}
	return []Topic{{"services", func() Receiver {
		return &listReceiver[source.Service]{read: api.DecodeService, key: serviceName, all: func(rows []*source.Service) { s.set(rows, false) }, one: s.put, removed: s.remove}
	}, s.fail}}
}

func (s *services) readers(a *poll.Agent, in source.Interest) []reader { return s.catalog(a, in) }

func (s *services) build(st, _ *source.State) {
	s.shared = true
	st.Services = source.Services{Status: s.status, Rows: s.rows.View(),
		Passing: s.health[source.Passing], Warning: s.health[source.Warning], Critical: s.health[source.Critical], Maintenance: s.health[source.MaintenanceState], Down: s.down}
}

func (s *services) finish(st *source.State) {
	all := &st.Services
	all.Passing, all.Warning, all.Critical, all.Maintenance, all.Down = 0, 0, 0, 0, nil
	for _, r := range all.Rows {
		if r.Down() {
			all.Down = append(all.Down, r.Name)
		}
		switch r.Health() {
		case source.Passing:
			all.Passing++
		case source.Warning:
			all.Warning++
		case source.Critical:
			all.Critical++
		case source.MaintenanceState:
			all.Maintenance++
		}
	}
}

func (s *services) set(rows []*source.Service, stale bool) {
	first := s.ready(stale)
	s.rows.Replace(rows, func(old, now *source.Service) { s.changed(old, now, first) })
}

func (s *services) put(r *source.Service) {
	s.changed(s.rows.Get(r.Name), r, false)
	s.rows.Put(r)
	s.touch()
}

// setWorst replaces a row by one with another worst check, because published rows are not modified.
func (s *services) setWorst(r *source.Service, c *source.Check) {
	if r.Worst == c {
		return
	}
	now := *r
	now.Worst = c
	s.rows.Put(&now)
	s.touch()
}

func (s *services) remove(name string) {
	if old := s.rows.Remove(name); old != nil {
		s.changed(old, nil, false)
		s.touch()
	}
}

// changed updates the totals, and reports added and removed instances. Changes of health are reported by the
// section of the failing checks, which also has the reason.
func (s *services) changed(old, now *source.Service, first bool) {
	if old != nil {
		s.health[old.Health()]--
	}
	if now != nil {
		if now != old {
			now.Worst = s.failing.WorstForService(now)
		}
		s.health[now.Health()]++
	}
	s.updateDown(old, now)
	if first {
		s.whileAway(old, now)
		return
	}
	switch {
	case old == nil:
		s.Event(source.EventService, source.Good, now.Name, "is new")
	case now == nil:
		s.Event(source.EventService, source.Warn, old.Name, "has no instances any more")
	case old.Instances != now.Instances && old.Counted:
		s.Event(source.EventService, source.Info, now.Name, fmt.Sprintf("has %d instances, had %d", now.Instances, old.Instances))
	}
}

// updateDown updates the names of services without a healthy instance.
func (s *services) updateDown(old, now *source.Service) {
	was, is := old != nil && old.Down(), now != nil && now.Down()
	if was == is {
		return
	}
	if s.shared {
		s.down, s.shared = slices.Clone(s.down), false
	}
	if is {
		i, _ := slices.BinarySearch(s.down, now.Name)
		s.down = slices.Insert(s.down, i, now.Name)
	} else if i, ok := slices.BinarySearch(s.down, old.Name); ok {
		s.down = slices.Delete(s.down, i, i+1)
	}
}

// whileAway adds a change to the summary of changes during a lost connection, if the services were
// known before.
func (s *services) whileAway(old, now *source.Service) {
	if s.away == nil || s.status.At.IsZero() {
		return
	}
	sum := &s.away.sum
	switch {
	case old == nil:
		sum.ServicesNew++
		if now.Critical > 0 {
			sum.ServicesCritical = append(sum.ServicesCritical, now.Name)
		}
	case now == nil:
		sum.ServicesGone++
	case old.Critical == 0 && now.Critical > 0:
		sum.ServicesCritical = append(sum.ServicesCritical, now.Name)
	case old.Critical > 0 && now.Critical == 0:
		sum.ServicesRecovered = append(sum.ServicesRecovered, now.Name)
	}
}
