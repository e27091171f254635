package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/autojoin"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// initGossipPools creates the LAN pool and, on a server, the WAN pool.
func (a *Agent) initGossipPools(rt *config.Runtime) (err error) {
	if a.lan, err = a.newLANPool(rt); err != nil {
		return err
	}
	a.wan, err = a.newWANPool(rt)
	return err
}

// newLANPool creates this datacenter's gossip pool.
func (a *Agent) newLANPool(rt *config.Runtime) (*gossip.Pool, error) {
	c := gossip.DefaultConfig(gossip.LAN)
	g := rt.GossipLAN
	c.Timing = gossip.Timing{
		GossipNodes:    g.Nodes,
		GossipInterval: g.Interval,
		ProbeInterval:  g.ProbeInterval,
		ProbeTimeout:   g.ProbeTimeout,
		SuspicionMult:  g.SuspicionMult,
		RetransmitMult: g.RetransmitMult,
	}
	c.ReconnectTimeout, c.OnUserEvent = rt.ReconnectTimeout, a.ref.handleUserEvent
	c.HasJoinAddrs = len(rt.RetryJoin)+len(rt.Discover)+len(a.cfg.Join) > 0
	return a.newConfiguredGossipPool(c, rt, rt.SerfLAN, rt.SerfLANAllowedCIDRs)
}

// newWANPool creates the gossip pool of all datacenters' servers. It returns nil if the WAN port is disabled.
func (a *Agent) newWANPool(rt *config.Runtime) (*gossip.Pool, error) {
	if !rt.Server || !rt.SerfWAN.IsValid() {
		return nil, nil
	}
	c := gossip.DefaultConfig(gossip.WAN)
	g := rt.GossipWAN
	c.Timing = gossip.Timing{
		GossipNodes:    g.Nodes,
		GossipInterval: g.Interval,
		ProbeInterval:  g.ProbeInterval,
		ProbeTimeout:   g.ProbeTimeout,
		SuspicionMult:  g.SuspicionMult,
		RetransmitMult: g.RetransmitMult,
	}
	c.ReconnectTimeout = rt.ReconnectTimeoutWAN
	return a.newConfiguredGossipPool(c, rt, rt.SerfWAN, rt.SerfWANAllowedCIDRs)
}

func (a *Agent) newConfiguredGossipPool(
	c gossip.Config, rt *config.Runtime, addrs config.Endpoint, allowedCIDRs []string,
) (*gossip.Pool, error) {
	c.NodeName, c.Identity = rt.NodeName, gossipIdentity(rt, a.id, a.serverIdentity())
	c.BindAddr, c.BindPort = addrs.Bind.Addr().String(), int(addrs.Bind.Port())
	c.AdvertiseAddr, c.AdvertisePort = addrs.Advertise.Addr().String(), int(addrs.Advertise.Port())
	for _, cidr := range allowedCIDRs {
		p, err := netip.ParsePrefix(cidr)
		if err != nil {
			return nil, fmt.Errorf("invalid allowed CIDR %q for the %s gossip pool: %w", cidr, c.Kind, err)
		}
		c.AllowedCIDRs = append(c.AllowedCIDRs, p)
	}
	applyKeyringSettings(&c, rt)
	c.RejoinAfterLeave = rt.RejoinAfterLeave
	c.DisableCoordinates = rt.DisableCoordinates
	c.VerifyIncoming, c.VerifyOutgoing = rt.EncryptVerifyIncoming, rt.EncryptVerifyOutgoing
	c.Logger = a.log
	return a.newGossipPool(c)
}

// gossipIdentity returns the tags that this agent publishes in a pool from its first message on;
// server is the zero Identity on clients.
//
// A server that published its cluster only later could join another cluster in the meantime, or
// accept members of another one.
func gossipIdentity(rt *config.Runtime, nodeID string, server identity.Identity) gossip.Identity {
	ident := gossip.Identity{
		ACLs:             rt.ACL.Enabled,
		ID:               nodeID,
		RaftID:           server.Server,
		Datacenter:       rt.Datacenter,
		Build:            buildinfo.ConsulCompat + ":ctl" + buildinfo.Get().Version,
		Server:           rt.Server,
		ReconnectTimeout: rt.AdvertiseReconnectTimeout,
		RemoteOperations: rt.RemoteOperations,
		Started:          time.Now(),
	}
	if !rt.Server {
		return ident
	}
	ident.ClusterID = server.Cluster
	ident.RPCPort = int(rt.RPC.Advertise.Port())
	ident.UseTLS = rt.TLS.InternalRPC.CertFile != ""
	ident.NonVoter = rt.ReadReplica
	ident.Bootstrap = rt.Expect == 1
	if !ident.Bootstrap {
		ident.Expect = rt.Expect
	}
	if len(rt.GRPC) > 0 {
		ident.GRPCPort = rt.Ports.GRPC
	}
	if rt.Peering.Enabled && len(rt.GRPCTLS) > 0 {
		ident.GRPCTLSPort = rt.Ports.GRPCTLS
	}
	if rt.SerfWAN.IsValid() {
		ident.WANJoinPort = int(rt.SerfWAN.Advertise.Port())
	}
	return ident
}

// serverIdentity returns this server's identity, or the zero Identity on clients.
func (a *Agent) serverIdentity() identity.Identity {
	if a.identity == nil {
		return identity.Identity{}
	}
	return a.identity.Get()
}

// applyKeyringSettings sets a gossip pool's encryption key and the location of its keyring file.
func applyKeyringSettings(c *gossip.Config, rt *config.Runtime) {
	if !rt.DevMode {
		c.Dir = rt.DataDir
	}
	c.EncryptKey, c.DisableKeyringFile = rt.Encrypt, rt.DisableKeyringFile || rt.DevMode
}

// EncryptsGossip reports whether an agent with this configuration encrypts its gossip.
func EncryptsGossip(rt *config.Runtime) bool {
	c := gossip.DefaultConfig(gossip.LAN)
	applyKeyringSettings(&c, rt)
	return c.Encrypted()
}

// initRetryJoins sets up retry join for the LAN and WAN pools.
func (a *Agent) initRetryJoins(rt *config.Runtime) error {
	add := func(p *gossip.Pool, c gossip.RetryJoinConfig) error {
		r, err := gossip.NewRetryJoin(p, c)
		if err != nil {
			return err
		}
		a.retryJoins = append(a.retryJoins, r)
		return nil
	}
	a.joinSources = newJoinSources(rt.Discover)
	err := add(a.lan, gossip.RetryJoinConfig{
		Addresses:   slices.Concat(rt.RetryJoin, a.cfg.Join),
		Sources:     a.joinSources,
		Interval:    rt.RetryInterval,
		MaxAttempts: rt.RetryMax,
	})
	if err != nil {
		return fmt.Errorf("retry_join: %w", err)
	}
	if a.wan == nil || len(rt.RetryJoinWAN)+len(rt.DiscoverWAN) == 0 {
		return nil
	}
	err = add(a.wan, gossip.RetryJoinConfig{
		Addresses:   rt.RetryJoinWAN,
		Sources:     newJoinSources(rt.DiscoverWAN),
		Interval:    rt.RetryIntervalWAN,
		MaxAttempts: rt.RetryMaxWAN,
	})
	if err != nil {
		return fmt.Errorf("retry_join_wan: %w", err)
	}
	return nil
}

// newJoinSources returns a source for each retry_join entry that names a provider.
func newJoinSources(entries []joinspec.Entry) []gossip.Source {
	list := make([]gossip.Source, len(entries))
	for i, e := range entries {
		list[i] = gossip.Source{Name: e.String(), Addresses: autojoin.New(e).Addresses}
	}
	return list
}

// poolStopTimeout is the timeout for stopping a gossip pool, which waits for a leave in progress.
const poolStopTimeout = 20 * time.Second

func gossipComponent(name string, p *gossip.Pool) lifecycle.Component {
	return lifecycle.Component{
		Name:        name,
		Run:         p.Run,
		StopTimeout: poolStopTimeout,
	}
}
