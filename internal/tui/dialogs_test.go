package tui

import (
	"errors"
	"slices"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestSearchEverywhere(t *testing.T) {
	for _, c := range []struct {
		name, text string
		lists      []string // in the dialog
		opens      string
	}{
		{"service", "web", []string{"service  ✗ web", "check    ✗ web answers"}, "Overview › web"},
		{"node", "client-2", []string{"node", "10.0.0.9"}, "Overview › client-2"},
		{"key in a closed branch", "secret", []string{"key  ", "deep/down/secret"}, "Overview › KV store"},
		{"page", "raft", []string{"page"}, "Raft"},
		{"page by another name", "autopilot", []string{"page  ", "raft"}, "Raft"},
		{"action", "mouse", []string{"action", "toggle mouse support"}, "Mouse disabled"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "overview")
			d.feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) {
				return []source.Key{{Key: "a"}, {Key: "deep/down/secret"}}, nil
			}
			d.press("ctrl+p")
			d.assertShows("Search everywhere", "page  ", "overview")
			d.typeText(c.text)
			d.assertShows(c.lists...)
			d.press("enter")
			d.assertShows(c.opens)
		})
	}
}

// TestSearchIgnoresLateResponses checks that the response to a superseded query is dropped, and that narrowing a
// complete result sends no new request.
func TestSearchIgnoresLateResponses(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "overview")
	requests := 0
	d.feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) {
		requests++
		return []source.Key{{Key: "zebra"}, {Key: "zeal"}}, nil
	}
	d.press("ctrl+p")
	_, late := d.Update(tea.PasteMsg{Content: "ze"})
	_, current := d.Update(tea.PasteMsg{Content: "b"})
	d.runCmd(late)
	d.assertShows("searching keys…")
	d.runCmd(current)
	d.assertShows("zebra")
	d.typeText("ra")
	d.assertShows("zebra")
	if requests != 1 {
		t.Errorf("the servers were asked %d times, want once", requests)
	}
	d.press("esc")
	if d.search.Interest() != 0 {
		t.Error("the search is still active after esc")
	}
}

// TestSearchWithoutKeys checks that the whole reason is shown if the keys cannot be read.
func TestSearchWithoutKeys(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "overview")
	d.feed.OnReadKeys = func(source.KeyRange) ([]source.Key, error) {
		return nil, errors.New("cannot read keys: not connected to an agent")
	}
	d.press("ctrl+p")
	d.typeText("web")
	d.assertShows("service  ✗ web", "incomplete: cannot read keys: not connected to an agent")
}

func TestSearchReflectsStateChanges(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "overview")
	d.press("ctrl+p")
	d.typeText("new-")
	s := tuitest.LiveState()
	s.Services.Version++
	s.Services.Rows = append(slices.Clone(s.Services.Rows), &source.Service{Name: "new-service"})
	d.setState(s)
	d.assertShows("new-service")
	if d.feed.CurrentInterest().Sections&source.SectionServices == 0 {
		t.Error("the search has no interest in services")
	}
}

func TestHelpFiltersAndRunsActions(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "services")
	d.press("?")
	if s := d.screenText(); strings.Index(s, "show only problems") > strings.Index(s, "reverse the sort order") {
		t.Errorf("the keys of the page are not first:\n%s", s)
	}
	d.typeText("ma")
	if s := d.screenText(); strings.Index(s, "maintenance mode") > strings.Index(s, "command prompt") {
		t.Errorf("a word that begins with the text is not before one that contains it:\n%s", s)
	}
	d.press("ctrl+u")
	d.typeText("only prob")
	d.press("enter")
	if s := d.screenText(); strings.Contains(s, "consul ") || !strings.Contains(s, "web") {
		t.Errorf("enter did not show only problems:\n%s", s)
	}
	for _, key := range []string{"?", "esc"} {
		d.press("?")
		d.press(key)
		if d.modal.isOpen() {
			t.Errorf("%s does not close the help", key)
		}
	}
}

// TestDNSPageDoesNotCaptureDigits checks that the DNS page does not capture the shortcuts of other pages.
func TestDNSPageDoesNotCaptureDigits(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "overview")
	d.press("8")
	d.assertShows("press enter and type a name")
	d.press("3")
	d.assertShows("consul", "api")
	d.press("8")
	d.press("enter")
	d.typeText("8.web")
	d.assertShows("> 8.web")
}

// BenchmarkSearchEverywhere measures the time from a keystroke in the search to the drawn screen, with 50,000 services.
func BenchmarkSearchEverywhere(b *testing.B) {
	m := New(newTestConfig(b, tuitest.NewFeed(tuitest.StateWithServices(50_000)), "services"))
	m.width, m.height = 200, 60
	m.doAction(ui.Search)
	for b.Loop() {
		m.modal.handleKey("ctrl+u", "")
		m.Update(tea.PasteMsg{Content: "service-04"})
		m.View()
	}
}
