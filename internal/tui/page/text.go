package page

import (
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// textPage is a page with static text, such as an object as JSON.
type textPage struct {
	name, kind string
	viewer     *ui.Viewer
}

// NewText returns a page with static text. kind is its format, such as json.
func NewText(name, kind, body string) Page {
	return &textPage{name: name, kind: kind, viewer: ui.NewViewer(body, false)}
}

// NewOutput returns a page with the output of a command.
func NewOutput(name, body string) Page { return NewText(name, "output", body) }

func (t *textPage) Path() string                         { return "" }
func (t *textPage) Title() string                        { return t.formatTitle() }
func (t *textPage) Interest() source.Interest            { return source.Interest{} }
func (t *textPage) Versions(*source.State) (v [4]uint64) { return v }
func (t *textPage) Update(*Env)                          {}
func (t *textPage) Grid() (ui.Grid, int, int)            { return t.viewer, 0, 0 }
func (t *textPage) Ready(*source.State) bool             { return true }
func (t *textPage) Command() string                      { return "" }
func (t *textPage) Data(*Env) any                        { return t.viewer.Text() }
func (t *textPage) Sheet(*Env) Sheet                     { return Sheet{Facts: ui.SplitLines(t.viewer.Text())} }
func (t *textPage) View(env *Env, width, height int) []string {
	return t.viewer.View(env.Theme, width, height)
}

func (t *textPage) formatTitle() string {
	if t.kind == "output" {
		return t.name
	}
	return t.name + " as " + t.kind
}

func (t *textPage) Hints(*Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Back, Label: "back"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyValue, Label: "copy"}}
}

func (t *textPage) Do(_ *Env, a ui.Action) Effect {
	if a == ui.CopyValue {
		return Effect{Copy: t.viewer.Text(), CopyLabel: t.name}
	}
	t.viewer.Do(a)
	return Effect{}
}
