package agent

import (
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxRequestBytes is the maximum size of a forwarded request: the largest body, plus a margin for the longest key
// and the headers.
func maxRequestBytes(rt *config.Runtime) int {
	return max(rt.Limits.KVMaxValueSize, rt.Limits.TxnMaxReqLen, 1<<20) + 128<<10
}

// rpcIdentity returns the identity that this agent sends when it connects to a server.
func (a *Agent) rpcIdentity() rpc.Identity {
	if a.identity != nil {
		return a.identity
	}
	return clientIdentity{a}
}

// clientIdentity is the identity of a client agent. It belongs to the cluster of the servers that it knows, so that
// another cluster's server at a reused address rejects it.
type clientIdentity struct{ a *Agent }

// LocalPeer implements rpc.Identity.
func (c clientIdentity) LocalPeer() identity.Peer {
	if cluster := c.a.backend.Roster().ClusterID(); cluster != "" {
		return identity.Peer{Cluster: cluster}
	}
	for _, s := range c.a.lan.Servers() {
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
