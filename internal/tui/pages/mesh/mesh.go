// Package mesh contains the page of the service mesh: intentions, which decide who may call whom, and configuration
// entries; and the page of the calls to and from one service.
package mesh

import (
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// objects lists intentions and configuration entries.
type objects struct{ page.List[source.MeshObject] }

// New returns the page, or that of the calls to and from a service.
func New(service string) page.Page {
	if service != "" {
		return newCalls(service)
	}
	p := &objects{}
	p.SectionStatus = func(s *source.State) source.Status { return s.Mesh.Status }
	p.Facts, p.FactsMinHeight = facts, 10
	p.Details = describe
	p.Table = ui.NewTable(func(o *source.MeshObject) string { return o.Kind + "/" + o.Name },
		ui.Column[source.MeshObject]{Title: "Kind", Cell: func(o *source.MeshObject) ui.Cell { return ui.Cell{Text: o.Kind} }},
		ui.Column[source.MeshObject]{Title: "Name", Max: 80, Cell: func(o *source.MeshObject) ui.Cell { return ui.Cell{Text: o.Name} }},
		ui.Column[source.MeshObject]{Title: "Calls", Drop: 1, Cell: func(o *source.MeshObject) ui.Cell {
			if o.Intention == nil {
				return ui.Cell{}
			}
			return result(o.Intention.Action, o.Intention.Permissions)
		}},
		ui.Column[source.MeshObject]{Title: "Precedence", Drop: 3, Right: true, Cell: func(o *source.MeshObject) ui.Cell {
			if o.Intention == nil {
				return ui.Cell{}
			}
			return ui.Cell{Text: strconv.Itoa(o.Intention.Precedence)}
		}},
		ui.Column[source.MeshObject]{Title: "Contents", Drop: 2, Elastic: true, Max: 200, Cell: func(o *source.MeshObject) ui.Cell { return ui.Cell{Text: o.Summary} }},
	)
	return p
}

// facts describes the whole list.
func facts(env *page.Env) []string {
	m := &env.State.Mesh
	if len(m.Rows) == 0 {
		return nil
	}
	denied := 0
	for _, o := range m.Intentions {
		if o.Intention.Action == source.Deny {
			denied++
		}
	}
	out := []string{"intentions", strconv.Itoa(len(m.Intentions)), "that deny", strconv.Itoa(denied),
		"other entries", strconv.Itoa(len(m.Rows) - len(m.Intentions)), "default", result(m.Default, 0).Text}
	if m.Missing != nil {
		out = append(out, "not complete", m.Missing.Text)
	}
	return out
}

// describe adds who may call the service of an object, and the whole object.
func describe(env *page.Env, o *source.MeshObject, d *page.Details) {
	d.SetTitle(o.Kind + " " + o.Name)
	if service := serviceOf(o); service != "" {
		for _, c := range slices.Concat(callsTo(&env.State.Mesh, service), callsFrom(&env.State.Mesh, service)) {
			d.AddStatus(c.cell().Level, c.sentence())
		}
	}
	settings(o, d)
}

// settings adds the whole object, below the command that shows it.
func settings(o *source.MeshObject, d *page.Details) {
	d.AddText(ui.Faint, "# "+command(o))
	for line := range strings.Lines(page.FormatYAML(o)) {
		d.AddText(ui.None, strings.TrimRight(line, "\n"))
	}
}

// serviceOf returns the service that an object is about, or "".
func serviceOf(o *source.MeshObject) string {
	switch {
	case o.Intention != nil && o.Intention.Destination != source.AllServices:
		return o.Intention.Destination
	case o.Intention != nil && o.Intention.Peer == "" && o.Intention.Source != source.AllServices:
		return o.Intention.Source
	case strings.HasPrefix(o.Kind, "service-"), strings.HasSuffix(o.Kind, "-gateway") && o.Kind != "bound-api-gateway":
		return o.Name
	}
	return ""
}

// Path, Title and the following methods implement page.Page.
func (p *objects) Path() string  { return "mesh" }
func (p *objects) Title() string { return "Mesh" }

// Command returns the command that lists objects like the selected one.
func (p *objects) Command() string {
	if o, ok := p.Table.Selected(); ok && o.Intention == nil {
		return "ctl config list -kind=" + o.Kind
	}
	return "ctl intention list"
}

func (p *objects) Interest() source.Interest          { return source.Interest{Sections: source.SectionMesh} }
func (p *objects) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Mesh.Version} }

// Unrecorded implements page.Unrecorded.
func (*objects) Unrecorded() {}

func (p *objects) Update(env *page.Env) {
	empty := "ctl intention create and ctl config write create them"
	if missing := env.State.Mesh.Missing; missing != nil {
		empty = "More cannot be listed: " + missing.Text
	}
	p.Subject = page.NewSubject("intentions and configuration entries", empty, "service:read")
	p.Table.Set(env.State.Mesh.Rows)
}

func (p *objects) Data(*page.Env) any {
	if all := p.VisibleRows(); all != nil {
		return all
	}
	return []*source.MeshObject{}
}

func (p *objects) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "calls of the service"}, {Action: ui.ShowYAML, Label: "all settings"}, {Action: ui.Find, Label: "filter"},
		{Action: ui.CopyCtl, Label: "command"}}
}

func (p *objects) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(o *source.MeshObject) page.Effect {
		switch a {
		case ui.Open:
			if service := serviceOf(o); service != "" {
				return page.Effect{Open: newCalls(service)}
			}
			return page.OpenAsText(o.Kind+" "+o.Name, o, ui.ShowYAML)
		case ui.CopyCtl:
			return page.Effect{Copy: command(o), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}

// command returns the command that shows an object.
func command(o *source.MeshObject) string {
	switch i := o.Intention; {
	case i == nil:
		return source.QuoteCommandLine([]string{"ctl", "config", "read", "-kind=" + o.Kind, "-name=" + o.Name})
	case i.Peer != "": // ctl intention get only finds those for services of this cluster
		return source.QuoteCommandLine([]string{"ctl", "config", "read", "-kind=service-intentions", "-name=" + i.Destination})
	default:
		return shellquote.FormatCommand("intention get", i.Source, i.Destination)
	}
}
