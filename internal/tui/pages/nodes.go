package pages

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// nodes lists the nodes of the catalog.
type nodes struct {
	page.List[source.Node]
	rtt map[string]time.Duration // by node, from the last state
}

func newNodes() *nodes {
	p := &nodes{}
	p.Subject = page.NewSubject("nodes", "Agents appear when they join: ctl join ADDRESS", "node:read on the node")
	p.SectionStatus = func(s *source.State) source.Status { return s.Nodes.Status }
	p.Details = describeNode
	p.IsProblem = func(n *source.Node) bool { return n.Counted && n.Health() != source.Passing || n.FailingServices > 0 }
	p.Table = ui.NewTable(func(n *source.Node) string { return n.Name },
		ui.Column[source.Node]{Title: "Node", Max: 50, Cell: func(n *source.Node) ui.Cell { return ui.Cell{Text: n.Name} }},
		page.HealthColumn("Health", (*source.Node).Health),
		page.CountColumn("Services", 4, ui.None, func(n *source.Node) (int, bool) { return n.Services, true }),
		sinceColumn(&p.Now, func(n *source.Node) *source.Check {
			if n.Maintenance {
				return nil // the column Reason is not about the check
			}
			return n.Worst
		}),
		reasonColumn(nodeReason),
		ui.Column[source.Node]{Title: "Address", Drop: 5, Max: 48, Cell: func(n *source.Node) ui.Cell { return ui.Cell{Text: n.Address} }},
		ui.Column[source.Node]{Title: "RTT", Drop: 6, Right: true, Cell: func(n *source.Node) ui.Cell { return ui.Cell{Text: format.Latency(p.rtt[n.Name])} },
			Compare: func(a, b *source.Node) int { return cmp.Compare(p.rtt[a.Name], p.rtt[b.Name]) }},
		wide(page.CountColumn("Passing", 7, ui.Passing, func(n *source.Node) (int, bool) { return n.Passing, n.Counted })),
		wide(page.CountColumn("Warning", 7, ui.Warning, func(n *source.Node) (int, bool) { return n.Warning, n.Counted })),
		wide(page.CountColumn("Critical", 7, ui.Critical, func(n *source.Node) (int, bool) { return n.Critical, n.Counted })),
		ui.Column[source.Node]{Title: "Meta", Elastic: true, Drop: 8, Wide: true, Max: 80, Cell: func(n *source.Node) ui.Cell { return ui.Cell{Text: meta(n.Meta)} }},
	)
	return p
}

// WatchTarget implements page.DetailWatcher.
func (p *nodes) WatchTarget() page.WatchTarget { return page.WatchTarget{Node: p.Table.SelectedID()} }

// nodeReason returns the reason for the maintenance mode of a node, or that of its worst check, after the
// number of failing services if the node itself is healthy.
func nodeReason(n *source.Node) string {
	if n.Maintenance {
		return n.MaintenanceReason
	}
	if c := n.Worst; c != nil && c.ServiceID != "" {
		return failingServices(n) + "; " + c.ServiceName + ": " + reasonOf(c)
	}
	return reasonOf(n.Worst)
}

// failingServices returns a text such as "1 of 8 services failing".
func failingServices(n *source.Node) string {
	return strconv.Itoa(n.FailingServices) + " of " + format.Plural(n.Services, "service") + " failing"
}

func (p *nodes) Path() string    { return "nodes" }
func (p *nodes) Title() string   { return "Nodes" }
func (p *nodes) Command() string { return "ctl catalog nodes" }
func (p *nodes) Interest() source.Interest {
	return source.Interest{Sections: source.SectionNodes | source.SectionServices}
}
func (p *nodes) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Nodes.Version, s.Members.Version, s.Problems.Version, s.Node.Version}
}
func (p *nodes) Ready(s *source.State) bool { return page.AllLoaded(s.Nodes.Status, s.Problems.Status) }
func (p *nodes) Data(*page.Env) any         { return p.VisibleRows() }

func (p *nodes) Update(env *page.Env) {
	p.rtt = map[string]time.Duration{}
	for _, m := range env.State.Members.LAN {
		p.rtt[m.Name] = m.RTT
	}
	p.Table.Set(worstFirst(env.State.Nodes.Rows, func(n *source.Node) int { return format.SeverityRank(n.Health()) }))
}

func (p *nodes) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "services"}, {Action: ui.Find, Label: "filter"}, {Action: ui.Problems, Label: "problems"},
		{Action: ui.Maintain, Label: "maintenance"}, {Action: ui.Delete, Label: "deregister"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *nodes) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(n *source.Node) page.Effect {
		if a == ui.Open {
			return page.Effect{Open: newNode(n.Name)}
		}
		return actOnNode(env, a, n)
	})
}

// actOnNode executes an action on a node, for all pages that show nodes.
func actOnNode(env *page.Env, a ui.Action, n *source.Node) page.Effect {
	switch a {
	case ui.CopyValue:
		return page.Effect{Copy: n.Address, CopyLabel: "address"}
	case ui.CopyCtl:
		return page.Effect{Copy: shellquote.FormatCommand("dash", "nodes/"+n.Name), CopyLabel: "command"}
	case ui.Maintain:
		return maintainNode(env, n)
	case ui.Delete:
		if env.ReadOnlyReason != "" {
			return page.ReadOnlyWarning(env.ReadOnlyReason)
		}
		blast := []string{format.Plural(n.Services, "instance") + " on it"}
		for _, m := range env.State.Members.LAN {
			if m.Name == n.Name && m.State == "alive" {
				blast = append(blast, "its agent is alive and will register it again; have it leave instead: ctl leave")
			}
		}
		return page.ConfirmActions(env, "Deregister node", []string{n.Name + " (" + n.Address + ")"}, blast, source.DeregisterNode{Node: n.Name})
	default:
		return page.Effect{}
	}
}

// row is a row of a node's page: an instance of a service, or a check of the node.
type row struct {
	id       string
	instance *source.Instance
	check    *source.Check
}

// node shows a node with its services and its own checks.
type node struct {
	page.List[row]
	name string
	at   *source.Node
}

func newNode(name string) *node {
	p := &node{name: name}
	p.Subject = page.NewSubject("services and checks on "+name, "The node has no services. Register one: ctl services register -name=web -port=8080", `node:read on "`+name+`"`)
	p.SectionStatus, p.Facts, p.FactsMinHeight = p.status, p.properties, 10
	p.Details = func(env *page.Env, r *row, d *page.Details) {
		if r.instance != nil {
			describeInstance(env, r.instance, d)
		} else {
			page.DescribeCheck(env, r.check, d)
		}
	}
	p.IsProblem = func(r *row) bool { return r.health() != source.Passing }
	p.Table = ui.NewTable(func(r *row) string { return r.id },
		ui.Column[row]{Title: "Name", Cell: func(r *row) ui.Cell { return ui.Cell{Text: r.name()} }},
		page.HealthColumn("Health", (*row).health),
		ui.Column[row]{Title: "What", Drop: 3, Cell: func(r *row) ui.Cell { return ui.Cell{Text: r.what(), Level: ui.Faint} }},
		ui.Column[row]{Title: "ID", Drop: 4, Cell: func(r *row) ui.Cell { return ui.Cell{Text: r.key()} }},
		ui.Column[row]{Title: "Address", Drop: 5, Cell: func(r *row) ui.Cell {
			if r.instance == nil {
				return ui.Cell{}
			}
			return ui.Cell{Text: r.instance.Endpoint()}
		}},
		reasonColumn((*row).reason),
	)
	return p
}

func (r *row) name() string {
	if r.instance != nil {
		return r.instance.Service
	}
	return cmp.Or(r.check.Name, r.check.ID)
}

func (r *row) health() string {
	if r.instance != nil {
		return r.instance.Health
	}
	return r.check.Status
}

func (r *row) what() string {
	if r.instance != nil {
		return "service"
	}
	return "check"
}

func (r *row) key() string {
	if r.instance != nil {
		return r.instance.ID
	}
	return r.check.ID
}

func (r *row) reason() string {
	if r.instance != nil {
		return worstReason(r.instance.Checks)
	}
	return r.check.Reason
}

func (p *node) Path() string    { return "nodes/" + p.name }
func (p *node) Title() string   { return p.name }
func (p *node) Command() string { return shellquote.FormatCommand("dash", p.Path()) + " --once" }
func (p *node) Interest() source.Interest {
	return source.Interest{Node: p.name, Sections: source.SectionServices}
}
func (p *node) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Node.Version, s.Members.Version}
}

func (p *node) Data(env *page.Env) any {
	if env.State.Node.Name != p.name {
		return nil
	}
	return struct {
		Node     *source.Node
		Services []*source.Instance
		Checks   []*source.Check
	}{p.at, env.State.Node.Services, env.State.Node.Checks}
}

func (p *node) status(s *source.State) source.Status {
	if s.Node.Name != p.name {
		return source.Status{Phase: source.Loading}
	}
	return s.Node.Status
}

func (p *node) Update(env *page.Env) {
	d := &env.State.Node
	if d.Name != p.name {
		if !env.State.AsOf.IsZero() {
			p.at = nil // the current node did not exist at that time
			p.Table.Set(nil)
		}
		return
	}
	p.at = d.Node
	rows := make([]*row, 0, len(d.Services)+len(d.Checks))
	for _, c := range d.Checks {
		if c.ServiceID == "" {
			rows = append(rows, &row{id: "check/" + c.ID, check: c})
		}
	}
	for _, i := range d.Services {
		rows = append(rows, &row{id: "service/" + i.ID, instance: i})
	}
	p.Table.Set(worstFirst(rows, func(r *row) int { return format.SeverityRank(r.health()) }))
	if p.Table.DeletedSelection() == maintenanceRow {
		p.Table.EnsureSelection() // the check is removed when an operator ends the maintenance
	}
}

// maintenanceRow is the id of the row for the check that represents the maintenance mode of the node.
const maintenanceRow = "check/_node_maintenance"

func (p *node) properties(env *page.Env) []string {
	n := p.at
	if n == nil {
		return nil
	}
	pairs := []string{"health", n.Health(), "address", n.Address, "datacenter", n.Datacenter, "id", n.ID}
	if n.FailingServices > 0 {
		pairs = append(pairs, "services", failingServices(n))
	}
	for _, m := range env.State.Members.LAN {
		if m.Name == n.Name {
			pairs = append(pairs, "gossip", m.State, "build", m.Build)
			if m.RTT > 0 {
				pairs = append(pairs, "RTT", format.Latency(m.RTT))
			}
		}
	}
	if n.Maintenance {
		pairs = append(pairs, "maintenance", cmp.Or(n.MaintenanceReason, "on"))
	}
	return append(pairs, "meta", meta(n.Meta))
}

func (p *node) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "open"}, {Action: ui.Maintain, Label: "maintenance"}, {Action: ui.Delete, Label: "deregister"},
		{Action: ui.Find, Label: "filter"}, {Action: ui.Problems, Label: "problems"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *node) Do(env *page.Env, a ui.Action) page.Effect {
	if a == ui.Maintain && p.at != nil {
		return maintainNode(env, p.at)
	}
	return p.DoOnSelected(env, a, func(r *row) page.Effect {
		switch {
		case a == ui.Open && r.check != nil:
			return page.Effect{Open: newCheck("", p.name, r.check)}
		case a == ui.Open:
			return page.Effect{Open: newInstance(r.instance.Service, r.instance.Node, r.instance.ID)}
		case a == ui.CopyValue:
			return page.Effect{Copy: strings.TrimSpace(cmp.Or(r.reason(), r.name())), CopyLabel: "text"}
		case r.instance != nil:
			return actOnInstances(env, a, []*source.Instance{r.instance}, nil, nil)
		case a == ui.Delete && p.at != nil:
			return actOnNode(env, a, p.at)
		case a == ui.CopyCtl:
			return page.Effect{Copy: shellquote.FormatCommand("dash", p.Path()), CopyLabel: "command"}
		}
		return page.Effect{}
	})
}

// RequiredPermission implements page.PermissionProvider.
func (p *node) RequiredPermission(a ui.Action) (source.Permission, bool) {
	return source.WritePermission("node", p.name), a == ui.Maintain
}

// SelectedObject implements Chooser.
func (p *node) SelectedObject() (object.Object, bool) {
	r, ok := p.Table.Selected()
	switch {
	case !ok:
		return object.Object{}, false
	case r.instance != nil:
		return object.FromRow(r.instance)
	}
	return object.FromRow(r.check)
}
