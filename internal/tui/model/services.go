package model

import (
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// servicesSection is the section for the services of the catalog.
type servicesSection struct {
	sectionBase
	rows    ordered.List[source.Service]
	changes *undolog.Kind  // changes of rows
	health  map[string]int // number of services by source.Service.Health
	down    []string       // services without a healthy instance
	shared  bool           // a State contains down, so it must not be modified
}

func newServicesSection(m *Model) section {
	s := &servicesSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}, health: map[string]int{}}
	s.rows.Key = serviceName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Services.Status },
		Clear:  func(st *source.State) { st.Services.Rows = nil },
	}
	s.changes = undolog.RecordList(&m.undoLog, m.now, &s.rows, undolog.RowSpec[source.Service]{Slice: func(st *source.State) *[]*source.Service { return &st.Services.Rows }, Equal: sameService})
	m.services = s
	return s
}

func serviceName(r *source.Service) string { return r.Name }

func (s *servicesSection) applyInterest(in source.Interest) {
	s.setVisible(in.Sections&source.SectionServices != 0)
}

func (s *servicesSection) streamTopics(in source.Interest) []Topic {
	if in.Sections&source.SectionServices == 0 {
		return nil
	}
	return []Topic{{"services", func() Receiver {
		return &listReceiver[source.Service]{decode: tuiapi.DecodeService, key: serviceName, replaceAll: func(rows []*source.Service) { s.set(rows, false) }, put: s.put, remove: s.remove}
	}, s.markFailed}}
}

func (s *servicesSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	return s.catalogReaders(a, in)
}

func (s *servicesSection) buildState(st, _ *source.State) {
	s.shared = true
	st.Services = source.Services{Status: s.status, Rows: s.rows.View(),
		Passing: s.health[api.Passing], Warning: s.health[api.Warning], Critical: s.health[api.Critical], Maintenance: s.health[api.Maintenance], Down: s.down}
}

func (s *servicesSection) finishHistoricalState(st *source.State) {
	all := &st.Services
	all.Passing, all.Warning, all.Critical, all.Maintenance, all.Down = 0, 0, 0, 0, nil
	for _, r := range all.Rows {
		if r.IsDown() {
			all.Down = append(all.Down, r.Name)
		}
		switch r.Health() {
		case api.Passing:
			all.Passing++
		case api.Warning:
			all.Warning++
		case api.Critical:
			all.Critical++
		case api.Maintenance:
			all.Maintenance++
		}
	}
}

func (s *servicesSection) set(rows []*source.Service, stale bool) {
	first := s.markReady(stale)
	s.rows.Replace(rows, func(old, cur *source.Service) { s.updateTotalsAndEmitEvent(old, cur, first) })
}

func (s *servicesSection) put(r *source.Service) {
	s.updateTotalsAndEmitEvent(s.rows.Get(r.Name), r, false)
	s.rows.Put(r)
	s.markChanged()
}

// setWorstCheck replaces a row by one with another worst check, because published rows are not modified.
func (s *servicesSection) setWorstCheck(r *source.Service, c *source.Check) {
	if r.Worst == c {
		return
	}
	cur := *r
	cur.Worst = c
	s.rows.Put(&cur)
	s.markChanged()
}

func (s *servicesSection) remove(name string) {
	if old := s.rows.Remove(name); old != nil {
		s.updateTotalsAndEmitEvent(old, nil, false)
		s.markChanged()
	}
}

// updateTotalsAndEmitEvent updates the totals and reports added and removed instances. Health changes are reported by
// problemsSection, which also knows the reason.
func (s *servicesSection) updateTotalsAndEmitEvent(old, cur *source.Service, initialLoad bool) {
	if old != nil {
		s.health[old.Health()]--
	}
	if cur != nil {
		if cur != old {
			cur.Worst = s.failing.WorstForService(cur)
		}
		s.health[cur.Health()]++
	}
	s.updateDownServices(old, cur)
	if initialLoad {
		s.addToOutageSummary(old, cur)
		return
	}
	switch {
	case old == nil:
		s.AddEvent(source.EventService, source.Good, cur.Name, "was registered")
	case cur == nil:
		s.AddEvent(source.EventService, source.Warn, old.Name, "has no instances left")
	case old.Instances != cur.Instances && old.Counted:
		s.AddEvent(source.EventService, source.Info, cur.Name, fmt.Sprintf("instance count is now %d (was %d)", cur.Instances, old.Instances))
	}
}

// updateDownServices updates the names of services without a healthy instance.
func (s *servicesSection) updateDownServices(old, cur *source.Service) {
	was, is := old != nil && old.IsDown(), cur != nil && cur.IsDown()
	if was == is {
		return
	}
	if s.shared {
		s.down, s.shared = slices.Clone(s.down), false
	}
	if is {
		i, _ := slices.BinarySearch(s.down, cur.Name)
		s.down = slices.Insert(s.down, i, cur.Name)
	} else if i, ok := slices.BinarySearch(s.down, old.Name); ok {
		s.down = slices.Delete(s.down, i, i+1)
	}
}

// addToOutageSummary adds a change to the outage summary, if the services were known before the outage.
func (s *servicesSection) addToOutageSummary(old, cur *source.Service) {
	if s.outage == nil || s.status.At.IsZero() {
		return
	}
	summary := &s.outage.summary
	switch {
	case old == nil:
		summary.ServicesNew++
		if cur.Critical > 0 {
			summary.ServicesCritical = append(summary.ServicesCritical, cur.Name)
		}
	case cur == nil:
		summary.ServicesGone++
	case old.Critical == 0 && cur.Critical > 0:
		summary.ServicesCritical = append(summary.ServicesCritical, cur.Name)
	case old.Critical > 0 && cur.Critical == 0:
		summary.ServicesRecovered = append(summary.ServicesRecovered, cur.Name)
	}
}
