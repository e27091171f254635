package usage

import (
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/api"
)

const (
	// maxNameBytes is the length at which the names in a key are cut off.
	maxNameBytes = 128
	// maxPending is the number of distinct keys at which a Meter adds them to its summary.
	maxPending = 1024
	// maxReportRows is the number of rows per grouping in a report.
	maxReportRows = 128
)

// Meter counts the requests that one agent answers. The zero value is ready to use. It is safe for concurrent use.
type Meter struct {
	mu sync.Mutex
	// pending has the recent counts by caller and route, so that a request costs one lookup instead of five.
	pending map[api.UsageKey]*api.Usage
	summary summary
}

// Count adds u to the groups of k, whose Token is a secret. It does not keep k's strings, and allocates only for names
// that it has not seen recently.
func (m *Meter) Count(k api.UsageKey, u api.Usage) {
	k = mapNames(k, truncateName)
	m.mu.Lock()
	defer m.mu.Unlock()
	// There can be as many keys and services as requests, so they bypass pending.
	if k.KeyPrefix != "" {
		m.summary.tables[keyTable].add(api.TopRow{UsageKey: api.UsageKey{KeyPrefix: k.KeyPrefix}, Usage: u})
	}
	if k.Service != "" {
		m.summary.tables[serviceTable].add(api.TopRow{UsageKey: api.UsageKey{Service: k.Service}, Usage: u})
	}
	k.KeyPrefix, k.Service = "", ""
	counts := m.pending[k]
	if counts == nil {
		if m.pending == nil {
			m.pending = map[api.UsageKey]*api.Usage{}
		}
		if len(m.pending) == maxPending {
			m.flushLocked()
		}
		counts = new(api.Usage)
		m.pending[mapNames(k, strings.Clone)] = counts
	}
	counts.Add(u)
}

func truncateName(name string) string { return name[:min(len(name), maxNameBytes)] }

func mapNames(k api.UsageKey, f func(string) string) api.UsageKey {
	return api.UsageKey{
		Token:     f(k.Token),
		Node:      f(k.Node),
		Address:   f(k.Address),
		Route:     f(k.Route),
		KeyPrefix: f(k.KeyPrefix),
		Service:   f(k.Service),
	}
}

func (m *Meter) flushLocked() {
	for k, u := range m.pending {
		m.summary.total.Add(*u)
		for i := range groupings {
			m.summary.addToTable(i, api.TopRow{UsageKey: k, Usage: *u})
		}
	}
	clear(m.pending)
}

// report is what a Meter has counted during one period. Its tokens are secrets.
type report struct {
	Total api.Usage
	Rows  map[string][]api.TopRow // by grouping
}

// takeReport returns and resets the counts if their load is at least minLoad, and not zero. Otherwise it returns nil.
func (m *Meter) takeReport(minLoad float64) *report {
	m.mu.Lock()
	m.flushLocked()
	s := m.summary
	due := s.total != api.Usage{} && s.total.Load() >= minLoad
	if due {
		m.summary = summary{}
	}
	m.mu.Unlock()
	if !due {
		return nil
	}
	r := &report{Total: s.total, Rows: map[string][]api.TopRow{}}
	for i, by := range api.TopGroupings {
		r.Rows[by] = heaviest(s.tables[i].list(), "load", maxReportRows)
	}
	return r
}
