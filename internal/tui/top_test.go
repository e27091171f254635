package tui

import (
	"slices"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

func TestTopSetsAndLiftsLimits(t *testing.T) {
	rows := tuitest.LiveState().Top.Sample.Rows
	token, node := api.LimitTarget{Token: rows[0].Token}, api.LimitTarget{Node: rows[0].Node}
	set := func(target api.LimitTarget, rate float64) []source.Action {
		return []source.Action{source.SetLimit{Target: target, Rate: rate, TTL: time.Hour}}
	}
	for _, c := range []struct {
		name, keys, shows string
		want              []source.Action
	}{
		{"default rate", "B enter enter y", "", set(token, 81)},
		{"node", "B 2 0 enter y", "", set(node, 0)},
		{"fraction", "B enter . 5 / s enter y", "", set(token, 0.5)},
		{"the default answer is no", "B enter enter enter", "Canceled", nil},
		{"canceled", "B enter esc", "Canceled", nil},
		{"negative rate", "B enter - 1 enter", "Enter 0, or a number", nil},
		{"NaN", "B enter N a N enter", "Enter 0, or a number", nil},
		{"DNS", "down B", "Block the client in a firewall", nil},
		{"invalid tokens have only a node", "G up B 3 enter y", "", set(node, 3)},
		{"lift", "down down U y", "", []source.Action{source.LiftLimit{Target: api.LimitTarget{Token: rows[2].Token}}}},
		{"nothing to lift", "U", "No rate limit", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "top")
			for key := range strings.FieldsSeq(c.keys) {
				d.press(key)
			}
			d.assertShows(c.shows)
			if got := d.feed.ExecutedActions(); !slices.Equal(got, c.want) {
				t.Errorf("keys %q: got actions %+v, want %+v", c.keys, got, c.want)
			}
		})
	}
}

func TestTopLimitsTheRowThatWasSelected(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "top")
	d.press("B")
	next := tuitest.LiveState()
	want := source.SetLimit{Target: api.LimitTarget{Token: next.Top.Sample.Rows[0].Token}, Rate: 81, TTL: time.Hour}
	next.Top.Sample.Rows = next.Top.Sample.Rows[2:]
	next.Top.Version++
	d.setState(next)
	for _, key := range []string{"enter", "enter", "y"} {
		d.press(key)
	}
	if got := d.feed.ExecutedActions(); !slices.Equal(got, []source.Action{want}) {
		t.Errorf("got actions %+v, want %+v", got, want)
	}
}

func TestTopIsReadOnlyInAReadOnlyContext(t *testing.T) {
	d := newDriver(t, tuitest.ReadOnlyState(), "top")
	d.press("B")
	d.assertShows("the context prod is read-only")
}

func TestTopNeverShowsRowsOfAnotherGrouping(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "top")
	d.press("tab")
	if screen := d.screenText(); strings.Contains(screen, "deploys of web") || !strings.Contains(screen, "[token]") {
		t.Errorf("got this screen, want the token grouping without rows:\n%s", screen)
	}
}

func TestTopEscapesNamesAndWarnsOfPartialResults(t *testing.T) {
	const name = "a\x1b]0;title\a\x1b[2J\r\n\u009b\u202eb"
	for _, by := range api.TopGroupings {
		s := tuitest.LiveState()
		key := api.UsageKey{Token: name, Node: name, Address: name, Route: name, KeyPrefix: name, Service: name}
		s.Top.Sample.By, s.Top.Sample.MissingServers, s.Top.LimitsError = by, []string{name}, name
		s.Top.Sample.Rows = []api.TopRow{{UsageKey: key, Description: name, Share: 7}}
		d := newDriver(t, s, "top/"+by)
		d.Update(tea.WindowSizeMsg{Width: 80, Height: 24})
		d.assertShows("Partial results")
		for _, key := range []string{"B", "enter", "enter", "y"} {
			renderScreen(t, d.Model, 80, 24)
			if got := d.View().Content; strings.ContainsAny(got, "\a\r\u009b\u202e") || strings.Contains(got, "\x1b[2J") {
				t.Errorf("by %s, before %s: the screen has control characters: %q", by, key, got)
			}
			d.press(key)
		}
	}
}
