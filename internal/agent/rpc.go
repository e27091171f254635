package agent

import (
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// initTLS loads the certificates and keys of all ports.
func (a *Agent) initTLS(rt *config.Runtime) (err error) {
	a.tls, err = tlsconf.New(rt.TLSConfig(a.componentLogger("agent.tls")))
	return err
}

// initRPCPool creates the pool of connections to servers.
func (a *Agent) initRPCPool(rt *config.Runtime) error {
	dial := a.rpcDialer(rt)
	var members func() int // servers reconnect to each other without delay
	if !rt.Server {
		members = a.lan.Size
	}
	a.pool = rpc.NewPool(rpc.PoolConfig{
		Members:         members,
		Dial:            a.tls.Dialer(tlsconf.ProtocolRPC, dial),
		Identity:        a.rpcIdentity(),
		MaxRequestBytes: maxRPCRequestBytes(rt),
		DialDatacenter: func(dc string) rpc.Dialer {
			return rpc.Dialer(a.tls.DialerTo(dc, tlsconf.ProtocolRPC, dial))
		},
		OtherCluster:      a.lan.MarkServerReplaced,
		KeepaliveInterval: rt.Performance.GRPCKeepaliveInterval,
		KeepaliveTimeout:  rt.Performance.GRPCKeepaliveTimeout,
		Metrics: rpc.PoolMetrics{
			Calls:  a.metrics.Counter("client.rpc"),
			Failed: a.metrics.Counter("client.rpc.failed"),
		},
	})
	return nil
}

// maxRPCRequestBytes is the maximum size of a forwarded request: the largest body, plus a margin for the longest key
// and the headers.
func maxRPCRequestBytes(rt *config.Runtime) int {
	return max(rt.Limits.KVMaxValueSize, rt.Limits.TxnMaxReqLen, 1<<20) + 128<<10
}

// rpcIdentity returns the identity that this agent sends when it connects to a server.
func (a *Agent) rpcIdentity() rpc.Identity {
	if a.identity != nil {
		return a.identity
	}
	return clientIdentity{lan: a.lan, rosterClusterID: a.ref.rosterClusterID}
}

// serverIdentity is the identity of a server on its cluster port.
type serverIdentity struct {
	*identity.Store
	servers func() []gossip.Server
}

// AdmitPeer implements rpc.Identity. A new server joins the cluster of the first server that sends it Raft messages,
// unless gossip shows that it was started for another one: gossip can leak between clusters that reuse an address.
func (s serverIdentity) AdmitPeer(p identity.Peer, isRaft bool) error {
	if !isRaft || p.Cluster == "" || s.Get().Cluster != "" {
		return s.Store.AdmitPeer(p, isRaft)
	}
	var joined string
	for _, server := range s.servers() {
		switch {
		case server.Status != gossip.StatusAlive || server.ClusterID == "":
		case server.ClusterID == p.Cluster:
			return s.Store.AdmitPeer(p, isRaft)
		default:
			joined = server.ClusterID
		}
	}
	if joined != "" {
		return failure.Newf(failure.Conflict, "this server has joined the gossip pool of cluster %s, but the peer belongs to cluster %s",
			identity.ShortClusterID(joined), identity.ShortClusterID(p.Cluster))
	}
	return s.Store.AdmitPeer(p, isRaft)
}

// clientIdentity is the identity of a client agent. It belongs to the cluster of the servers that it knows, so that
// another cluster's server at a reused address rejects it.
type clientIdentity struct {
	lan             *gossip.Pool
	rosterClusterID func() string
}

// LocalPeer implements rpc.Identity.
func (c clientIdentity) LocalPeer() identity.Peer {
	if cluster := c.rosterClusterID(); cluster != "" {
		return identity.Peer{Cluster: cluster}
	}
	for _, s := range c.lan.Servers() {
		if s.Status == gossip.StatusAlive && s.ClusterID != "" {
			return identity.Peer{Cluster: s.ClusterID}
		}
	}
	return identity.Peer{}
}

// AdmitPeer implements rpc.Identity. It always fails, because no agent connects to a client.
func (clientIdentity) AdmitPeer(identity.Peer, bool) error { return errNoServer }

// AdmitLegacyPeer implements rpc.Identity.
func (clientIdentity) AdmitLegacyPeer(bool) error { return errNoServer }

var errNoServer = failure.New(failure.Unsupported, "this agent is not a server")
