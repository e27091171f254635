package gossip

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
)

const (
	// MaxProbes is the maximum number of members that one [Pool.Probe] call probes.
	MaxProbes = 16
	// maxServerProbes limits the servers in a sample, so that it also contains clients.
	maxServerProbes = 10
)

// ProbeResult is the state of the connection from this agent to a member's gossip port.
type ProbeResult struct {
	Member Member
	// RTT is the round-trip time of a ping over UDP, if PingError is nil.
	RTT time.Duration
	// PingError is the ping's error. If there was no response, either the ping or the ack was lost; LastPacket on both
	// sides shows which.
	PingError error
	// StreamError is the error of the TCP connection to the port.
	StreamError error
	// LastPacket is when the last packet from the member's address arrived; zero is never. It stays zero
	// if the member sends from another address than it advertises.
	LastPacket time.Time
}

// prober probes the connections to members.
type prober struct {
	members *membership
	timeout time.Duration
}

// Probe pings members over UDP and opens a TCP connection to each, all concurrently. It returns the results sorted by
// name. Without names it probes a sample of MaxProbes members: servers first, the rest at random. It skips the local
// agent, and names without an alive or failed member.
//
// It takes as long as the slowest response, at most the pool's probe timeout. Each member costs one packet in each
// direction and an empty connection. The members' state does not change. Probe fails with Unavailable before the pool
// runs.
func (p *Pool) Probe(ctx context.Context, names ...string) ([]ProbeResult, error) {
	return p.prober.probeMembers(ctx, names)
}

func (p *prober) probeMembers(ctx context.Context, names []string) ([]ProbeResult, error) {
	s, err := p.members.requireRunningSerf()
	if err != nil {
		return nil, err
	}
	targets := p.selectTargets(names)
	probes := make([]ProbeResult, len(targets))
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, m := range targets {
		probes[i].Member = m
		addr, err := netip.ParseAddr(m.Addr)
		if err != nil {
			probes[i].PingError, probes[i].StreamError = err, err
			continue
		}
		addrPort := netip.AddrPortFrom(addr, m.Port)
		wg.Go(func() { probes[i].RTT, probes[i].PingError = pingMember(s.serf, m.Name, addrPort) })
		wg.Go(func() { probes[i].StreamError = checkTCPConnect(ctx, s.transport, addrPort) })
	}
	wg.Wait()
	for i, m := range targets {
		if addr, err := netip.ParseAddr(m.Addr); err == nil {
			probes[i].LastPacket, _ = s.transport.LastPacketTime(addr)
		}
	}
	return probes, nil
}

// IsAgentListening reports whether the named agent, which need not be a member, may be running at the IP address host:
// a gossip port there accepts a connection and does not belong to another alive member. The agent's port is unknown, so
// it tries this agent's, the default one, and those of [Pool.PreviousMembers] on that host.
//
// It takes at most a second, and returns true if the pool is not running. It sends no ping: pings carry gossip, and
// would merge this pool with the agent's, which may belong to another cluster.
func (p *Pool) IsAgentListening(ctx context.Context, name, host string) bool {
	s, err := p.members.requireRunningSerf()
	if err != nil {
		return true
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false // agents advertise IP addresses
	}
	ip = ip.Unmap()
	addrs := map[netip.AddrPort]bool{
		netip.AddrPortFrom(ip, DefaultLANPort):       true,
		netip.AddrPortFrom(ip, p.LocalMember().Port): true,
	}
	for _, previous := range s.previous {
		if addrPort, err := netip.ParseAddrPort(previous); err == nil && addrPort.Addr().Unmap() == ip {
			addrs[addrPort] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	var responds atomic.Bool
	for addrPort := range addrs {
		wg.Go(func() {
			if checkTCPConnect(ctx, s.transport, addrPort) == nil && !hasOtherMemberAt(s.serf, name, addrPort) {
				responds.Store(true)
			}
		})
	}
	wg.Wait()
	return responds.Load()
}

// hasOtherMemberAt neither converts nor sorts the members: after a restart, a leader calls it for thousands of nodes.
func hasOtherMemberAt(s *serf.Serf, exceptName string, addrPort netip.AddrPort) bool {
	ip := net.IP(addrPort.Addr().AsSlice())
	return slices.ContainsFunc(s.Members(), func(m serf.Member) bool {
		return m.Status == serf.StatusAlive && m.Port == addrPort.Port() && m.Addr.Equal(ip) &&
			!strings.EqualFold(m.Name, exceptName)
	})
}

// pingMember measures the round trip of a packet. It takes at most memberlist's probe timeout.
func pingMember(s *serf.Serf, name string, addrPort netip.AddrPort) (time.Duration, error) {
	return s.Memberlist().Ping(name, net.UDPAddrFromAddrPort(addrPort))
}

// checkTCPConnect opens a TCP connection and closes it.
func checkTCPConnect(ctx context.Context, t *transport.Transport, addrPort netip.AddrPort) error {
	conn, err := t.DialContext(ctx, addrPort.String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// selectTargets returns the members to probe.
func (p *prober) selectTargets(names []string) []Member {
	members := slices.DeleteFunc(p.members.sortedMembers(), func(m Member) bool {
		return m.Name == p.members.self || m.Status != StatusAlive && m.Status != StatusFailed ||
			len(names) > 0 && !slices.Contains(names, m.Name)
	})
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	var servers, others []Member
	for _, m := range members {
		if m.Tags[tagRole] == api.RoleServer && len(servers) < maxServerProbes {
			servers = append(servers, m)
		} else {
			others = append(others, m)
		}
	}
	chosen := append(servers, others...)
	chosen = chosen[:min(len(chosen), MaxProbes)]
	sortMembers(chosen)
	return chosen
}
