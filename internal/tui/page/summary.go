package page

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Summary describes the state of the cluster in words, what is wrong first. It contains only what is
// known.
func Summary(s *source.State, now time.Time) []Note {
	var notes []Note
	add := func(n Note, known bool) {
		if known {
			notes = append(notes, n)
		}
	}
	v := s.Cluster.Voting
	quorum := v == nil || v.Voters == 0 || v.HasQuorum()
	if !quorum {
		notes = append(notes, ServerNote(&s.Cluster))
	}
	add(serviceNote(s))
	if quorum {
		add(leaderNote(s, now))
		add(ServerNote(&s.Cluster), v != nil && v.Voters > 0)
	}
	add(nodeNote(s))
	if n := len(s.Health.Maintenance); n > 0 {
		notes = append(notes, Line(ui.Maintenance, strconv.Itoa(n)+" in maintenance"))
	}
	slices.SortStableFunc(notes, func(a, b Note) int { return cmp.Compare(urgency(a.Level), urgency(b.Level)) })
	return notes
}

// urgency returns the rank of a level in Summary.
func urgency(l ui.Level) int {
	switch l {
	case ui.Critical:
		return 0
	case ui.Warning, ui.Unknown:
		return 1
	default:
		return 2
	}
}

// levelOf returns the level for the judgement about a state.
func levelOf(l health.Level) ui.Level {
	return [...]ui.Level{
		health.OK:       ui.Passing,
		health.Warning:  ui.Warning,
		health.Critical: ui.Critical,
		health.Unknown:  ui.Unknown,
	}[l]
}

// serviceNote describes the services, or else the failing checks.
func serviceNote(s *source.State) (n Note, known bool) {
	h, st := &s.Health, &s.Problems.Status
	if st.At.IsZero() || st.Phase == source.Failed || s.Gaps.Pending && h.Level() == health.OK {
		return n, false
	}
	text := ""
	switch {
	case len(h.Down) == 1:
		text = h.Down[0] + " has no healthy instance"
	case len(h.Down) > 1:
		text = strconv.Itoa(len(h.Down)) + " services fail"
	case h.Failing == 0 && h.Level() == health.Unknown:
		text = "health unknown" // the pages show the causes
	case h.Failing > 0: // a visible failure keeps its warning sign
		return Line(ui.Warning, h.Summary()), true
	default:
		text = h.Summary()
	}
	return Line(levelOf(h.Level()), text), true
}

// leaderNote describes the leader, and since when it leads, if that is known.
func leaderNote(s *source.State, now time.Time) (n Note, known bool) {
	c := &s.Cluster
	switch {
	case s.IsLeaderless():
		return Line(ui.Critical, "no leader"), true
	case c.LeaderAddr == "" && c.Leader == "":
		return n, false
	}
	text := "leader " + cmp.Or(c.LeaderName, c.LeaderAddr)
	if c.Elected {
		text += " " + format.Since(now, c.LeaderSince)
	}
	return Line(ui.None, text), true
}

// ServerNote describes the servers with a vote, and how many of them may fail.
func ServerNote(c *source.Cluster) Note {
	v := c.Voting
	if v == nil || v.Voters == 0 {
		return Line(ui.Unknown, "not known")
	}
	l := levelOf(v.Level())
	if l == ui.Passing {
		l = ui.None
	}
	if l == ui.Unknown {
		return Line(l, "servers unknown")
	}
	return Line(l, v.String())
}

// nodeNote describes the members of the gossip pool. A client in maintenance may be off.
func nodeNote(s *source.State) (n Note, known bool) {
	failed, name := 0, ""
	if s.Members.Failed > 0 {
		for _, r := range s.Members.LAN {
			if r.State == "failed" && (r.Server || !s.Health.IsUnderMaintenance(r.Name, "")) {
				failed++
				name = r.Name
			}
		}
	}
	switch {
	case len(s.Members.LAN) == 0:
		return n, false
	case failed == 1:
		return Line(ui.Warning, "node "+name+" failed"), true
	case failed > 1:
		return Line(ui.Warning, strconv.Itoa(failed)+" nodes failed"), true
	case s.Gaps.NodesHidden:
		return Line(ui.None, format.Plural(s.Members.Alive, "visible node")), true
	default:
		return Line(ui.None, format.Plural(s.Members.Alive, "node")), true
	}
}
