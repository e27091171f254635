package pages

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// member is a member with its gossip pool.
type member struct {
	*source.Member
	wan bool
}

// members lists the members of the gossip pools, those of the datacenter first.
type members struct{ page.List[member] }

func newMembers() *members {
	p := &members{}
	p.Subject = page.NewSubject("members", "The agent itself should be one; is it starting?", "node:read on the member")
	p.SectionStatus = func(s *source.State) source.Status { return s.Members.Status }
	p.Facts = func(env *page.Env) []string {
		m := &env.State.Members
		return []string{"alive", strconv.Itoa(m.Alive), "failed", strconv.Itoa(m.Failed), "left", strconv.Itoa(m.Left)}
	}
	p.Details = describeMember
	p.IsProblem = func(m *member) bool { return m.State != "alive" }
	p.Table = ui.NewTable(func(m *member) string { return m.pool() + "/" + m.Name },
		ui.Column[member]{Title: "Member", Max: 50, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.Name} }},
		page.HealthColumn("State", func(m *member) string { return m.State }),
		ui.Column[member]{Title: "Type", Drop: 2, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.kind()} }},
		ui.Column[member]{Title: "Address", Drop: 3, Max: 48, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.Address + ":" + strconv.Itoa(m.Port)} }},
		ui.Column[member]{Title: "RTT", Drop: 5, Right: true, Cell: func(m *member) ui.Cell { return ui.Cell{Text: format.Latency(m.RTT)} },
			Compare: func(a, b *member) int { return cmp.Compare(a.RTT, b.RTT) }},
		ui.Column[member]{Title: "Since", Drop: 4, Right: true, Cell: func(m *member) ui.Cell { return ui.Cell{Text: format.Clock(m.Since)} },
			Compare: func(a, b *member) int { return a.Since.Compare(b.Since) }},
		ui.Column[member]{Title: "Build", Drop: 6, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.Build} }},
		ui.Column[member]{Title: "Protocol", Drop: 9, Right: true, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.Protocol} }},
		ui.Column[member]{Title: "DC", Drop: 7, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.Datacenter} }},
		ui.Column[member]{Title: "Pool", Drop: 8, Cell: func(m *member) ui.Cell { return ui.Cell{Text: m.pool()} }},
		ui.Column[member]{Title: "Tags", Elastic: true, Drop: 10, Wide: true, Max: 100, Cell: func(m *member) ui.Cell { return ui.Cell{Text: meta(m.Tags)} }},
	)
	return p
}

// Row returns the object for configured commands and columns.
func (m *member) Row() any { return m.Member }

func (m *member) pool() string {
	if m.wan {
		return "WAN"
	}
	return "LAN"
}

func (m *member) kind() string {
	if m.Server {
		return "server"
	}
	return "client"
}

func (p *members) Path() string                       { return "members" }
func (p *members) Title() string                      { return "Members" }
func (p *members) Command() string                    { return "ctl members -detailed" }
func (p *members) Interest() source.Interest          { return source.Interest{} }
func (p *members) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Members.Version} }

func (p *members) Update(env *page.Env) {
	m := &env.State.Members
	rows := make([]*member, 0, len(m.LAN)+len(m.WAN))
	for _, x := range m.LAN {
		rows = append(rows, &member{x, false})
	}
	for _, x := range m.WAN {
		rows = append(rows, &member{x, true})
	}
	p.Table.Set(worstFirst(rows, func(m *member) int { return format.SeverityRank(m.State) }))
}

func (p *members) Data(*page.Env) any {
	out := []*source.Member{}
	for _, m := range p.VisibleRows() {
		out = append(out, m.Member)
	}
	return out
}

func (p *members) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "node"}, {Action: ui.Find, Label: "filter"}, {Action: ui.Problems, Label: "problems"},
		{Action: ui.Delete, Label: "force-leave"}, {Action: ui.Join, Label: "join"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *members) Do(env *page.Env, a ui.Action) page.Effect {
	if a == ui.Join {
		return join(env)
	}
	return p.DoOnSelected(env, a, func(m *member) page.Effect {
		switch a {
		case ui.Open:
			return page.Effect{Open: newNode(m.Name)}
		case ui.CopyValue:
			return page.Effect{Copy: m.Address, CopyLabel: "address"}
		case ui.CopyCtl:
			return page.Effect{Copy: p.Command(), CopyLabel: "command"}
		case ui.Delete:
			return forceLeave(env, m)
		default: // not used
		}
		return page.Effect{}
	})
}

// join asks for an address and joins the agent to it.
func join(env *page.Env) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	return page.Effect{
		Dialog: &ui.InputDialog{Question: "Join the agent to", Hint: "Address of any agent of the other cluster, host or host:port:",
			Validate: func(s string) string {
				if s == "" {
					return "Enter an address; esc cancels."
				}
				return ""
			}},
		Then: func(a ui.DialogResult) page.Effect {
			if !a.OK {
				return page.Message(ui.Info, "Nothing was done.")
			}
			return page.Effect{Actions: []source.Action{source.Join{Address: a.Text}}}
		},
	}
}

// forceLeave marks a failed member as left.
func forceLeave(env *page.Env, m *member) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	if m.State == "alive" || m.State == "leaving" {
		return page.Message(ui.Warning, m.Name+" is "+m.State+": it would only return. Run ctl leave on its agent")
	}
	blast := []string{"it is no longer expected to return; its services and checks are deregistered"}
	if i := slices.IndexFunc(env.State.Nodes.Rows, func(n *source.Node) bool { return n.Name == m.Name }); i >= 0 {
		blast = append(blast, format.Plural(env.State.Nodes.Rows[i].Services, "instance")+" on it")
	}
	if m.Server {
		blast = append(blast, "it is a server: it leaves Raft, too")
	}
	return page.ConfirmActions(env, "Force leave", []string{m.Name + " (" + m.State + ")"}, blast, source.ForceLeave{Member: m.Name, Prune: m.State == "left"})
}
