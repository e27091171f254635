package tui

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// openHelpDialog returns an effect that lists the shortcuts: the page's first, then all others. Enter executes the
// selected action.
func openHelpDialog(env *page.Env, p page.Page) page.Effect {
	foot := "type to search, enter to run, esc to close"
	if env.ReadOnlyReason != "" {
		foot = "changes are disabled: " + env.ReadOnlyReason
	}
	hints := p.Hints(env)
	return page.Effect{
		Dialog: ui.NewPicker(ui.Picker{
			Heading:   "Shortcuts: " + p.Title(),
			EmptyText: "No matching shortcuts.",
			CloseKeys: env.Keys.Binding(ui.Help).Keys,
			Footer:    foot,
			Find:      func(text string) []*ui.Item { return shortcutItems(env, hints, p.Title(), text) },
		}, ""),
		Then: func(a ui.DialogResult) page.Effect { return page.Effect{Do: ui.Action(a.ID)} },
	}
}

// shortcutItems returns the available actions that match query. Word-prefix matches come before substring matches;
// within each group, the page's hints come first.
func shortcutItems(env *page.Env, hints []ui.Hint, pageTitle, query string) []*ui.Item {
	q := ui.ParseQuery(query)
	var out, inside []*ui.Item
	listed := map[ui.Action]bool{}
	add := func(b ui.Binding, what, group string) {
		if len(b.Keys) == 0 || listed[b.Action] || b.Mutates && env.ReadOnlyReason != "" {
			return
		}
		listed[b.Action] = true
		if r, missing := env.DeniedActions[b.Action]; missing {
			what = "requires " + r.String() + ": " + what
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
		add(env.Keys.Binding(h.Action), env.Keys.DescribeHint(h), pageTitle)
	}
	for _, moves := range []bool{false, true} { // navigation last, because it is familiar
		for _, b := range env.Keys.Bindings() {
			if b.IsNavigation() == moves {
				add(b, b.Help, b.Group)
			}
		}
	}
	return append(out, inside...)
}
