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
	Name      string // name in the plural, such as "services"
	EmptyHint string // sentence for an empty list, with a suggestion
	// permission is the required permission, if the agent does not report it.
	permission string
}

// NewSubject returns a Subject.
func NewSubject(name, emptyHint, permission string) Subject {
	return Subject{Name: name, EmptyHint: emptyHint, permission: permission}
}

// Note is a line above or instead of the rows of a pane.
type Note struct {
	Level ui.Level
	Text  string
}

// NewNote returns a Note.
func NewNote(l ui.Level, text string) Note { return Note{Level: l, Text: text} }

// EmptyNotes returns the reason why a pane has no rows: it is loading, it failed, there are none,
// or the filter hides all of them. It returns none if there are rows.
func EmptyNotes(env *Env, st source.Status, subject Subject, g ui.Grid, onlyProblems bool) []Note {
	if g.Len() > 0 {
		return nil
	}
	switch asOf := env.State.AsOf; {
	case !asOf.IsZero() && g.Total() == 0 && (st.Phase == source.Loading || st.Phase == source.Idle && st.At.IsZero()):
		return []Note{NewNote(ui.Unknown, "No history of "+subject.Name+" at "+format.Clock(asOf)+"."), NewNote(ui.Faint, "History is recorded only while the data is on screen. Press "+env.Keys.Key(ui.Present)+" to go live.")}
	case !asOf.IsZero() && g.Total() == 0 && st.Phase == source.Idle:
		return []Note{NewNote(ui.Info, "No "+subject.Name+" when last recorded at "+format.Clock(st.At)+".")}
	case g.Total() > 0:
		out := []Note{NewNote(ui.Info, "No "+subject.Name+" match ("+strconv.Itoa(g.Total())+" hidden).")}
		if f := g.Filter(); f != "" {
			out = append(out, NewNote(ui.Faint, "Filtered by “"+f+"”. Press "+env.Keys.Key(ui.Back)+" to clear."))
		}
		if onlyProblems {
			out = append(out, NewNote(ui.Faint, "Showing only problems. Press "+env.Keys.Key(ui.Problems)+" to show all."))
		}
		return out
	case st.Phase == source.Failed && st.Problem != nil:
		return ProblemNotes(env, st.Problem, subject)
	case st.Phase == source.Unsupported:
		return UnsupportedNotes(subject)
	case st.Phase == source.Ready && st.Gaps != "":
		return []Note{NewNote(ui.Unknown, "No "+subject.Name+" visible: "+st.Gaps+".")}
	case st.Phase == source.Ready:
		return []Note{NewNote(ui.Info, "No "+subject.Name+"."), NewNote(ui.Faint, subject.EmptyHint)}
	}
	return LoadingNotes(env, subject)
}

// UnsupportedNotes returns the note for data that the agent does not have.
func UnsupportedNotes(subject Subject) []Note {
	return []Note{NewNote(ui.Unknown, "Cannot load "+subject.Name+": not supported by this agent.")}
}

// LoadingNotes returns the note for data that is being loaded.
func LoadingNotes(env *Env, subject Subject) []Note {
	conn := &env.State.Connection
	if conn.Link == source.Connected {
		return []Note{NewNote(ui.Info, "Loading "+subject.Name+"…")}
	}
	out := []Note{NewNote(ui.Info, "Waiting for the agent at "+conn.Address+" to load "+subject.Name+"…")}
	if conn.Problem != nil {
		out = append(out, NewNote(ui.Warning, conn.Problem.Text))
		if conn.Problem.Hint != "" {
			out = append(out, NewNote(ui.Faint, conn.Problem.Hint))
		}
	}
	return out
}

// ProblemNotes returns notes with the failed operation, the reason and a suggestion.
func ProblemNotes(env *Env, p *source.Problem, subject Subject) []Note {
	var out []Note
	switch p.Kind {
	case source.Denied:
		rule := p.Rule
		if rule == "" {
			rule = subject.permission
		}
		out = append(out, NewNote(ui.Critical, "Permission denied: cannot read "+subject.Name+"."))
		if rule != "" {
			out = append(out, NewNote(ui.None, "Missing permission: "+rule+"."))
		}
		if p.Token != "" {
			out = append(out, NewNote(ui.None, "Token source: "+p.Token+"."))
		} else {
			out = append(out, NewNote(ui.None, "No token was sent. Press "+env.Keys.Key(ui.Token)+" to enter one, or use CTL_HTTP_TOKEN or --token-file."))
		}
	case source.NoLeader:
		out = append(out, NewNote(ui.Critical, "No cluster leader: cannot load "+subject.Name+"."))
	default:
		out = append(out, NewNote(ui.Critical, "Cannot load "+subject.Name+"."))
	}
	if p.Text != "" {
		out = append(out, NewNote(ui.Faint, strings.TrimSpace(p.Text)))
	}
	if p.Hint != "" {
		out = append(out, NewNote(ui.None, p.Hint))
	}
	return append(out, NewNote(ui.Faint, "Press "+env.Keys.Key(ui.Retry)+" to retry."))
}

// StaleNotes returns a note if the rows may be stale, because they could not be refreshed or no leader has confirmed
// them, or if they are incomplete.
func StaleNotes(env *Env, st source.Status) []Note {
	switch {
	case !env.State.AsOf.IsZero() && st.Phase == source.Idle:
		return []Note{NewNote(ui.Warning, "data from "+format.Clock(st.At)+": no history at "+format.Clock(env.State.AsOf))}
	case env.State.Connection.Link == source.Lost:
		return nil // the model reports it for the whole screen
	case st.Phase == source.Failed && st.Problem != nil:
		text := "last updated " + format.Since(env.Now, st.At) + " ago: " + st.Problem.Text
		if st.Problem.Kind == source.Denied && st.Problem.Rule != "" {
			text += " (" + st.Problem.Rule + ")"
		}
		return []Note{NewNote(ui.Critical, text)}
	case st.Phase == source.Unsupported:
		return []Note{NewNote(ui.Unknown, "Some data is not available from this agent.")}
	case st.Stale:
		text := "may be stale: not confirmed by a leader"
		if subject := &env.State.Cluster; subject.Elected && env.State.IsLeaderless() {
			text = "may be stale: no leader for " + format.Since(env.Now, subject.LeaderSince) // the data may have been stale even then
		}
		return []Note{NewNote(ui.Warning, text)}
	case st.Gaps != "":
		return []Note{NewNote(ui.Unknown, st.Gaps)}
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

// JoinNotes joins notes into one line of text.
func JoinNotes(notes []Note) string {
	parts := make([]string, len(notes))
	for i, n := range notes {
		parts[i] = n.Text
	}
	return strings.Join(parts, " ")
}
