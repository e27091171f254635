package dialogs

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Help returns the list of keys: those of the page first, then all others. Enter executes the
// selected action.
func Help(env *page.Env, p page.Page) page.Effect {
	foot := "type to search, enter does it, esc closes"
	if env.ReadOnly != "" {
		foot = "without changes: " + env.ReadOnly
	}
	hints := p.Hints(env)
	return page.Effect{
		Ask: ui.NewPicker(ui.Picker{
			Heading:   "Keys of " + p.Title() + ", then all others",
			EmptyText: "No key does this.",
			CloseKeys: env.Keys.Binding(ui.Help).Keys,
			Footer:    foot,
			Find:      func(text string) []*ui.Item { return keyItems(env, hints, p.Title(), text) },
		}, ""),
		Then: func(a ui.DialogResult) page.Effect { return page.Effect{Do: ui.Action(a.ID)} },
	}
}

// keyItems returns the available actions that match a text: those that have a word with this beginning before those
// that only contain the text, and of both first those in the hints of a page.
func keyItems(env *page.Env, hints []ui.Hint, title, text string) []*ui.Item {
	q := ui.ParseQuery(text)
	var out, inside []*ui.Item
	listed := map[ui.Action]bool{}
	add := func(b ui.Binding, what, group string) {
		if len(b.Keys) == 0 || listed[b.Action] || b.Mutates && env.ReadOnly != "" {
			return
		}
		listed[b.Action] = true
		if r, lacks := env.Lacks[b.Action]; lacks {
			what = "missing is " + r.String() + ": " + what
		}
		keys := strings.Join(b.Keys, " ")
		item := &ui.Item{ID: string(b.Action), Label: keys, Name: what, Note: group}
		switch rank := q.Rank(what + " " + group + " " + keys); {
		case rank <= ui.MatchWordPrefix:
			out = append(out, item)
		case rank == ui.MatchSubstring:
			inside = append(inside, item)
		}
	}
	for _, h := range hints {
		add(env.Keys.Binding(h.Action), env.Keys.DescribeHint(h), title)
	}
	for _, moves := range []bool{false, true} { // movements last, because they are known
		for _, b := range env.Keys.Bindings() {
			if b.IsNavigation() == moves {
				add(b, b.Help, b.Group)
			}
		}
	}
	return append(out, inside...)
}
