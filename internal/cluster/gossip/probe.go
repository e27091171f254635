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

	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
)

const (
	// MaxProbes is the largest number of members of one [Pool.Probe].
	MaxProbes = 16
	// maxServerProbes limits the servers in a sample, so that it also contains clients.
	maxServerProbes = 10
)

// Probe is the state of the connection from this agent to the gossip port of a member.
type Probe struct {
	Member Member
	// RTT is the round-trip time of a ping over UDP, if PingError is nil.
	RTT time.Duration
	// PingError is the error of the ping. If there was no answer, either the ping or the answer was
	// lost; Heard on both sides shows which.
	PingError error
	// StreamError is the error of the TCP connection to the port.
	StreamError error
	// Heard is when the last packet from the member's address arrived; zero is never. It stays zero
	// if the member sends from another address than it advertises.
	Heard time.Time
}

// prober probes the connections to members.
type prober struct {
	members *membership
	timeout time.Duration
}

// Probe pings members over UDP and opens a TCP connection to each, all at the same time. It returns
// the results sorted by name. Without names it probes a sample of MaxProbes members: servers first,
// the rest at random. It skips this agent itself, and names without an alive or failed member.
//
// It takes as long as the slowest answer, at most the probe timeout of the pool. Each member costs
// one packet in each direction and an empty connection. The state of the members does not change.
// Probe fails with Unavailable before the pool runs.
func (p *Pool) Probe(ctx context.Context, names ...string) ([]Probe, error) {
	return p.prober.probe(ctx, names)
}

func (p *prober) probe(ctx context.Context, names []string) ([]Probe, error) {
	s, err := p.members.running()
	if err != nil {
		return nil, err
	}
	targets := p.targets(names)
	probes := make([]Probe, len(targets))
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
		at := netip.AddrPortFrom(addr, m.Port)
		wg.Go(func() { probes[i].RTT, probes[i].PingError = ping(s.serf, m.Name, at) })
		wg.Go(func() { probes[i].StreamError = dial(ctx, s.transport, at) })
	}
	wg.Wait()
	for i, m := range targets {
		if addr, err := netip.ParseAddr(m.Addr); err == nil {
			probes[i].Heard, _ = s.transport.LastPacket(addr)
		}
	}
	return probes, nil
}

// Responds reports whether the agent with a name, which need not be a member, may be running on the host with an IP address:
// a gossip port there accepts a connection, and does not belong to another alive member. The agent's port is unknown, so
// Responds tries that of this agent, the default one, and those of [Pool.Previous] on the host.
//
// It takes at most a second, and returns true if the pool does not run. It sends no ping: pings carry gossip, and would
// merge this pool with that of the agent, which may belong to another cluster.
func (p *Pool) Responds(ctx context.Context, name, host string) bool {
	s, err := p.members.running()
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
		if at, err := netip.ParseAddrPort(previous); err == nil && at.Addr().Unmap() == ip {
			addrs[at] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	var responds atomic.Bool
	for at := range addrs {
		wg.Go(func() {
			if dial(ctx, s.transport, at) == nil && !p.hasOtherMemberAt(name, at) {
				responds.Store(true)
			}
		})
	}
	wg.Wait()
	return responds.Load()
}

func (p *Pool) hasOtherMemberAt(name string, at netip.AddrPort) bool {
	host := at.Addr().String()
	return slices.ContainsFunc(p.members.all(), func(m Member) bool {
		return m.Status == StatusAlive && m.Port == at.Port() && m.Addr == host && !strings.EqualFold(m.Name, name)
	})
}

// ping measures the round trip of a packet. It takes at most memberlist's probe timeout.
func ping(s *serf.Serf, name string, at netip.AddrPort) (time.Duration, error) {
	return s.Memberlist().Ping(name, net.UDPAddrFromAddrPort(at))
}

// dial opens a TCP connection and closes it.
func dial(ctx context.Context, t *transport.Transport, at netip.AddrPort) error {
	conn, err := t.DialContext(ctx, at.String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// targets returns the members to probe.
func (p *prober) targets(names []string) []Member {
	members := slices.DeleteFunc(p.members.all(), func(m Member) bool {
		return m.Name == p.members.self || m.Status != StatusAlive && m.Status != StatusFailed ||
			len(names) > 0 && !slices.Contains(names, m.Name)
	})
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	var servers, others []Member
	for _, m := range members {
		if m.Tags[tagRole] == roleServer && len(servers) < maxServerProbes {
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
