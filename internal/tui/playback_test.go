package tui

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"pgregory.net/rapid"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// TestHistoricalStateScreens draws all pages at three points in time: with recorded data, after the
// recording, and before it.
func TestHistoricalStateScreens(t *testing.T) {
	for _, p := range everyPage {
		for back, moment := range []string{"left", "history", "unseen"} {
			t.Run(p.name+"/"+moment, func(t *testing.T) {
				t.Parallel()
				var b strings.Builder
				for _, size := range sizes {
					m := newDriver(t, tuitest.LiveState(), p.path)
					m.feed.History = tuitest.HistoricalStates()
					m.Update(tea.WindowSizeMsg{Width: size[0], Height: size[1]})
					for range back + 1 {
						m.press("<")
					}
					fmt.Fprintf(&b, "=== %dx%d\n%s\n", size[0], size[1], strings.TrimRight(renderScreen(t, m.Model, size[0], size[1]), "\n"))
				}
				assertGolden(t, p.name+"/"+moment, b.String())
			})
		}
	}
}

func TestHistoricalStates(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "services")
	d.feed.History = tuitest.HistoricalStates()
	d.assertShows("critical", "1 of 4")
	d.press(">")
	d.assertShows("Already showing live data.")
	d.press("<")
	d.press("<")
	d.assertShows("history at 15:04:26, 5 min ago", "0 go live", "last change: raft server-2 is the leader")
	if s := d.screenText(); strings.Contains(s, "critical") {
		t.Errorf("what came later is shown:\n%s", s)
	}
	// Later changes are recorded but not shown.
	more := tuitest.LiveState()
	more.Version, more.Services.Version = 2, 2
	more.Services.Rows = append(more.Services.Rows, &source.Service{Name: "zebra", Counted: true})
	d.setState(more)
	if s := d.screenText(); strings.Contains(s, "zebra") || !strings.Contains(s, "history at 15:04:26") {
		t.Errorf("the screen changed while an earlier state was shown:\n%s", s)
	}
	// Nothing can be changed.
	d.press("3")
	d.press("enter")
	d.press("ctrl+d")
	d.assertShows("Changes are disabled: you are viewing history at 15:04:26; press 0 to go live.")
	d.press("p")
	d.assertShows("History is already paused.")
	if a := d.feed.ExecutedActions(); len(a) > 0 || d.modal.isOpen() {
		t.Errorf("actions while an earlier state was shown: %v", a)
	}
	// Pages without recorded data show the current state, with a note.
	d.press("5")
	d.assertShows("this page is live; others show history at 15:04:26", "greeting")
	d.press("e")
	d.assertShows("Changes are disabled")
	d.press("3")
	d.press("<")
	d.press("<")
	d.assertShows("No earlier history.")
	for range 3 {
		d.press(">")
	}
	d.assertShows("zebra")
	if s := d.screenText(); strings.Contains(s, "history at") {
		t.Errorf("forward does not end at now:\n%s", s)
	}
	d.press("b")
	d.typeText("yesterday")
	d.press("enter")
	d.assertShows("invalid time")
	d.press("ctrl+u")
	d.typeText("15:04:30")
	d.press("enter")
	d.assertShows("history at 15:04:30, 4 min ago")
	d.press("esc")
	if s := d.screenText(); strings.Contains(s, "history at") {
		t.Errorf("esc does not return:\n%s", s)
	}
	d.press(":")
	d.typeText("at 6m")
	d.press("enter")
	d.assertShows("history at 15:03:26")
	d.press("0")
	d.assertShows("zebra")
}

// TestEventSelectsTime shows the state at the time of the selected event.
func TestEventSelectsTime(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "events")
	d.feed.History = tuitest.HistoricalStates()
	d.press("G")
	d.typeText("kk")
	d.press("b")
	d.assertShows("history at 15:06:56", "this page is live", "dimmed after 15:06:56", "web answers on client-2")
	d.press("2")
	d.assertShows("history at 15:06:56", "failed")
	d.press("6")
	d.press("0")
	d.press("<")
	d.assertShows("history at 15:06:26")
	p, ok := d.history.current.page.(page.TimeSelector)
	if !ok {
		t.Fatal("the page events does not implement Timed")
	}
	if at, ok := p.SelectedTime(); !ok || !at.Equal(tuitest.Now().Add(-3*time.Minute)) {
		t.Errorf("selected is what happened at %v, want the last by then", at)
	}
}

// TestSelectionNeverMovesBetweenStates changes the point in time at random while the current state
// changes: the selected object must be the chosen one, or none.
func TestSelectionNeverMovesBetweenStates(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		version := uint64(1)
		state := func(ago time.Duration) *source.State {
			s := tuitest.LiveState()
			version++
			s.Version, s.Services.Version = version, version
			if ago > 0 {
				s.AsOf = tuitest.Now().Add(-ago)
			}
			s.Services.Rows = nil
			for i := range 12 {
				if rapid.Bool().Draw(rt, "there") {
					s.Services.Rows = append(s.Services.Rows, &source.Service{Name: fmt.Sprintf("s%02d", i), Counted: true, Critical: rapid.IntRange(0, 1).Draw(rt, "critical")})
				}
			}
			return s
		}
		d := newDriver(t, state(0), "services")
		for i := range 8 {
			d.feed.History = append(d.feed.History, state(time.Duration(8-i)*time.Minute))
		}
		type selecting interface {
			Selected() (*source.Service, bool)
			SelectedID() string
		}
		selected := func() (string, bool) {
			g, _, _ := d.history.current.page.Grid()
			r, ok := g.(selecting).Selected()
			if !ok {
				return g.(selecting).SelectedID(), false
			}
			return r.Name, true
		}
		chosen, _ := selected()
		moved := false
		rt.Repeat(map[string]func(*rapid.T){
			"step":   func(rt *rapid.T) { d.press(rapid.SampledFrom([]string{"<", ">", "0"}).Draw(rt, "key")) },
			"order":  func(rt *rapid.T) { d.press(rapid.SampledFrom([]string{"s", "S", "!"}).Draw(rt, "key")) },
			"change": func(*rapid.T) { d.setState(state(0)) },
			"move": func(rt *rapid.T) {
				d.press(rapid.SampledFrom([]string{"j", "k", "g", "G"}).Draw(rt, "key"))
				if id, ok := selected(); ok {
					chosen, moved = id, true
				}
			},
			"": func(rt *rapid.T) {
				id, ok := selected()
				if !moved {
					chosen = id // the first row is selected automatically
				}
				if ok && id != chosen {
					rt.Fatalf("%s is selected, %s was chosen", id, chosen)
				}
				shown := d.pageEnv().State.Services.Rows
				there := false
				for _, r := range shown {
					there = there || r.Name == chosen
				}
				if ok && !there {
					rt.Fatalf("%s is selected and was not there", id)
				}
			},
		})
	})
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 14, 15, 9, 26, 0, time.UTC)
	for _, c := range []struct {
		text, want string
	}{
		{"5m", "2026-03-14 15:04:26"}, {" 90s ", "2026-03-14 15:07:56"}, {"15:04", "2026-03-14 15:04:00"}, {"15:04:30", "2026-03-14 15:04:30"},
		{"16:00", "2026-03-13 16:00:00"}, {"15:09:26", "2026-03-14 15:09:26"}, {"", ""}, {"25:00", ""}, {"-5m", ""}, {"soon", ""},
	} {
		at, err := parseClockOrAgo(c.text, now)
		got := ""
		if err == nil {
			got = at.Format("2006-01-02 15:04:05")
		}
		if got != c.want {
			t.Errorf("%q is %q, %v, want %q", c.text, got, err, c.want)
		}
	}
}

func TestHistoricalStatesInLineMode(t *testing.T) {
	feed := tuitest.NewFeed(tuitest.LiveState())
	feed.History = tuitest.HistoricalStates()
	var out bytes.Buffer
	c := newTestConfig(t, feed, "services")
	in := "do older\ndo older\ndo delete 1\nat soon\nat 4m\ndo now\nquit\n"
	if err := RunLineMode(t.Context(), c, Streams{In: strings.NewReader(in), Out: &out}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"History at 15:06:26, 3 min ago.", "History at 15:04:26, 5 min ago.", "Changes are disabled: you are viewing history at 15:04:26", `invalid time "soon"`, "History at 15:05:26, 4 min ago."} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not said:\n%s", want, out.String())
		}
	}
}
