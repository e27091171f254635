package api

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// ApplyToCluster copies autopilot's health data into c and its peers. h may be nil.
func (h *AutopilotHealth) ApplyToCluster(c *source.Cluster) {
	if h == nil {
		return
	}
	c.Healthy, c.HealthKnown = h.Healthy, true
	for _, s := range h.Servers {
		i := slices.IndexFunc(c.Peers, func(p *source.Peer) bool { return p.ID == s.ID })
		if i < 0 {
			continue
		}
		p := c.Peers[i]
		p.Known, p.Healthy, p.LastContact = true, s.Healthy, time.Duration(s.LastContact)
		p.LastTerm, p.StableSince, p.Serf = s.LastTerm, s.StableSince, cmp.Or(s.SerfStatus, p.Serf)
		p.Match = max(p.Match, s.LastIndex)
		c.Term = max(c.Term, s.LastTerm)
	}
}

// ApplyRaftStats copies the agent's Raft log indexes into c, if the agent is a server.
func (s *AgentSelf) ApplyRaftStats(c *source.Cluster) {
	raft := s.Stats["raft"]
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(raft[key], 10, 64) // 0 if it is missing, which means unknown
		return n
	}
	c.Term = max(c.Term, number("term"))
	c.Commit, c.Applied = number("commit_index"), number("applied_index")
	c.LastLog, c.Snapshot = number("last_log_index"), number("last_snapshot_index")
}
