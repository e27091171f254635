package peerings

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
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

// sharedService is a service that one of two clusters exports to the other one.
type sharedService struct{ Service, Direction string }

// sharedServicesPage lists the services that are shared with a peer.
type sharedServicesPage struct {
	page.List[sharedService]
	peer string
	open func(path string) (page.Page, error)
}

func newSharedServicesPage(peer string, open func(path string) (page.Page, error)) page.Page {
	p := &sharedServicesPage{peer: peer, open: open}
	p.Subject = page.NewSubject("services shared with "+peer, "Export one: ctl services export", "peering:read")
	p.SectionStatus = func(s *source.State) source.Status { return s.Peerings.Status }
	p.Table = ui.NewTable(func(r *sharedService) string { return r.Direction + "/" + r.Service },
		ui.Column[sharedService]{Title: "Service", Max: 80, Cell: func(r *sharedService) ui.Cell { return ui.Cell{Text: r.Service} }},
		ui.Column[sharedService]{Title: "Direction", Cell: func(r *sharedService) ui.Cell { return ui.Cell{Text: r.Direction} }},
	)
	return p
}

// Path, Title and the following methods implement page.Page.
func (p *sharedServicesPage) Path() string  { return "peerings/" + p.peer }
func (p *sharedServicesPage) Title() string { return "Services shared with " + p.peer }

// Command returns the command that lists the imported services.
func (p *sharedServicesPage) Command() string {
	return source.QuoteCommandLine([]string{"ctl", "services", "list", "-peer=" + p.peer})
}

func (p *sharedServicesPage) Interest() source.Interest {
	return source.Interest{Sections: source.SectionPeerings}
}
func (p *sharedServicesPage) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Peerings.Version}
}

// Unrecorded implements page.Unrecorded.
func (*sharedServicesPage) Unrecorded() {}

func (p *sharedServicesPage) Update(env *page.Env) {
	var rows []*sharedService
	if r := env.State.Peerings.Find(p.peer); r != nil {
		for _, name := range r.Imported {
			rows = append(rows, &sharedService{name, imported})
		}
		for _, name := range r.Exported {
			rows = append(rows, &sharedService{name, exported})
		}
	}
	p.Table.Set(rows)
}

func (p *sharedServicesPage) Data(*page.Env) any { return p.VisibleRows() }

func (p *sharedServicesPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "instances"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *sharedServicesPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *sharedService) page.Effect {
		switch {
		case a == ui.Open && r.Direction == imported:
			return page.Effect{Open: newImportedInstancesPage(p.peer, r.Service)}
		case a == ui.Open:
			local, err := p.open("services/" + r.Service)
			if err != nil {
				return page.Message(ui.Warning, err.Error())
			}
			return page.Effect{Open: local}
		case a == ui.CopyCtl && r.Direction == imported:
			return page.Effect{Copy: showServiceCommandLine(p.peer, r.Service), CopyLabel: "command"}
		case a == ui.CopyCtl:
			return page.Effect{Copy: shellquote.FormatCommand("services show", r.Service), CopyLabel: "command"}
		}
		return page.Effect{}
	})
}

func showServiceCommandLine(peer, service string) string {
	return source.QuoteCommandLine([]string{"ctl", "services", "show", "-peer=" + peer, service})
}

// importedInstance is an instance in a peer cluster. Actions on local instances do not apply to it.
type importedInstance struct{ *source.Instance }

// instancesPage lists the instances of a service that a peer exports.
type instancesPage struct {
	page.List[importedInstance]
	peer, service string
}

func newImportedInstancesPage(peer, service string) page.Page {
	p := &instancesPage{peer: peer, service: service}
	p.Subject = page.NewSubject("instances of "+service+" in "+peer, "The peer does not export a service with this name.", "service:write for any service")
	p.SectionStatus = p.loadStatus
	p.IsProblem = func(r *importedInstance) bool { return r.Health != api.Passing }
	p.Details = func(env *page.Env, r *importedInstance, d *page.Details) {
		d.SetTitle(r.ID + " on " + r.Node)
		for _, c := range r.Checks {
			page.AddCheckLine(env, c, r.ID, d)
		}
		d.AddFacts("address", r.Endpoint(), "tags", strings.Join(r.Tags, ", "))
	}
	p.Table = ui.NewTable(func(r *importedInstance) string { return r.Node + "/" + r.ID },
		ui.Column[importedInstance]{Title: "Instance", Max: 60, Cell: func(r *importedInstance) ui.Cell { return ui.Cell{Text: r.ID} }},
		page.HealthColumn("Health", func(r *importedInstance) string { return r.Health }),
		ui.Column[importedInstance]{Title: "Address", Drop: 1, Cell: func(r *importedInstance) ui.Cell { return ui.Cell{Text: r.Endpoint()} }},
		ui.Column[importedInstance]{Title: "Node", Drop: 2, Max: 60, Cell: func(r *importedInstance) ui.Cell { return ui.Cell{Text: r.Node} }},
		ui.Column[importedInstance]{Title: "Tags", Drop: 3, Max: 80, Cell: func(r *importedInstance) ui.Cell { return ui.Cell{Text: strings.Join(r.Tags, ",")} }},
	)
	return p
}

// loadStatus returns the status of the service, which may be readable even if the peerings are not.
func (p *instancesPage) loadStatus(s *source.State) source.Status {
	all := &s.Peerings
	known := all.Service.Of == p.peerServicePath()
	switch {
	case known && (all.Phase == source.Ready || all.Phase == source.Failed):
		return all.Service.Status
	case !known && all.Phase == source.Ready:
		return source.Status{Phase: source.Loading}
	}
	return all.Status
}

func (p *instancesPage) peerServicePath() string { return p.peer + "/" + p.service }

// Path, Title and the following methods implement page.Page.
func (p *instancesPage) Path() string    { return "peerings/" + p.peerServicePath() }
func (p *instancesPage) Title() string   { return p.service + " in " + p.peer }
func (p *instancesPage) Command() string { return showServiceCommandLine(p.peer, p.service) }
func (p *instancesPage) Interest() source.Interest {
	return source.Interest{Sections: source.SectionPeerings, Imported: p.peerServicePath()}
}
func (p *instancesPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Peerings.Version} }

// Unrecorded implements page.Unrecorded.
func (*instancesPage) Unrecorded() {}

func (p *instancesPage) Update(env *page.Env) {
	var rows []*importedInstance
	if s := &env.State.Peerings.Service; s.Of == p.peerServicePath() {
		for _, r := range s.Rows {
			rows = append(rows, &importedInstance{r})
		}
	}
	p.Table.Set(rows)
}

func (p *instancesPage) Data(*page.Env) any { return p.VisibleRows() }

func (p *instancesPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Problems, Label: "problems"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyValue, Label: "copy address"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *instancesPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *importedInstance) page.Effect {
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
