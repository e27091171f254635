package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// clusterHistory is a cluster's history up to the time the dashboard began to watch it, from the records that the
// servers keep. It covers changes to health, instances, members and servers; everything else, such as KV keys, is
// unknown for that period. Its times are those of the local clock.
type clusterHistory struct {
	// Begin is the start of the history.
	Begin   time.Time
	changes []tuiapi.Change // oldest first

	checks         map[string]*source.History // by source.CheckKey
	priorHistories []*source.History          // for each change, its check's history up to that point, or nil
}

// maxIgnoredClockSkew is below the resolution of the times on screen.
const maxIgnoredClockSkew = 500 * time.Millisecond

// newClusterHistory returns the history up to until, after which the dashboard watched the cluster itself. receivedAt
// is the local time of the server's response.
func newClusterHistory(resp *tuiapi.ChangesResponse, receivedAt, until time.Time) *clusterHistory {
	skew := resp.Now.Sub(receivedAt)
	if resp.Now.IsZero() || skew.Abs() < maxIgnoredClockSkew {
		skew = 0
	}
	local := func(t time.Time) time.Time { return t.Add(-skew).In(until.Location()) }
	h := &clusterHistory{Begin: local(resp.Begin), changes: resp.Changes, checks: map[string]*source.History{}}
	for i := range h.changes {
		h.changes[i].Time = local(h.changes[i].Time)
	}
	end, _ := slices.BinarySearchFunc(h.changes, until, func(c tuiapi.Change, t time.Time) int {
		if c.Time.After(t) {
			return 1
		}
		return -1
	})
	h.changes = h.changes[:end]
	h.buildCheckHistories()
	return h
}

// toSerfHealthChange converts a member change to a change of its serfHealth check.
// The history records only the member change.
func toSerfHealthChange(c tuiapi.Change) tuiapi.Change {
	states := map[string]string{"alive": api.Passing, "leaving": api.Passing, "failed": api.Critical}
	c.Kind, c.Check, c.CheckName = tuiapi.HealthChange, api.SerfHealthCheckID, api.SerfHealthCheckName
	c.Before, c.After = states[c.Before], states[c.After]
	return c
}

func (h *clusterHistory) buildCheckHistories() {
	h.priorHistories = make([]*source.History, len(h.changes))
	for i, c := range h.changes {
		if c.Kind == tuiapi.MemberChange {
			c = toSerfHealthChange(c)
		}
		if c.Kind != tuiapi.HealthChange {
			continue
		}
		key := source.CheckKey(c.Node, c.Check)
		was := h.checks[key]
		if was == nil {
			was = &source.History{Complete: c.Before == ""}
			if c.Before != "" {
				was.Entries = []source.HistoryEntry{{At: h.Begin, Status: c.Before}}
			}
		}
		h.priorHistories[i] = was
		if c.After == "" {
			continue // a deleted check has no status
		}
		now := *was
		if len(was.Entries) > 0 {
			now.Flaps++
		}
		// All versions of a history share the backing array; only its unused tail is written.
		now.Entries = append(was.Entries, source.HistoryEntry{At: c.Time, Status: c.After, Output: c.Reason})
		if n := len(now.Entries) - source.MaxHistory; n > 0 {
			now.Entries, now.Complete = now.Entries[n:], true
		}
		h.checks[key] = &now
	}
}

// ForEachCheckHistory calls visit with the history of each check that has changed.
func (h *clusterHistory) ForEachCheckHistory(visit func(key string, history *source.History)) {
	for key, history := range h.checks {
		if len(history.Entries) > 0 {
			visit(key, history)
		}
	}
}

// LeaderSince returns when node became the leader. If the history has no such change, it returns Begin and exact is
// false.
func (h *clusterHistory) LeaderSince(node string) (since time.Time, exact bool) {
	return h.lastChangeTime(len(h.changes), tuiapi.LeaderChange, node)
}

// MemberStateSince returns when a member's state last changed; if the history has no such change, exact is false.
func (h *clusterHistory) MemberStateSince(name string) (since time.Time, exact bool) {
	return h.lastChangeTime(len(h.changes), tuiapi.MemberChange, name)
}

// lastChangeTime returns the time of node's last change of the given kind before index beforeChange.
func (h *clusterHistory) lastChangeTime(beforeChange int, kind, node string) (at time.Time, exact bool) {
	for _, c := range slices.Backward(h.changes[:beforeChange]) {
		if c.Kind == kind && c.Node == node && c.After != "" {
			return c.Time, true
		}
	}
	return h.Begin, false
}

// EventsSince returns at most limit events after since, oldest first.
func (h *clusterHistory) EventsSince(since time.Time, limit int) []source.Event {
	var all []source.Event
	for i := len(h.changes) - 1; i >= 0 && len(all) < limit && h.changes[i].Time.After(since); i-- {
		if e := h.eventForChange(i); e.Text != "" {
			all = append(all, e)
		}
	}
	slices.Reverse(all)
	return all
}

// minLeaderlessDuration is how long the cluster must be without a leader for that to be a separate event.
const minLeaderlessDuration = time.Second

// eventForChange returns the event for a change. Its Text is empty if the change is not worth showing.
func (h *clusterHistory) eventForChange(changeIndex int) source.Event {
	c := &h.changes[changeIndex]
	e := source.Event{At: c.Time, Kind: source.EventRaft, Severity: source.Info, Object: c.Node}
	switch c.Kind {
	case tuiapi.HealthChange:
		if h.involvesInitialCheckStatus(changeIndex) {
			return e
		}
		recovered := c.After == "" || c.After == api.Passing
		status := c.After
		if recovered {
			status = c.Before
		}
		return h.checkBeforeChange(changeIndex, nil, status).ChangeEvent(c.Time, recovered)
	case tuiapi.MemberChange:
		return source.MemberChangeEvent(c.Time, c.Node, c.Before, c.After)
	case tuiapi.ServiceChange:
		e.Kind, e.Object = source.EventService, c.Service
		e.Text = fmt.Sprintf("instance %s on %s was registered", c.ServiceID, c.Node)
		if c.After == "" {
			e.Text = fmt.Sprintf("instance %s on %s was deregistered", c.ServiceID, c.Node)
		}
	case tuiapi.LeaderChange:
		e.Object = "leader"
		switch {
		case c.After != "":
			e.Severity, e.Text = source.Warn, "elected: "+c.Node
		case !slices.ContainsFunc(h.changes[changeIndex+1:], func(next tuiapi.Change) bool {
			return next.Kind == tuiapi.LeaderChange && next.After != "" && next.Time.Sub(c.Time) < minLeaderlessDuration
		}):
			e.Severity, e.Text = source.Bad, "lost (was "+c.Node+")"
		}
	case tuiapi.ConfigurationChange:
		switch {
		case c.Before == "":
			e.Severity, e.Text = source.Good, "was added as a peer"
		case c.After == "":
			e.Severity, e.Text = source.Warn, "was removed as a peer"
		default:
			e.Text = "is now a " + c.After
		}
	}
	return e
}

// involvesInitialCheckStatus reports whether a change enters or leaves the status that a new check has before its first
// run.
func (h *clusterHistory) involvesInitialCheckStatus(changeIndex int) bool {
	c, was := &h.changes[changeIndex], h.priorHistories[changeIndex]
	if c.Before == "" {
		return c.After == api.Critical && c.Reason == ""
	}
	return was.Complete && len(was.Entries) == 1 && was.Entries[0].Status == api.Critical && was.Entries[0].Output == ""
}

// checkBeforeChange returns a change's check as it was before the change, with the given status. newerRow is a more
// recent row with more details, or nil.
func (h *clusterHistory) checkBeforeChange(changeIndex int, newerRow *source.Check, status string) *source.Check {
	c := h.changes[changeIndex]
	if c.Kind == tuiapi.MemberChange {
		c = toSerfHealthChange(c)
	}
	row := &source.Check{Node: c.Node, ID: c.Check, Name: c.CheckName, ServiceID: c.ServiceID, ServiceName: c.Service}
	if newerRow != nil {
		*row = *newerRow
	}
	row.Status, row.Output, row.History = status, "", h.priorHistories[changeIndex]
	if status == c.After {
		row.Output = c.Reason
	} else if n := len(h.priorHistories[changeIndex].Entries); n > 0 {
		row.Output = h.priorHistories[changeIndex].Entries[n-1].Output
	}
	row.Reason = row.Output
	if status != api.Maintenance {
		row.Reason = health.ShortReason(row.Output)
	}
	row.Name = cmp.Or(row.Name, row.ID)
	return row
}

// mergeCheckHistories merges a check's observed history, which may be nil, with the entries recorded after
// recordedAfter.
func mergeCheckHistories(observed, recorded *source.History, recordedAfter time.Time) *source.History {
	if observed == nil {
		return recorded
	}
	merged := &source.History{Flaps: -1, Index: observed.Index}
	type entry struct {
		source.HistoryEntry
		recorded bool
	}
	var all []entry
	for _, e := range observed.Entries {
		all = append(all, entry{e, false})
	}
	for _, e := range recorded.Entries {
		if e.At.After(recordedAfter) {
			all = append(all, entry{e, true})
		}
	}
	slices.SortStableFunc(all, func(a, b entry) int { return a.At.Compare(b.At) })
	last := entry{}
	for _, e := range all {
		n := len(merged.Entries)
		switch {
		case n > 0 && e.Status == last.Status && last.recorded != e.recorded:
			// Both saw the same status: use the recorded time and the observed output.
			if last.recorded {
				merged.Entries[n-1].Output = e.Output
			}
		case n > 0 && e.HistoryEntry.Status == last.Status && e.Output == last.Output:
		default:
			if n == 0 || e.Status != last.Status {
				merged.Flaps++
			}
			merged.Entries = append(merged.Entries, e.HistoryEntry)
		}
		last = e
	}
	merged.Flaps = max(merged.Flaps, observed.Flaps, recorded.Flaps)
	if merged.Complete = observed.Complete; all[0].recorded {
		merged.Complete = recorded.Complete
	}
	merged.Trim()
	return merged
}
