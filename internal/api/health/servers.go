// Package health evaluates the health of a cluster: whether the servers have a quorum and what their failure tolerance
// is, which services have no healthy instance, why a check fails, and whether the data permits a verdict at all.
//
// `ctl health`, `check`, `doctor` and `why`, the dashboard and the web UI take their verdicts from it. Data with [Gaps]
// is never OK. The package works on plain values; package clusterhealth reads them.
package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// Server is a server of the Raft configuration. The field names are those of the HTTP API.
type Server struct {
	ID, Node, Address string
	Leader, Voter     bool
	// LastIndex is the last log index that the server reported; 0 means that it did not respond, or that the agent does
	// not report indexes.
	LastIndex uint64
}

// Member is a member of the gossip pool.
type Member struct {
	Name  string
	Alive bool
	Tags  map[string]string
}

func (m *Member) isServer() bool { return m.Tags["role"] == api.RoleServer }

// Servers is the state of the voting servers.
type Servers struct {
	// Voters is the number of voting servers, and Alive how many of them are up.
	Voters, Alive int
	// Wanted is the number of voters that the cluster is meant to have, at least Voters.
	Wanted int
	// WantedBy names the origin of that number; empty if Wanted is Voters.
	WantedBy string
	// Missing lists the voters that are down.
	Missing []*Server
	// Removed lists servers that are no longer in Raft, if there are fewer voters than wanted.
	Removed []string
	// ReadReplicas lists the names of the non-voters that will never be promoted.
	ReadReplicas []string `json:",omitempty"`
	// Hidden means that ACLs hide the gossip member of a voter, so that Alive and Wanted may be wrong. Alive is an
	// upper bound.
	Hidden bool `json:",omitempty"`
}

// EvaluateServers returns the state of the servers in a Raft configuration.
//
// A voter counts as alive if gossip reports it alive and it reported its log index to the responding server. Gossip
// alone lags by seconds. If no server reports its index, as with some versions of Consul, gossip decides.
//
// The wanted number of voters is minQuorum or, if that is 0, the live servers' bootstrap_expect or, if the cluster has
// grown since, its peak number of voters.
//
// filtered means that ACLs have removed entries from members. A voter without an entry is then missing only if the
// indexes show it.
func EvaluateServers(servers []*Server, members []Member, minQuorum int, filtered bool) *Servers {
	s := &Servers{}
	up, visible, replica := map[string]bool{}, map[string]bool{}, map[string]bool{}
	expect, by := 0, "bootstrap_expect"
	for i := range members {
		visible[members[i].Name], replica[members[i].Name] = true, api.IsReadReplica(members[i].Tags)
		if m := &members[i]; m.Alive && m.isServer() {
			up[m.Name], up[m.Tags["id"]], up[m.Tags["raft_id"]] = true, true, true
			n, _ := strconv.Atoi(m.Tags["expect"]) // 0 without the tag
			if n > expect {
				expect, by = n, "bootstrap_expect"
			}
			if n, _ := strconv.Atoi(m.Tags["voters"]); n > expect {
				expect, by = n, "the highest voter count so far"
			}
		}
	}
	delete(up, "") // of members without these tags
	indexed := slices.ContainsFunc(servers, func(p *Server) bool { return p.LastIndex > 0 })
	known := map[string]bool{}
	for _, p := range servers {
		known[p.Node] = true
		hidden := filtered && !visible[p.Node]
		switch {
		case !p.Voter:
			if replica[p.Node] {
				s.ReadReplicas = append(s.ReadReplicas, p.Node)
			}
			continue
		case (up[p.ID] || up[p.Node] || hidden) && (p.LastIndex > 0 || !indexed):
			s.Alive++
		default:
			s.Missing = append(s.Missing, p)
		}
		s.Voters++
		s.Hidden = s.Hidden || hidden
	}
	s.Wanted = s.Voters
	switch {
	case s.Voters == 0: // the cluster has not started yet
	case minQuorum > s.Voters:
		s.Wanted, s.WantedBy = minQuorum, "min_quorum"
	case minQuorum == 0 && expect > s.Voters:
		s.Wanted, s.WantedBy = expect, by
	}
	if s.Wanted > s.Voters {
		for i := range members {
			if m := &members[i]; m.isServer() && !m.Alive && !known[m.Name] && !replica[m.Name] {
				s.Removed = append(s.Removed, m.Name)
			}
		}
		slices.Sort(s.Removed)
	}
	return s
}

// Equal reports whether both states are the same.
func (s *Servers) Equal(o *Servers) bool {
	return s.Voters == o.Voters && s.Alive == o.Alive && s.Wanted == o.Wanted && s.Hidden == o.Hidden &&
		slices.Equal(s.Removed, o.Removed) && slices.Equal(s.ReadReplicas, o.ReadReplicas) &&
		slices.EqualFunc(s.Missing, o.Missing, func(a, b *Server) bool { return a.ID == b.ID })
}

// QuorumSize returns how many voters are needed for a quorum.
func (s *Servers) QuorumSize() int { return s.Voters/2 + 1 }

// FailureTolerance returns how many more servers can fail without losing quorum. It is negative without a quorum.
func (s *Servers) FailureTolerance() int { return s.Alive - s.QuorumSize() }

// HasQuorum reports whether enough voters are alive to elect a leader and to write.
func (s *Servers) HasQuorum() bool { return s.FailureTolerance() >= 0 }

// Level is Critical without a quorum, Unknown if voters are hidden, and Warning if a server is missing.
func (s *Servers) Level() Level {
	switch {
	case !s.HasQuorum():
		return Critical
	case s.Hidden:
		return Unknown
	case s.Alive < s.Wanted:
		return Warning
	default:
		return OK
	}
}

// String returns the state in a few words, such as "2 of 3 servers, failure tolerance 0".
func (s *Servers) String() string {
	switch tolerance := s.FailureTolerance(); {
	case s.Voters == 0:
		return "no voting servers yet"
	case tolerance < 0:
		return fmt.Sprintf("no quorum: %d of %d servers, %d needed", s.Alive, s.Wanted, s.QuorumSize())
	case s.Hidden:
		return fmt.Sprintf("%d voters; %v", s.Voters, Gaps{Visibility: Visibility{NodesHidden: true}})
	case tolerance == 0:
		return fmt.Sprintf("%d of %d servers, failure tolerance 0", s.Alive, s.Wanted)
	default:
		return fmt.Sprintf("%d of %d servers, failure tolerance %d", s.Alive, s.Wanted, tolerance)
	}
}

const maxListedNames = 5

// FormatNames joins the first few names, followed by the number of remaining ones.
func FormatNames(names []string) string {
	if more := len(names) - maxListedNames; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), more)
	}
	return strings.Join(names, ", ")
}
