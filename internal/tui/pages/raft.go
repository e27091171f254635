package pages

import (
	"cmp"
	"strconv"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// raftPage shows the servers in the Raft configuration and the failure tolerance.
type raftPage struct {
	page.List[source.Peer]
	cluster *source.Cluster
}

func newRaftPage() *raftPage {
	p := &raftPage{}
	p.Subject = page.NewSubject("servers", "The cluster has not been bootstrapped yet. Check bootstrap_expect.", "operator:read")
	p.Details = addRaftPeerDetails
	p.IsProblem = func(x *source.Peer) bool { return !isRaftPeerHealthy(x) }
	p.SectionStatus = func(s *source.State) source.Status { return s.Cluster.Status }
	p.Facts, p.FactsMinHeight = raftFacts, 10
	p.Table = ui.NewTable(func(x *source.Peer) string { return x.ID },
		ui.Column[source.Peer]{Title: "Server", Cell: func(x *source.Peer) ui.Cell { return ui.Cell{Text: cmp.Or(x.Name, x.ID)} }},
		ui.Column[source.Peer]{Title: "Role", Cell: func(x *source.Peer) ui.Cell { return raftRoleCell(x) }},
		ui.Column[source.Peer]{Title: "Health", Cell: raftPeerHealthCell},
		ui.Column[source.Peer]{Title: "On failure", Cell: func(x *source.Peer) ui.Cell { return quorumImpactCell(p.cluster, x) }},
		ui.Column[source.Peer]{Title: "Contact", Drop: 3, Right: true, Cell: func(x *source.Peer) ui.Cell { return cellIfAutopilotKnown(x, format.Latency(x.LastContact)) },
			Compare: func(a, b *source.Peer) int { return cmp.Compare(a.LastContact, b.LastContact) }},
		ui.Column[source.Peer]{Title: "Behind", Drop: 2, Right: true, Cell: func(x *source.Peer) ui.Cell { return cellIfAutopilotKnown(x, strconv.FormatUint(x.Gap, 10)) },
			Compare: func(a, b *source.Peer) int { return cmp.Compare(a.Gap, b.Gap) }},
		ui.Column[source.Peer]{Title: "Index", Drop: 4, Right: true, Cell: func(x *source.Peer) ui.Cell { return cellIfAutopilotKnown(x, format.NumberCell(x.Match).Text) }},
		ui.Column[source.Peer]{Title: "Term", Drop: 6, Right: true, Cell: func(x *source.Peer) ui.Cell { return cellIfAutopilotKnown(x, format.NumberCell(x.LastTerm).Text) }},
		ui.Column[source.Peer]{Title: "Stable since", Drop: 7, Cell: func(x *source.Peer) ui.Cell { return cellIfAutopilotKnown(x, format.Clock(x.StableSince)) }},
		ui.Column[source.Peer]{Title: "Address", Drop: 5, Max: 48, Cell: func(x *source.Peer) ui.Cell { return ui.Cell{Text: x.Address} }},
		ui.Column[source.Peer]{Title: "Version", Drop: 8, Cell: func(x *source.Peer) ui.Cell { return ui.Cell{Text: x.Version} }},
		ui.Column[source.Peer]{Title: "ID", Drop: 9, Wide: true, Cell: func(x *source.Peer) ui.Cell { return ui.Cell{Text: x.ID} }},
	)
	p.Table.Name = func(x *source.Peer) string { return cmp.Or(x.Name, x.ID) }
	return p
}

func raftRoleCell(x *source.Peer) ui.Cell {
	c := ui.Cell{Text: object.RaftRole(x)}
	switch {
	case x.Leader:
		c.Level, c.Glyph = ui.Info, true
	case !x.Voter:
		c.Level = ui.Faint
	}
	return c
}

// isRaftPeerHealthy reports whether a server is healthy according to autopilot or, without its result, to gossip.
func isRaftPeerHealthy(x *source.Peer) bool {
	if x.Ended {
		return false
	}
	if x.Known {
		return x.Healthy
	}
	return x.Serf == "alive" || x.Serf == "" || x.Leader
}

func raftPeerHealthCell(x *source.Peer) ui.Cell {
	switch {
	case x.Serf == "failed" || x.Serf == "left":
		return format.StatusCell(x.Serf)
	case x.Ended:
		return ui.Cell{Text: "unreachable", Level: ui.Critical, Glyph: true}
	case !x.Known && x.Serf != "":
		return format.StatusCell(x.Serf)
	case !x.Known:
		return format.StatusCell("")
	case x.Healthy:
		return ui.Cell{Text: "healthy", Level: ui.Passing, Glyph: true}
	}
	return ui.Cell{Text: "unhealthy", Level: ui.Critical, Glyph: true}
}

func cellIfAutopilotKnown(x *source.Peer, s string) ui.Cell {
	if !x.Known {
		return ui.Cell{Text: "-", Level: ui.Faint}
	}
	return ui.Cell{Text: s}
}

// quorumImpactCell returns the consequence of losing a server: whether the remaining healthy voters are still
// a majority.
func quorumImpactCell(c *source.Cluster, lost *source.Peer) ui.Cell {
	if !lost.Voter {
		return ui.Cell{Text: "no impact", Level: ui.Faint}
	}
	if c.Voting == nil {
		return format.StatusCell("")
	}
	good := 0
	for _, v := range c.Peers {
		if v.Voter && v.ID != lost.ID && isRaftPeerHealthy(v) {
			good++
		}
	}
	switch {
	case good >= c.Voting.QuorumSize() && lost.Leader:
		return ui.Cell{Text: "new election", Level: ui.Passing, Glyph: true}
	case good >= c.Voting.QuorumSize():
		return ui.Cell{Text: "quorum holds", Level: ui.Passing, Glyph: true}
	}
	return ui.Cell{Text: "quorum lost", Level: ui.Critical, Glyph: true}
}

func (p *raftPage) Path() string                       { return "raft" }
func (p *raftPage) Title() string                      { return "Raft" }
func (p *raftPage) Command() string                    { return "ctl operator raft list-peers" }
func (p *raftPage) Interest() source.Interest          { return source.Interest{Sections: source.SectionPeers} }
func (p *raftPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Cluster.Version} }
func (p *raftPage) Data(env *page.Env) any             { return &env.State.Cluster }

// Ready implements page.Page. Autopilot does not respond without a leader.
func (p *raftPage) Ready(s *source.State) bool {
	c := &s.Cluster
	return voterStatusLoadedOrFailed(s) && page.AllLoaded(c.Status) && (c.AutopilotRead || c.LeaderAddr == "" || len(c.Peers) == 0)
}

func (p *raftPage) Update(env *page.Env) {
	p.cluster = &env.State.Cluster
	p.Table.Set(env.State.Cluster.Peers)
}

// raftFacts returns Raft statistics as alternating names and values.
func raftFacts(env *page.Env) []string {
	c := &env.State.Cluster
	health := "unknown"
	if c.HealthKnown && c.Healthy {
		health = "healthy"
	} else if c.HealthKnown {
		health = "unhealthy"
	}
	return []string{"leader", cmp.Or(c.LeaderName, c.LeaderAddr, "none"), leaderDurationLabel(c), format.Since(env.Now, c.LeaderSince), "term", format.NumberCell(c.Term).Text,
		"voters", page.ServerNote(c).Text, "autopilot", health,
		"applied", format.NumberCell(c.Applied).Text, "committed", format.NumberCell(c.Commit).Text, "last log", format.NumberCell(c.LastLog).Text,
		"snapshot", format.NumberCell(c.Snapshot).Text, "elections seen", strconv.Itoa(c.Elections)}
}

func (p *raftPage) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Transfer, Label: "transfer leadership"}, {Action: ui.Delete, Label: "remove"}, {Action: ui.Open, Label: "node"},
		{Action: ui.Wide, Label: "wide"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *raftPage) Do(env *page.Env, a ui.Action) page.Effect {
	return p.DoOnSelected(env, a, func(x *source.Peer) page.Effect {
		switch a {
		case ui.Open:
			return page.Effect{Open: newNodePage(cmp.Or(x.Name, x.ID))}
		case ui.CopyValue:
			return page.Effect{Copy: x.ID, CopyLabel: "server ID"}
		case ui.CopyCtl:
			return page.Effect{Copy: p.Command(), CopyLabel: "command"}
		case ui.Transfer:
			return confirmLeaderTransfer(env, x)
		case ui.Delete:
			return confirmRemovePeer(env, x)
		default: // not used
		}
		return page.Effect{}
	})
}

// confirmLeaderTransfer transfers leadership after the operator has typed the server's name.
func confirmLeaderTransfer(env *page.Env, x *source.Peer) page.Effect {
	switch {
	case env.ReadOnlyReason != "":
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	case x.Leader:
		return page.Message(ui.Info, cmp.Or(x.Name, x.ID)+" is already the leader. Select another server.")
	case !x.Voter:
		return page.Message(ui.Warning, cmp.Or(x.Name, x.ID)+" is a non-voter and cannot become the leader.")
	}
	return confirmByServerName(env, "Transfer leadership", x, []string{"writes pause briefly until the new leader takes over"},
		source.TransferLeader{ID: x.ID, Name: x.Name})
}

// confirmRemovePeer removes a server from Raft after the operator has typed its name.
func confirmRemovePeer(env *page.Env, x *source.Peer) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	impact := []string{quorumImpactCell(&env.State.Cluster, x).Text + "; to rejoin, the server must start with an empty data directory"}
	if x.Serf == "alive" {
		impact = append(impact, "the agent is alive; run ctl leave on it instead")
	}
	return confirmByServerName(env, "Remove server from Raft", x, impact, source.RemovePeer{ID: x.ID, Name: x.Name})
}

func confirmByServerName(env *page.Env, verb string, x *source.Peer, impact []string, action source.Action) page.Effect {
	e := page.ConfirmActions(env, verb, []string{cmp.Or(x.Name, x.ID) + " (" + x.Address + ")"}, impact, action)
	if c, ok := e.Dialog.(*ui.ConfirmDialog); ok && c.Require == "" {
		c.Require = cmp.Or(x.Name, x.ID)
	}
	return e
}
