package tui

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestPrompt(t *testing.T) {
	saved := savedFilters{"bad": "health:crit"}
	g := ui.NewViewer("one\ntwo", false)
	g.SetFilter("old")
	var p filterPrompt
	typed := func(keys ...string) (line string, entered bool) {
		for _, k := range keys {
			text := ""
			if len(k) == 1 {
				text = k
			}
			line, entered = p.handleKey(k, text, g, saved)
		}
		return line, entered
	}
	p.openForGrid(g, saved)
	if typed("x"); g.Filter() != "oldx" {
		t.Errorf("the filter while it is typed is %q, want %q", g.Filter(), "oldx")
	}
	if typed("esc"); p.isOpen() || g.Filter() != "old" {
		t.Errorf("after esc the prompt is open: %v, the filter is %q, want it closed and %q", p.isOpen(), g.Filter(), "old")
	}
	p.openForGrid(g, saved)
	typed("ctrl+u")
	p.paste("@ba", g, saved)
	if g.Filter() != "old" {
		t.Errorf("half a name filters by %q, want the filter before, %q", g.Filter(), "old")
	}
	line, entered := typed("d", "enter")
	if line != "@bad" || !entered || p.isOpen() {
		t.Errorf("entered is %q, %v, want %q", line, entered, "@bad")
	}
	if e := saved.applyToGrid(g, line); e.Message != "" || g.Filter() != "health:crit" {
		t.Errorf("filter %q, said %q, want the saved filter", g.Filter(), e.Message)
	}
}
