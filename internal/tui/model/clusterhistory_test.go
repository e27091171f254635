package model

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

var historyStart = time.Date(2026, 1, 31, 8, 0, 0, 0, time.UTC)

// simulatedCluster is a simulated cluster that records its history.
type simulatedCluster struct {
	instances map[checkTarget]string              // service names
	checks    map[string]map[string]*source.Check // node and instance checks, by "node/instance" and ID
	nodes     []string
	changes   []tuiapi.Change
}

func (c *simulatedCluster) setCheckStatus(at time.Time, t checkTarget, id, status string) {
	key := t.node + "/" + t.id
	was := ""
	if old := c.checks[key][id]; old != nil {
		was = old.Status
	}
	if c.checks[key] == nil {
		c.checks[key] = map[string]*source.Check{}
	}
	if status == "" {
		delete(c.checks[key], id)
	} else {
		c.checks[key][id] = &source.Check{Node: t.node, ID: id, ServiceID: t.id, ServiceName: c.instances[t], Status: status}
	}
	if was == status || was == "" && status == api.Passing || was == api.Passing && status == "" {
		return // as the servers do
	}
	c.changes = append(c.changes, tuiapi.Change{Time: at, Kind: tuiapi.HealthChange, Node: t.node, ServiceID: t.id, Service: c.instances[t], Check: id, Before: was, After: status})
}

// currentState returns the lists as the agent would.
func (c *simulatedCluster) currentState() *source.State {
	st := &source.State{}
	services := map[string]*source.Service{}
	nodes := map[string]*source.Node{}
	for _, n := range c.nodes {
		nodes[n] = &source.Node{Name: n}
		st.Nodes.Rows = append(st.Nodes.Rows, nodes[n])
	}
	for t, name := range c.instances {
		if services[name] == nil {
			services[name] = &source.Service{Name: name, Counted: true}
			st.Services.Rows = append(st.Services.Rows, services[name])
		}
		worst := api.Passing
		for _, key := range []string{t.node + "/", t.node + "/" + t.id} {
			for _, check := range c.checks[key] {
				if check.Status == api.Maintenance || worst != api.Maintenance && source.StatusRank(check.Status) < source.StatusRank(worst) {
					worst = check.Status
				}
			}
		}
		services[name].Instances++
		addInstanceCount(services[name], worst, 1)
		nodes[t.node].Services++
	}
	for _, checks := range c.checks {
		for _, check := range checks {
			if check.Status != api.Passing {
				st.Problems.Rows = append(st.Problems.Rows, check)
			}
		}
	}
	return st
}

// formatStateLines returns the lists as text.
func formatStateLines(st *source.State) (lines []string) {
	for _, s := range st.Services.Rows {
		lines = append(lines, fmt.Sprintf("service %s: %d, %d pass, %d warn, %d critical, %d in maintenance", s.Name, s.Instances, s.Passing, s.Warning, s.Critical, s.Maintenance))
	}
	for _, n := range st.Nodes.Rows {
		lines = append(lines, fmt.Sprintf("node %s: %d services", n.Name, n.Services))
	}
	for _, c := range st.Problems.Rows {
		lines = append(lines, fmt.Sprintf("%s/%s/%s of %q is %s", c.Node, c.ServiceID, c.ID, c.ServiceName, c.Status))
	}
	slices.Sort(lines)
	return lines
}

// rewindState undoes the steps after the given time.
func rewindState(st *source.State, steps []historyStep, at time.Time) *source.State {
	services, nodes, checks := map[string]*source.Service{}, map[string]*source.Node{}, map[string]*source.Check{}
	for _, r := range st.Services.Rows {
		services[r.Name] = r
	}
	for _, r := range st.Nodes.Rows {
		nodes[r.Name] = r
	}
	for _, r := range st.Problems.Rows {
		checks[r.Key()] = r
	}
	for _, s := range slices.Backward(steps) {
		if !s.At.After(at) {
			break
		}
		switch now := s.New.(type) {
		case *source.Service:
			delete(services, now.Name)
		case *source.Check:
			delete(checks, now.Key())
		}
		switch old := s.Old.(type) {
		case *source.Service:
			services[old.Name] = old
		case *source.Check:
			checks[old.Key()] = old
		case *source.Node:
			nodes[old.Name] = old
		}
	}
	was := &source.State{}
	for _, r := range services {
		was.Services.Rows = append(was.Services.Rows, r)
	}
	for _, r := range nodes {
		was.Nodes.Rows = append(was.Nodes.Rows, r)
	}
	for _, r := range checks {
		was.Problems.Rows = append(was.Problems.Rows, r)
	}
	return was
}

// TestDerivedStatesMatchActualStates derives each state of a simulated cluster from its final state and its history.
func TestDerivedStatesMatchActualStates(t *testing.T) {
	for seed := range uint64(5) {
		r := rand.New(rand.NewPCG(seed, 1))
		c := &simulatedCluster{instances: map[checkTarget]string{}, checks: map[string]map[string]*source.Check{}, nodes: []string{"n0", "n1", "n2"}}
		var states [][]string
		at := func(i int) time.Time { return historyStart.Add(time.Duration(i) * time.Minute) }
		for i := range 200 {
			on := checkTarget{node: c.nodes[r.IntN(3)]}
			status := []string{api.Passing, api.Warning, api.Critical, api.Maintenance, ""}[r.IntN(5)]
			instance := checkTarget{on.node, fmt.Sprint("i", r.IntN(4))}
			name, exists := c.instances[instance]
			switch {
			case r.IntN(4) == 0:
				c.setCheckStatus(at(i), on, fmt.Sprint("c", r.IntN(2)), status)
			case !exists:
				name = fmt.Sprint("s", r.IntN(3))
				c.instances[instance] = name
				c.changes = append(c.changes, tuiapi.Change{Time: at(i), Kind: tuiapi.ServiceChange, Node: on.node, ServiceID: instance.id, Service: name, After: "registered"})
			case r.IntN(6) == 0:
				for id := range c.checks[instance.node+"/"+instance.id] {
					c.setCheckStatus(at(i), instance, id, "")
				}
				delete(c.instances, instance)
				c.changes = append(c.changes, tuiapi.Change{Time: at(i), Kind: tuiapi.ServiceChange, Node: on.node, ServiceID: instance.id, Service: name, Before: "registered"})
			default:
				c.setCheckStatus(at(i), instance, instance.id+fmt.Sprint("c", r.IntN(2)), status)
			}
			states = append(states, formatStateLines(c.currentState()))
		}
		last := c.currentState()
		h := newClusterHistory(&tuiapi.ChangesResponse{Begin: historyStart, Changes: c.changes}, time.Time{}, at(1000))
		instances := func() map[string]map[string]string {
			all := map[string]map[string]string{}
			for _, n := range h.ChangedNodes(10) {
				all[n] = map[string]string{}
			}
			for i, name := range c.instances {
				if all[i.node] != nil {
					all[i.node][i.id] = name
				}
			}
			return all
		}
		steps, since := h.DeriveSteps(last, instances(), 1<<20)
		if !since.Equal(historyStart) {
			t.Fatalf("the earliest state is of %v", since)
		}
		for i, want := range states {
			if d := cmp.Diff(want, formatStateLines(rewindState(last, steps, at(i)))); d != "" {
				t.Fatalf("seed %d, minute %d (-then +derived):\n%s", seed, i, d)
			}
		}
		steps, since = h.DeriveSteps(last, instances(), 50)
		if d := cmp.Diff(states[int(since.Sub(historyStart)/time.Minute)], formatStateLines(rewindState(last, steps, since))); d != "" || since.Equal(historyStart) {
			t.Fatalf("seed %d, earliest state of 50 steps, at %v:\n%s", seed, since, d)
		}
	}
}

func changeAtMinute(minute int, kind, node, check, before, after, reason string) tuiapi.Change {
	return tuiapi.Change{Time: historyStart.Add(time.Duration(minute) * time.Minute), Kind: kind, Node: node, Check: check, Before: before, After: after, Reason: reason}
}

// TestDerivedRaftConfiguration loses the leader and a server, and adds one.
func TestDerivedRaftConfiguration(t *testing.T) {
	now := &source.State{}
	now.Cluster = source.Cluster{LeaderName: "s2", LeaderSince: historyStart.Add(7 * time.Minute), Leader: "id-2", Peers: []*source.Peer{
		{Name: "s1", ID: "id-1", Address: "a1", Voter: true, Serf: "failed", Known: true},
		{Name: "s2", ID: "id-2", Voter: true, Leader: true, Serf: "alive"},
		{Name: "s4", ID: "id-4", Voter: true, Serf: "alive"},
	}}
	now.Members.LAN = []*source.Member{{Name: "s1", State: "failed"}, {Name: "s2", State: "alive"}, {Name: "s4", State: "alive"}}
	h := newClusterHistory(&tuiapi.ChangesResponse{Begin: historyStart, Changes: []tuiapi.Change{
		changeAtMinute(1, tuiapi.LeaderChange, "s1", "", "", "leader", ""),
		changeAtMinute(5, tuiapi.MemberChange, "s1", "", "alive", "failed", ""),
		changeAtMinute(6, tuiapi.LeaderChange, "s1", "", "leader", "", ""),
		changeAtMinute(7, tuiapi.LeaderChange, "s2", "", "", "leader", ""),
		changeAtMinute(8, tuiapi.ConfigurationChange, "s3", "", "voter", "", ""),
		changeAtMinute(9, tuiapi.MemberChange, "s4", "", "", "alive", ""),
		changeAtMinute(9, tuiapi.ConfigurationChange, "s4", "", "", "non-voter", ""),
		changeAtMinute(10, tuiapi.ConfigurationChange, "s4", "", "non-voter", "voter", ""),
	}}, time.Time{}, historyStart.Add(time.Hour))
	if at, exact := h.LeaderSince("s2"); !exact || !at.Equal(historyStart.Add(7*time.Minute)) {
		t.Errorf("s2 leads since %v, %v", at, exact)
	}
	steps, _ := h.DeriveSteps(now, nil, 100)
	for minute, want := range map[int]string{
		2: "s1 since 1: s1 alive leads, s2 alive, s3 votes", 5: "s1 since 1: s1 failed leads, s2 alive, s3 votes", 6: "none: s1 failed, s2 alive, s3 votes",
		7: "s2 since 7: s1 failed, s2 alive leads, s3 votes", 8: "s2 since 7: s1 failed, s2 alive leads",
		9: "s2 since 7: s1 failed, s2 alive leads, s4 alive has no vote",
	} {
		prev := &now.Cluster
		for _, s := range slices.Backward(steps) {
			if c, ok := s.Old.(*source.Cluster); ok && s.At.After(historyStart.Add(time.Duration(minute)*time.Minute)) {
				prev = c
			}
		}
		var peers []string
		for _, p := range prev.Peers {
			text := strings.TrimSpace(p.Name + " " + p.Serf)
			if p.Leader {
				text += " leads"
			}
			if !p.Voter {
				text += " has no vote"
			}
			if p.Name == "s3" {
				text += " votes"
			}
			peers = append(peers, text)
		}
		slices.Sort(peers)
		got := "none"
		if prev.LeaderName != "" {
			got = fmt.Sprintf("%s since %d", prev.LeaderName, int(prev.LeaderSince.Sub(historyStart)/time.Minute))
		}
		if got += ": " + strings.Join(peers, ", "); got != want {
			t.Errorf("minute %d: %s\nwant %s", minute, got, want)
		}
	}
}

// TestEventsFromHistory reads the history of a server whose clock is an hour ahead.
func TestEventsFromHistory(t *testing.T) {
	hour := time.Hour
	resp := &tuiapi.ChangesResponse{Begin: historyStart.Add(hour), Now: historyStart.Add(hour + 30*time.Minute)}
	for _, c := range []tuiapi.Change{
		changeAtMinute(1, tuiapi.HealthChange, "c1", "new", "", "critical", ""), // until the check has run
		changeAtMinute(1, tuiapi.HealthChange, "c1", "new", "critical", "passing", "fine"),
		changeAtMinute(2, tuiapi.HealthChange, "c1", "disk", "passing", "critical", "HTTP GET http://10.0.0.9/: 500 Internal Server Error Output: full"),
		changeAtMinute(6, tuiapi.HealthChange, "c1", "disk", "critical", "passing", ""),
		changeAtMinute(7, tuiapi.HealthChange, "c1", "_node_maintenance", "", "maintenance", "new disk"),
		changeAtMinute(8, tuiapi.MemberChange, "c1", "", "alive", "failed", ""),
		changeAtMinute(9, tuiapi.LeaderChange, "s1", "", "leader", "", ""),
		changeAtMinute(9, tuiapi.LeaderChange, "s2", "", "", "leader", ""),
		changeAtMinute(10, tuiapi.LeaderChange, "s2", "", "leader", "", ""),
		changeAtMinute(40, tuiapi.MemberChange, "c1", "", "failed", "alive", ""), // observed by the dashboard itself
	} {
		c.Time = c.Time.Add(hour)
		resp.Changes = append(resp.Changes, c)
	}
	h := newClusterHistory(resp, historyStart.Add(30*time.Minute), historyStart.Add(30*time.Minute))
	var got []string
	for _, e := range h.EventsSince(time.Time{}, 100) {
		got = append(got, fmt.Sprintf("%d %s %s %s: %s", int(e.At.Sub(historyStart)/time.Minute), e.Kind, e.Severity, e.Object, e.Text))
	}
	want := []string{
		`2 health bad c1: is critical: 500 full (check "disk")`,
		`6 health good c1: recovered after 4m0s (check "disk")`,
		`7 health warning c1: is in maintenance: new disk`,
		`8 member bad c1: failed`,
		`9 raft warning leader: elected: s2`,
		`10 raft bad leader: lost (was s2)`,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if n := len(h.EventsSince(historyStart.Add(7*time.Minute), 2)); n != 2 {
		t.Errorf("%d events, want the newest 2", n)
	}
	h.ForEachCheckHistory(func(key string, history *source.History) {
		c := source.Check{Status: api.Critical, History: history}
		if at, exact := c.StatusSince(); key == source.CheckKey("c1", api.SerfHealthCheckID) && (!exact || !at.Equal(historyStart.Add(8*time.Minute))) {
			t.Errorf("the node fails since %v, %v", at, exact)
		}
	})
}

// TestMergeCheckHistories combines the first observation of a check with its history.
func TestMergeCheckHistories(t *testing.T) {
	at := func(minute int) time.Time { return historyStart.Add(time.Duration(minute) * time.Minute) }
	newEntry := func(minute int, status, output string) source.HistoryEntry {
		return source.HistoryEntry{At: at(minute), Status: status, Output: output}
	}
	for _, c := range []struct {
		name               string
		observed, recorded []source.HistoryEntry
		complete           bool // of the recorded history
		since              int  // -1 means unknown before the first entry
		exact              bool
		entries            int
	}{
		{"critical since its registration", []source.HistoryEntry{newEntry(9, "critical", "500 in full")}, []source.HistoryEntry{newEntry(3, "critical", "")}, true, 3, true, 1},
		{"critical since a change", []source.HistoryEntry{newEntry(9, "critical", "500 in full")}, []source.HistoryEntry{newEntry(0, "passing", ""), newEntry(4, "critical", "500")}, false, 4, true, 2},
		{"critical since before the history", []source.HistoryEntry{newEntry(9, "critical", ""), newEntry(10, "critical", "x")}, nil, false, 9, false, 2},
		{"a change that both recorded", []source.HistoryEntry{newEntry(0, "passing", ""), newEntry(5, "critical", "x")}, []source.HistoryEntry{newEntry(5, "critical", "")}, false, 5, true, 2},
	} {
		h := mergeCheckHistories(&source.History{Entries: c.observed}, &source.History{Entries: c.recorded, Complete: c.complete}, time.Time{})
		since, exact := (&source.Check{Status: "critical", History: h}).StatusSince()
		if !since.Equal(at(c.since)) || exact != c.exact || len(h.Entries) != c.entries || h.Entries[len(h.Entries)-1].Output != c.observed[len(c.observed)-1].Output {
			t.Errorf("%s: since minute %v, %v: %+v", c.name, since.Sub(historyStart).Minutes(), exact, h.Entries)
		}
	}
}
