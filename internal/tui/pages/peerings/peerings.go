// Package peerings contains the cluster peering pages: all peerings, the services shared with one peer, and the
// instances of a service that it exports.
package peerings

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// peeringsPage lists the peerings.
type peeringsPage struct {
	page.List[source.Peering]
	open func(path string) (page.Page, error)
}

// New returns the page for a path: "" for all peerings, PEER for one, or PEER/SERVICE for a service that it exports.
// open returns other pages.
func New(path string, open func(path string) (page.Page, error)) page.Page {
	peer, service, _ := strings.Cut(path, "/")
	switch {
	case service != "":
		return newImportedInstancesPage(peer, service)
	case peer != "":
		return newSharedServicesPage(peer, open)
	}
	p := &peeringsPage{open: open}
	p.Subject = page.NewSubject("cluster peerings", "Create one: ctl peering generate-token", "peering:read")
	p.SectionStatus = func(s *source.State) source.Status { return s.Peerings.Status }
	p.IsProblem = func(r *source.Peering) bool { return peeringSeverity(r) == ui.Critical }
	p.Details = addPeeringDetails
	text := func(title string, drop int, value func(*source.Peering) string) ui.Column[source.Peering] {
		return ui.Column[source.Peering]{Title: title, Drop: drop, Max: 60, Cell: func(r *source.Peering) ui.Cell { return ui.Cell{Text: value(r)} }}
	}
	count := func(title string, names func(*source.Peering) []string) ui.Column[source.Peering] {
		return ui.Column[source.Peering]{Title: title, Right: true, Cell: func(r *source.Peering) ui.Cell { return ui.Cell{Text: strconv.Itoa(len(names(r)))} },
			Compare: func(a, b *source.Peering) int { return cmp.Compare(len(names(a)), len(names(b))) }}
	}
	p.Table = ui.NewTable(func(r *source.Peering) string { return r.Name },
		text("Name", 0, func(r *source.Peering) string { return r.Name }),
		ui.Column[source.Peering]{Title: "State", Cell: func(r *source.Peering) ui.Cell { return ui.Cell{Text: r.State, Level: peeringSeverity(r), Glyph: true} }},
		count("Imported", func(r *source.Peering) []string { return r.Imported }),
		count("Exported", func(r *source.Peering) []string { return r.Exported }),
		text("Datacenter", 1, func(r *source.Peering) string { return cmp.Or(r.Datacenter, "-") }),
	)
	return p
}

// peeringSeverity returns the level for a peering's state.
func peeringSeverity(r *source.Peering) ui.Level {
	switch r.State {
	case "ACTIVE":
		return ui.Passing
	case "FAILING", "TERMINATED":
		return ui.Critical
	}
	return ui.Unknown
}

// addPeeringDetails adds a peering's state with its reason, and the shared services.
func addPeeringDetails(env *page.Env, r *source.Peering, d *page.Details) {
	d.SetTitle("peer " + r.Name)
	text := r.State
	switch r.State {
	case "PENDING":
		text += ": the peer has not used the peering token yet"
	case "FAILING":
		text += ": not connected. Check the leader's log for the cause"
	case "TERMINATED":
		text += ": the peer ended the peering"
	}
	d.AddStatus(peeringSeverity(r), text)
	last := ""
	if !r.LastReceive.IsZero() && r.State != "ACTIVE" {
		last = format.Since(env.Now, r.LastReceive) + " ago"
	}
	d.AddFacts("last message", last, "servers", strings.Join(r.Addresses, " "), "imported", formatNames(r.Imported), "exported", formatNames(r.Exported))
}

func formatNames(all []string) string { return cmp.Or(strings.Join(all, ", "), "none") }

// Path, Title and the following methods implement page.Page.
func (p *peeringsPage) Path() string    { return "peerings" }
func (p *peeringsPage) Title() string   { return "Peerings" }
func (p *peeringsPage) Command() string { return "ctl peering list" }
func (p *peeringsPage) Interest() source.Interest {
	return source.Interest{Sections: source.SectionPeerings}
}
func (p *peeringsPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Peerings.Version} }

// Unrecorded implements page.Unrecorded.
func (*peeringsPage) Unrecorded() {}

func (p *peeringsPage) Update(env *page.Env) { p.Table.Set(env.State.Peerings.Rows) }
func (p *peeringsPage) Data(*page.Env) any   { return p.VisibleRows() }

func (p *peeringsPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "shared services"}, {Action: ui.Problems, Label: "problems"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *peeringsPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(r *source.Peering) page.Effect {
		switch a {
		case ui.Open:
			return page.Effect{Open: newSharedServicesPage(r.Name, p.open)}
		case ui.CopyCtl:
			return page.Effect{Copy: source.QuoteCommandLine([]string{"ctl", "peering", "read", "-name=" + r.Name}), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}
