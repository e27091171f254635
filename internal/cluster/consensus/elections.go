package consensus

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// electionPolicy decides whether this server is allowed to vote and to become a candidate. A server on probation can do
// neither, and one whose disk is full does not become a candidate for a while. The transport and the watchdog use it,
// so it exists before raft starts. It is safe for concurrent use.
type electionPolicy struct {
	id        string
	log       *slog.Logger
	heartbeat time.Duration         // the heartbeat timeout
	full      func() *diskFullState // nil while the disk has free space

	raft atomic.Pointer[raft.Raft] // nil until it has started
	// probation is nil when this server is allowed to vote.
	probation atomic.Pointer[probation]
}

func newElectionPolicy(c *Config, p *probation, full func() *diskFullState) *electionPolicy {
	e := &electionPolicy{id: c.ID, log: c.Logger, heartbeat: c.Reloadable.HeartbeatTimeout, full: full}
	e.probation.Store(p)
	return e
}

// latestRaftServers returns the servers of the newest known configuration, nil before raft has started.
func (e *electionPolicy) latestRaftServers() []raft.Server {
	if r := e.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// canVoteInTerm reports whether this server is allowed to vote in term. On probation, it may already have voted in
// terms up to the probation's. And until it has the log up to the probation's index, its vote could elect a leader that
// lacks entries it had acknowledged.
func (e *electionPolicy) canVoteInTerm(term uint64) bool {
	p := e.probation.Load()
	return p == nil || failpoint.On(failpoint.EarlyVote) || term > p.Term && e.hasCaughtUp(p)
}

// hasCaughtUp reports whether this server has applied the log up to p.Index.
func (e *electionPolicy) hasCaughtUp(p *probation) bool {
	r := e.raft.Load()
	return r != nil && r.AppliedIndex() >= p.Index
}

// isEligibleVoter reports whether this server is a voter and not on probation.
func (e *electionPolicy) isEligibleVoter() bool {
	return e.probation.Load() == nil && slices.ContainsFunc(e.latestRaftServers(), func(s raft.Server) bool {
		return string(s.ID) == e.id && s.Suffrage == raft.Voter
	})
}

func (e *electionPolicy) isOnlyVoter() bool {
	voters := 0
	for _, s := range e.latestRaftServers() {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters == 1 && e.isEligibleVoter()
}

// fullDiskBlocksCandidacy reports whether this server should not become a candidate because its disk is full. If no
// other server takes over for some time, a server that can store at least small entries does become a candidate, so
// that reads have a leader.
func (e *electionPolicy) fullDiskBlocksCandidacy() bool {
	f := e.full()
	if f == nil {
		return false
	}
	r := e.raft.Load()
	return r == nil || f.stuck.Load() || time.Since(r.LastContact()) < 5*e.heartbeat
}

// endProbationIfCaughtUp ends the probation if this server has the log up to the probation's index, and cannot vote
// twice in one term. That is certain in a term above the probation's. It is also certain if the
// last entry has the probation's term, because no candidate of that term or an earlier one has a
// newer log.
func (e *electionPolicy) endProbationIfCaughtUp(logs raft.LogStore) {
	p := e.probation.Load()
	if p == nil || !e.hasCaughtUp(p) {
		return
	}
	var last raft.Log
	if r := e.raft.Load(); r.CurrentTerm() <= p.Term {
		if err := logs.GetLog(r.LastIndex(), &last); err != nil || last.Term < p.Term {
			return
		}
	}
	if err := p.removeFile(); err != nil {
		e.log.Warn("failed to restore this server's right to vote", logging.KeyError, err)
		return
	}
	e.probation.Store(nil)
	e.log.Info("this server has caught up with the leader and can vote again", logging.KeyIndex, p.Index, logging.KeyTerm, p.Term)
}
