package tui

import (
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// filterPrompt is the last line of the screen while a filter is being typed. The zero value is closed.
type filterPrompt struct {
	input          *ui.Input // nil while it is closed
	previousFilter string    // filter before the prompt was opened
}

func (p *filterPrompt) isOpen() bool { return p.input != nil }

// openForGrid opens the prompt to edit g's filter.
func (p *filterPrompt) openForGrid(g ui.Grid, saved savedFilters) {
	p.previousFilter = g.Filter()
	p.input = &ui.Input{Complete: func(text string) []string { return saved.nameCompletions("", text) }}
	p.input.Set(g.Filter())
}

// handleKey handles a key press. The filter is applied to g as it is typed. Enter closes the prompt and returns the
// line with entered set.
func (p *filterPrompt) handleKey(key, text string, g ui.Grid, saved savedFilters) (line string, entered bool) {
	switch key {
	case "esc", "ctrl+c":
		g.SetFilter(p.previousFilter)
		p.input = nil
		return "", false
	case "enter":
		line = strings.TrimSpace(p.input.Text())
		p.input = nil
		return line, true
	}
	p.input.HandleKey(key, text)
	p.previewFilter(g, saved)
	return "", false
}

// paste inserts text.
func (p *filterPrompt) paste(text string, g ui.Grid, saved savedFilters) {
	p.input.Insert(text)
	p.previewFilter(g, saved)
}

// previewFilter applies the text typed so far.
func (p *filterPrompt) previewFilter(g ui.Grid, saved savedFilters) {
	f, ok := saved.resolve(p.input.Text())
	if !ok {
		f = p.previousFilter // the name of a saved filter is incomplete
	}
	g.SetFilter(f)
}

// savedFilters maps names to filters, which are used as @name.
type savedFilters map[string]string

// resolve returns the filter for a text: the saved filter for @name, otherwise the text itself. ok is
// false if there is no such saved filter.
func (f savedFilters) resolve(text string) (filter string, ok bool) {
	name, saved := strings.CutPrefix(text, "@")
	if !saved {
		return text, true
	}
	filter, ok = f[name]
	return filter, ok
}

// applyToGrid applies a filter to g. If there is no such saved filter, it returns a message that lists the saved
// filters.
func (f savedFilters) applyToGrid(g ui.Grid, text string) page.Effect {
	filter, ok := f.resolve(text)
	if !ok {
		available := "none are defined in dashboard.json"
		if names := f.nameCompletions("", ""); len(names) > 0 {
			available = "use " + strings.Join(names, ", ")
		}
		return page.Effect{Message: "Unknown saved filter " + ui.Sanitize(text) + ": " + available, Level: ui.Warning}
	}
	g.SetFilter(filter)
	g.EnsureSelection()
	return page.Effect{}
}

// nameCompletions returns the completions of text, each of the form prefix@name.
func (f savedFilters) nameCompletions(prefix, text string) []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if s := prefix + "@" + name; strings.HasPrefix(s, text) && s != text {
			out = append(out, s)
		}
	}
	return out
}
