package tui

import (
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// TestHitTest finds screen elements by their positions.
func TestHitTest(t *testing.T) {
	services, err := pages.Open("services")
	if err != nil {
		t.Fatal(err)
	}
	web, err := pages.Open("services/web")
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range [][2]int{{80, 24}, {80, 10}} {
		s := newScreenRenderer(ui.ThemeOptions{})
		env := &page.Env{State: tuitest.LiveState(), Theme: s.Theme, Keys: ui.DefaultKeys(), Now: tuitest.Now()}
		web.Update(env)
		width, height := size[0], size[1]
		lines, _ := s.Draw(&scene{Env: env, State: env.State, Now: env.Now, Path: []page.Page{services, web}}, width, height)
		find := func(text string) (x, y int) {
			for y, l := range lines {
				if before, _, ok := strings.Cut(ansi.Strip(l), text); ok {
					return ui.Width(before), y
				}
			}
			t.Fatalf("%dx%d: %q is not on the screen", width, height, text)
			return 0, 0
		}
		if got := s.HitTest(find("Services ›")); got.Crumb != 0 {
			t.Errorf("%dx%d: at the first breadcrumb is %+v, want page 0", width, height, got)
		}
		if got := s.HitTest(find("› web")); got.Crumb != -1 || got.InPage {
			t.Errorf("%dx%d: between breadcrumbs is %+v, want nothing", width, height, got)
		}
		if got := s.HitTest(find("? help")); got.Action != ui.Help {
			t.Errorf("%dx%d: at the hint of the help is %+v, want %s", width, height, got, ui.Help)
		}
		x, y := find("web-3")
		if got := s.HitTest(x, y); !got.InPage || got.X != x || got.Y != y-s.bodyY {
			t.Errorf("%dx%d: at a row is %+v, want the page at %d, %d", width, height, got, x, y-s.bodyY)
		}
	}
}
