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

// runningSerf holds the components of a pool that exist only while it runs.
type runningSerf struct {
	serf      *serf.Serf
	transport *transport.Transport
	previous  []string // gossip addresses of the members that were alive when the agent last stopped
}

// membership holds a pool's members as Serf knows them. All other components of a [Pool] read it. Before the pool runs,
// it has no members.
type membership struct {
	kind    PoolKind
	self    string // name of this agent in the pool
	session atomic.Pointer[runningSerf]
	changes watchable.Value[uint64]
}

// requireRunningSerf returns the running Serf, or an Unavailable error before the pool runs.
func (m *membership) requireRunningSerf() (*runningSerf, error) {
	if s := m.session.Load(); s != nil {
		return s, nil
	}
	return nil, failure.Newf(failure.Unavailable, "the %s gossip pool is not running yet", m.kind)
}

// notifyChanged signals that members or joins have changed.
func (m *membership) notifyChanged() { m.changes.Update(func(n uint64) uint64 { return n + 1 }) }

// sortedMembers returns the members, sorted by name.
func (m *membership) sortedMembers() []Member {
	s := m.session.Load()
	if s == nil {
		return nil
	}
	from := s.serf.Members()
	members := make([]Member, len(from))
	for i, one := range from {
		members[i] = memberFromSerf(one)
	}
	sortMembers(members)
	return members
}

// localMember returns this agent, or the zero Member.
func (m *membership) localMember() Member {
	s := m.session.Load()
	if s == nil {
		return Member{}
	}
	return memberFromSerf(s.serf.LocalMember())
}

// anyOtherAlive reports whether another member is alive.
func (m *membership) anyOtherAlive() bool {
	return slices.ContainsFunc(m.sortedMembers(), func(one Member) bool { return one.Name != m.self && one.Status == StatusAlive })
}

// sortedServers returns the servers among the members, sorted by name.
func (m *membership) sortedServers() []Server {
	s := m.session.Load()
	if s == nil {
		return nil
	}
	var servers []Server
	for _, one := range s.serf.Members() {
		if !isServer(one) {
			continue // without converting thousands of clients
		}
		if server, ok := ServerFromMember(memberFromSerf(one)); ok {
			servers = append(servers, server)
		}
	}
	slices.SortFunc(servers, func(a, b Server) int { return strings.Compare(a.Name, b.Name) })
	return servers
}

// otherServers returns the servers among the members, except this agent.
func (m *membership) otherServers() []Server {
	return slices.DeleteFunc(m.sortedServers(), func(s Server) bool { return s.Name == m.self })
}

func sortMembers(ms []Member) {
	slices.SortFunc(ms, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}
