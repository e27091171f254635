package agent

import (
	"net"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/server/endpoint/peeringapi"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
)

// peeringConfig returns the cluster peering settings.
func (a *Agent) peeringConfig(rt *config.Runtime) peeringapi.Config {
	s := a.server
	c := peeringapi.Config{Disabled: !rt.Peering.Enabled}
	if s == nil {
		return c
	}
	c.Listeners, c.Dial = a.proxies.peers, peerlink.Dialer(a.rpcDialer(rt))
	c.Host = rt.RPC.Advertise.Addr().String()
	c.Domains = []string{rt.Domain, rt.AltDomain}
	c.IsLeader = func() bool { return s.Raft().Leadership().Get().IsLeader }
	c.Servers = func() (addresses []string, leader string) {
		leaderAddr := s.Raft().Leadership().Get().LeaderAddr
		for _, member := range s.Servers() {
			removed := member.Status == gossip.StatusFailed && !slices.Contains(s.Peers(), member.Addr)
			if member.GRPCTLSPort == 0 || member.Status == gossip.StatusLeft || removed {
				continue
			}
			address := net.JoinHostPort(publicHost(a.wan, member, rt.Datacenter), strconv.Itoa(member.GRPCTLSPort))
			if member.Addr == leaderAddr {
				leader = address
			}
			addresses = append(addresses, address)
		}
		slices.SortFunc(addresses, func(x, y string) int {
			switch {
			case x == y:
				return 0
			case x == leader, y != leader && x < y:
				return -1
			}
			return 1
		})
		return addresses, leader
	}
	return c
}

// publicHost returns a server's address for other clusters: its WAN address, if it is in the WAN pool.
func publicHost(wan *gossip.Pool, server gossip.Server, datacenter string) string {
	if wan != nil {
		name := gossip.WANName(server.Name, datacenter)
		for _, w := range wan.Members() {
			if w.Name == name {
				return w.Addr
			}
		}
	}
	host, _, _ := net.SplitHostPort(server.Addr) // it was built from a host and a port
	return host
}
