package roster

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// snapshot is the result of the probes so far. It is immutable. The lists combine it with the current state of gossip,
// so that a caller that has just joined a pool sees its servers at least as unconfirmed.
type snapshot struct {
	confirmed []confirmation // in order of precedence
	peers     []Peer
	probed    map[string]bool   // whether an address has had a probe
	addresses map[string]string // addresses of the confirmed, alive servers by Raft ID
}

// confirmationLevel is how well a server is confirmed.
type confirmationLevel int

const (
	levelUnconfirmed  confirmationLevel = iota // only gossip reports it
	levelInRaft                                // its ID and address are in the Raft configuration; the rest is from gossip
	levelUnresponsive                          // it has described itself, but no longer responds; its status is from gossip
	levelDisputed                              // like levelUnresponsive, but gossip is known to be wrong about it and is ignored
	levelResponding                            // everything is from the server itself
)

// listedServer is a server in the roster.
type listedServer struct {
	gossip.Server
	level  confirmationLevel
	member gossip.Member // its description, from levelUnresponsive up
}

// claimSet contains the names and IDs that belong to a server.
type claimSet map[[2]string]bool

func claimKeys(name, nodeID, raftID string) [3][2]string {
	// The catalog compares names and node IDs in lower case.
	return [3][2]string{{"name", strings.ToLower(name)}, {"id", strings.ToLower(nodeID)}, {"raft", raftID}}
}

func (c claimSet) addServer(s gossip.Server) {
	for _, key := range claimKeys(s.Name, s.ID, s.RaftID) {
		c[key] = key[1] != ""
	}
}

func (c claimSet) containsAny(name, nodeID, raftID string) bool {
	keys := claimKeys(name, nodeID, raftID)
	return c[keys[0]] || c[keys[1]] || c[keys[2]]
}

// findGossipEntry returns the member that gossip has for a confirmed server.
func findGossipEntry(s gossip.Server, gossipServers []gossip.Server) (gossip.Server, bool) {
	for _, h := range gossipServers {
		if h.Name == s.Name && h.RaftID == s.RaftID && h.Addr == s.Addr {
			return h, true
		}
	}
	return gossip.Server{}, false
}

// sortConfirmedByPrecedence decides between real servers with the same name or ID, such as a server and a clone of its
// host. The one in the Raft configuration comes first, then the one in gossip, then the one that responded first.
func (n *snapshot) sortConfirmedByPrecedence(gossipServers []gossip.Server) {
	score := func(c confirmation) (score int) {
		if c.responds {
			score += 4
		}
		if slices.Contains(n.peers, Peer{c.server.RaftID, c.server.Addr}) {
			score += 2
		}
		if h, ok := findGossipEntry(c.server, gossipServers); ok && isAliveOrLeaving(h.Status) {
			score++
		}
		return score
	}
	slices.SortFunc(n.confirmed, func(a, b confirmation) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), a.since.Compare(b.since), strings.Compare(a.server.Addr, b.server.Addr))
	})
}

// mergeWithGossip returns this agent if it is a server, the confirmed servers, and the hints that do not claim the name
// or an ID of a server that responds. It is sorted by name.
func (n *snapshot) mergeWithGossip(local gossip.Member, gossipServers []gossip.Server) []listedServer {
	var all []listedServer
	taken, addrs, names := claimSet{}, map[string]bool{}, map[string]bool{}
	add := func(s listedServer) {
		all = append(all, s)
		taken.addServer(s.Server)
		addrs[s.Addr], names[s.Name] = true, true
	}
	if self, ok := gossip.ServerFromMember(local); ok {
		add(listedServer{self, levelResponding, local})
	}
	for _, c := range n.confirmed {
		s := c.server
		if taken.containsAny(s.Name, s.ID, s.RaftID) {
			continue
		}
		if c.responds {
			add(listedServer{s, levelResponding, c.member})
		} else if c.disputed {
			add(listedServer{s, levelDisputed, c.member})
		} else if h, ok := findGossipEntry(s, gossipServers); ok {
			s.Status = h.Status
			add(listedServer{s, levelUnresponsive, c.member})
		}
	}
	protected := claimsOverridingGossip(all)
	for _, h := range gossipServers {
		h.ACLPhase, h.Restored, h.Limits = "", 0, 0
		switch {
		case names[h.Name] || protected.containsAny(h.Name, h.ID, h.RaftID):
		case slices.Contains(n.peers, Peer{h.RaftID, h.Addr}) && !addrs[h.Addr] && !taken.containsAny(h.Name, h.ID, h.RaftID):
			add(listedServer{Server: h, level: levelInRaft})
		default:
			all = append(all, listedServer{Server: h})
		}
	}
	slices.SortFunc(all, func(a, b listedServer) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// claimsOverridingGossip returns the names and IDs of the servers about which gossip is ignored.
func claimsOverridingGossip(servers []listedServer) claimSet {
	c := claimSet{}
	for _, s := range servers {
		if s.level >= levelDisputed {
			c.addServer(s.Server)
		}
	}
	return c
}

func (r *Roster) listServers() []listedServer {
	return r.current.Load().mergeWithGossip(r.cfg.Gossip.LocalMember(), r.cfg.Gossip.Servers())
}

// Servers returns the servers that have described themselves, and those whose ID and address are in the Raft
// configuration, sorted by name. Their Raft IDs, addresses and ACL phases never come from gossip alone.
func (r *Roster) Servers() []gossip.Server {
	known, _ := r.ServersAndUnconfirmed()
	return known
}

// ServersAndUnconfirmed returns [Roster.Servers], and the servers at other addresses that only gossip reports.
func (r *Roster) ServersAndUnconfirmed() (known, others []gossip.Server) {
	for _, s := range r.listServers() {
		if s.level == levelUnconfirmed {
			others = append(others, s.Server)
		} else {
			known = append(known, s.Server)
		}
	}
	return known, slices.DeleteFunc(others, func(o gossip.Server) bool {
		return slices.ContainsFunc(known, func(s gossip.Server) bool { return s.Addr == o.Addr && isAliveOrLeaving(s.Status) })
	})
}

// Members returns the members of the pool, sorted by name, without those that claim the name or node ID of a server
// that responds. A server is alive or leaving only if it responds: if only gossip reports that, it has
// gossip.StatusNone.
func (r *Roster) Members() []gossip.Member {
	members, _ := r.membersMarkingUnconfirmed(gossip.StatusNone)
	return members
}

// membersMarkingUnconfirmed returns the members, with unconfirmedStatus for servers that are alive in gossip but do not
// respond, and whether any server responds.
func (r *Roster) membersMarkingUnconfirmed(unconfirmedStatus gossip.Status) (members []gossip.Member, anyResponds bool) {
	all := r.cfg.Gossip.Members()
	var gossipServers []gossip.Server
	hinted := map[string]gossip.Member{}
	for _, m := range all {
		if s, ok := gossip.ServerFromMember(m); ok {
			gossipServers, hinted[m.Name] = append(gossipServers, s), m
		}
	}
	servers := r.current.Load().mergeWithGossip(r.cfg.Gossip.LocalMember(), gossipServers)
	protected := claimsOverridingGossip(servers)
	members = slices.DeleteFunc(slices.Clone(all), func(m gossip.Member) bool {
		_, isServer := hinted[m.Name]
		return isServer || protected.containsAny(m.Name, m.Tags["id"], "")
	})
	for _, s := range servers {
		m := s.member
		if s.level < levelUnresponsive {
			m = hinted[s.Name]
		}
		if m.Status = s.Status; s.level != levelResponding && isAliveOrLeaving(s.Status) {
			m.Status = unconfirmedStatus
		}
		members, anyResponds = append(members, m), anyResponds || s.level == levelResponding
	}
	slices.SortFunc(members, func(a, b gossip.Member) int { return strings.Compare(a.Name, b.Name) })
	return members, anyResponds
}

// RoutingSource is the roster as a routing.Source.
type RoutingSource struct{ roster *Roster }

// RoutingSource returns the members for package routing.
func (r *Roster) RoutingSource() RoutingSource { return RoutingSource{r} }

// Members is like [Roster.Members], but servers that do not respond count as failed, so that they are tried last. While
// no server responds, it returns what gossip reports: a request then does not wait for a probe, and its error shows
// what is wrong with the connection. TLS keeps it from reaching a host that is not a server.
func (s RoutingSource) Members() []gossip.Member {
	if members, anyResponds := s.roster.membersMarkingUnconfirmed(gossip.StatusFailed); anyResponds {
		return members
	}
	return s.roster.cfg.Gossip.Members()
}

// Changes is [Roster.Changes].
func (s RoutingSource) Changes() *watchable.Value[uint64] { return s.roster.Changes() }

// ConfirmedAddress returns the address, host:port, of the alive server with the given Raft ID, or "". It is fast enough
// to be called for each Raft message.
func (r *Roster) ConfirmedAddress(raftID string) string { return r.current.Load().addresses[raftID] }

// RespondingServers returns the servers that responded to their last probe, including this one. Its cost does not
// depend on the number of members.
func (r *Roster) RespondingServers() []gossip.Server {
	var servers []gossip.Server
	for _, s := range r.current.Load().mergeWithGossip(r.cfg.Gossip.LocalMember(), nil) {
		if s.level == levelResponding {
			servers = append(servers, s.Server)
		}
	}
	return servers
}

// ClusterID returns the cluster ID of the servers that respond, or "".
func (r *Roster) ClusterID() string {
	for _, s := range r.RespondingServers() {
		if s.ClusterID != "" && s.Status == gossip.StatusAlive {
			return s.ClusterID
		}
	}
	return ""
}

// AllPeersProbed reports whether every server in this server's Raft configuration has had a probe. Until then, the
// lists repeat what gossip reports about servers that may well respond. [Roster.Changes] signals when the result may
// have changed.
func (r *Roster) AllPeersProbed() bool {
	self, _ := gossip.ServerFromMember(r.cfg.Gossip.LocalMember())
	probed := r.current.Load().probed
	for _, p := range r.cfg.Peers() {
		if p.ID != self.RaftID && p.Addr != self.Addr && !probed[p.Addr] {
			select {
			case r.wake <- struct{}{}:
			default: // Run has already been woken
			}
			return false
		}
	}
	return true
}
