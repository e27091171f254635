package consensus

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Limits for terms and indexes in messages. Raft adopts every higher term that it receives, so a
// single message with the highest possible term would prevent all further elections.
const (
	// maxTermStep is how much higher than this server's term a term may be. Each election raises
	// the term by one; with a thousand elections per second it takes 50 days to reach this limit.
	maxTermStep = 1 << 32
	// maxIndexStep is how much higher than this server's last index an index may be.
	maxIndexStep = 1 << 40
)

// invalidMessageReason returns why a message cannot have come from a correct server, or "" if it is valid. term and
// last are this server's current term and last log index.
func invalidMessageReason(message any, localTerm, localLastIndex uint64) string {
	switch m := message.(type) {
	case *raft.RequestVoteRequest:
		return implausibleTermReason(m.Term, localTerm)
	case *raft.RequestPreVoteRequest:
		return implausibleTermReason(m.Term, localTerm)
	case *raft.InstallSnapshotRequest:
		if m.LastLogIndex > localLastIndex+maxIndexStep || m.LastLogTerm > m.Term {
			return fmt.Sprintf("invalid snapshot position (index %d, term %d)", m.LastLogIndex, m.LastLogTerm)
		}
		return implausibleTermReason(m.Term, localTerm)
	case *raft.AppendEntriesRequest:
		for i, e := range m.Entries {
			if e == nil || e.Index != m.PrevLogEntry+1+uint64(i) || e.Term > m.Term {
				return fmt.Sprintf("entry %d does not follow entry %d of term %d", i+1, m.PrevLogEntry, m.PrevLogTerm)
			}
		}
		return implausibleTermReason(m.Term, localTerm)
	}
	return ""
}

func implausibleTermReason(received, current uint64) string {
	if received <= current+maxTermStep {
		return ""
	}
	return fmt.Sprintf("term %d is too far ahead of this server's term %d", received, current)
}

// rejectionLogInterval is the minimum time between two log lines for the same reason, because a leader sends many
// messages per second.
const rejectionLogInterval = 10 * time.Second

// logAndReject logs why a message is rejected, and returns the error for its sender.
func (g *guardedTransport) logAndReject(from []byte, reason string) error {
	g.lastRejection.Lock()
	repeated := reason == g.lastRejection.reason && time.Since(g.lastRejection.logged) < rejectionLogInterval
	if !repeated {
		g.lastRejection.reason, g.lastRejection.logged = reason, time.Now()
	}
	g.lastRejection.Unlock()
	if !repeated {
		g.log.Warn("rejected Raft message", "from", string(from), "reason", reason)
	}
	return failure.Newf(failure.Conflict, "message rejected: %s", reason)
}

// validateRPC returns an error if a message from another server must be rejected.
func (g *guardedTransport) validateRPC(rpc raft.RPC) error {
	r := g.raft.Load()
	if r == nil {
		return failure.New(failure.Unavailable, "raft is starting")
	}
	var from raft.RPCHeader
	if m, ok := rpc.Command.(raft.WithRPCHeader); ok {
		from = m.GetRPCHeader()
	}
	reason := invalidMessageReason(rpc.Command, r.CurrentTerm(), r.LastIndex())
	if reason == "" {
		reason = g.clonedServerReason(from)
	}
	if reason != "" {
		return g.logAndReject(from.Addr, reason)
	}
	return nil
}

// clonedServerReason returns a rejection reason if a message comes from a clone of a server, and "" otherwise. If a
// majority of the hosts are cloned, for instance for a test, the clones elect a leader with a valid ID, cluster and
// term. This server would replace its log with that leader's, or stop because of it. Only the address distinguishes a
// clone from the original.
func (g *guardedTransport) clonedServerReason(from raft.RPCHeader) string {
	if g.knownAddress == nil || len(from.ID) == 0 {
		return ""
	}
	addr := g.knownAddress(string(from.ID))
	if addr == "" || equalAddrIgnoringZone(addr, string(from.Addr)) {
		return ""
	}
	return fmt.Sprintf("server %s sent a message from an unexpected address (expected %s). If the server moved, wait for "+
		"gossip to propagate its new address. If it is still running at the expected address, the sender is a "+
		"clone and must be stopped", from.ID, addr)
}

// equalAddrIgnoringZone reports whether two addresses, host:port, are equal. It ignores IPv6 zones, which
// gossip does not send.
func equalAddrIgnoringZone(a, b string) bool {
	x, errX := netip.ParseAddrPort(a)
	y, errY := netip.ParseAddrPort(b)
	if errX != nil || errY != nil {
		return a == b
	}
	return x.Port() == y.Port() && x.Addr().Unmap().WithZone("") == y.Addr().Unmap().WithZone("")
}

// validateReplyTerm checks the term in another server's response, which raft would adopt.
func (g *guardedTransport) validateReplyTerm(from raft.ServerAddress, term uint64) error {
	if r := g.raft.Load(); r != nil {
		if reason := implausibleTermReason(term, r.CurrentTerm()); reason != "" {
			return g.logAndReject([]byte(from), reason)
		}
	}
	return nil
}
