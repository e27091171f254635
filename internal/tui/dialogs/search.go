package dialogs

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/search"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Search is the dialog that searches everywhere. Objects that the dashboard has read are found
// immediately; the servers are asked for the others in the background. The zero value is closed. It
// is used by one goroutine.
type Search struct {
	picker  *ui.Picker // nil while it is closed
	env     func() *page.Env
	recent  []*pages.Result
	results []*pages.Result
	found   *search.Found // last answer of the servers
	asking  string        // text for which the servers are being asked, or ""
	stop    context.CancelFunc
	seen    [4]uint64 // versions of the searched sections
}

const (
	// askDelay is the time without a key before the servers are asked. Shorter asks more often while
	// the operator types, longer delays the result.
	askDelay = 100 * time.Millisecond
	// askTime is the maximum time for an answer.
	askTime = 30 * time.Second
	// askLength is the minimum length of the text, because shorter ones match almost everything.
	askLength = 2
	// listedResults is the number of results in the dialog.
	listedResults = 100
)

// FoundMsg contains the objects that the servers have found. The model passes it to Answered.
type FoundMsg struct {
	of    *ui.Picker
	found *search.Found
	err   error
}

// Open returns the dialog. env returns the current environment. recent are the results that are
// offered before a text is typed.
func (s *Search) Open(env func() *page.Env, recent []*pages.Result) page.Effect {
	s.end()
	*s = Search{env: env, recent: recent[:min(maxRecent, len(recent))], found: &search.Found{}, seen: versions(env().State)}
	s.picker = ui.NewPicker(ui.Picker{
		Heading:   "Search everywhere",
		EmptyText: "Nothing matches.",
		Footer:    searchFoot,
		Find:      s.items,
	}, "")
	return page.Effect{Ask: s.picker, Then: func(a ui.DialogResult) page.Effect {
		i := slices.IndexFunc(s.results, func(r *pages.Result) bool { return r.ID() == a.ID })
		if !a.OK || i < 0 {
			return page.Effect{}
		}
		return s.results[i].Effect
	}}
}

// items returns the results for a text.
func (s *Search) items(text string) []*ui.Item {
	all, total := pages.Search(s.env(), text, s.found, listedResults)
	if s.picker != nil {
		s.picker.Status = ""
		if total > len(all) {
			s.picker.Status = "the best " + strconv.Itoa(len(all)) + " of " + strconv.Itoa(total)
		}
	}
	s.results = all
	if strings.TrimSpace(text) == "" {
		s.results = slices.Concat(s.recent, all)
	}
	items := make([]*ui.Item, len(s.results))
	for i, r := range s.results {
		items[i] = &ui.Item{ID: r.ID(), Label: r.Kind, Name: r.Name, Level: r.Level(), Glyph: true, Note: r.Note}
	}
	return items
}

// versions returns the versions of the searched sections.
func versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Services.Version, s.Nodes.Version, s.Problems.Version, s.Sessions.Version}
}

// Interest returns the sections that must be read while the dialog is open.
func (s *Search) Interest() source.Section {
	if s.picker == nil {
		return 0
	}
	return pages.SearchedSections
}

// Follow is called after each message, with the open dialog or nil. It updates the results after a
// change of the state, and asks the servers after a change of the text. It cancels the request when
// the text changes or the dialog is closed.
func (s *Search) Follow(open ui.Dialog, feed source.Feed) tea.Cmd {
	switch {
	case s.picker == nil:
		return nil
	case open != ui.Dialog(s.picker):
		s.end()
		s.picker = nil
		return nil
	}
	if now := versions(s.env().State); now != s.seen {
		s.seen = now
		s.picker.Refresh()
	}
	text := strings.TrimSpace(strings.ToLower(s.picker.Text()))
	if text == s.asking {
		return nil
	}
	s.end()
	if len(text) < askLength || s.found.Contains(text) {
		return nil
	}
	s.picker.Status = "searching keys…"
	ctx, stop := context.WithTimeout(context.Background(), askTime)
	s.asking, s.stop = text, stop
	of := s.picker
	return func() tea.Msg {
		defer stop()
		if !backoff.Sleep(ctx, askDelay) {
			return nil
		}
		found, err := search.Ask(ctx, feed, text)
		return FoundMsg{of, found, err}
	}
}

// end cancels the request to the servers.
func (s *Search) end() {
	if s.stop != nil {
		s.stop()
	}
	s.stop, s.asking = nil, ""
}

// Answered shows the objects that the servers have found, unless the text has changed.
func (s *Search) Answered(msg FoundMsg) {
	if msg.of != s.picker || msg.found.Text != s.asking {
		return
	}
	s.found, s.picker.Status, s.picker.Footer = msg.found, "", searchFoot
	s.picker.Refresh()
	if msg.err != nil {
		s.picker.Status, s.picker.Footer = "incomplete", "incomplete: "+msg.err.Error()
	}
}

const searchFoot = "type any name; enter opens, esc closes"
