package agent

import (
	"context"
	"net"
	"net/netip"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
)

// Network opens an agent's ports and its connections to other agents. It replaces the host's network in tests that run
// several complete agents in one process.
type Network interface {
	// Listen opens a port, as net.Listen does.
	Listen(network, address string) (net.Listener, error)
	// Dial connects to the cluster port of another agent, host:port.
	Dial(ctx context.Context, address string) (net.Conn, error)
	// Gossip sets the transport in the settings of a pool.
	Gossip(c *gossip.Config) error
}

func (a *Agent) listen(l config.Listener, settingName string) (net.Listener, error) {
	if a.cfg.Network != nil {
		return a.cfg.Network.Listen(l.Network, l.Address)
	}
	return openListener(l, settingName)
}

func (a *Agent) rpcDialer(rt *config.Runtime) rpc.Dialer {
	if a.cfg.Network != nil {
		return a.cfg.Network.Dial
	}
	return newTCPDialer(rt)
}

func (a *Agent) newGossipPool(c gossip.Config) (*gossip.Pool, error) {
	if a.cfg.Network != nil {
		if err := a.cfg.Network.Gossip(&c); err != nil {
			return nil, err
		}
	}
	a.metrics.AddGossipPool(c.Kind.String())
	return gossip.New(c)
}

// newTCPDialer returns a dialer for connections to other agents. If this agent is bound to one address, they originate
// from it, so that the other agents recognize this one.
func newTCPDialer(rt *config.Runtime) rpc.Dialer {
	d := net.Dialer{Timeout: rt.Limits.RPCHandshakeTimeout}
	if bind := rt.SerfLAN.Bind.Addr(); bind.IsValid() && !bind.IsUnspecified() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(bind, 0))
	}
	return func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
}
