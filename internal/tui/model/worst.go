package model

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// applyCheckChangesToRows updates the service and node rows after failing checks have changed. It is called once per State,
// so that even with a thousand changes per second a row is copied only as often as it is displayed.
func (m *Model) applyCheckChangesToRows() {
	f := m.failing
	if len(f.Changed) == 0 {
		return
	}
	nodes := false
	for g := range f.Changed {
		switch g.Kind {
		case groupServiceChecks:
			if r := m.services.rows.Get(g.Name); r != nil {
				m.services.setWorstCheck(r, f.WorstForService(r))
			}
		case groupAllNodeChecks:
			if r := m.nodes.rows.Get(g.Name); r != nil {
				m.nodes.setFailures(r, f.FailuresForNode(g.Name))
			}
		case groupOwnNodeChecks:
			nodes = true
		}
	}
	if nodes {
		for _, r := range m.services.rows.View() {
			if r.FailingNode != "" && f.Changed[checkGroup{Kind: groupOwnNodeChecks, Name: r.FailingNode}] {
				m.services.setWorstCheck(r, f.WorstForService(r))
			}
		}
	}
	clear(f.Changed)
}

// fillWorstChecks sets the worst checks in a historical state, whose rows may refer to newer checks.
func fillWorstChecks(st *source.State) {
	f := newFailingChecks()
	for _, c := range st.Problems.Rows {
		f.Replace(nil, c)
	}
	st.Services.Rows = slices.Clone(st.Services.Rows)
	for i, r := range st.Services.Rows {
		if c := f.WorstForService(r); c != r.Worst {
			was := *r
			was.Worst = c
			st.Services.Rows[i] = &was
		}
	}
	st.Nodes.Rows = slices.Clone(st.Nodes.Rows)
	for i, r := range st.Nodes.Rows {
		if failures := f.FailuresForNode(r.Name); failures != r.NodeFailures {
			was := *r
			was.NodeFailures = failures
			st.Nodes.Rows[i] = &was
		}
	}
}
