package model

import (
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// failingChecks holds the failing checks of each service and node, worst first, excluding maintenance checks. It is not
// safe for concurrent use.
type failingChecks struct {
	groups map[checkGroup]*ordered.Ranking[source.Check]
	// Changed holds the groups whose worst check has changed, and the groupAllNodeChecks groups with any change. The
	// caller clears it.
	Changed map[checkGroup]bool
}

// checkGroup identifies the checks of a service or node.
type checkGroup struct {
	Kind checkGroupKind
	Name string
}

// checkGroupKind is the kind of a checkGroup.
type checkGroupKind uint8

// The kinds of groups.
const (
	groupServiceChecks checkGroupKind = iota // the checks of a service's instances
	groupAllNodeChecks                       // all checks on a node
	groupOwnNodeChecks                       // node-level checks only
)

// newFailingChecks returns an empty set.
func newFailingChecks() *failingChecks {
	return &failingChecks{groups: map[checkGroup]*ordered.Ranking[source.Check]{}, Changed: map[checkGroup]bool{}}
}

// groupsForCheck returns the groups that a check belongs to. Maintenance checks belong to none.
func groupsForCheck(c *source.Check) []checkGroup {
	switch {
	case c == nil || c.Status == api.Maintenance || c.Status == api.Passing:
		return nil
	case c.ServiceID == "":
		return []checkGroup{{groupOwnNodeChecks, c.Node}, {groupAllNodeChecks, c.Node}}
	default:
		return []checkGroup{{groupServiceChecks, c.ServiceName}, {groupAllNodeChecks, c.Node}}
	}
}

// Replace removes old and adds cur; either may be nil.
func (f *failingChecks) Replace(old, cur *source.Check) {
	for _, g := range groupsForCheck(old) {
		f.replaceInGroup(g, old, nil)
	}
	for _, g := range groupsForCheck(cur) {
		f.replaceInGroup(g, nil, cur)
	}
}

func (f *failingChecks) replaceInGroup(g checkGroup, old, cur *source.Check) {
	before := f.WorstInGroup(g)
	rows := f.groups[g]
	if rows == nil {
		rows = &ordered.Ranking[source.Check]{Order: source.CompareProblems}
		f.groups[g] = rows
	}
	rows.Update(old, cur)
	after := rows.First()
	if after == nil {
		delete(f.groups, g)
	}
	if after != before || g.Kind == groupAllNodeChecks { // any check may change the number of failing services
		f.Changed[g] = true
	}
}

// WorstInGroup returns the worst check of a group, or nil if none fails.
func (f *failingChecks) WorstInGroup(g checkGroup) *source.Check {
	if rows := f.groups[g]; rows != nil {
		return rows.First()
	}
	return nil
}

// FailuresForNode returns the failures on a node.
func (f *failingChecks) FailuresForNode(name string) source.NodeFailures {
	if rows := f.groups[checkGroup{groupAllNodeChecks, name}]; rows != nil {
		return source.SummarizeNodeFailures(rows.View())
	}
	return source.NodeFailures{}
}

// WorstForService returns the worst check among a service's instances, or nil.
func (f *failingChecks) WorstForService(r *source.Service) *source.Check {
	worst := f.WorstInGroup(checkGroup{groupServiceChecks, r.Name})
	if r.FailingNode == "" {
		return worst
	}
	return worseOfChecks(worst, f.WorstInGroup(checkGroup{groupOwnNodeChecks, r.FailingNode}))
}

// worseOfChecks returns the worse of two checks; either may be nil.
func worseOfChecks(a, b *source.Check) *source.Check {
	if a == nil || b != nil && source.CompareProblems(b, a) < 0 {
		return b
	}
	return a
}
