package tui

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

func TestSavedFilters(t *testing.T) {
	for _, c := range []struct {
		name  string
		keys  []string // keys, or texts to type
		want  string   // resulting filter
		shows string
	}{
		{"by its name", []string{"/", "@bad", "enter"}, "health:crit", "web"},
		{"completed", []string{"/", "@b", "tab", "enter"}, "health:crit", "web"},
		{"as a command", []string{":", "filter @bad", "enter"}, "health:crit", "web"},
		{"as a completed command", []string{":", "filter @", "tab", "enter"}, "health:crit", "web"},
		{"unknown name keeps the filter", []string{"/", "cache", "enter", "/", "ctrl+u", "@nope", "enter"}, "cache", "Unknown saved filter @nope: use @bad"},
		{"incomplete name keeps the filter", []string{"/", "@ba"}, "", "web"},
		{"esc restores the filter", []string{"/", "cache", "enter", "/", "ctrl+u", "@bad", "esc"}, "cache", "cache"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "services")
			d.c.Filters = map[string]string{"bad": "health:crit"}
			for _, k := range c.keys {
				if _, special := namedKeys[k]; special || k == "ctrl+u" {
					d.press(k)
				} else {
					d.typeText(k)
				}
			}
			if g, _, _ := d.history.current.page.Grid(); g.Filter() != c.want {
				t.Errorf("the filter is %q, want %q", g.Filter(), c.want)
			}
			d.assertShows(c.shows)
		})
	}
	d := newDriver(t, tuitest.LiveState(), "services")
	d.press("/")
	d.typeText("@bad")
	d.press("enter")
	d.assertShows("none are defined in dashboard.json")
}
