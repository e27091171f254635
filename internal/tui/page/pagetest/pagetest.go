// Package pagetest renders single pages of the dashboard in tests.
package pagetest

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// NewEnv returns the environment of a page that shows s. Its theme has no styles, so lines contain only text.
func NewEnv(s *source.State) *page.Env {
	return &page.Env{
		State: s,
		Theme: ui.NewTheme(ui.ThemeOptions{Dumb: true}),
		Keys:  ui.DefaultKeys(),
		Now:   tuitest.Now(),
	}
}

// Column returns the cells of a page's column, or nil if it has no column with that title.
func Column(env *page.Env, p page.Page, title string) (cells []string) {
	sheet := p.Sheet(env)
	if i := slices.IndexFunc(sheet.Titles, func(t string) bool { return strings.EqualFold(t, title) }); i >= 0 {
		for _, row := range sheet.Rows {
			cells = append(cells, row[i])
		}
	}
	return cells
}
