// Package failing finds the worst failing check of each service and node while checks change.
package failing

import (
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Checks contains the failing checks of each service and node, the worst first, without those for
// maintenance mode. It is not safe for concurrent use.
type Checks struct {
	groups map[Group]*ordered.Ranking[source.Check]
	// Changed are the groups whose worst check has changed, and the OnNode groups with any change. The caller clears it.
	Changed map[Group]bool
}

// Group identifies the checks of a service or node.
type Group struct {
	Kind Kind
	Name string
}

// Kind is the kind of a Group.
type Kind uint8

// The kinds of groups.
const (
	OfService Kind = iota // the checks of the instances of a service
	OnNode                // all checks on a node
	OfNode                // the checks of a node itself
)

// New returns an empty set.
func New() *Checks {
	return &Checks{groups: map[Group]*ordered.Ranking[source.Check]{}, Changed: map[Group]bool{}}
}

// groupsOf returns the groups of a check. One for maintenance mode has none.
func groupsOf(c *source.Check) []Group {
	switch {
	case c == nil || c.Status == source.MaintenanceState || c.Status == source.Passing:
		return nil
	case c.ServiceID == "":
		return []Group{{OfNode, c.Node}, {OnNode, c.Node}}
	default:
		return []Group{{OfService, c.ServiceName}, {OnNode, c.Node}}
	}
}

// Move removes old and adds now; either may be nil.
func (f *Checks) Move(old, now *source.Check) {
	for _, g := range groupsOf(old) {
		f.update(g, old, nil)
	}
	for _, g := range groupsOf(now) {
		f.update(g, nil, now)
	}
}

func (f *Checks) update(g Group, old, now *source.Check) {
	before := f.Worst(g)
	rows := f.groups[g]
	if rows == nil {
		rows = &ordered.Ranking[source.Check]{Order: source.WorseProblem}
		f.groups[g] = rows
	}
	rows.Move(old, now)
	after := rows.First()
	if after == nil {
		delete(f.groups, g)
	}
	if after != before || g.Kind == OnNode { // any check may change the number of failing services
		f.Changed[g] = true
	}
}

// Worst returns the worst check of a group, or nil if none fails.
func (f *Checks) Worst(g Group) *source.Check {
	if rows := f.groups[g]; rows != nil {
		return rows.First()
	}
	return nil
}

// OfNode returns the failures on a node.
func (f *Checks) OfNode(name string) source.NodeFailures {
	if rows := f.groups[Group{OnNode, name}]; rows != nil {
		return source.FailuresOf(rows.View())
	}
	return source.NodeFailures{}
}

// OfService returns the worst check of the instances of a service, or nil.
func (f *Checks) OfService(r *source.Service) *source.Check {
	own := f.Worst(Group{OfService, r.Name})
	if r.FailingNode == "" {
		return own
	}
	return worse(own, f.Worst(Group{OfNode, r.FailingNode}))
}

// worse returns the worse one of two checks, which may be nil.
func worse(a, b *source.Check) *source.Check {
	if a == nil || b != nil && source.WorseProblem(b, a) < 0 {
		return b
	}
	return a
}
