package page_test

import (
	"strings"
	"testing"
	"unicode"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func newList(rows ...string) *page.List[string] {
	l := &page.List[string]{Subject: page.NewSubject("things", "", "thing:read")}
	column := ui.Column[string]{Title: "Name", Cell: func(s *string) ui.Cell { return ui.Cell{Text: *s} }}
	l.Table = ui.NewTable(func(s *string) string { return *s }, column)
	var pointers []*string
	for i := range rows {
		pointers = append(pointers, &rows[i])
	}
	l.Table.Set(pointers)
	return l
}

func TestOnlyACompleteReadClaimsThatThereIsNothing(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.LiveState())
	failed := func(kind source.ProblemKind) source.Status {
		return source.Status{Phase: source.Failed, Problem: &source.Problem{Kind: kind}}
	}
	for want, status := range map[string]source.Status{
		"No things.":                        {Phase: source.Ready},
		"No things visible: ACLs":           {Phase: source.Ready, Gaps: "ACLs"},
		"Loading things":                    {Phase: source.Loading},
		"Cannot load things: not supported": {Phase: source.Unsupported},
		"Missing permission: thing:read":    failed(source.Denied),
		"No cluster leader: cannot load":    failed(source.NoLeader),
		"Cannot load things.":               failed(source.Unreachable),
	} {
		if got := newList().SheetWithStatus(env, status, nil).Note; !strings.Contains(got, want) {
			t.Errorf("empty list with %+v: got %q, want %q", status, got, want)
		}
	}
	filtered := newList("a", "b")
	filtered.Table.SetFilter("z")
	got := filtered.SheetWithStatus(env, source.Status{Phase: source.Ready}, nil).Note
	if !strings.Contains(got, "(2 hidden)") {
		t.Errorf("filtered list: got %q, want the number of hidden rows", got)
	}
}

func TestListWithDetailsFitsEverySize(t *testing.T) {
	t.Parallel()
	text := strings.Repeat("日本 \x1b[2J\x1b]52;c;eA==\a\r\n\u009b", 8) + strings.Repeat("x", 200)
	l, env := newList(text, "b", "c"), pagetest.NewEnv(tuitest.LiveState())
	l.Details = func(_ *page.Env, row *string, d *page.Details) {
		d.SetTitle(*row)
		d.AddFacts("short", "\x1b[2J", "long", *row)
		d.AddStatus(ui.Critical, *row)
		d.AddText(ui.None, *row)
	}
	l.Table.EnsureSelection()
	for _, env.Details = range []page.DetailsSize{page.SomeDetails, page.AllDetails, page.NoDetails} {
		for _, width := range []int{20, 41, 80, 159, 160, 201} {
			for height := 3; height < 30; height++ {
				lines := l.ViewWithStatus(env, source.Status{Phase: source.Ready}, []string{"above"}, width, height)
				if len(lines) > height {
					t.Fatalf("%dx%d, details %d: got %d lines", width, height, env.Details, len(lines))
				}
				for _, line := range lines {
					if ui.Width(line) > width || strings.ContainsFunc(line, unicode.IsControl) {
						t.Fatalf("%dx%d, details %d: line %q of width %d",
							width, height, env.Details, line, ui.Width(line))
					}
				}
			}
		}
	}
}

func TestLongFactsAreWrappedInsteadOfCut(t *testing.T) {
	t.Parallel()
	// The sequence has no width until it is sanitized.
	const value = "\x1b]0;a long window title\a end"
	d := page.NewDetails(pagetest.NewEnv(tuitest.LiveState()), 20)
	d.AddFacts("tags", value)
	if got := d.Lines(); !strings.HasSuffix(strings.Join(got, " "), "end") {
		t.Errorf("fact %q at width 20: got %q, want all of it", value, got)
	}
}

func TestActionsRunOnlyAfterConfirmation(t *testing.T) {
	t.Parallel()
	env := &page.Env{Cluster: "prod/dc1", ConfirmText: "prod"}
	actions := []source.Action{source.DestroySession{ID: "a"}, source.DestroySession{ID: "b"}}
	e := page.ConfirmActions(env, "End", nil, nil, actions...)
	dialog := e.Dialog.(*ui.ConfirmDialog)
	got := []any{
		dialog.Cluster,
		dialog.Require,
		e.Actions,
		e.Then(ui.DialogResult{}).Actions,
		e.Then(ui.DialogResult{OK: true}).Actions,
	}
	want := []any{"prod/dc1", "prod", []source.Action(nil), []source.Action(nil), actions}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("cluster, required text, and actions before, after no and after yes (-want +got):\n%s", diff)
	}
}
