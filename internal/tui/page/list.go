package page

import (
	"cmp"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// List implements the common parts of pages that show a table of T.
type List[T any] struct {
	Table *ui.Table[T]
	Bad   func(*T) bool // selects the rows for "show only problems"
	About Subject
	// Of returns the status of the section.
	Of func(*source.State) source.Status
	// Pairs returns facts about the whole list, as alternating names and values, or nil. They are
	// shown above the table if the page has at least Room lines; if Room is zero, only in output
	// without a layout.
	Pairs func(*Env) []string
	Room  int
	// Details describes the selected row, see Split; nil means that the list has no details.
	Details func(*Env, *T, *Details)
	// Beside is the value for Split.Beside.
	Beside int
	Y      int // line at which the table was drawn
	// Now is the time for which the cells were last drawn.
	Now      time.Time
	problems bool
}

// Grid implements Page.
func (l *List[T]) Grid() (ui.Grid, int, int) { return l.Table, 0, l.Y }

// Ready implements Page.
func (l *List[T]) Ready(s *source.State) bool { return Loaded(l.Of(s)) }

// View implements Page.
func (l *List[T]) View(env *Env, width, height int) []string {
	return l.ViewOf(env, l.Of(env.State), l.above(env, width, height), width, height)
}

// Sheet implements Page.
func (l *List[T]) Sheet(env *Env) Sheet { return l.SheetOf(env, l.Of(env.State), l.facts(env)) }

// above returns the lines above the table.
func (l *List[T]) above(env *Env, width, height int) []string {
	if l.Pairs == nil || l.Room == 0 || height < l.Room {
		return nil
	}
	return format.Facts(env.Theme, width, l.Pairs(env)...)
}

// facts returns the facts for output without a layout.
func (l *List[T]) facts(env *Env) []string {
	if l.Pairs == nil {
		return nil
	}
	return format.PlainFacts(l.Pairs(env)...)
}

// OnSelected executes an action that all lists support, or calls do with the selected row.
func (l *List[T]) OnSelected(env *Env, a ui.Action, do func(*T) Effect) Effect {
	if e, ok := l.DoAny(env, a); ok {
		return e
	}
	r, ok := l.Table.Selected()
	if !ok {
		return NoSelection(l.Table)
	}
	return do(r)
}

// DoAny executes an action that all lists support. It returns false for other actions.
func (l *List[T]) DoAny(_ *Env, a ui.Action) (e Effect, ok bool) {
	if l.Table.Do(a) {
		return Effect{}, true
	}
	switch a {
	case ui.Problems:
		if l.Bad == nil {
			return Effect{}, false
		}
		l.problems = !l.problems
		if l.problems {
			l.Table.SetRowPredicate(l.Bad)
		} else {
			l.Table.SetRowPredicate(nil)
		}
		return Effect{}, true
	case ui.ShowJSON, ui.ShowYAML, ui.Describe:
		r, ok := l.Table.Selected()
		if !ok {
			return NoSelection(l.Table), true
		}
		return Show(l.Table.SelectedID(), r, a), true
	default:
		return Effect{}, false
	}
}

// Show opens an object as JSON or YAML.
func Show(name string, v any, a ui.Action) Effect {
	if a == ui.ShowJSON {
		return Effect{Open: NewText(name, "json", asJSON(v))}
	}
	return Effect{Open: NewText(name, "yaml", YAML(v))}
}

func asJSON(v any) string {
	b, err := iostreams.MarshalJSON(v, "", "  ")
	if err != nil {
		return "could not be encoded as JSON: " + err.Error()
	}
	return string(b)
}

// ViewOf draws the lines above the table, then the table or the reason why it is empty.
func (l *List[T]) ViewOf(env *Env, st source.Status, above []string, width, height int) []string {
	l.Now = env.Now
	lines := format.Trim(above, max(0, height-3))
	if h := EmptyNotes(env, st, l.About, l.Table, l.problems); h != nil {
		l.Y = len(lines)
		if len(lines) > 0 {
			lines = append(lines, "")
		}
		return format.Trim(append(lines, DrawNotes(env.Theme, h, width)...), height)
	}
	lines = append(lines, DrawNotes(env.Theme, Outdated(env, st), width)...)
	l.Y = len(lines)
	height = max(0, height-len(lines))
	if l.Details == nil {
		return append(lines, l.Table.View(env.Theme, width, height)...)
	}
	return append(lines, Split{
		Rows:   l.Table.Len() + 1,
		Beside: l.Beside,
		List:   func(width, height int) []string { return l.Table.View(env.Theme, width, height) },
		Details: func(d *Details) {
			if r, ok := l.Table.Selected(); ok {
				l.Details(env, r, d)
			} else {
				d.Title("no selection")
				d.Text(ui.Faint, "Nothing is selected.")
			}
		},
	}.View(env, width, height)...)
}

// SheetOf returns the list without a layout.
func (l *List[T]) SheetOf(env *Env, st source.Status, facts []string) Sheet {
	l.Now = env.Now
	titles, rows := l.Table.Export()
	if n := Outdated(env, st); n != nil {
		facts = append(facts, JoinNotes(n))
	}
	return Sheet{Facts: facts, Titles: titles, Rows: rows, Note: JoinNotes(EmptyNotes(env, st, l.About, l.Table, l.problems)), Select: l.Table.SelectIndex}
}

// Shown returns the rows that the table shows.
func (l *List[T]) Shown() []*T { return l.Table.Rows() }

// Loaded reports whether the first read of all sections has ended.
func Loaded(all ...source.Status) bool {
	for _, s := range all {
		if s.Phase == source.Idle || s.Phase == source.Loading {
			return false
		}
	}
	return true
}

// Confirm returns an effect that asks for confirmation before actions that cannot be undone.
func Confirm(env *Env, verb string, objects, blast []string, actions ...source.Action) Effect {
	command := ""
	for i, a := range actions {
		if i > 0 {
			command += "; "
		}
		command += a.Command()
	}
	return Effect{
		Ask: &ui.ConfirmDialog{Verb: verb, Objects: objects, Cluster: env.Cluster, Effects: blast, Command: command, Require: env.Require},
		Then: func(a ui.DialogResult) Effect {
			if !a.OK {
				return Message(ui.Info, "Nothing was done.")
			}
			return Effect{Act: actions}
		},
	}
}

// HealthColumn returns a column for a state, sorted by severity.
func HealthColumn[T any](title string, health func(*T) string) ui.Column[T] {
	return ui.Column[T]{Title: title, Cell: func(r *T) ui.Cell { return format.State(health(r)) },
		Compare: func(a, b *T) int { return cmp.Compare(format.Badness(health(a)), format.Badness(health(b))) }}
}

// CountColumn returns a column for a number that may be unknown.
func CountColumn[T any](title string, drop int, l ui.Level, n func(*T) (int, bool)) ui.Column[T] {
	return ui.Column[T]{Title: title, Drop: drop, Right: true,
		Cell: func(r *T) ui.Cell {
			v, known := n(r)
			if !known {
				return ui.Cell{Text: "-", Level: ui.Faint}
			}
			return format.Count(v, l)
		},
		Compare: func(a, b *T) int {
			x, _ := n(a)
			y, _ := n(b)
			return cmp.Compare(x, y)
		}}
}

// Object implements Chooser.
func (l *List[T]) Object() (object.Object, bool) {
	r, ok := l.Table.Selected()
	if !ok {
		return object.Object{}, false
	}
	return object.FromRow(r)
}
