package page

import (
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// text is a page with text that does not change, such as an object as JSON.
type text struct {
	name, kind string
	viewer     *ui.Viewer
}

// NewText returns a page with text that does not change. kind is its format, such as json.
func NewText(name, kind, body string) Page {
	return &text{name: name, kind: kind, viewer: ui.NewViewer(body, false)}
}

// NewOutput returns a page with the output of a command.
func NewOutput(name, body string) Page { return NewText(name, "output", body) }

func (t *text) Path() string                         { return "" }
func (t *text) Title() string                        { return t.title() }
func (t *text) Interest() source.Interest            { return source.Interest{} }
func (t *text) Versions(*source.State) (v [4]uint64) { return v }
func (t *text) Update(*Env)                          {}
func (t *text) Grid() (ui.Grid, int, int)            { return t.viewer, 0, 0 }
func (t *text) Ready(*source.State) bool             { return true }
func (t *text) Command() string                      { return "" }
func (t *text) Data(*Env) any                        { return t.viewer.Text() }
func (t *text) Sheet(*Env) Sheet                     { return Sheet{Facts: ui.SplitLines(t.viewer.Text())} }
func (t *text) View(env *Env, width, height int) []string {
	return t.viewer.View(env.Theme, width, height)
}

func (t *text) title() string {
	if t.kind == "output" {
		return t.name
	}
	return t.name + " as " + t.kind
}

func (t *text) Hints(*Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Back, Label: "back"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyValue, Label: "copy"}}
}

func (t *text) Do(_ *Env, a ui.Action) Effect {
	if a == ui.CopyValue {
		return Effect{Copy: t.viewer.Text(), What: t.name}
	}
	t.viewer.Do(a)
	return Effect{}
}
