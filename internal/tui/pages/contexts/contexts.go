// Package contexts contains the pages about several clusters: the configured contexts with the datacenters of the current
// one, and the failing checks of all.
package contexts

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// Surveyor is a page that shows the states of all contexts. They are surveyed repeatedly while it
// is open.
type Surveyor interface{ surveys() }

// place is a row of contexts: a context, or a datacenter of the current one.
type place struct {
	context    *page.Context
	datacenter string
	state      *source.Datacenter // of the datacenter; nil if it is unknown
	current    bool
	of         string // the context of the datacenter
}

// contexts lists the configured contexts with their states, and the datacenters of the current one.
type contexts struct {
	page.List[place]
	open func(path string) (page.Page, error)
}

// New returns the page of the contexts and datacenters. open returns the page for a path.
func New(open func(path string) (page.Page, error)) page.Page {
	p := &contexts{open: open}
	p.Subject = page.NewSubject("contexts", "Add one: ctl context add NAME --http-addr=ADDRESS", "")
	p.SectionStatus = func(s *source.State) source.Status { return s.Datacenters.Status }
	p.Details = describePlace
	p.IsProblem = (*place).bad
	p.Table = ui.NewTable(func(x *place) string { return x.kind() + "/" + x.name() },
		ui.Column[place]{Title: "Name", Cell: func(x *place) ui.Cell { return ui.Cell{Text: x.of + x.name()} }},
		ui.Column[place]{Title: "What", Drop: 8, Cell: func(x *place) ui.Cell { return ui.Cell{Text: x.kind()} }},
		ui.Column[place]{Title: "In use", Drop: 2, Cell: func(x *place) ui.Cell {
			if x.current && x.context == nil {
				return ui.Cell{Text: "shown", Level: ui.Passing, Glyph: true} // only one row is the context in use
			}
			if x.current {
				return ui.Cell{Text: "yes", Level: ui.Passing, Glyph: true}
			}
			return ui.Cell{Text: "no", Level: ui.Faint}
		}},
		ui.Column[place]{Title: "Agent", Max: 20, Cell: (*place).agent},
		ui.Column[place]{Title: "Leader", Drop: 3, Max: 30, Cell: (*place).leader},
		ui.Column[place]{Title: "Members", Drop: 4, Right: true, Cell: (*place).members},
		ui.Column[place]{Title: "Failing", Drop: 1, Right: true, Cell: (*place).failing},
		ui.Column[place]{Title: "Version", Drop: 6, Cell: (*place).version},
		ui.Column[place]{Title: "Marks", Drop: 5, Cell: func(x *place) ui.Cell { return ui.Cell{Text: x.marks()} }},
		ui.Column[place]{Title: "Addresses", Elastic: true, Drop: 9, Max: 80, Cell: func(x *place) ui.Cell { return ui.Cell{Text: x.addresses()} }},
		ui.Column[place]{Title: "From", Drop: 10, Max: 60, Cell: func(x *place) ui.Cell {
			if x.context == nil {
				return ui.Cell{}
			}
			return ui.Cell{Text: x.context.From, Level: ui.Faint}
		}},
	)
	return p
}

func (x *place) kind() string {
	if x.context != nil {
		return "context"
	}
	return "datacenter"
}

func (x *place) name() string {
	if x.context != nil {
		return x.context.Name
	}
	return x.datacenter
}

func (x *place) addresses() string {
	if x.context == nil {
		return ""
	}
	return strings.Join(x.context.Addresses, " ")
}

func (x *place) marks() string {
	var marks []string
	if x.context != nil && x.context.ReadOnly {
		marks = append(marks, "read-only")
	}
	if x.context != nil && x.context.Protected {
		marks = append(marks, "protected")
	}
	if x.state != nil && len(x.state.Copies) > 0 {
		marks = append(marks, copiesOf(x.state))
	}
	return strings.Join(marks, ", ")
}

// survey returns the state of a context, or nil if it is unknown.
func (x *place) survey() *source.Overview {
	if x.context == nil {
		return nil
	}
	return x.context.Survey
}

// bad reports whether the cluster is known to have a problem.
func (x *place) bad() bool {
	if x.state != nil {
		return isBad(x.state)
	}
	s := x.survey()
	return s != nil && (s.Problem != nil || s.Failing > 0 || s.Leader == "" && s.LeaderProblem == nil || s.Alive < s.Members)
}

var notSurveyed = ui.Cell{Text: "-", Level: ui.Faint}

// agent returns the cell with the response time of the agent, or its error.
func (x *place) agent() ui.Cell {
	s := x.survey()
	switch {
	case x.state != nil:
		return distance(x.state)
	case s == nil && x.context != nil:
		return ui.Cell{Text: "asking…", Level: ui.Faint}
	case s == nil:
		return notSurveyed
	case s.Problem != nil && s.Problem.Kind == source.Unreachable:
		return ui.Cell{Text: "does not answer", Level: ui.Critical, Glyph: true}
	case s.Problem != nil:
		return ui.Cell{Text: s.Problem.Text, Level: ui.Critical, Glyph: true}
	}
	return ui.Cell{Text: "answers in " + format.Latency(s.Took), Level: ui.Passing, Glyph: true}
}

// answer returns value, or the reason why it is not known.
func (x *place) answer(problem func(*source.Overview) *source.Problem, value func(*source.Overview) ui.Cell) ui.Cell {
	s := x.survey()
	if s == nil || s.Problem != nil {
		return notSurveyed
	}
	if p := problem(s); p != nil {
		if p.Kind == source.Denied {
			return ui.Cell{Text: "denied", Level: ui.Warning}
		}
		return ui.Cell{Text: "no answer", Level: ui.Warning}
	}
	return value(s)
}

func (x *place) leader() ui.Cell {
	if x.state != nil {
		return leaderOf(x.state)
	}
	return x.answer(func(s *source.Overview) *source.Problem { return s.LeaderProblem }, func(s *source.Overview) ui.Cell {
		if s.Leader == "" {
			return ui.Cell{Text: "none", Level: ui.Critical, Glyph: true}
		}
		return ui.Cell{Text: s.Leader}
	})
}

func (x *place) members() ui.Cell {
	if x.state != nil {
		return share(x.state.RespondingServers(), len(x.state.Servers))
	}
	return x.answer(func(s *source.Overview) *source.Problem { return s.MembersProblem }, func(s *source.Overview) ui.Cell {
		return share(s.Alive, s.Members)
	})
}

// share returns the cell for n of all.
func share(n, all int) ui.Cell {
	c := ui.Cell{Text: strconv.Itoa(n) + "/" + strconv.Itoa(all)}
	if n < all {
		c.Level = ui.Critical
	}
	return c
}

func (x *place) failing() ui.Cell {
	if x.state != nil && x.state.Failing >= 0 {
		return format.CountCell(x.state.Failing, ui.Critical)
	}
	return x.answer(func(s *source.Overview) *source.Problem { return s.ChecksProblem }, func(s *source.Overview) ui.Cell {
		return format.CountCell(s.Failing, ui.Critical)
	})
}

func (x *place) version() ui.Cell {
	return x.answer(func(*source.Overview) *source.Problem { return nil }, func(s *source.Overview) ui.Cell {
		return ui.Cell{Text: cmp.Or(s.Agent.Build, s.Agent.Version, "-")}
	})
}

func (*contexts) surveys() {}

// Unrecorded implements Unrecorded.
func (*contexts) Unrecorded() {}

func (p *contexts) Path() string    { return "contexts" }
func (p *contexts) Title() string   { return "Contexts" }
func (p *contexts) Command() string { return "ctl catalog datacenters" }
func (p *contexts) Interest() source.Interest {
	return source.Interest{Sections: source.SectionDatacenters}
}

// Ready implements page.Page.
func (p *contexts) Ready(s *source.State) bool {
	return p.List.Ready(s) && (s.Datacenters.Complete || s.Datacenters.Phase != source.Ready)
}

func (p *contexts) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Datacenters.Version, s.Connection.Version}
}

func (p *contexts) Update(env *page.Env) {
	var rows []*place
	of := ""
	for i := range env.Contexts {
		c := env.Contexts[i]
		if c.Current && c.Name != page.NoContext {
			of = c.Name + " / "
		}
		rows = append(rows, &place{context: &c, current: c.Current})
	}
	if names := env.State.Datacenters.Names; len(names) > 1 {
		for _, dc := range names {
			rows = append(rows, &place{datacenter: dc, state: env.State.Datacenters.States[dc], of: of, current: dc == cmp.Or(env.State.Connection.Datacenter, env.State.Connection.Agent.Datacenter)})
		}
	}
	p.Table.Set(rows)
}

func (p *contexts) Data(env *page.Env) any {
	return struct {
		Contexts    []page.Context
		Datacenters []string
		States      map[string]*source.Datacenter `json:",omitempty"`
	}{env.Contexts, env.State.Datacenters.Names, env.State.Datacenters.States}
}

func (p *contexts) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "switch to it"}, {Action: ui.Describe, Label: "failing checks of all"}, {Action: ui.Problems, Label: "problems"},
		{Action: ui.Find, Label: "filter"}, {Action: ui.Back, Label: "back"}}
}

func (p *contexts) Do(env *page.Env, a ui.Action) page.Effect {
	if a == ui.Describe {
		return page.Effect{Open: NewFailing(p.open)}
	}
	return p.DoOnSelected(env, a, func(x *place) page.Effect {
		switch {
		case a == ui.CopyValue:
			return page.Effect{Copy: x.name(), CopyLabel: "name"}
		case a == ui.CopyCtl && x.context != nil:
			return page.Effect{Copy: "ctl dash --context=" + shellquote.Quote(x.context.Name), CopyLabel: "command"}
		case a == ui.CopyCtl:
			return page.Effect{Copy: "ctl dash --datacenter=" + shellquote.Quote(x.datacenter), CopyLabel: "command"}
		case a != ui.Open:
			return page.Effect{}
		case x.current:
			return page.Message(ui.Info, x.name()+" is already in use.")
		case x.context != nil:
			return page.Effect{Switch: &page.Switch{Context: x.context.Name}}
		}
		return page.Effect{Switch: &page.Switch{Datacenter: x.datacenter}}
	})
}

// remoteCheck is a check with its context.
type remoteCheck struct {
	*source.Check
	context string
	current bool
}

// failing lists the failing checks of all contexts, the worst first.
type failing struct {
	page.List[remoteCheck]
	open func(path string) (page.Page, error)
}

// NewFailing returns the page of the failing checks. open returns the page for a path.
func NewFailing(open func(path string) (page.Page, error)) page.Page {
	p := &failing{open: open}
	p.Subject = page.NewSubject("failing checks in any context", "All checks pass wherever an agent answers.", "node:read and service:read")
	p.SectionStatus = func(*source.State) source.Status { return source.Status{Phase: source.Ready} }
	p.Details = func(env *page.Env, c *remoteCheck, d *page.Details) { page.DescribeCheck(env, c.Check, d) }
	text := func(title string, most, drop int, value func(*remoteCheck) string) ui.Column[remoteCheck] {
		return ui.Column[remoteCheck]{Title: title, Max: most, Drop: drop, Cell: func(c *remoteCheck) ui.Cell { return ui.Cell{Text: value(c)} }}
	}
	output := text("Reason", 120, 1, func(c *remoteCheck) string { return c.Reason })
	output.Elastic, output.MinWidth = true, 24
	p.Table = ui.NewTable(func(c *remoteCheck) string { return c.context + "/" + c.Node + "/" + c.ID },
		text("Context", 30, 0, func(c *remoteCheck) string { return c.context }),
		page.HealthColumn("Status", func(c *remoteCheck) string { return c.Status }),
		text("Check", 40, 0, func(c *remoteCheck) string { return cmp.Or(c.Name, c.ID) }),
		text("Service", 30, 2, func(c *remoteCheck) string { return cmp.Or(c.ServiceName, "(node)") }),
		text("Node", 30, 3, func(c *remoteCheck) string { return c.Node }), output)
	return p
}

func (*failing) surveys() {}

// Unrecorded implements Unrecorded.
func (*failing) Unrecorded() {}

func (p *failing) Path() string                         { return "contexts/failing" }
func (p *failing) Title() string                        { return "Failing checks of all" }
func (p *failing) Command() string                      { return "ctl dash contexts/failing --once" }
func (p *failing) Interest() source.Interest            { return source.Interest{} }
func (p *failing) Versions(*source.State) (v [4]uint64) { return v }

func (p *failing) Update(env *page.Env) {
	var rows []*remoteCheck
	for i := range env.Contexts {
		if s := env.Contexts[i].Survey; s != nil {
			for _, c := range s.Checks {
				rows = append(rows, &remoteCheck{c, env.Contexts[i].Name, env.Contexts[i].Current})
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b *remoteCheck) int {
		return cmp.Compare(format.SeverityRank(a.Status), format.SeverityRank(b.Status))
	})
	p.Table.Set(rows)
}

// unknownChecks returns notes with the contexts whose checks are unknown or incomplete.
func unknownChecks(env *page.Env) []page.Note {
	var asking, silent, cut []string
	for i := range env.Contexts {
		c := &env.Contexts[i]
		switch s := c.Survey; {
		case s == nil:
			asking = append(asking, c.Name)
		case s.Problem != nil || s.ChecksProblem != nil:
			silent = append(silent, c.Name)
		case s.Failing > len(s.Checks):
			cut = append(cut, c.Name+" ("+strconv.Itoa(len(s.Checks))+" of "+strconv.Itoa(s.Failing)+")")
		}
	}
	var out []page.Note
	add := func(l ui.Level, lead string, names []string) {
		if len(names) > 0 {
			out = append(out, page.NewNote(l, lead+strings.Join(names, ", ")))
		}
	}
	add(ui.Critical, "no data from: ", silent)
	add(ui.Info, "asking: ", asking)
	add(ui.Warning, "the worst only of: ", cut)
	return out
}

func (p *failing) View(env *page.Env, width, height int) []string {
	return p.ViewWithStatus(env, p.SectionStatus(env.State), page.DrawNotes(env.Theme, unknownChecks(env), width), width, height)
}

func (p *failing) Sheet(env *page.Env) page.Sheet {
	var facts []string
	for _, n := range unknownChecks(env) {
		facts = append(facts, n.Text)
	}
	return p.SheetWithStatus(env, p.SectionStatus(env.State), facts)
}

func (p *failing) Data(*page.Env) any {
	type row struct {
		Context string
		*source.Check
	}
	out := []row{}
	for _, c := range p.VisibleRows() {
		out = append(out, row{c.context, c.Check})
	}
	return out
}

func (p *failing) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "go there"}, {Action: ui.Find, Label: "filter"}, {Action: ui.Sort, Label: "sort"}, {Action: ui.CopyValue, Label: "copy output"}, {Action: ui.Back, Label: "back"}}
}

func (p *failing) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(c *remoteCheck) page.Effect {
		path := "nodes/" + c.Node
		if c.ServiceName != "" {
			path = "services/" + c.ServiceName + "/" + c.Node + "/" + c.ServiceID
		}
		switch {
		case a == ui.CopyValue:
			return page.Effect{Copy: c.Output, CopyLabel: "output of " + cmp.Or(c.Name, c.ID)}
		case a == ui.CopyCtl:
			return page.Effect{Copy: "ctl dash --context=" + shellquote.Quote(c.context) + " " + shellquote.Quote(path), CopyLabel: "command"}
		case a != ui.Open:
			return page.Effect{}
		case c.current:
			to, err := p.open(path)
			if err != nil {
				return page.Message(ui.Warning, err.Error())
			}
			return page.Effect{Open: to}
		}
		return page.Effect{Switch: &page.Switch{Context: c.context, Path: path}}
	})
}

func describePlace(env *page.Env, x *place, d *page.Details) {
	d.SetTitle(x.kind() + " " + x.name())
	agent := x.agent()
	if s := x.survey(); s != nil && s.Problem != nil {
		agent.Text += ": " + s.Problem.Text
	}
	d.AddStatus(agent.Level, agent.Text)
	if s := x.survey(); s != nil {
		for _, c := range s.Checks {
			page.AddCheckLine(env, c, c.Node, d)
		}
	}
	if x.state != nil {
		describeDatacenter(x.state, d)
		return
	}
	d.AddFacts("addresses", x.addresses(), "marks", x.marks())
	if x.context != nil {
		d.AddFacts("from", x.context.From)
	}
}
