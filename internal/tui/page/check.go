package page

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// stripLength is the number of states in the strip of a check.
const stripLength = 10

// CheckLine adds one line about a check in the details of another object, with the name of its service
// or node.
func CheckLine(env *Env, c *source.Check, where string, d *Details) {
	text := cmp.Or(c.Name, c.ID)
	if !strings.Contains(text, where) {
		text = where + ": " + text
	}
	if c.Status != source.Passing {
		text += ": " + cmp.Or(c.Reason, c.Status)
	}
	if since := CheckSince(env, c); since != "" {
		text += ", for " + since
	}
	d.State(format.Level(c.Status), text)
}

// DescribeCheck adds the details of a check: its state, reason and last states, its target, the effect
// on DNS, and its whole output.
func DescribeCheck(env *Env, c *source.Check, d *Details) {
	name := cmp.Or(c.Name, c.ID) + " on " + c.Node
	if c.ServiceName != "" && !strings.Contains(name, c.ServiceName) {
		name = c.ServiceName + ": " + name
	}
	d.Title(name)
	CheckState(env, c, d)
	CheckOutput(c, d)
	if c.Notes != "" && c.Notes != c.Output {
		d.Text(ui.Faint, "Notes: "+c.Notes)
	}
}

// CheckOutput adds the whole output of a check, unless its reason is all of it.
func CheckOutput(c *source.Check, d *Details) {
	if output := strings.TrimSpace(c.Output); output != "" && output != c.Reason {
		d.Text(ui.None, output)
	}
}

// CheckState adds the details of a check without its output.
func CheckState(env *Env, c *source.Check, d *Details) {
	level := format.Level(c.Status)
	state := c.Status
	if state == source.MaintenanceState {
		state = "in maintenance"
	}
	if since := CheckSince(env, c); since != "" {
		state += " for " + since
	}
	if c.Reason != "" && c.Status != source.Passing {
		state = c.Reason + ", " + state
	}
	d.State(level, state)
	d.Facts("last states", LastStates(env, c))
	if effect := DNSEffect(env, c); effect != "" {
		d.Text(ui.None, effect)
	}
	if target := CheckTarget(c); target != "" && c.Status != source.MaintenanceState {
		d.Text(ui.Faint, target)
	}
}

// LastStates returns a strip of the last states of a check with the number of changes, or "" if its state
// has not changed.
func LastStates(env *Env, c *source.Check) string {
	if c.History == nil || c.History.Flaps == 0 {
		return ""
	}
	return format.Strip(&env.Theme.Glyphs, c, stripLength) + " (" + format.Plural(c.History.Flaps, "change") + ")"
}

// entryReason returns the short reason of an earlier state of a check.
func entryReason(e *source.HistoryEntry) string {
	if e.Status == source.Passing {
		return format.FirstLine(e.Output)
	}
	return cmp.Or(reason.Summarize(e.Output), format.FirstLine(e.Output))
}

// CheckSince returns the time for which a check has had its state, such as "4 min", or "" if it is
// unknown. A change before the first observation is "over 4 min" ago, if that is at least a minute.
func CheckSince(env *Env, c *source.Check) string {
	at, exact := c.StatusSince()
	switch {
	case at.IsZero(), !exact && env.Now.Sub(at) < time.Minute:
		return ""
	case !exact:
		return "over " + format.Since(env.Now, at)
	}
	return format.Since(env.Now, at)
}

// CheckTarget returns what a check requests and how often, such as "HTTP GET http://10.0.0.7/health
// every 10s, timeout 1s".
func CheckTarget(c *source.Check) string {
	text := cmp.Or(reason.ExtractTarget(c.Output), c.Type)
	if c.Interval != "" && c.Interval != "0s" {
		text += " every " + c.Interval
	}
	if c.Timeout != "" && c.Timeout != "0s" {
		text += ", timeout " + c.Timeout
	}
	return text
}

// DNSEffect describes the effect of a failing check on the DNS answers for its service or node, or
// returns "" if it has none or the instances are unknown.
func DNSEffect(env *Env, c *source.Check) string {
	if c.Status != source.Critical && c.Status != source.MaintenanceState {
		return ""
	}
	if c.ServiceName == "" {
		if n := FindNode(env.State, c.Node); n != nil && n.Services > 0 {
			return format.Plural(n.Services, "instance") + " on this node: not in DNS"
		}
		return ""
	}
	s := FindService(env.State, c.ServiceName)
	switch {
	case s == nil || !s.Counted:
		return ""
	case s.Instances == 1:
		return "the only instance of " + s.Name + ": not in DNS"
	case s.Passing+s.Warning == 0:
		return "no healthy instance of " + s.Name + " is left: not in DNS"
	}
	return "not in DNS; " + strconv.Itoa(s.Passing+s.Warning) + " of " + strconv.Itoa(s.Instances) + " instances of " + s.Name + " are"
}

// FindService returns a service of the list, or nil.
func FindService(s *source.State, name string) *source.Service {
	rows := s.Services.Rows
	i, ok := slices.BinarySearchFunc(rows, name, func(r *source.Service, name string) int { return strings.Compare(r.Name, name) })
	if !ok {
		return nil
	}
	return rows[i]
}

// FindNode returns a node of the list, or nil.
func FindNode(s *source.State, name string) *source.Node {
	rows := s.Nodes.Rows
	i, ok := slices.BinarySearchFunc(rows, name, func(r *source.Node, name string) int { return strings.Compare(r.Name, name) })
	if !ok {
		return nil
	}
	return rows[i]
}

// DescribeHistory adds the observed states of a check, the newest first, with their durations. Different
// outputs with the same reason count as one state.
func DescribeHistory(env *Env, c *source.Check, d *Details) {
	if c.History == nil || len(c.History.Entries) == 0 {
		return
	}
	all := c.History.Entries
	if c.History.Flaps == 0 {
		d.Title("no change of state")
	} else {
		d.Title(format.Plural(c.History.Flaps, "change") + " of state")
	}
	th, end := env.Theme, env.Now
	for i := len(all) - 1; i >= 0; i-- {
		e := &all[i]
		why := entryReason(e)
		if i > 0 && all[i-1].Status == e.Status && entryReason(&all[i-1]) == why {
			continue
		}
		level := format.Level(e.Status)
		clock, state := format.Clock(e.At)+"  ", ui.Pad(th.Glyph(level)+" "+e.Status, 13, "")
		indent := ui.Width(clock) + ui.Width(state) + 2
		for k, line := range ui.Wrap(ui.Pad("for "+format.Age(end.Sub(e.At)), 14, "")+"  "+why, max(1, d.width-indent)) {
			if k == 0 {
				line = th.Faint.Render(clock) + th.Level(level).Render(state) + "  " + th.Text.Render(line)
			} else {
				line = ui.Spaces(indent) + th.Text.Render(line)
			}
			d.lines = append(d.lines, line)
		}
		end = e.At
	}
}
