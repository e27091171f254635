package tui

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// pageVisit is an open page with the page from which it was opened.
type pageVisit struct {
	page       page.Page
	parent     *pageVisit
	customized bool // the configured columns have been applied
}

// breadcrumbs returns the pages from the top-level screen down to this one.
func (v *pageVisit) breadcrumbs() []page.Page {
	var path []page.Page
	for ; v != nil; v = v.parent {
		path = append(path, v.page)
	}
	slices.Reverse(path)
	return path
}

// history contains the visited pages and the current position.
type history struct {
	current  *pageVisit
	visits   []*pageVisit // for [ and ]
	index    int          // index of current in visits
	previous *pageVisit   // the page that was shown before this one
}

// maxVisits is the maximum length of the history.
const maxVisits = 50

// push discards the forward history, appends v and makes it current.
func (t *history) push(v *pageVisit) {
	t.visits = append(t.visits[:min(t.index+1, len(t.visits))], v)
	if len(t.visits) > maxVisits {
		t.visits = t.visits[len(t.visits)-maxVisits:]
	}
	t.index = len(t.visits) - 1
	t.setCurrent(v)
}

func (t *history) setCurrent(v *pageVisit) {
	if t.current != nil && t.current != v {
		t.previous = t.current
	}
	t.current = v
}

// navigate moves to the previous or next page in the history, or to the page that was shown last. It returns false if
// there is none.
func (t *history) navigate(a ui.Action) bool {
	switch {
	case a == ui.LastView && t.previous != nil:
		t.push(t.previous)
	case a == ui.Previous && t.index > 0:
		t.index--
		t.setCurrent(t.visits[t.index])
	case a == ui.Next && t.index < len(t.visits)-1:
		t.index++
		t.setCurrent(t.visits[t.index])
	default:
		return false
	}
	return true
}

// goToParent returns to the current page's parent. It returns false if there is none.
func (t *history) goToParent() bool {
	if t.current.parent == nil {
		return false
	}
	t.push(t.current.parent)
	return true
}

// recentVisitResults returns the recently opened objects, newest first, except the current one. open reopens a visit.
func (t *history) recentVisitResults(open func(*pageVisit)) []*pages.Result {
	var out []*pages.Result
	seen := map[string]bool{t.current.page.Path(): true}
	for _, v := range slices.Backward(t.visits) {
		if path := v.page.Path(); v.parent != nil && !seen[path] {
			seen[path] = true
			out = append(out, &pages.Result{Kind: "recent", Name: v.page.Title(), Note: path, Effect: page.Effect{Run: func() { open(v) }}})
		}
	}
	return out
}

// currentGrid returns the current page's main widget.
func (t *history) currentGrid() ui.Grid {
	g, _, _ := t.current.page.Grid()
	return g
}

// lastVisitToScreen returns the last visit to the top-level screen with the given title, or nil.
func (t *history) lastVisitToScreen(title string) *pageVisit {
	for _, v := range slices.Backward(t.visits) {
		if v.parent == nil && v.page.Title() == title {
			return v
		}
	}
	return nil
}
