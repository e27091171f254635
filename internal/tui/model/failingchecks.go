package model

import (
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// FailingChecks holds the failing checks of each service and node, worst first, excluding maintenance checks. It is not
// safe for concurrent use.
type FailingChecks struct {
	groups map[CheckGroup]*ordered.Ranking[source.Check]
	// Changed holds the groups whose worst check has changed, and the GroupAllNodeChecks groups with any change. The
	// caller clears it.
	Changed map[CheckGroup]bool
}

// CheckGroup identifies the checks of a service or node.
type CheckGroup struct {
	Kind CheckGroupKind
	Name string
}

// CheckGroupKind is the kind of a CheckGroup.
type CheckGroupKind uint8

// The kinds of groups.
const (
	GroupServiceChecks CheckGroupKind = iota // the checks of a service's instances
	GroupAllNodeChecks                       // all checks on a node
	GroupOwnNodeChecks                       // node-level checks only
)

// NewFailingChecks returns an empty set.
func NewFailingChecks() *FailingChecks {
	return &FailingChecks{groups: map[CheckGroup]*ordered.Ranking[source.Check]{}, Changed: map[CheckGroup]bool{}}
}

// groupsForCheck returns the groups that a check belongs to. Maintenance checks belong to none.
func groupsForCheck(c *source.Check) []CheckGroup {
	switch {
	case c == nil || c.Status == source.MaintenanceState || c.Status == source.Passing:
		return nil
	case c.ServiceID == "":
		return []CheckGroup{{GroupOwnNodeChecks, c.Node}, {GroupAllNodeChecks, c.Node}}
	default:
		return []CheckGroup{{GroupServiceChecks, c.ServiceName}, {GroupAllNodeChecks, c.Node}}
	}
}

// Replace removes old and adds cur; either may be nil.
func (f *FailingChecks) Replace(old, cur *source.Check) {
	for _, g := range groupsForCheck(old) {
		f.updateGroup(g, old, nil)
	}
	for _, g := range groupsForCheck(cur) {
		f.updateGroup(g, nil, cur)
	}
}

func (f *FailingChecks) updateGroup(g CheckGroup, old, cur *source.Check) {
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
	if after != before || g.Kind == GroupAllNodeChecks { // any check may change the number of failing services
		f.Changed[g] = true
	}
}

// WorstInGroup returns the worst check of a group, or nil if none fails.
func (f *FailingChecks) WorstInGroup(g CheckGroup) *source.Check {
	if rows := f.groups[g]; rows != nil {
		return rows.First()
	}
	return nil
}

// FailuresForNode returns the failures on a node.
func (f *FailingChecks) FailuresForNode(name string) source.NodeFailures {
	if rows := f.groups[CheckGroup{GroupAllNodeChecks, name}]; rows != nil {
		return source.SummarizeNodeFailures(rows.View())
	}
	return source.NodeFailures{}
}

// WorstForService returns the worst check among a service's instances, or nil.
func (f *FailingChecks) WorstForService(r *source.Service) *source.Check {
	worst := f.WorstInGroup(CheckGroup{GroupServiceChecks, r.Name})
	if r.FailingNode == "" {
		return worst
	}
	return worseOfChecks(worst, f.WorstInGroup(CheckGroup{GroupOwnNodeChecks, r.FailingNode}))
}

// worseOfChecks returns the worse of two checks; either may be nil.
func worseOfChecks(a, b *source.Check) *source.Check {
	if a == nil || b != nil && source.CompareProblems(b, a) < 0 {
		return b
	}
	return a
}
