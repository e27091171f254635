package peerings

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// The directions in which a service is shared.
const (
	imported = "imported"
	exported = "exported"
)

// shared is a service that one of two clusters exports to the other one.
type shared struct{ Service, Direction string }

// services lists the services that are shared with another cluster.
type services struct {
	page.List[shared]
	peer string
	open func(path string) (page.Page, error)
}

func newServices(peer string, open func(path string) (page.Page, error)) page.Page {
	p := &services{peer: peer, open: open}
	p.Subject = page.NewSubject("services shared with "+peer, "ctl services export exports one.", "peering:read")
	p.SectionStatus = func(s *source.State) source.Status { return s.Peerings.Status }
	p.Table = ui.NewTable(func(r *shared) string { return r.Direction + "/" + r.Service },
		ui.Column[shared]{Title: "Service", Max: 80, Cell: func(r *shared) ui.Cell { return ui.Cell{Text: r.Service} }},
		ui.Column[shared]{Title: "Direction", Cell: func(r *shared) ui.Cell { return ui.Cell{Text: r.Direction} }},
	)
	return p
}

// Path, Title and the following methods implement page.Page.
func (p *services) Path() string  { return "peerings/" + p.peer }
func (p *services) Title() string { return "Services shared with " + p.peer }

// Command returns the command that lists the imported services.
func (p *services) Command() string {
	return source.QuoteCommandLine([]string{"ctl", "services", "list", "-peer=" + p.peer})
}

func (p *services) Interest() source.Interest {
	return source.Interest{Sections: source.SectionPeerings}
}
func (p *services) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Peerings.Version} }

// Unrecorded implements page.Unrecorded.
func (*services) Unrecorded() {}

func (p *services) Update(env *page.Env) {
	var rows []*shared
	if r := env.State.Peerings.Find(p.peer); r != nil {
		for _, name := range r.Imported {
			rows = append(rows, &shared{name, imported})
		}
		for _, name := range r.Exported {
			rows = append(rows, &shared{name, exported})
		}
	}
	p.Table.Set(rows)
}

func (p *services) Data(*page.Env) any { return p.VisibleRows() }

func (p *services) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "instances"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *services) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *shared) page.Effect {
		switch {
		case a == ui.Open && r.Direction == imported:
			return page.Effect{Open: newInstances(p.peer, r.Service)}
		case a == ui.Open:
			own, err := p.open("services/" + r.Service)
			if err != nil {
				return page.Message(ui.Warning, err.Error())
			}
			return page.Effect{Open: own}
		case a == ui.CopyCtl && r.Direction == imported:
			return page.Effect{Copy: showCommand(p.peer, r.Service), CopyLabel: "command"}
		case a == ui.CopyCtl:
			return page.Effect{Copy: shellquote.FormatCommand("services show", r.Service), CopyLabel: "command"}
		}
		return page.Effect{}
	})
}

func showCommand(peer, service string) string {
	return source.QuoteCommandLine([]string{"ctl", "services", "show", "-peer=" + peer, service})
}

// instance is an instance in another cluster. Actions on instances of this cluster do not apply to it.
type instance struct{ *source.Instance }

// instances lists the instances of a service that another cluster exports.
type instances struct {
	page.List[instance]
	peer, service string
}

func newInstances(peer, service string) page.Page {
	p := &instances{peer: peer, service: service}
	p.Subject = page.NewSubject("instances of "+service+" in "+peer, "The other cluster exports no service with this name.", "service:write for any service")
	p.SectionStatus = p.status
	p.IsProblem = func(r *instance) bool { return r.Health != source.Passing }
	p.Details = func(env *page.Env, r *instance, d *page.Details) {
		d.SetTitle(r.ID + " on " + r.Node)
		for _, c := range r.Checks {
			page.AddCheckLine(env, c, r.ID, d)
		}
		d.AddFacts("address", r.Endpoint(), "tags", strings.Join(r.Tags, ", "))
	}
	p.Table = ui.NewTable(func(r *instance) string { return r.Node + "/" + r.ID },
		ui.Column[instance]{Title: "Instance", Max: 60, Cell: func(r *instance) ui.Cell { return ui.Cell{Text: r.ID} }},
		page.HealthColumn("Health", func(r *instance) string { return r.Health }),
		ui.Column[instance]{Title: "Address", Drop: 1, Cell: func(r *instance) ui.Cell { return ui.Cell{Text: r.Endpoint()} }},
		ui.Column[instance]{Title: "Node", Drop: 2, Max: 60, Cell: func(r *instance) ui.Cell { return ui.Cell{Text: r.Node} }},
		ui.Column[instance]{Title: "Tags", Drop: 3, Max: 80, Cell: func(r *instance) ui.Cell { return ui.Cell{Text: strings.Join(r.Tags, ",")} }},
	)
	return p
}

// status returns that of the service, which can be readable although the connections are not.
func (p *instances) status(s *source.State) source.Status {
	all := &s.Peerings
	known := all.Service.Of == p.of()
	switch {
	case known && (all.Phase == source.Ready || all.Phase == source.Failed):
		return all.Service.Status
	case !known && all.Phase == source.Ready:
		return source.Status{Phase: source.Loading}
	}
	return all.Status
}

func (p *instances) of() string { return p.peer + "/" + p.service }

// Path, Title and the following methods implement page.Page.
func (p *instances) Path() string    { return "peerings/" + p.of() }
func (p *instances) Title() string   { return p.service + " in " + p.peer }
func (p *instances) Command() string { return showCommand(p.peer, p.service) }
func (p *instances) Interest() source.Interest {
	return source.Interest{Sections: source.SectionPeerings, Imported: p.of()}
}
func (p *instances) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Peerings.Version} }

// Unrecorded implements page.Unrecorded.
func (*instances) Unrecorded() {}

func (p *instances) Update(env *page.Env) {
	var rows []*instance
	if s := &env.State.Peerings.Service; s.Of == p.of() {
		for _, r := range s.Rows {
			rows = append(rows, &instance{r})
		}
	}
	p.Table.Set(rows)
}

func (p *instances) Data(*page.Env) any { return p.VisibleRows() }

func (p *instances) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Problems, Label: "problems"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyValue, Label: "copy address"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *instances) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *instance) page.Effect {
		switch a {
		case ui.Open:
			return page.OpenAsText(r.ID+" on "+r.Node, r, ui.ShowYAML)
		case ui.CopyValue:
			return page.Effect{Copy: r.Endpoint(), CopyLabel: "address"}
		case ui.CopyCtl:
			return page.Effect{Copy: p.Command(), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}
