package source

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// ChangeEvent returns the event for a change in the check's status. recovered means that the check stopped failing; c
// then has its previous status.
func (c *Check) ChangeEvent(at time.Time, recovered bool) Event {
	e := Event{At: at, Kind: EventHealth, Severity: SeverityOf(c.Status), Object: c.Node, Check: c.ID}
	if c.ServiceName != "" {
		e.Object = c.ServiceName + " on " + c.Node
	}
	check := fmt.Sprintf(" (check %q)", cmp.Or(c.Name, c.ID)) // last, because long lines are truncated
	switch {
	case recovered:
		e.Severity, e.Text = Good, "recovered"
		if c.Status == api.Maintenance {
			e.Text = "is out of maintenance"
		}
		if since, exact := c.StatusSince(); exact {
			e.Text += fmt.Sprintf(" after %v", at.Sub(since).Round(time.Second))
		}
		if c.Status != api.Maintenance {
			e.Text += check
		}
	case c.Status == api.Maintenance:
		e.Text = "is in maintenance: " + c.Output
	default:
		e.Text = "is " + c.Status
		if c.Reason != "" {
			e.Text += ": " + c.Reason
		}
		e.Text += check
	}
	return e
}

// SeverityOf returns the severity of a health status.
func SeverityOf(health string) Severity {
	switch health {
	case api.Passing:
		return Good
	case api.Warning, api.Maintenance:
		return Warn
	case api.Critical:
		return Bad
	default:
		return Info
	}
}

// MemberChangeEvent returns the event for a change in a member's state; "" means not a member.
func MemberChangeEvent(at time.Time, name, from, to string) Event {
	e := Event{At: at, Kind: EventMember, Severity: Warn, Object: name, Text: "is " + to + " (was " + from + ")"}
	switch {
	case from == "":
		e.Severity, e.Text = Good, "joined ("+to+")"
	case to == "":
		e.Severity, e.Text = Info, "was removed"
	case to == "alive":
		e.Severity = Good
	case to == "failed":
		e.Severity, e.Text = Bad, "failed"
	}
	return e
}

// EffectMatcher returns a function that reports whether an event is the effect of an action.
func EffectMatcher(a Action) func(*Event) bool {
	is := func(kind EventKind, object string) func(*Event) bool {
		return func(e *Event) bool { return e.Kind == kind && e.Object == object }
	}
	switch a := a.(type) {
	case PutKey:
		return is(EventKV, a.Key)
	case DeleteKey:
		return is(EventKV, a.Key)
	case ReleaseLock:
		return is(EventKV, a.Key)
	case MaintainNode:
		return is(EventHealth, a.Node)
	case MaintainService:
		return func(e *Event) bool {
			return e.Kind == EventHealth && strings.HasSuffix(e.Object, " on "+a.Node) && strings.Contains(e.Text, "of maintenance") != a.Enable
		}
	case DeregisterNode:
		return is(EventNode, a.Node)
	case ForceLeave:
		return is(EventMember, a.Member)
	case RemovePeer:
		return is(EventRaft, a.Name)
	case TransferLeader:
		return is(EventRaft, "leader")
	default:
		return func(*Event) bool { return false }
	}
}

// Text describes the changes in one line.
func (a *OutageSummary) Text() string {
	var parts []string
	add := func(n int, one, many string) {
		switch {
		case n == 1:
			parts = append(parts, "1 "+one)
		case n > 1:
			parts = append(parts, fmt.Sprintf("%d %s", n, many))
		}
	}
	add(len(a.ServicesCritical), "service critical", "services critical")
	add(len(a.ServicesRecovered), "service recovered", "services recovered")
	add(a.ServicesNew, "new service", "new services")
	add(a.ServicesGone, "service removed", "services removed")
	add(a.MembersChanged, "member changed", "members changed")
	if a.Leader != "" {
		parts = append(parts, a.Leader+" elected leader")
	}
	add(int(min(a.Writes, 1<<31)), "write", "writes")
	return strings.Join(parts, ", ")
}
