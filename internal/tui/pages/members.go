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

// memberRow is a member with its gossip pool.
type memberRow struct {
	*source.Member
	wan bool
}

// membersPage lists the members of the gossip pools, the LAN pool first.
type membersPage struct{ page.List[memberRow] }

func newMembersPage() *membersPage {
	p := &membersPage{}
	p.Subject = page.NewSubject("members", "The agent may still be starting.", "node:read on the member")
	p.SectionStatus = func(s *source.State) source.Status { return s.Members.Status }
	p.Facts = func(env *page.Env) []string {
		m := &env.State.Members
		return []string{"alive", strconv.Itoa(m.Alive), "failed", strconv.Itoa(m.Failed), "left", strconv.Itoa(m.Left)}
	}
	p.Details = addMemberDetails
	p.IsProblem = func(m *memberRow) bool { return m.State != "alive" }
	p.Table = ui.NewTable(func(m *memberRow) string { return m.poolName() + "/" + m.Name },
		ui.Column[memberRow]{Title: "Member", Max: 50, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.Name} }},
		page.HealthColumn("State", func(m *memberRow) string { return m.State }),
		ui.Column[memberRow]{Title: "Type", Drop: 2, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.agentType()} }},
		ui.Column[memberRow]{Title: "Address", Drop: 3, Max: 48, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.Address + ":" + strconv.Itoa(m.Port)} }},
		ui.Column[memberRow]{Title: "RTT", Drop: 5, Right: true, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: format.Latency(m.RTT)} },
			Compare: func(a, b *memberRow) int { return cmp.Compare(a.RTT, b.RTT) }},
		ui.Column[memberRow]{Title: "Since", Drop: 4, Right: true, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: format.Clock(m.Since)} },
			Compare: func(a, b *memberRow) int { return a.Since.Compare(b.Since) }},
		ui.Column[memberRow]{Title: "Build", Drop: 6, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.Build} }},
		ui.Column[memberRow]{Title: "Protocol", Drop: 9, Right: true, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.Protocol} }},
		ui.Column[memberRow]{Title: "DC", Drop: 7, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.Datacenter} }},
		ui.Column[memberRow]{Title: "Pool", Drop: 8, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: m.poolName()} }},
		ui.Column[memberRow]{Title: "Tags", Elastic: true, Drop: 10, Wide: true, Max: 100, Cell: func(m *memberRow) ui.Cell { return ui.Cell{Text: formatMeta(m.Tags)} }},
	)
	return p
}

// Row returns the object for custom commands and columns.
func (m *memberRow) Row() any { return m.Member }

func (m *memberRow) poolName() string {
	if m.wan {
		return "WAN"
	}
	return "LAN"
}

func (m *memberRow) agentType() string {
	if m.Server {
		return "server"
	}
	return "client"
}

func (p *membersPage) Path() string                       { return "members" }
func (p *membersPage) Title() string                      { return "Members" }
func (p *membersPage) Command() string                    { return "ctl members -detailed" }
func (p *membersPage) Interest() source.Interest          { return source.Interest{} }
func (p *membersPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Members.Version} }

func (p *membersPage) Update(env *page.Env) {
	m := &env.State.Members
	rows := make([]*memberRow, 0, len(m.LAN)+len(m.WAN))
	for _, x := range m.LAN {
		rows = append(rows, &memberRow{x, false})
	}
	for _, x := range m.WAN {
		rows = append(rows, &memberRow{x, true})
	}
	p.Table.Set(sortWorstFirst(rows, func(m *memberRow) int { return format.SeverityRank(m.State) }))
}

func (p *membersPage) Data(*page.Env) any {
	out := []*source.Member{}
	for _, m := range p.VisibleRows() {
		out = append(out, m.Member)
	}
	return out
}

func (p *membersPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "node"}, {Action: ui.Find, Label: "filter"}, {Action: ui.Problems, Label: "problems"},
		{Action: ui.Delete, Label: "force-leave"}, {Action: ui.Join, Label: "join"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *membersPage) Do(env *page.Env, a ui.Action) page.Effect {
	if a == ui.Join {
		return promptForJoin(env)
	}
	return p.DoOnSelected(env, a, func(m *memberRow) page.Effect {
		switch a {
		case ui.Open:
			return page.Effect{Open: newNodePage(m.Name)}
		case ui.CopyValue:
			return page.Effect{Copy: m.Address, CopyLabel: "address"}
		case ui.CopyCtl:
			return page.Effect{Copy: p.Command(), CopyLabel: "command"}
		case ui.Delete:
			return confirmForceLeave(env, m)
		default: // not used
		}
		return page.Effect{}
	})
}

// promptForJoin prompts for an address and joins the agent to it.
func promptForJoin(env *page.Env) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	return page.Effect{
		Dialog: &ui.InputDialog{Question: "Join a cluster", Hint: "Address of any agent in the cluster to join (host or host:port):",
			Validate: func(s string) string {
				if s == "" {
					return "Enter an address, or press esc to cancel."
				}
				return ""
			}},
		Then: func(a ui.DialogResult) page.Effect {
			if !a.OK {
				return page.Message(ui.Info, "Canceled.")
			}
			return page.Effect{Actions: []source.Action{source.Join{Address: a.Text}}}
		},
	}
}

// confirmForceLeave prompts for confirmation and marks a failed member as left.
func confirmForceLeave(env *page.Env, m *memberRow) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	if m.State == "alive" || m.State == "leaving" {
		return page.Message(ui.Warning, m.Name+" is "+m.State+" and would rejoin. Run ctl leave on that node instead.")
	}
	impact := []string{"marks the member as left and deregisters its services and checks"}
	if i := slices.IndexFunc(env.State.Nodes.Rows, func(n *source.Node) bool { return n.Name == m.Name }); i >= 0 {
		impact = append(impact, format.Plural(env.State.Nodes.Rows[i].Services, "instance")+" on this node")
	}
	if m.Server {
		impact = append(impact, "also removes this server from Raft")
	}
	return page.ConfirmActions(env, "Force leave", []string{m.Name + " (" + m.State + ")"}, impact, source.ForceLeave{Member: m.Name, Prune: m.State == "left"})
}
