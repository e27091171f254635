package tui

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

// searchDialog is the global search. Objects that the dashboard has loaded are found immediately; the servers are
// queried for the others in the background. The zero value is closed. It is not safe for concurrent use.
type searchDialog struct {
	picker       *ui.Picker // nil while it is closed
	env          func() *page.Env
	recent       []*pages.Result
	results      []*pages.Result
	found        *search.ServerResults // last response from the servers
	pendingQuery string                // text of the query in flight, or ""
	cancel       context.CancelFunc
	seenVersions [4]uint64 // versions of the searched sections
}

const (
	// searchDebounce is the time without a key press before the servers are queried. A shorter one sends more queries
	// while the operator types; a longer one delays the result.
	searchDebounce = 100 * time.Millisecond
	// searchTimeout is the maximum time to wait for a response.
	searchTimeout = 30 * time.Second
	// minSearchLength is the minimum query length, because shorter queries match almost everything.
	minSearchLength        = 2
	maxSearchDialogResults = 100
)

// searchResultMsg contains the objects that the servers have found. The model passes it to HandleResult.
type searchResultMsg struct {
	picker *ui.Picker
	found  *search.ServerResults
	err    error
}

// Open returns an effect that opens the dialog. env returns the current environment. recent are the results that are
// offered before any text is typed.
func (s *searchDialog) Open(env func() *page.Env, recent []*pages.Result) page.Effect {
	s.cancelQuery()
	*s = searchDialog{env: env, recent: recent[:min(maxRecentItems, len(recent))], found: &search.ServerResults{}, seenVersions: searchedSectionVersions(env().State)}
	s.picker = ui.NewPicker(ui.Picker{
		Heading:   "Search everywhere",
		EmptyText: "No matches.",
		Footer:    searchDialogFooter,
		Find:      s.searchAndStoreResults,
	}, "")
	return page.Effect{Dialog: s.picker, Then: func(a ui.DialogResult) page.Effect {
		i := slices.IndexFunc(s.results, func(r *pages.Result) bool { return r.ID() == a.ID })
		if !a.OK || i < 0 {
			return page.Effect{}
		}
		return s.results[i].Effect
	}}
}

// searchAndStoreResults returns the results for text.
func (s *searchDialog) searchAndStoreResults(text string) []*ui.Item {
	all, total := pages.Search(s.env(), text, s.found, maxSearchDialogResults)
	if s.picker != nil {
		s.picker.Status = ""
		if total > len(all) {
			s.picker.Status = "top " + strconv.Itoa(len(all)) + " of " + strconv.Itoa(total)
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

// searchedSectionVersions returns the versions of the searched sections.
func searchedSectionVersions(s *source.State) [4]uint64 {
	return [4]uint64{s.Services.Version, s.Nodes.Version, s.Problems.Version, s.Sessions.Version}
}

// Interest returns the sections that must be read while the dialog is open.
func (s *searchDialog) Interest() source.Section {
	if s.picker == nil {
		return 0
	}
	return pages.SearchedSections
}

// Sync is called after each message, with the open dialog or nil. It refreshes the results when the state has changed,
// and queries the servers when the text has changed. It cancels the query when the text changes or the dialog is
// closed.
func (s *searchDialog) Sync(openDialog ui.Dialog, feed source.Feed) tea.Cmd {
	switch {
	case s.picker == nil:
		return nil
	case openDialog != ui.Dialog(s.picker):
		s.cancelQuery()
		s.picker = nil
		return nil
	}
	if now := searchedSectionVersions(s.env().State); now != s.seenVersions {
		s.seenVersions = now
		s.picker.Refresh()
	}
	text := strings.TrimSpace(strings.ToLower(s.picker.Text()))
	if text == s.pendingQuery {
		return nil
	}
	s.cancelQuery()
	if len(text) < minSearchLength || s.found.Covers(text) {
		return nil
	}
	s.picker.Status = "searching keys…"
	ctx, stop := context.WithTimeout(context.Background(), searchTimeout)
	s.pendingQuery, s.cancel = text, stop
	picker := s.picker
	return func() tea.Msg {
		defer stop()
		if !backoff.Sleep(ctx, searchDebounce) {
			return nil
		}
		found, err := search.QueryServers(ctx, feed, text)
		return searchResultMsg{picker, found, err}
	}
}

// cancelQuery cancels the query in flight.
func (s *searchDialog) cancelQuery() {
	if s.cancel != nil {
		s.cancel()
	}
	s.cancel, s.pendingQuery = nil, ""
}

// HandleResult shows the objects that the servers have found, unless the text has changed.
func (s *searchDialog) HandleResult(msg searchResultMsg) {
	if msg.picker != s.picker || msg.found.Text != s.pendingQuery {
		return
	}
	s.found, s.picker.Status, s.picker.Footer = msg.found, "", searchDialogFooter
	s.picker.Refresh()
	if msg.err != nil {
		s.picker.Status, s.picker.Footer = "incomplete", "incomplete: "+msg.err.Error()
	}
}

const searchDialogFooter = "type a name, enter to open, esc to close"
