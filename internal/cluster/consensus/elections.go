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

// elections decides whether this server may vote and become a candidate. A server on probation may
// do neither, and one whose disk is full does not become a candidate for a while. The gate and the
// watchdog use it, so it exists before raft starts. Safe for any number of goroutines.
type elections struct {
	id        string
	log       *slog.Logger
	heartbeat time.Duration    // the heartbeat timeout
	full      func() *fullDisk // nil while the disk has room

	raft atomic.Pointer[raft.Raft] // nil until it has started
	// probation is nil when this server may vote.
	probation atomic.Pointer[probation]
}

func newElections(c *Config, p *probation, full func() *fullDisk) *elections {
	e := &elections{id: c.ID, log: c.Logger, heartbeat: c.Reloadable.HeartbeatTimeout, full: full}
	e.probation.Store(p)
	return e
}

// servers returns the servers of the newest known configuration, nil before raft has started.
func (e *elections) servers() []raft.Server {
	if r := e.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// mayVote reports whether this server may vote in term. On probation, it may have voted already in
// terms up to the probation's. And until it has the log up to the probation's index, its vote could
// elect a leader without entries that it had acknowledged.
func (e *elections) mayVote(term uint64) bool {
	p := e.probation.Load()
	return p == nil || failpoint.On(failpoint.EarlyVote) || term > p.Term && e.reached(p)
}

// reached reports whether this server has applied the log up to the index of p.
func (e *elections) reached(p *probation) bool {
	r := e.raft.Load()
	return r != nil && r.AppliedIndex() >= p.Index
}

// mayWin reports whether this server could win an election.
func (e *elections) mayWin() bool {
	return e.probation.Load() == nil && slices.ContainsFunc(e.servers(), func(s raft.Server) bool {
		return string(s.ID) == e.id && s.Suffrage == raft.Voter
	})
}

// alone reports whether this server is the only voter.
func (e *elections) alone() bool {
	voters := 0
	for _, s := range e.servers() {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters == 1 && e.mayWin()
}

// abstains reports whether this server should not become a candidate because its disk is full. If
// no other server takes over for some time, a server that can store at least small entries becomes
// a candidate, so that reads have a leader.
func (e *elections) abstains() bool {
	f := e.full()
	if f == nil {
		return false
	}
	r := e.raft.Load()
	return r == nil || f.stuck.Load() || time.Since(r.LastContact()) < 5*e.heartbeat
}

// review ends the probation if this server has the log up to the probation's index, and cannot vote
// twice in one term. That is certain in a term above the probation's. It is also certain if the
// last entry has the probation's term, because no candidate of that term or an earlier one has a
// newer log.
func (e *elections) review(logs raft.LogStore) {
	p := e.probation.Load()
	if p == nil || !e.reached(p) {
		return
	}
	var last raft.Log
	if r := e.raft.Load(); r.CurrentTerm() <= p.Term {
		if err := logs.GetLog(r.LastIndex(), &last); err != nil || last.Term < p.Term {
			return
		}
	}
	if err := p.end(); err != nil {
		e.log.Warn("could not end the probation", logging.KeyError, err)
		return
	}
	e.probation.Store(nil)
	e.log.Info("this server has caught up and may vote again", logging.KeyIndex, p.Index, logging.KeyTerm, p.Term)
}
