package tui

import (
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// modalDialog is the open dialog with its continuation. The zero value means that none is open.
type modalDialog struct {
	dialog ui.Dialog // nil if there is none
	then   func(ui.DialogResult) page.Effect
}

func (q *modalDialog) isOpen() bool { return q.dialog != nil }

// openFromEffect opens e's dialog. If the operator confirms it, marks are cleared after the action.
func (q *modalDialog) openFromEffect(e page.Effect) {
	q.dialog, q.then = e.Dialog, e.Then
	if e.Unselect == nil {
		return
	}
	q.then = func(a ui.DialogResult) page.Effect {
		next := e.Then(a)
		if a.OK {
			next.Unselect = e.Unselect
		}
		return next
	}
}

// handleKey handles a key press and returns the next effect if it closes the dialog.
func (q *modalDialog) handleKey(key, text string) page.Effect {
	a, done := q.dialog.HandleKey(key, text)
	if !done {
		return page.Effect{}
	}
	then := q.then
	q.dialog, q.then = nil, nil
	if then == nil {
		return page.Effect{}
	}
	return then(a)
}

// scrollItems scrolls the items of the dialog, if it has any.
func (q *modalDialog) scrollItems(lines int) {
	if p, ok := q.dialog.(*ui.Picker); ok {
		p.Scroll(lines)
	}
}

// handleClick selects the item at a position in the dialog. A second click on it confirms the dialog.
func (q *modalDialog) handleClick(x, y int) page.Effect {
	if p, ok := q.dialog.(*ui.Picker); ok && p.Click(x, y) {
		return q.handleKey("enter", "")
	}
	return page.Effect{}
}

// paste inserts text, if the dialog accepts text.
func (q *modalDialog) paste(text string) {
	if p, ok := q.dialog.(ui.Paster); ok {
		p.Paste(text)
	}
}
