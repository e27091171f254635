package page

import (
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Subject describes the content of a pane, for messages when there are no rows.
type Subject struct {
	What  string // name in the plural, such as "services"
	Empty string // sentence for an empty list, with a suggestion
	// permission is the required permission, if the agent does not report it.
	permission string
}

// About returns a Subject.
func About(what, empty, permission string) Subject {
	return Subject{What: what, Empty: empty, permission: permission}
}

// Note is a line above or instead of the rows of a pane.
type Note struct {
	Level ui.Level
	Text  string
}

// Line returns a note.
func Line(l ui.Level, text string) Note { return Note{Level: l, Text: text} }

// EmptyNotes returns the reason why a pane has no rows: it is loading, it failed, there are none,
// or the filter hides all of them. It returns none if there are rows.
func EmptyNotes(env *Env, st source.Status, c Subject, g ui.Grid, problems bool) []Note {
	if g.Len() > 0 {
		return nil
	}
	switch then := env.State.AsOf; {
	case !then.IsZero() && g.Total() == 0 && (st.Phase == source.Loading || st.Phase == source.Idle && st.At.IsZero()):
		return []Note{Line(ui.Unknown, "The "+c.What+" were not recorded at "+format.Clock(then)+"."), Line(ui.Faint, "Only data on the screen is recorded. "+env.Keys.Key(ui.Present)+" returns to now.")}
	case !then.IsZero() && g.Total() == 0 && st.Phase == source.Idle:
		return []Note{Line(ui.Info, "There were no "+c.What+" when they were last recorded, at "+format.Clock(st.At)+".")}
	case g.Total() > 0:
		out := []Note{Line(ui.Info, "No "+c.What+" match: "+strconv.Itoa(g.Total())+" are hidden.")}
		if f := g.Filter(); f != "" {
			out = append(out, Line(ui.Faint, "The filter is “"+f+"”; "+env.Keys.Key(ui.Back)+" clears it."))
		}
		if problems {
			out = append(out, Line(ui.Faint, "Only problems are shown; "+env.Keys.Key(ui.Problems)+" shows all."))
		}
		return out
	case st.Phase == source.Failed && st.Problem != nil:
		return Explain(env, st.Problem, c)
	case st.Phase == source.Unsupported:
		return Unsupported(c)
	case st.Phase == source.Ready && st.Gaps != "":
		return []Note{Line(ui.Unknown, "No "+c.What+" are visible; "+st.Gaps+".")}
	case st.Phase == source.Ready:
		return []Note{Line(ui.Info, "There are no "+c.What+"."), Line(ui.Faint, c.Empty)}
	}
	return Loading(env, c)
}

// Unsupported returns the note for data that the agent does not have.
func Unsupported(c Subject) []Note {
	return []Note{Line(ui.Unknown, "No "+c.What+": not supported by this agent.")}
}

// Loading returns the note for data that is being loaded.
func Loading(env *Env, c Subject) []Note {
	conn := &env.State.Connection
	if conn.Link == source.Connected {
		return []Note{Line(ui.Info, "Loading "+c.What+"…")}
	}
	out := []Note{Line(ui.Info, "Waiting for the agent at "+conn.Address+" to list "+c.What+"…")}
	if conn.Problem != nil {
		out = append(out, Line(ui.Warning, conn.Problem.Text))
		if conn.Problem.Hint != "" {
			out = append(out, Line(ui.Faint, conn.Problem.Hint))
		}
	}
	return out
}

// Explain returns notes with the failed operation, the reason and a suggestion.
func Explain(env *Env, p *source.Problem, c Subject) []Note {
	var out []Note
	switch p.Kind {
	case source.Denied:
		rule := p.Rule
		if rule == "" {
			rule = c.permission
		}
		out = append(out, Line(ui.Critical, "Permission denied to list "+c.What+"."))
		if rule != "" {
			out = append(out, Line(ui.None, "Missing is "+rule+"."))
		}
		if p.Token != "" {
			out = append(out, Line(ui.None, "The token came from "+p.Token+"."))
		} else {
			out = append(out, Line(ui.None, "No token was sent: press "+env.Keys.Key(ui.Token)+", or set CTL_HTTP_TOKEN or --token-file."))
		}
	case source.NoLeader:
		out = append(out, Line(ui.Critical, "There is no leader to confirm the list of "+c.What+"."))
	default:
		out = append(out, Line(ui.Critical, "Cannot list "+c.What+"."))
	}
	if p.Text != "" {
		out = append(out, Line(ui.Faint, strings.TrimSpace(p.Text)))
	}
	if p.Hint != "" {
		out = append(out, Line(ui.None, p.Hint))
	}
	return append(out, Line(ui.Faint, env.Keys.Key(ui.Retry)+" asks again."))
}

// Outdated returns a note if the rows may be outdated, because they could not be read again or no
// leader has confirmed them, or if they have gaps.
func Outdated(env *Env, st source.Status) []Note {
	switch {
	case !env.State.AsOf.IsZero() && st.Phase == source.Idle:
		return []Note{Line(ui.Warning, "state of "+format.Clock(st.At)+": not recorded at "+format.Clock(env.State.AsOf))}
	case env.State.Connection.Link == source.Lost:
		return nil // the model reports it for the whole screen
	case st.Phase == source.Failed && st.Problem != nil:
		text := "state of " + format.Since(env.Now, st.At) + " ago: " + st.Problem.Text
		if st.Problem.Kind == source.Denied && st.Problem.Rule != "" {
			text += " (" + st.Problem.Rule + ")"
		}
		return []Note{Line(ui.Critical, text)}
	case st.Phase == source.Unsupported:
		return []Note{Line(ui.Unknown, "More is not supported by this agent.")}
	case st.Stale:
		text := "may be outdated: no leader confirms this"
		if c := &env.State.Cluster; c.Elected && env.State.IsLeaderless() {
			text = "may be outdated: no leader for " + format.Since(env.Now, c.LeaderSince) // the content can have been older then
		}
		return []Note{Line(ui.Warning, text)}
	case st.Gaps != "":
		return []Note{Line(ui.Unknown, st.Gaps)}
	}
	return nil
}

// DrawNotes returns notes as lines of at most width cells.
func DrawNotes(th *ui.Theme, notes []Note, width int) []string {
	var lines []string
	for i, n := range notes {
		sign := "  "
		if i == 0 {
			sign = th.Glyph(n.Level) + " "
		}
		for k, l := range ui.Wrap(n.Text, max(1, width-4)) {
			if k > 0 {
				sign = "  "
			}
			lines = append(lines, th.Level(n.Level).Render(ui.Truncate("  "+sign+l, width, "")))
		}
	}
	return lines
}

// JoinNotes joins notes to one line of text.
func JoinNotes(notes []Note) string {
	parts := make([]string, len(notes))
	for i, n := range notes {
		parts[i] = n.Text
	}
	return strings.Join(parts, " ")
}
