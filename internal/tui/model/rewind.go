package model

import (
	"maps"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// historyStep replaces one row of a State. Old and New are the row before and after the change; nil means that it did
// not exist. Rows are of type *source.Service, *source.Node, *source.Check, *source.Member or *source.Cluster.
type historyStep struct {
	At       time.Time
	Old, New any
}

// ChangedNodes returns up to limit nodes whose node-level checks have changed, most recent first.
// [clusterHistory.DeriveSteps] needs the instances on them.
func (h *clusterHistory) ChangedNodes(limit int) []string {
	var names []string
	for _, c := range slices.Backward(h.changes) {
		isNodeLevel := c.Kind == tuiapi.HealthChange && c.ServiceID == "" || c.Kind == tuiapi.MemberChange
		if isNodeLevel && len(names) < limit && !slices.Contains(names, c.Node) {
			names = append(names, c.Node)
		}
	}
	return names
}

// DeriveSteps returns the steps that lead to state, oldest first, and the time of the earliest state that can be
// derived. instances holds the service name of each instance on the ChangedNodes, by node and ID; it is modified. The
// result has at most about limit steps.
func (h *clusterHistory) DeriveSteps(state *source.State, instances map[string]map[string]string, limit int) (steps []historyStep, since time.Time) {
	r := &historyRewinder{
		history: h, instances: instances, failing: map[checkTarget]map[string]string{}, cluster: &state.Cluster,
		services: indexRowsByKey(state.Services.Rows, func(r *source.Service) string { return r.Name }),
		nodes:    indexRowsByKey(state.Nodes.Rows, func(r *source.Node) string { return r.Name }),
		checks:   indexRowsByKey(state.Problems.Rows, (*source.Check).Key),
		members:  indexRowsByKey(state.Members.LAN, func(r *source.Member) string { return r.Name }),
	}
	for _, c := range state.Problems.Rows {
		r.setCheckStatus(checkTarget{c.Node, c.ServiceID}, c.ID, c.Status)
	}
	for _, c := range state.Problems.Rows {
		r.indexCeiling = max(r.indexCeiling, c.Index)
	}
	r.indexCeiling += uint64(len(h.changes))
	for i, c := range slices.Backward(h.changes) {
		if len(r.steps) >= limit && c.Time.Before(r.steps[len(r.steps)-1].At) {
			slices.Reverse(r.steps)
			return r.steps, c.Time
		}
		r.undoChange(i, &c)
	}
	slices.Reverse(r.steps)
	return r.steps, h.Begin
}

func indexRowsByKey[R any](rows []*R, key func(*R) string) map[string]*R {
	all := make(map[string]*R, len(rows))
	for _, r := range rows {
		all[key(r)] = r
	}
	return all
}

// checkTarget is an instance, or a node if id is "".
type checkTarget struct{ node, id string }

// historyRewinder undoes changes, newest first. Its rows are the state before the last undone change.
type historyRewinder struct {
	history   *clusterHistory
	steps     []historyStep // newest first
	services  map[string]*source.Service
	nodes     map[string]*source.Node
	checks    map[string]*source.Check // non-passing checks
	members   map[string]*source.Member
	cluster   *source.Cluster
	instances map[string]map[string]string // service names by node and ID
	// indexCeiling is higher than every change's index. Historical rows get lower indexes in the order of their
	// changes, because the real ones are unknown.
	indexCeiling uint64
	// failing holds the statuses of non-passing checks, by target and check ID.
	failing map[checkTarget]map[string]string
}

func (r *historyRewinder) setCheckStatus(t checkTarget, check, status string) {
	if status == api.Passing || status == "" {
		delete(r.failing[t], check)
		return
	}
	if r.failing[t] == nil {
		r.failing[t] = map[string]string{}
	}
	r.failing[t][check] = status
}

func (r *historyRewinder) instanceHealth(t checkTarget) string {
	worst := api.Passing
	for _, checks := range []map[string]string{r.failing[t], r.failing[checkTarget{node: t.node}]} {
		for _, status := range checks {
			if status == api.Maintenance {
				return status
			}
			if source.StatusRank(status) < source.StatusRank(worst) {
				worst = status
			}
		}
	}
	return worst
}

func (r *historyRewinder) undoChange(changeIndex int, c *tuiapi.Change) {
	switch c.Kind {
	case tuiapi.HealthChange:
		r.undoHealthChange(changeIndex, c)
	case tuiapi.ServiceChange:
		r.undoInstanceChange(c)
	case tuiapi.MemberChange:
		r.undoMemberChange(changeIndex, c)
	case tuiapi.LeaderChange, tuiapi.ConfigurationChange:
		r.undoRaftChange(changeIndex, c)
	}
}

// rewindRow sets rows[key] to old, or deletes it if old is nil, and records the step.
func rewindRow[R any](r *historyRewinder, at time.Time, rows map[string]*R, key string, old *R) {
	cur := rows[key]
	step := historyStep{At: at} // a nil pointer in an interface is not nil
	if cur != nil {
		step.New = cur
	}
	if old != nil {
		step.Old, rows[key] = old, old
	} else {
		delete(rows, key)
	}
	if old != nil || cur != nil {
		r.steps = append(r.steps, step)
	}
}

func (r *historyRewinder) undoHealthChange(changeIndex int, c *tuiapi.Change) {
	t := checkTarget{c.Node, c.ServiceID}
	affected := []checkTarget{t}
	services := map[string]string{c.ServiceID: c.Service}
	if c.ServiceID == "" {
		services = r.instances[c.Node]
		affected = affected[:0]
		for id := range services {
			affected = append(affected, checkTarget{c.Node, id})
		}
	}
	before := make([]string, len(affected))
	for k, a := range affected {
		before[k] = r.instanceHealth(a)
	}
	status := r.failing[t][c.Check]
	if status == "" && c.After != "" {
		status = api.Passing
	}
	r.setCheckStatus(t, c.Check, c.Before)

	key := source.CheckKey(c.Node, c.Check)
	var row *source.Check
	if c.Before != "" && c.Before != api.Passing {
		row = r.history.checkBeforeChange(changeIndex, r.checks[key], c.Before)
		row.Index = r.indexCeiling - uint64(len(r.history.changes)-changeIndex)
	}
	rewindRow(r, c.Time, r.checks, key, row)
	r.rewindNodeCheckCounts(c, status)

	changed := map[string]*source.Service{}
	for k, a := range affected {
		cur := r.instanceHealth(a)
		name := services[a.id]
		if cur == before[k] || r.services[name] == nil {
			continue
		}
		if changed[name] == nil {
			was := *r.services[name]
			changed[name] = &was
		}
		addInstanceCount(changed[name], before[k], -1)
		addInstanceCount(changed[name], cur, +1)
	}
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		if c.ServiceID == "" {
			if s := r.instanceHealth(checkTarget{node: c.Node}); s == api.Critical || s == api.Warning {
				changed[name].FailingNode = c.Node
			} else if changed[name].FailingNode == c.Node {
				changed[name].FailingNode = ""
			}
		}
		rewindRow(r, c.Time, r.services, name, changed[name])
	}
}

// addInstanceCount adds delta to the service's count for status.
func addInstanceCount(s *source.Service, status string, delta int) {
	switch status {
	case api.Critical:
		s.Critical = max(0, s.Critical+delta)
	case api.Warning:
		s.Warning = max(0, s.Warning+delta)
	case api.Maintenance:
		s.Maintenance = max(0, s.Maintenance+delta)
	default:
		s.Passing = max(0, s.Passing+delta)
	}
}

// rewindNodeCheckCounts updates a node's counts after a check has been reverted from undoneStatus to c.Before.
func (r *historyRewinder) rewindNodeCheckCounts(c *tuiapi.Change, undoneStatus string) {
	cur := r.nodes[c.Node]
	if cur == nil {
		return
	}
	was := *cur
	add := func(undoneStatus string, n int) {
		switch undoneStatus {
		case api.Critical:
			was.Critical = max(0, was.Critical+n)
		case api.Warning:
			was.Warning = max(0, was.Warning+n)
		case api.Passing:
			was.Passing = max(0, was.Passing+n)
		}
	}
	if c.Check == api.NodeMaintenanceCheckID {
		was.Maintenance, was.MaintenanceReason = c.Before == api.Maintenance, ""
		if row := r.checks[source.CheckKey(c.Node, c.Check)]; row != nil {
			was.MaintenanceReason = row.Output
		}
	} else {
		add(undoneStatus, -1)
		add(c.Before, +1)
	}
	rewindRow(r, c.Time, r.nodes, c.Node, &was)
}

func (r *historyRewinder) undoInstanceChange(c *tuiapi.Change) {
	n := 1
	on := r.instances[c.Node]
	if c.Before == "" {
		n = -1
		delete(on, c.ServiceID)
	} else if on != nil {
		on[c.ServiceID] = c.Service
	}
	was := source.Service{Name: c.Service, Counted: true}
	if cur := r.services[c.Service]; cur != nil {
		was = *cur
	}
	was.Instances += n
	addInstanceCount(&was, r.instanceHealth(checkTarget{c.Node, c.ServiceID}), n)
	if was.Instances > 0 {
		rewindRow(r, c.Time, r.services, c.Service, &was)
	} else {
		rewindRow(r, c.Time, r.services, c.Service, nil)
	}
	if cur := r.nodes[c.Node]; cur != nil {
		prev := *cur
		prev.Services = max(0, prev.Services+n)
		rewindRow(r, c.Time, r.nodes, c.Node, &prev)
	}
}

func (r *historyRewinder) undoMemberChange(changeIndex int, c *tuiapi.Change) {
	var row *source.Member
	if c.Before != "" {
		row = &source.Member{Name: c.Node, RTT: -1}
		if cur := r.members[c.Node]; cur != nil {
			*row = *cur
		}
		row.State, row.Since = c.Before, time.Time{}
		if at, exact := r.history.lastChangeTime(changeIndex, c.Kind, c.Node); exact {
			row.Since = at
		}
	}
	rewindRow(r, c.Time, r.members, c.Node, row)
	check := toSerfHealthChange(*c)
	r.undoHealthChange(changeIndex, &check)
	k := slices.IndexFunc(r.cluster.Peers, func(p *source.Peer) bool { return p.Name == c.Node })
	if k < 0 {
		return
	}
	r.rewindClusterRow(c.Time, func(was *source.Cluster) {
		p := was.Peers[k]
		p.Serf, p.Known, p.Healthy = c.Before, false, false // autopilot health is not recorded
	})
}

// rewindClusterRow records a change to the servers. change may modify the copy it receives, including its peers.
func (r *historyRewinder) rewindClusterRow(at time.Time, change func(was *source.Cluster)) {
	was := *r.cluster
	was.Peers = make([]*source.Peer, len(r.cluster.Peers))
	for i, p := range r.cluster.Peers {
		prev := *p
		was.Peers[i] = &prev
	}
	change(&was)
	r.steps = append(r.steps, historyStep{At: at, Old: &was, New: r.cluster})
	r.cluster = &was
}

func (r *historyRewinder) undoRaftChange(changeIndex int, c *tuiapi.Change) {
	r.rewindClusterRow(c.Time, func(was *source.Cluster) {
		if c.Kind == tuiapi.LeaderChange {
			was.Leader, was.LeaderName, was.LeaderAddr, was.LeaderSince = "", "", "", time.Time{}
			if c.Before != "" {
				was.LeaderName = c.Node
				was.LeaderSince, was.Elected = r.history.lastChangeTime(changeIndex, c.Kind, c.Node)
			}
			for _, p := range was.Peers {
				p.Leader = p.Name != "" && p.Name == was.LeaderName
				if p.Leader {
					was.Leader, was.LeaderAddr = p.ID, p.Address
				}
			}
			return
		}
		was.Peers = slices.DeleteFunc(was.Peers, func(p *source.Peer) bool { return p.Name == c.Node })
		if c.Before != "" {
			p := &source.Peer{Name: c.Node, Voter: c.Before == "voter", Leader: c.Node == was.LeaderName}
			for _, cur := range r.cluster.Peers {
				if cur.Name == c.Node {
					*p = *cur
					p.Voter = c.Before == "voter"
				}
			}
			if m := r.members[c.Node]; m != nil {
				p.Serf, p.Version = m.State, m.Build
			}
			was.Peers = append(was.Peers, p)
		}
	})
}
