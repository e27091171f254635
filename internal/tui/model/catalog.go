package model

import (
	"context"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/summary"
)

// catalog returns the reader of services, nodes and problems for agents without a change stream.
// One reader serves all visible ones, because they use the same responses.
func (m *Model) catalog(a *poll.Agent, in source.Interest) []reader {
	in.Sections &= source.SectionServices | source.SectionNodes | source.SectionProblems
	if in.Sections == 0 || a.Streaming {
		return nil
	}
	return []reader{{fmt.Sprintf("catalog/%d", in.Sections), func(ctx context.Context) { m.readCatalog(ctx, a, in.Sections) }}}
}

// catalogView contains the responses from which the lists of services and nodes are calculated if
// the agent provides no summaries. It is guarded by the watcher's lock.
type catalogView struct {
	summary.CatalogLists
	sections source.Section
	have     [5]bool
	stale    bool
}

// countPause is the pause between reads of all checks, which are needed to count instances. Failing
// checks are reported immediately by the two short lists.
const countPause = 5 * time.Second

// readCatalog reads the lists of services and nodes, and the failing checks, with blocking queries.
func (m *Model) readCatalog(ctx context.Context, a *poll.Agent, sections source.Section) {
	view := &catalogView{sections: sections}
	fail := notes(view.parts(m)...)
	note := func(i int, stale bool) {
		view.have[i], view.stale = true, stale
		view.publish(m)
	}
	states := func(i int, state string, least time.Duration, into *[]*api.Check) {
		a.Spawn(func() {
			poll.Watch(ctx, a, "/v1/health/state/"+state, nil, least, fail, func(all []*api.Check, stale bool) {
				*into = all
				note(i, stale)
			})
		})
	}
	states(3, source.Critical, poll.MinWatchInterval, &view.Critical)
	states(4, source.Warning, poll.MinWatchInterval, &view.Warning)
	if !view.has(source.SectionServices | source.SectionNodes) {
		return
	}
	states(2, "any", countPause, &view.All)
	a.Spawn(func() {
		poll.Watch(ctx, a, "/v1/catalog/services", nil, poll.MinWatchInterval, fail, func(names map[string][]string, stale bool) {
			view.Names = names
			note(0, stale)
		})
	})
	a.Spawn(func() {
		poll.Watch(ctx, a, "/v1/catalog/nodes", nil, poll.MinWatchInterval, fail, func(nodes []*api.Node, stale bool) {
			view.Nodes = nodes
			note(1, stale)
		})
	})
}

func (c *catalogView) has(s source.Section) bool { return c.sections&s != 0 }

// parts returns the sections that are affected by a failed request.
func (c *catalogView) parts(m *Model) []*part {
	var out []*part
	if c.has(source.SectionServices) {
		out = append(out, &m.services.part)
	}
	if c.has(source.SectionNodes) {
		out = append(out, &m.nodes.part)
	}
	if c.has(source.SectionProblems) {
		out = append(out, &m.problems.part)
	}
	return out
}

// publish calculates the rows.
func (c *catalogView) publish(m *Model) {
	if c.has(source.SectionProblems) && c.have[3] && c.have[4] {
		m.problems.set(c.FailingCheckRows(), c.stale)
	}
	if c.has(source.SectionServices) && c.have[0] && c.have[2] && c.have[3] && c.have[4] {
		rows := c.ServiceRows()
		for i, r := range rows {
			if old := m.services.rows.Get(r.Name); old != nil && sameService(old, r) {
				rows[i] = old
			}
		}
		m.services.set(rows, c.stale)
	}
	if c.has(source.SectionNodes) && c.have[1] && c.have[2] && c.have[3] && c.have[4] {
		rows := c.NodeRows()
		for i, r := range rows {
			if old := m.nodes.rows.Get(r.Name); old != nil && sameNode(old, r) {
				rows[i] = old
			}
		}
		m.nodes.set(rows, c.stale)
	}
}
