package earlier

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// History is the history of a cluster until the dashboard began to follow it.
type History struct {
	// Begin is the time at which the history begins.
	Begin   time.Time
	changes []api.Change // the oldest first

	checks map[string]*source.History // by source.CheckKey
	states []*source.History          // for each change, the history of its check until then, or nil
}

// maxSkew is the difference between clocks that is ignored: it is less than what the screen shows.
const maxSkew = 500 * time.Millisecond

// New returns the history until a time, after which the dashboard itself has followed the cluster.
// received is the local time at which the server answered.
func New(answer *api.Changes, received, until time.Time) *History {
	skew := answer.Now.Sub(received)
	if answer.Now.IsZero() || skew.Abs() < maxSkew {
		skew = 0
	}
	local := func(t time.Time) time.Time { return t.Add(-skew).In(until.Location()) }
	h := &History{Begin: local(answer.Begin), changes: answer.Changes, checks: map[string]*source.History{}}
	for i := range h.changes {
		h.changes[i].Time = local(h.changes[i].Time)
	}
	end, _ := slices.BinarySearchFunc(h.changes, until, func(c api.Change, t time.Time) int {
		if c.Time.After(t) {
			return 1
		}
		return -1
	})
	h.changes = h.changes[:end]
	h.observe()
	return h
}

// The check for the state of a member. The history contains the change of the member instead.
const (
	serfHealth     = "serfHealth"
	serfHealthName = "Serf Health Status"
)

// ofMember converts a change of a member to that of its check.
func ofMember(c api.Change) api.Change {
	states := map[string]string{"alive": source.Passing, "leaving": source.Passing, "failed": source.Critical}
	c.Kind, c.Check, c.CheckName = api.HealthChange, serfHealth, serfHealthName
	c.Before, c.After = states[c.Before], states[c.After]
	return c
}

// observe fills the histories of checks.
func (h *History) observe() {
	h.states = make([]*source.History, len(h.changes))
	for i, c := range h.changes {
		if c.Kind == api.MemberChange {
			c = ofMember(c)
		}
		if c.Kind != api.HealthChange {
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
		h.states[i] = was
		if c.After == "" {
			continue // without the check there is no state
		}
		now := *was
		if len(was.Entries) > 0 {
			now.Flaps++
		}
		// All versions of a history share the array, of which only unused parts are written.
		now.Entries = append(was.Entries, source.HistoryEntry{At: c.Time, Status: c.After, Output: c.Reason})
		if n := len(now.Entries) - source.MaxHistory; n > 0 {
			now.Entries, now.Complete = now.Entries[n:], true
		}
		h.checks[key] = &now
	}
}

// Checks calls visit with the history of each check that has changed.
func (h *History) Checks(visit func(key string, checked *source.History)) {
	for key, checked := range h.checks {
		if len(checked.Entries) > 0 {
			visit(key, checked)
		}
	}
}

// Leader returns the time since when a node has been the leader. If it is that of the history's begin,
// exact is false.
func (h *History) Leader(node string) (since time.Time, exact bool) {
	return h.last(len(h.changes), api.LeaderChange, node)
}

// Member returns the time of the last change of a member; if there is none, exact is false.
func (h *History) Member(name string) (since time.Time, exact bool) {
	return h.last(len(h.changes), api.MemberChange, name)
}

// last returns the time of the last change of a node before the i-th one.
func (h *History) last(i int, kind, node string) (at time.Time, exact bool) {
	for _, c := range slices.Backward(h.changes[:i]) {
		if c.Kind == kind && c.Node == node && c.After != "" {
			return c.Time, true
		}
	}
	return h.Begin, false
}

// Events returns at most limit events since a time, the oldest first.
func (h *History) Events(since time.Time, limit int) []source.Event {
	var all []source.Event
	for i := len(h.changes) - 1; i >= 0 && len(all) < limit && h.changes[i].Time.After(since); i-- {
		if e := h.event(i); e.Text != "" {
			all = append(all, e)
		}
	}
	slices.Reverse(all)
	return all
}

// noLeaderTime is the time without a leader that is an event of its own.
const noLeaderTime = time.Second

// event returns the event for the i-th change, without a text if it is not important.
func (h *History) event(i int) source.Event {
	c := &h.changes[i]
	e := source.Event{At: c.Time, Kind: source.EventRaft, Severity: source.Info, Object: c.Node}
	switch c.Kind {
	case api.HealthChange:
		if h.unchecked(i) {
			return e
		}
		ended := c.After == "" || c.After == source.Passing
		status := c.After
		if ended {
			status = c.Before
		}
		return h.check(i, nil, status).Describe(c.Time, ended)
	case api.MemberChange:
		return source.DescribeMember(c.Time, c.Node, c.Before, c.After)
	case api.ServiceChange:
		e.Kind, e.Object = source.EventService, c.Service
		e.Text = fmt.Sprintf("instance %s on %s was registered", c.ServiceID, c.Node)
		if c.After == "" {
			e.Text = fmt.Sprintf("instance %s on %s was deregistered", c.ServiceID, c.Node)
		}
	case api.LeaderChange:
		e.Object = "leader"
		switch {
		case c.After != "":
			e.Severity, e.Text = source.Warn, c.Node+" leads"
		case !slices.ContainsFunc(h.changes[i+1:], func(next api.Change) bool {
			return next.Kind == api.LeaderChange && next.After != "" && next.Time.Sub(c.Time) < noLeaderTime
		}):
			e.Severity, e.Text = source.Bad, "there is none; it was "+c.Node
		}
	case api.ConfigurationChange:
		switch {
		case c.Before == "":
			e.Severity, e.Text = source.Good, "was added to the servers"
		case c.After == "":
			e.Severity, e.Text = source.Warn, "was removed from the servers"
		default:
			e.Text = "is a " + c.After + " now"
		}
	}
	return e
}

// unchecked reports whether the i-th change begins or ends the state that a new check has until it runs
// for the first time.
func (h *History) unchecked(i int) bool {
	c, was := &h.changes[i], h.states[i]
	if c.Before == "" {
		return c.After == source.Critical && c.Reason == ""
	}
	return was.Complete && len(was.Entries) == 1 && was.Entries[0].Status == source.Critical && was.Entries[0].Output == ""
}

// check returns the check of the i-th change as it was before it, in a state. now is the later row, which
// has more details, or nil.
func (h *History) check(i int, now *source.Check, status string) *source.Check {
	c := h.changes[i]
	if c.Kind == api.MemberChange {
		c = ofMember(c)
	}
	row := &source.Check{Node: c.Node, ID: c.Check, Name: c.CheckName, ServiceID: c.ServiceID, ServiceName: c.Service}
	if now != nil {
		*row = *now
	}
	row.Status, row.Output, row.History = status, "", h.states[i]
	if status == c.After {
		row.Output = c.Reason
	} else if n := len(h.states[i].Entries); n > 0 {
		row.Output = h.states[i].Entries[n-1].Output
	}
	row.Reason = row.Output
	if status != source.MaintenanceState {
		row.Reason = reason.Summarize(row.Output)
	}
	row.Name = cmp.Or(row.Name, row.ID)
	return row
}

// Join combines the observed states of a check, which may be nil, with its recorded ones since a time.
func Join(seen, past *source.History, since time.Time) *source.History {
	if seen == nil {
		return past
	}
	joined := &source.History{Flaps: -1, Index: seen.Index}
	type entry struct {
		source.HistoryEntry
		past bool
	}
	var all []entry
	for _, e := range seen.Entries {
		all = append(all, entry{e, false})
	}
	for _, e := range past.Entries {
		if e.At.After(since) {
			all = append(all, entry{e, true})
		}
	}
	slices.SortStableFunc(all, func(a, b entry) int { return a.At.Compare(b.At) })
	last := entry{}
	for _, e := range all {
		n := len(joined.Entries)
		switch {
		case n > 0 && e.Status == last.Status && last.past != e.past:
			// The same state: its time is that of the change, and its output the observed one.
			if last.past {
				joined.Entries[n-1].Output = e.Output
			}
		case n > 0 && e.HistoryEntry.Status == last.Status && e.Output == last.Output:
		default:
			if n == 0 || e.Status != last.Status {
				joined.Flaps++
			}
			joined.Entries = append(joined.Entries, e.HistoryEntry)
		}
		last = e
	}
	joined.Flaps = max(joined.Flaps, seen.Flaps, past.Flaps)
	if joined.Complete = seen.Complete; all[0].past {
		joined.Complete = past.Complete
	}
	joined.Shorten()
	return joined
}
