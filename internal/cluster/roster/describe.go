package roster

import (
	"context"
	"errors"
	"fmt"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// methodDescribe needs no token: every agent already has the same data from gossip and /v1/status/peers.
var methodDescribe = rpc.Method[describeRequest, description]{Name: "server.describe", Callers: rpc.Agents}

// DescribeHandler returns the RPC handler by which this server describes itself.
func (r *Roster) DescribeHandler() rpc.Registration {
	return rpc.Handle(methodDescribe, func(context.Context, *describeRequest) (*description, error) {
		m := r.cfg.Gossip.LocalMember()
		if m.Name == "" {
			return nil, failure.New(failure.Unavailable, "this server is still starting")
		}
		d := descriptionFromMember(m)
		d.Peers = r.cfg.Peers()
		return d, nil
	})
}

func descriptionFromMember(m gossip.Member) *description {
	return &description{
		Name:        m.Name,
		Addr:        m.Addr,
		Port:        m.Port,
		Tags:        m.Tags,
		Status:      int(m.Status),
		ProtocolMin: m.ProtocolMin,
		ProtocolMax: m.ProtocolMax,
		ProtocolCur: m.ProtocolCur,
	}
}

func (d *description) toMember() gossip.Member {
	return gossip.Member{
		Name:        d.Name,
		Addr:        d.Addr,
		Port:        d.Port,
		Tags:        d.Tags,
		Status:      gossip.Status(d.Status),
		ProtocolMin: d.ProtocolMin,
		ProtocolMax: d.ProtocolMax,
		ProtocolCur: d.ProtocolCur,
	}
}

// requestDescription requests the description of the server at addr. old is what the roster knows about the address.
func (r *Roster) requestDescription(ctx context.Context, addr string, old confirmation) (*description, error) {
	pool := r.cfg.Pool
	// In a large cluster, a new connection from every client agent would add to the load of a server that is only slow.
	keepsConnection := r.cfg.Peers == nil && old.server.Addr != "" && rpc.RedialDelay(r.cfg.Gossip.Size()) > 0
	if !old.responds && !keepsConnection {
		// The shared pool would keep reconnecting to every address that anybody has ever proposed.
		pool = pool.WithIdentity(r.helloIdentity())
		defer func() { _ = pool.Close() }() // no call is pending
	}
	d, err := rpc.Call(ctx, pool, addr, methodDescribe, &describeRequest{})
	if !failure.Is(err, failure.Unsupported) {
		return d, err
	}
	proof, err := r.cfg.Legacy(ctx, pool, addr)
	if err != nil {
		return nil, err
	}
	return describeLegacyServer(addr, proof, old.member, r.cfg.Gossip.Members())
}

// helloIdentity returns the identity for connections to unconfirmed addresses. Servers of other clusters reject it.
func (r *Roster) helloIdentity() identity.Peer {
	if r.cfg.Identity != nil {
		return r.cfg.Identity.LocalPeer()
	}
	return identity.Peer{Cluster: r.ClusterID()}
}

// LegacyProof is what an older server, which cannot describe itself, has confirmed.
type LegacyProof struct {
	// RaftID is empty if the caller cannot find it out.
	RaftID string
	// ACLPhase is as in gossip.Server. It is empty if the caller does not need it.
	ACLPhase string
}

// describeLegacyServer describes an older server by the gossip member that agrees with its proof, or else by previous,
// its last description. Such a server cannot report that it is leaving, and a cluster of two would lose its quorum if
// it were removed only after it has stopped. So gossip is trusted about that, until the server is upgraded.
func describeLegacyServer(addr string, proof LegacyProof, previous gossip.Member, members []gossip.Member) (*description, error) {
	agrees := func(m gossip.Member) bool {
		s, ok := gossip.ServerFromMember(m)
		return ok && s.Addr == addr && s.ID == identity.NodeIDFromRaftID(s.RaftID) && (proof.RaftID == "" || proof.RaftID == s.RaftID)
	}
	var best gossip.Member
	bestScore := 0
	if agrees(previous) {
		best, bestScore = previous, 1
	}
	for _, m := range members {
		score := 0
		if m.Name == previous.Name {
			score += 2
		}
		if isAliveOrLeaving(m.Status) {
			score += 3 // a server that was renamed is listed as failed under its previous name
		}
		if score > bestScore && agrees(m) {
			best, bestScore = m, score
		}
	}
	if bestScore == 0 {
		return nil, errors.New("server runs an older version and does not match any gossip member")
	}
	if best.Status == gossip.StatusFailed {
		best.Status = gossip.StatusAlive
	}
	return descriptionFromMember(best.WithACLPhase(proof.ACLPhase)), nil
}

// validateDescribedServer returns the server that d describes, if it is the one that belongs at addr.
func (r *Roster) validateDescribedServer(addr string, t *target, d *description) (gossip.Server, error) {
	s, ok := gossip.ServerFromMember(d.toMember())
	switch {
	case !ok || s.Datacenter != r.cfg.Datacenter:
		return s, fmt.Errorf("not a server in datacenter %q", r.cfg.Datacenter)
	case s.Addr != addr:
		return s, fmt.Errorf("server %s responded at this address but advertises %s", s.Name, s.Addr)
	}
	rejoins := t.server.Status == gossip.StatusLeft && s.Status != gossip.StatusLeft
	if (t.responds || t.disputed || t.awaited) && t.server.RaftID == s.RaftID && !rejoins {
		return s, nil
	}
	for _, h := range t.hints {
		if r.shouldProbe(h) && h.RaftID == s.RaftID {
			return s, nil
		}
	}
	for _, p := range r.peers {
		if p.ID == s.RaftID {
			return s, nil
		}
	}
	return s, fmt.Errorf("server %s responded at this address but has not joined the gossip pool", s.Name)
}

func isAliveOrLeaving(s gossip.Status) bool {
	return s == gossip.StatusAlive || s == gossip.StatusLeaving
}
