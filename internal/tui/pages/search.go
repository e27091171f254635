package pages

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages/kv"
	"github.com/ctl-sh/ctl/internal/tui/pages/sessions"
	"github.com/ctl-sh/ctl/internal/tui/search"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// Result is a search result.
type Result struct {
	// Kind is page, service, node, check, key, session or action.
	Kind string
	Name string
	// Status is the state of the object, or "".
	Status string `json:",omitempty"`
	// Note is an explanation: a failure's reason, a node's address or an action's shortcut.
	Note string `json:",omitempty"`
	// Effect opens the object or executes the action.
	Effect page.Effect `json:"-"`
}

// ID identifies the result in a list.
func (r *Result) ID() string { return r.Kind + " " + r.Name + " " + r.Note }

// Level returns the level for Status.
func (r *Result) Level() ui.Level {
	if r.Status == "" {
		return ui.None
	}
	return format.StatusLevel(r.Status)
}

// Search returns up to limit best results for text among pages, objects and actions, and the total number of results.
// found are the objects that the servers have found.
func Search(env *page.Env, text string, found *search.ServerResults, limit int) (results []*Result, total int) {
	b := search.NewRanker(text, limit)
	if strings.TrimSpace(text) == "" { // all screens, in their order
		for _, s := range listedScreens() {
			results = append(results, resultForMatch(env, &search.Match{Kind: search.Page, Name: s.help, Object: s}))
		}
		return results, len(results)
	}
	for _, s := range listedScreens() {
		b.Add(search.Page, s, ui.MatchSubstring, s.help, append(s.aliases, s.name)...)
	}
	b.AddState(env.State, found)
	for _, k := range env.Keys.Bindings() {
		if k.IsSearchable() && (env.ReadOnlyReason == "" || !k.Mutates) {
			b.Add(search.Action, k, ui.MatchWordPrefix, k.Help, string(k.Action))
		}
	}
	for i := range b.Matches {
		results = append(results, resultForMatch(env, &b.Matches[i]))
	}
	return results, b.Total
}

// resultForMatch converts a match for display.
func resultForMatch(env *page.Env, m *search.Match) *Result {
	r := &Result{Kind: m.Kind.String(), Name: m.Name}
	switch o := m.Object.(type) {
	case screenDef:
		a := ui.ScreenAction(o.name)
		r.Note, r.Effect = env.Keys.Key(a), page.Effect{Do: a}
	case *source.Service:
		r.Status, r.Effect = o.Health(), page.Effect{Open: newServicePage(o.Name)}
		if o.Counted {
			r.Note = format.Plural(o.Instances, "instance")
		}
	case *source.Node:
		r.Status, r.Note, r.Effect = o.Health(), o.Address, page.Effect{Open: newNodePage(o.Name)}
	case *source.Member:
		r.Status, r.Note, r.Effect = o.State, o.Address, page.Effect{Open: newNodePage(o.Name)}
	case *source.Check:
		r.Status, r.Note = o.Status, "on "+o.Node
		if o.Reason != "" && o.Status != api.Passing {
			r.Note += ": " + o.Reason
		}
		if o.ServiceName != "" {
			r.Effect.Open = newCheckPage(o.ServiceName, "", o)
		} else {
			r.Effect.Open = newCheckPage("", o.Node, o)
		}
	case *source.Session:
		r.Note, r.Effect.Open = sessions.SearchNote(o), sessions.New(o.ID, kv.NewKey)
	case ui.Binding:
		r.Note, r.Effect = strings.Join(o.Keys, " "), page.Effect{Do: o.Action}
	default:
		r.Effect.Open = kv.NewTree(m.Name)
	}
	return r
}

const (
	searchName = "search"
	maxResults = 1000 // on the page
)

// searchPage lists all results for a text. The dashboard usually shows them in a dialog while the
// operator types; the page is for the command line and for line mode.
type searchPage struct {
	page.List[Result]
	text  string
	found *search.ServerResults // nil until the servers have responded
	err   error
}

func newSearchPage(text string) *searchPage {
	p := &searchPage{text: text}
	p.Subject = page.NewSubject("results", "A name must contain all search terms.", "")
	p.SectionStatus = func(s *source.State) source.Status {
		st := s.Services.Status
		if p.found == nil {
			st.Phase = source.Loading
		}
		return st
	}
	p.Table = ui.NewTable((*Result).ID,
		ui.Column[Result]{Title: "Kind", Cell: func(r *Result) ui.Cell { return ui.Cell{Text: r.Kind} }},
		ui.Column[Result]{Title: "Name", Max: 80, Cell: func(r *Result) ui.Cell { return ui.Cell{Text: r.Name} }},
		ui.Column[Result]{Title: "State", Drop: 2, Cell: func(r *Result) ui.Cell { return ui.Cell{Text: r.Status, Level: r.Level(), Glyph: r.Status != ""} }},
		ui.Column[Result]{Title: "Note", Drop: 1, Elastic: true, Max: 100, Cell: func(r *Result) ui.Cell { return ui.Cell{Text: r.Note, Level: ui.Faint} }},
	)
	p.Facts = func(*page.Env) []string {
		if p.err == nil {
			return nil
		}
		return []string{"incomplete", p.err.Error()}
	}
	p.FactsMinHeight = 1
	p.Details = func(_ *page.Env, r *Result, d *page.Details) {
		d.SetTitle(r.Kind + " " + r.Name)
		if r.Status != "" {
			d.AddStatus(r.Level(), r.Status)
		}
		d.AddText(ui.None, r.Note)
	}
	return p
}

func (p *searchPage) Path() string    { return strings.TrimSuffix(searchName+"/"+p.text, "/") }
func (p *searchPage) Title() string   { return strings.TrimSpace("Search " + p.text) }
func (p *searchPage) Command() string { return shellquote.FormatCommand("dash", p.Path()) + " --once" }
func (p *searchPage) Interest() source.Interest {
	return source.Interest{Sections: SearchedSections}
}
func (p *searchPage) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Services.Version, s.Nodes.Version, s.Problems.Version, s.Sessions.Version}
}
func (p *searchPage) Ready(s *source.State) bool {
	return p.found != nil && page.AllLoaded(s.Services.Status, s.Nodes.Status, s.Problems.Status, s.Sessions.Status)
}

// SearchedSections are the sections that Search uses.
const SearchedSections = source.SectionServices | source.SectionNodes | source.SectionProblems | source.SectionSessions

// InitialEffect implements Initializer.
func (p *searchPage) InitialEffect(*page.Env) page.Effect {
	if strings.TrimSpace(p.text) == "" {
		p.found = &search.ServerResults{}
		return page.Effect{Do: ui.Search}
	}
	return page.Effect{SearchText: p.text, SearchDone: func(f *search.ServerResults, err error) page.Effect {
		p.found, p.err = f, err
		return page.Effect{}
	}}
}

func (p *searchPage) Update(env *page.Env) {
	if p.found == nil {
		return
	}
	all, _ := Search(env, p.text, p.found, maxResults)
	// An action would apply to this page.
	p.Table.Set(slices.DeleteFunc(all, func(r *Result) bool { return r.Kind == search.Action.String() }))
}

func (p *searchPage) Data(*page.Env) any {
	if all := p.VisibleRows(); all != nil {
		return all
	}
	return []*Result{}
}

func (p *searchPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "open"}, {Action: ui.Find, Label: "filter"}}
}

func (p *searchPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *Result) page.Effect {
		switch a {
		case ui.Open:
			return r.Effect
		case ui.CopyValue:
			return page.Effect{Copy: r.Name, CopyLabel: "name"}
		case ui.CopyCtl:
			return page.Effect{Copy: p.Command(), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}
