package model

import (
	"context"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// catalogReaders returns the reader of services, nodes and problems for agents without a change stream. One reader
// serves all visible sections, because they use the same responses.
func (m *Model) catalogReaders(a *poll.Agent, in source.Interest) []readLoop {
	in.Sections &= source.SectionServices | source.SectionNodes | source.SectionProblems
	if in.Sections == 0 || a.Streaming {
		return nil
	}
	return []readLoop{{fmt.Sprintf("catalog/%d", in.Sections), func(ctx context.Context) { m.watchCatalog(ctx, a, in.Sections) }}}
}

// catalogResponses holds the responses from which the service and node lists are computed if the agent provides no
// summaries. It is guarded by the watcher's lock.
type catalogResponses struct {
	catalogLists
	sections source.Section
	received [5]bool
	stale    bool
}

// allChecksInterval is the interval between reads of all checks, which are needed to count instances. The critical and
// warning lists report failing checks immediately.
const allChecksInterval = 5 * time.Second

// watchCatalog watches the services, nodes and failing checks with blocking queries.
func (m *Model) watchCatalog(ctx context.Context, a *poll.Agent, sections source.Section) {
	responses := &catalogResponses{sections: sections}
	fail := failSectionsFunc(responses.affectedSections(m)...)
	note := func(i int, stale bool) {
		responses.received[i], responses.stale = true, stale
		responses.updateModelRows(m)
	}
	states := func(i int, state string, minInterval time.Duration, into *[]*tuiapi.Check) {
		a.Spawn(func() {
			poll.Watch(ctx, a, "/v1/health/state/"+state, nil, minInterval, fail, func(all []*tuiapi.Check, stale bool) {
				*into = all
				note(i, stale)
			})
		})
	}
	states(3, api.Critical, poll.MinWatchInterval, &responses.Critical)
	states(4, api.Warning, poll.MinWatchInterval, &responses.Warning)
	if !responses.hasSection(source.SectionServices | source.SectionNodes) {
		return
	}
	states(2, "any", allChecksInterval, &responses.All)
	a.Spawn(func() {
		poll.Watch(ctx, a, "/v1/catalog/services", nil, poll.MinWatchInterval, fail, func(names map[string][]string, stale bool) {
			responses.Names = names
			note(0, stale)
		})
	})
	a.Spawn(func() {
		poll.Watch(ctx, a, "/v1/catalog/nodes", nil, poll.MinWatchInterval, fail, func(nodes []*tuiapi.Node, stale bool) {
			responses.Nodes = nodes
			note(1, stale)
		})
	})
}

func (c *catalogResponses) hasSection(s source.Section) bool { return c.sections&s != 0 }

// affectedSections returns the sections that a failed request affects.
func (c *catalogResponses) affectedSections(m *Model) []*sectionBase {
	var out []*sectionBase
	if c.hasSection(source.SectionServices) {
		out = append(out, &m.services.sectionBase)
	}
	if c.hasSection(source.SectionNodes) {
		out = append(out, &m.nodes.sectionBase)
	}
	if c.hasSection(source.SectionProblems) {
		out = append(out, &m.problems.sectionBase)
	}
	return out
}

// updateModelRows recomputes the rows and stores them in the model.
func (c *catalogResponses) updateModelRows(m *Model) {
	if c.hasSection(source.SectionProblems) && c.received[3] && c.received[4] {
		m.problems.set(c.FailingCheckRows(), c.stale)
	}
	if c.hasSection(source.SectionServices) && c.received[0] && c.received[2] && c.received[3] && c.received[4] {
		rows := c.ServiceRows()
		for i, r := range rows {
			if old := m.services.rows.Get(r.Name); old != nil && sameService(old, r) {
				rows[i] = old
			}
		}
		m.services.set(rows, c.stale)
	}
	if c.hasSection(source.SectionNodes) && c.received[1] && c.received[2] && c.received[3] && c.received[4] {
		rows := c.NodeRows()
		for i, r := range rows {
			if old := m.nodes.rows.Get(r.Name); old != nil && sameNode(old, r) {
				rows[i] = old
			}
		}
		m.nodes.set(rows, c.stale)
	}
}
