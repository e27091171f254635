package mesh

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// connectionsPage lists a service's downstreams and upstreams, with the conditions that each connection does not meet.
// If the agent only knows the intentions, it lists what they allow.
type connectionsPage struct {
	page.List[connection]
	service string
}

func newConnectionsPage(service string) page.Page {
	p := &connectionsPage{service: service}
	p.Subject = page.NewSubject("connections", "", "service:read")
	p.SectionStatus, p.Facts, p.FactsMinHeight = p.loadStatus, p.proxyFacts, 10
	p.IsProblem = func(c *connection) bool {
		return c.reported != nil && c.reported.Proxies > 0 && c.reported.FirstUnmetCondition() != nil
	}
	p.Details = p.addConnectionDetails
	name := func(service, peer string, others bool) ui.Cell {
		switch {
		case service == source.AllServices && others:
			service = "all others"
		case service == source.AllServices:
			service = "all services"
		}
		if peer != "" {
			service += " in peer " + peer
		}
		return ui.Cell{Text: service}
	}
	p.Table = ui.NewTable((*connection).rowID,
		ui.Column[connection]{Title: "From", Max: 60, Cell: func(c *connection) ui.Cell { return name(c.From, c.Peer, c.others) }},
		ui.Column[connection]{Title: "To", Max: 60, Cell: func(c *connection) ui.Cell { return name(c.To, c.destinationPeer(), c.others) }},
		ui.Column[connection]{Title: "Upstream", Drop: 2, Max: 60, Cell: (*connection).upstreamCell},
		ui.Column[connection]{Title: "Traffic", Cell: (*connection).resultCell},
		ui.Column[connection]{Title: "Reason", Drop: 1, Max: 100, Elastic: true, Cell: func(c *connection) ui.Cell { return ui.Cell{Text: c.explainResult()} }},
	)
	return p
}

// loadStatus returns the status of the topology, or of the intentions if the agent has no topology.
func (p *connectionsPage) loadStatus(s *source.State) source.Status {
	t := &s.Mesh.Topology
	switch {
	case s.Mesh.Phase != source.Ready && s.Mesh.Phase != source.Failed || t.Phase == source.Unsupported:
		return s.Mesh.Status
	case t.Of != p.service:
		return source.Status{Phase: source.Loading}
	}
	return t.Status
}

// topologyConnections converts the agent's topology to rows.
func topologyConnections(m *source.Mesh, service string) []*connection {
	var rows []*connection
	named := map[bool]bool{} // whether there are connections to, and from, named services
	for _, k := range m.Topology.Flows {
		to := k.To == service
		c := &connection{From: k.From, To: k.To, Result: k.Result, reported: k}
		if to {
			c.Peer = k.Peer
		}
		if c.Result != api.IntentionAllow && c.Result != api.IntentionDeny {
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

func (c *connection) rowID() string {
	id := c.Peer + "/" + c.From + " => " + c.To
	if c.reported != nil {
		id += " " + c.destinationPeer() + " " + c.reported.Upstream + " " + c.reported.Datacenter
	}
	return id
}

// destinationPeer returns the destination's cluster, or "" for the local cluster.
func (c *connection) destinationPeer() string {
	if c.reported == nil || c.Peer != "" {
		return ""
	}
	return c.reported.Peer
}

// upstreamCell describes whether the source's proxies declare the destination as an upstream.
func (c *connection) upstreamCell() ui.Cell {
	switch k := c.reported; {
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

// explainResult returns the first unmet condition of a declared upstream, or else what decides the connection.
func (c *connection) explainResult() string {
	if c.reported != nil && c.reported.Proxies > 0 {
		if s := c.reported.FirstUnmetCondition(); s != nil {
			return s.Text
		}
	}
	return "by " + c.decidedBy()
}

// addConnectionDetails adds a connection's conditions and where its traffic is routed.
func (p *connectionsPage) addConnectionDetails(env *page.Env, c *connection, d *page.Details) {
	d.SetTitle(c.From + " => " + c.To)
	if c.reported == nil || c.From == source.AllServices || c.To == source.AllServices {
		d.AddStatus(c.resultCell().Level, c.describeDecision())
	} else {
		for _, s := range c.reported.Steps {
			level := ui.Passing
			if !s.OK {
				level = ui.Critical
			}
			d.AddStatus(level, s.Text)
			if s.Command != "" {
				d.AddText(ui.Faint, "  "+s.Command)
			}
		}
		name := cmp.Or(c.reported.Upstream, c.To)
		if chain := env.State.Mesh.Topology.Chains[name]; chain != nil && c.destinationPeer() == "" {
			d.AddText(ui.None, "")
			d.AddText(ui.None, "Traffic to "+name+" ("+chain.Protocol+") is routed to")
			addDiscoveryChain(chain, d)
		}
	}
	if c.Intention != nil {
		addObjectYAML(c.Intention, d)
	}
}

// addDiscoveryChain adds a line for each traffic split in a service's discovery chain.
func addDiscoveryChain(c *source.Chain, d *page.Details) {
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
					text += "; fails over to "
				}
				text += formatTarget(t)
				if t.Healthy > 0 || t.Datacenter+t.Peer != "" && level == ui.Critical {
					level = ui.Passing
				}
			}
			d.AddStatus(level, text)
		}
	}
}

// formatTarget describes a set of instances: "web, subset v1: 2 of 3 healthy".
func formatTarget(t source.Target) string {
	text := t.Service
	if t.Subset != "" {
		text += ", subset " + t.Subset
	}
	switch {
	case t.Peer != "":
		return text + " in peer " + t.Peer
	case t.Datacenter != "":
		return text + " in datacenter " + t.Datacenter
	case t.Problem != "":
		return text + ": " + t.Problem
	}
	return text + fmt.Sprintf(": %d of %d healthy", t.Healthy, t.Instances)
}

// proxyFacts describes the proxies of the service.
func (p *connectionsPage) proxyFacts(env *page.Env) []string {
	t := &env.State.Mesh.Topology
	if t.Of != p.service || t.Phase != source.Ready {
		return nil
	}
	passing, failing := 0, []string(nil)
	for _, x := range t.Proxies {
		if x.Status == api.Passing {
			passing++
			continue
		}
		failing = append(failing, strings.TrimSuffix(x.ID+" on "+x.Node+" "+x.Status+": "+x.Reason, ": "))
	}
	const maxListed = 3
	if n := len(failing) - maxListed; n > 0 {
		failing = append(failing[:maxListed], fmt.Sprintf("and %d more", n))
	}
	proxies := "none"
	if len(t.Proxies) > 0 {
		proxies = fmt.Sprintf("%d of %d passing", passing, len(t.Proxies))
	}
	return []string{"proxies", proxies, "failing", strings.Join(failing, ", ")}
}

// Path, Title and the following methods implement page.Page.
func (p *connectionsPage) Path() string  { return "mesh/" + p.service }
func (p *connectionsPage) Title() string { return "Traffic for " + p.service }

// Command returns the command that explains the selected connection, or lists the intentions whose destination is the
// service.
func (p *connectionsPage) Command() string {
	if c, ok := p.Table.Selected(); ok {
		return c.explainCommandLine()
	}
	return shellquote.FormatCommand("intention match", p.service)
}

// explainCommandLine returns the command that explains the connection.
func (c *connection) explainCommandLine() string {
	if c.reported == nil || c.From == source.AllServices || c.To == source.AllServices || c.reported.Peer != "" {
		return shellquote.FormatCommand("intention check", c.From, c.To)
	}
	return shellquote.FormatCommand("why", c.From, cmp.Or(c.reported.Upstream, c.To))
}

func (p *connectionsPage) Interest() source.Interest {
	return source.Interest{Sections: source.SectionMesh, Topology: p.service}
}
func (p *connectionsPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Mesh.Version} }

// Unrecorded implements page.Unrecorded.
func (*connectionsPage) Unrecorded() {}

func (p *connectionsPage) Update(env *page.Env) {
	m := &env.State.Mesh
	switch {
	case m.Topology.Of == p.service && m.Topology.Flows != nil:
		p.Table.Set(topologyConnections(m, p.service))
	case m.Topology.Phase == source.Unsupported && (m.Phase == source.Ready || len(m.Rows) > 0):
		p.Table.Set(slices.Concat(inboundConnections(m, p.service), outboundConnections(m, p.service)))
	}
}

// Data returns the connections as the agent describes them.
func (p *connectionsPage) Data(*page.Env) any {
	rows := p.VisibleRows()
	connections := make([]*source.Flow, 0, len(rows))
	for _, c := range rows {
		if c.reported == nil {
			return rows
		}
		connections = append(connections, c.reported)
	}
	return connections
}

func (p *connectionsPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "other service"}, {Action: ui.Problems, Label: "problems"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *connectionsPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(c *connection) page.Effect {
		switch a {
		case ui.Open:
			other := c.From
			if other == p.service {
				other = c.To
			}
			if other == source.AllServices || c.Peer+c.destinationPeer() != "" {
				return page.Message(ui.Info, "Select a row with a service in this cluster to view its traffic.")
			}
			return page.Effect{Open: newConnectionsPage(other)}
		case ui.CopyCtl:
			return page.Effect{Copy: c.explainCommandLine(), CopyLabel: "command"}
		default: // not used
		}
		return page.Effect{}
	})
}
