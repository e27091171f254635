package gossip

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// session has the parts of a pool that exist only while it runs.
type session struct {
	serf      *serf.Serf
	transport *transport.Transport
	previous  []string // gossip addresses of the members that were alive when the agent last stopped
}

// membership has the members of a pool, as Serf knows them. It is the part that all other parts
// of a [Pool] read. Before the pool runs, it has no members.
type membership struct {
	kind    Kind
	self    string // name of this agent in the pool
	session atomic.Pointer[session]
	changes watchable.Value[uint64]
}

// running returns the session, or an Unavailable error before the pool runs.
func (m *membership) running() (*session, error) {
	if s := m.session.Load(); s != nil {
		return s, nil
	}
	return nil, failure.Newf(failure.Unavailable, "the %s gossip pool is not running yet", m.kind)
}

// changed signals that members or joins have changed.
func (m *membership) changed() { m.changes.Update(func(n uint64) uint64 { return n + 1 }) }

// all returns the members, sorted by name.
func (m *membership) all() []Member {
	s := m.session.Load()
	if s == nil {
		return nil
	}
	from := s.serf.Members()
	members := make([]Member, len(from))
	for i, one := range from {
		members[i] = memberOf(one)
	}
	sortMembers(members)
	return members
}

// local returns this agent, or the zero Member.
func (m *membership) local() Member {
	s := m.session.Load()
	if s == nil {
		return Member{}
	}
	return memberOf(s.serf.LocalMember())
}

// othersAlive reports whether another member is alive.
func (m *membership) othersAlive() bool {
	return slices.ContainsFunc(m.all(), func(one Member) bool { return one.Name != m.self && one.Status == StatusAlive })
}

// servers returns the servers among the members, sorted by name.
func (m *membership) servers() []Server {
	s := m.session.Load()
	if s == nil {
		return nil
	}
	var servers []Server
	for _, one := range s.serf.Members() {
		if !isServer(one) {
			continue // without converting thousands of clients
		}
		if server, ok := ServerOf(memberOf(one)); ok {
			servers = append(servers, server)
		}
	}
	slices.SortFunc(servers, func(a, b Server) int { return strings.Compare(a.Name, b.Name) })
	return servers
}

// otherServers returns the servers among the members, except this agent.
func (m *membership) otherServers() []Server {
	return slices.DeleteFunc(m.servers(), func(s Server) bool { return s.Name == m.self })
}

func sortMembers(ms []Member) {
	slices.SortFunc(ms, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}
