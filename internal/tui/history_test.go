package tui

import (
	"strconv"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestHistory(t *testing.T) {
	a, b, c := &pageVisit{page: page.NewOutput("a", "")}, &pageVisit{page: page.NewOutput("b", "")}, &pageVisit{page: page.NewOutput("c", "")}
	c.parent = b
	var tr history
	tr.push(a)
	tr.push(b)
	tr.push(c)
	for i, step := range []struct {
		do   ui.Action
		want *pageVisit
		ok   bool
	}{
		{ui.Next, c, false}, {ui.Previous, b, true}, {ui.Previous, a, true}, {ui.Previous, a, false}, {ui.Next, b, true},
		{ui.LastView, a, true}, {ui.LastView, b, true}, {ui.Next, b, false},
	} {
		if ok := tr.navigate(step.do); ok != step.ok || tr.current != step.want {
			t.Fatalf("step %d, %s: at %s, %v, want %s, %v", i, step.do, tr.current.page.Title(), ok, step.want.page.Title(), step.ok)
		}
	}
	if tr.goToParent() {
		t.Error("back() = true for a page without a parent")
	}
	tr.push(c)
	if got := tr.current.breadcrumbs(); len(got) != 2 || got[0] != b.page || got[1] != c.page {
		t.Errorf("the path to c is %v, want b and c", got)
	}
	if !tr.goToParent() || tr.current != b {
		t.Errorf("back from c is at %s, want b", tr.current.page.Title())
	}
	if v := tr.lastVisitToScreen("c"); v != nil {
		t.Error("screen() returned a page that was opened from another one")
	}
	if v := tr.lastVisitToScreen("a"); v != a {
		t.Errorf("the visit to screen a is %v, want the one that was made", v)
	}
	for i := range 3 * maxVisits {
		tr.push(&pageVisit{page: page.NewOutput(strconv.Itoa(i), "")})
	}
	if len(tr.visits) != maxVisits || tr.index != maxVisits-1 {
		t.Errorf("%d visits are kept and the last is number %d, want %d and %d", len(tr.visits), tr.index, maxVisits, maxVisits-1)
	}
}
