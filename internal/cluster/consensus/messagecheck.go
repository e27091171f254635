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

// invalidReason returns the reason why a message cannot come from a correct server, or "". term and
// last are this server's current term and last log index.
func invalidReason(message any, term, last uint64) string {
	switch m := message.(type) {
	case *raft.RequestVoteRequest:
		return farTerm(m.Term, term)
	case *raft.RequestPreVoteRequest:
		return farTerm(m.Term, term)
	case *raft.InstallSnapshotRequest:
		if m.LastLogIndex > last+maxIndexStep || m.LastLogTerm > m.Term {
			return fmt.Sprintf("snapshot ends at index %d in term %d", m.LastLogIndex, m.LastLogTerm)
		}
		return farTerm(m.Term, term)
	case *raft.AppendEntriesRequest:
		for i, e := range m.Entries {
			if e == nil || e.Index != m.PrevLogEntry+1+uint64(i) || e.Term > m.Term {
				return fmt.Sprintf("entry %d does not follow entry %d of term %d", i+1, m.PrevLogEntry, m.PrevLogTerm)
			}
		}
		return farTerm(m.Term, term)
	}
	return ""
}

func farTerm(got, own uint64) string {
	if got <= own+maxTermStep {
		return ""
	}
	return fmt.Sprintf("term %d is far beyond this server's term %d", got, own)
}

// refusedAgain is the minimum time between two log lines for the same reason, because a leader
// sends many messages per second.
const refusedAgain = 10 * time.Second

// reject logs the reason why a message is refused, and returns the error for its sender.
func (g *gate) reject(from []byte, reason string) error {
	g.refusal.Lock()
	again := reason == g.refusal.reason && time.Since(g.refusal.logged) < refusedAgain
	if !again {
		g.refusal.reason, g.refusal.logged = reason, time.Now()
	}
	g.refusal.Unlock()
	if !again {
		g.log.Warn("message to Raft refused", "from", string(from), "reason", reason)
	}
	return failure.Newf(failure.Conflict, "message refused: %s", reason)
}

// check returns an error if a message from another server must be refused.
func (g *gate) check(rpc raft.RPC) error {
	r := g.raft.Load()
	if r == nil {
		return failure.New(failure.Unavailable, "raft is starting")
	}
	var from raft.RPCHeader
	if m, ok := rpc.Command.(raft.WithRPCHeader); ok {
		from = m.GetRPCHeader()
	}
	reason := invalidReason(rpc.Command, r.CurrentTerm(), r.LastIndex())
	if reason == "" {
		reason = g.copyReason(from)
	}
	if reason != "" {
		return g.reject(from.Addr, reason)
	}
	return nil
}

// copyReason returns a reason if a message comes from a copy of a server, "" otherwise. If the
// machines of a majority are cloned, for instance for a test, the copies elect a leader with a
// valid id, cluster and term. This server would replace its log by that leader's, or stop because
// of it. Only the address distinguishes a copy from the original.
func (g *gate) copyReason(from raft.RPCHeader) string {
	if g.lives == nil || len(from.ID) == 0 {
		return ""
	}
	at := g.lives(string(from.ID))
	if at == "" || sameAddress(at, string(from.Addr)) {
		return ""
	}
	return fmt.Sprintf("server %s is known at %s: if it moved, this ends once gossip knows the new address; "+
		"if it still runs there, the sender is a copy of it: stop that one", from.ID, at)
}

// sameAddress reports whether two addresses, host:port, are equal. It ignores IPv6 zones, which
// gossip does not send.
func sameAddress(a, b string) bool {
	x, errX := netip.ParseAddrPort(a)
	y, errY := netip.ParseAddrPort(b)
	if errX != nil || errY != nil {
		return a == b
	}
	return x.Port() == y.Port() && x.Addr().Unmap().WithZone("") == y.Addr().Unmap().WithZone("")
}

// checkReply checks the term in another server's answer, which raft would adopt.
func (g *gate) checkReply(from raft.ServerAddress, term uint64) error {
	if r := g.raft.Load(); r != nil {
		if reason := farTerm(term, r.CurrentTerm()); reason != "" {
			return g.reject([]byte(from), reason)
		}
	}
	return nil
}
