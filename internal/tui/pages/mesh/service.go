package mesh

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// serviceCalls lists who calls a service and which services it calls, with the conditions that the calls do not meet. For an
// agent that only knows the intentions, it lists who may call whom.
type serviceCalls struct {
	page.List[call]
	service string
}

func newCalls(service string) page.Page {
	p := &serviceCalls{service: service}
	p.Subject = page.NewSubject("calls", "", "service:read")
	p.SectionStatus, p.Facts, p.FactsMinHeight = p.status, p.facts, 10
	p.IsProblem = func(c *call) bool {
		return c.known != nil && c.known.Proxies > 0 && c.known.FirstUnmetCondition() != nil
	}
	p.Details = p.describe
	name := func(service, peer string, others bool) ui.Cell {
		switch {
		case service == source.AllServices && others:
			service = "all others"
		case service == source.AllServices:
			service = "all services"
		}
		if peer != "" {
			service += " of " + peer
		}
		return ui.Cell{Text: service}
	}
	p.Table = ui.NewTable((*call).id,
		ui.Column[call]{Title: "From", Max: 60, Cell: func(c *call) ui.Cell { return name(c.From, c.Peer, c.others) }},
		ui.Column[call]{Title: "To", Max: 60, Cell: func(c *call) ui.Cell { return name(c.To, c.toPeer(), c.others) }},
		ui.Column[call]{Title: "Upstream", Drop: 2, Max: 60, Cell: (*call).upstream},
		ui.Column[call]{Title: "Calls", Cell: (*call).cell},
		ui.Column[call]{Title: "Reason", Drop: 1, Max: 100, Elastic: true, Cell: func(c *call) ui.Cell { return ui.Cell{Text: c.explanation()} }},
	)
	return p
}

// status returns that of the calls, or of the intentions if the agent knows no more.
func (p *serviceCalls) status(s *source.State) source.Status {
	t := &s.Mesh.Topology
	switch {
	case s.Mesh.Phase != source.Ready && s.Mesh.Phase != source.Failed || t.Phase == source.Unsupported:
		return s.Mesh.Status
	case t.Of != p.service:
		return source.Status{Phase: source.Loading}
	}
	return t.Status
}

// known returns the calls that an agent knows, for display.
func known(m *source.Mesh, service string) []*call {
	var rows []*call
	named := map[bool]bool{} // whether there are calls to named services, and from them
	for _, k := range m.Topology.Calls {
		to := k.To == service
		c := &call{From: k.From, To: k.To, Result: k.Result, known: k}
		if to {
			c.Peer = k.Peer
		}
		if c.Result != source.Allow && c.Result != source.Deny {
			c.Result = ""
		}
		if k.From == source.AllServices || k.To == source.AllServices {
			c.others = named[to]
		}
		named[to] = true
		if i := k.Intention; i != nil {
			at := slices.IndexFunc(m.Intentions, func(o *source.MeshObject) bool {
				return o.Intention.Source == i.Source && o.Intention.Peer == i.Peer && o.Intention.Destination == i.Destination
			})
			if at >= 0 {
				c.Intention = m.Intentions[at]
			}
		}
		rows = append(rows, c)
	}
	return rows
}

func (c *call) id() string {
	id := c.Peer + "/" + c.From + " => " + c.To
	if c.known != nil {
		id += " " + c.toPeer() + " " + c.known.Upstream + " " + c.known.Datacenter
	}
	return id
}

// toPeer returns the cluster of the called service, or "" for this one.
func (c *call) toPeer() string {
	if c.known == nil || c.Peer != "" {
		return ""
	}
	return c.known.Peer
}

// upstream describes whether the registration of the caller's proxies asks for the calls.
func (c *call) upstream() ui.Cell {
	switch k := c.known; {
	case k == nil:
		return ui.Cell{Text: "unknown", Level: ui.Faint}
	case k.Proxies == 0:
		return ui.Cell{Text: "-", Level: ui.Faint}
	case k.Upstream != k.To:
		return ui.Cell{Text: "as " + k.Upstream}
	default:
		return ui.Cell{Text: cmp.Or(k.Address, format.Plural(k.Proxies, "instance"))}
	}
}

// explanation returns the first condition that is not met, if the calls are wanted, or what decides about them.
func (c *call) explanation() string {
	if c.known != nil && c.known.Proxies > 0 {
		if s := c.known.FirstUnmetCondition(); s != nil {
			return s.Text
		}
	}
	return "by " + c.reason()
}

// describe adds the conditions for the calls, and where they go.
func (p *serviceCalls) describe(env *page.Env, c *call, d *page.Details) {
	d.SetTitle(c.From + " => " + c.To)
	if c.known == nil || c.From == source.AllServices || c.To == source.AllServices {
		d.AddStatus(c.cell().Level, c.sentence())
	} else {
		for _, s := range c.known.Steps {
			level := ui.Passing
			if !s.OK {
				level = ui.Critical
			}
			d.AddStatus(level, s.Text)
			if s.Command != "" {
				d.AddText(ui.Faint, "  "+s.Command)
			}
		}
		name := cmp.Or(c.known.Upstream, c.To)
		if chain := env.State.Mesh.Topology.Chains[name]; chain != nil && c.toPeer() == "" {
			d.AddText(ui.None, "")
			d.AddText(ui.None, "Calls to "+name+" ("+chain.Protocol+") go to")
			describeChain(chain, d)
		}
	}
	if c.Intention != nil {
		settings(c.Intention, d)
	}
}

// describeChain adds a line for each share of the calls to a service.
func describeChain(c *source.Chain, d *page.Details) {
	if c.Problem != "" {
		d.AddStatus(ui.Critical, c.Problem)
	}
	for _, r := range c.Rules {
		for _, s := range r.Shares {
			text := ""
			if len(c.Rules) > 1 {
				text = r.Requests + ": "
			}
			if s.Percent != 100 {
				text += strconv.FormatFloat(float64(s.Percent), 'f', -1, 32) + "%: "
			}
			level := ui.Critical
			for i, t := range s.Targets {
				if i > 0 {
					text += "; if unhealthy, "
				}
				text += target(t)
				if t.Healthy > 0 || t.Datacenter+t.Peer != "" && level == ui.Critical {
					level = ui.Passing
				}
			}
			d.AddStatus(level, text)
		}
	}
}

// target describes a set of instances: "web, subset v1: 2 of 3 healthy".
func target(t source.Target) string {
	text := t.Service
	if t.Subset != "" {
		text += ", subset " + t.Subset
	}
	switch {
	case t.Peer != "":
		return text + " in the cluster " + t.Peer
	case t.Datacenter != "":
		return text + " in datacenter " + t.Datacenter
	case t.Problem != "":
		return text + ": " + t.Problem
	}
	return text + fmt.Sprintf(": %d of %d healthy", t.Healthy, t.Instances)
}

// facts describes the proxies of the service.
func (p *serviceCalls) facts(env *page.Env) []string {
	t := &env.State.Mesh.Topology
	if t.Of != p.service || t.Phase != source.Ready {
		return nil
	}
	passing, failing := 0, []string(nil)
	for _, x := range t.Proxies {
		if x.Status == source.Passing {
			passing++
			continue
		}
		failing = append(failing, strings.TrimSuffix(x.ID+" on "+x.Node+" "+x.Status+": "+x.Reason, ": "))
	}
	const most = 3
	if n := len(failing) - most; n > 0 {
		failing = append(failing[:most], fmt.Sprintf("and %d more", n))
	}
	proxies := "none"
	if len(t.Proxies) > 0 {
		proxies = fmt.Sprintf("%d of %d passing", passing, len(t.Proxies))
	}
	return []string{"proxies", proxies, "failing", strings.Join(failing, ", ")}
}

// Path, Title and the following methods implement page.Page.
func (p *serviceCalls) Path() string  { return "mesh/" + p.service }
func (p *serviceCalls) Title() string { return "Calls to and from " + p.service }

// Command returns the command that explains the selected call, or lists the intentions for calls to the service.
func (p *serviceCalls) Command() string {
	if c, ok := p.Table.Selected(); ok {
		return c.command()
	}
	return shellquote.FormatCommand("intention match", p.service)
}

// command returns the command that explains the calls.
func (c *call) command() string {
	if c.known == nil || c.From == source.AllServices || c.To == source.AllServices || c.known.Peer != "" {
		return shellquote.FormatCommand("intention check", c.From, c.To)
	}
	return shellquote.FormatCommand("why", c.From, cmp.Or(c.known.Upstream, c.To))
}

func (p *serviceCalls) Interest() source.Interest {
	return source.Interest{Sections: source.SectionMesh, Topology: p.service}
}
func (p *serviceCalls) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Mesh.Version} }

// Unrecorded implements page.Unrecorded.
func (*serviceCalls) Unrecorded() {}

func (p *serviceCalls) Update(env *page.Env) {
	m := &env.State.Mesh
	switch {
	case m.Topology.Of == p.service && m.Topology.Calls != nil:
		p.Table.Set(known(m, p.service))
	case m.Topology.Phase == source.Unsupported && (m.Phase == source.Ready || len(m.Rows) > 0):
		p.Table.Set(slices.Concat(callsTo(m, p.service), callsFrom(m, p.service)))
	}
}

// Data returns the calls as the agent describes them.
func (p *serviceCalls) Data(*page.Env) any {
	rows := p.VisibleRows()
	calls := make([]*source.Flow, 0, len(rows))
	for _, c := range rows {
		if c.known == nil {
			return rows
		}
		calls = append(calls, c.known)
	}
	return calls
}

func (p *serviceCalls) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "other service"}, {Action: ui.Problems, Label: "problems"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *serviceCalls) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(c *call) page.Effect {
		switch a {
		case ui.Open:
			other := c.From
			if other == p.service {
				other = c.To
			}
			if other == source.AllServices || c.Peer+c.toPeer() != "" {
				return page.Message(ui.Info, "Select a call with a service of this cluster to open its calls.")
			}
			return page.Effect{Open: newCalls(other)}
		case ui.CopyCtl:
			return page.Effect{Copy: c.command(), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}
