package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Leadership describes the leader as far as this server knows it.
type Leadership struct {
	LeaderID   string // empty while no leader is known
	LeaderAddr string
	IsLeader   bool // this server leads
	// Ready reports that this server leads, has committed an entry of its own term, and has
	// applied all entries before it.
	Ready bool
	Term  uint64    // this server's current term
	Since time.Time // when the leader or the term last changed
}

func (l Leadership) sameLeaderAndTerm(o Leadership) bool {
	return l.LeaderID == o.LeaderID && l.LeaderAddr == o.LeaderAddr && l.IsLeader == o.IsLeader && l.Term == o.Term
}

// Leadership returns a watchable value that holds the current leader.
func (n *Node) Leadership() *watchable.Value[Leadership] { return &n.leadership }

// TransferLeadership transfers leadership to the server id, or to any other voter if id is empty. It skips unresponsive
// voters, because raft would block writes in the meantime. It returns after this server has stepped down. It fails with
// NoLeader if this server is not the leader, and with Invalid if no voter accepts.
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	return r.tracker.transferLeadership(ctx, id)
}

// leaderTracker publishes every leadership change, commits the first entry of each term in which this server is the
// leader, and transfers leadership to other servers.
type leaderTracker struct {
	cfg      *Config
	raft     *raft.Raft
	value    *watchable.Value[Leadership]
	stalled  func() bool // reports whether the disk has stalled, in which case this server must not lead
	raftDone <-chan struct{}
	wg       *sync.WaitGroup

	changed      chan struct{} // buffer of one: leadership may have changed
	unresponsive sync.Map      // IDs of servers that do not respond to this leader
}

// republishIfStallChanged publishes leadership again after the disk has stalled or recovered, which raft does
// not notice.
func (t *leaderTracker) republishIfStallChanged() {
	if t.stalled() == t.value.Get().IsLeader {
		trySignal(t.changed)
	}
}

// run publishes every change until ctx is done. raft calls the observer's filter on its own goroutine. The filter only
// wakes run, which then reads raft's state, so raft never waits and run misses no change.
func (t *leaderTracker) run(ctx context.Context) {
	o := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch d := o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			trySignal(t.changed)
		case raft.FailedHeartbeatObservation:
			t.unresponsive.Store(d.PeerID, struct{}{})
		case raft.ResumedHeartbeatObservation:
			t.unresponsive.Delete(d.PeerID)
		}
		return false
	})
	t.raft.RegisterObserver(o)
	defer t.raft.DeregisterObserver(o)
	for {
		t.publishLeadership(ctx)
		select {
		case <-t.changed:
		case <-t.raft.LeaderCh():
		case <-ctx.Done():
			t.value.Set(Leadership{Term: t.raft.CurrentTerm(), Since: time.Now()})
			return
		}
	}
}

func (t *leaderTracker) publishLeadership(ctx context.Context) {
	now := readLeadership(t.raft)
	if t.stalled() && now.IsLeader {
		now.IsLeader, now.LeaderID, now.LeaderAddr = false, "", ""
	}
	was := t.value.Get()
	if was.sameLeaderAndTerm(now) {
		return
	}
	now.Since = time.Now()
	t.value.Set(now)
	switch {
	case now.IsLeader:
		t.unresponsive.Clear() // these are from an earlier term
		t.cfg.Logger.Info("acquired leadership", logging.KeyTerm, now.Term)
		t.wg.Go(func() { t.commitFirstEntryOfTerm(ctx, now.Term) })
	case was.IsLeader:
		t.cfg.Logger.Info("lost leadership", logging.KeyTerm, now.Term, logging.KeyLeader, now.LeaderID)
	case now.LeaderID != "" && now.LeaderID != was.LeaderID:
		t.cfg.Logger.Info("new leader elected", logging.KeyLeader, now.LeaderID, logging.KeyAddress, now.LeaderAddr, logging.KeyTerm, now.Term)
	}
}

// readLeadership returns a consistent reading of raft's state, whose fields do not change atomically.
func readLeadership(r *raft.Raft) Leadership {
	for {
		term := r.CurrentTerm()
		addr, id := r.LeaderWithID()
		leads := r.State() == raft.Leader
		if addr2, id2 := r.LeaderWithID(); r.CurrentTerm() == term && addr2 == addr && id2 == id {
			// A new leader sets its own ID a moment after its state.
			return Leadership{LeaderID: string(id), LeaderAddr: string(addr), IsLeader: leads && id != "", Term: term}
		}
	}
}

// commitFirstEntryOfTerm commits an entry of this server's own term, which also commits all entries before it, and then
// sets Leadership.Ready. It returns early if the term is over.
func (t *leaderTracker) commitFirstEntryOfTerm(ctx context.Context, term uint64) {
	for ctx.Err() == nil {
		if l := t.value.Get(); !l.IsLeader || l.Term != term {
			return
		}
		command := t.cfg.NoOp
		if t.cfg.FirstCommand != nil {
			command = t.cfg.FirstCommand()
		}
		f := t.raft.Apply(command, t.cfg.EnqueueTimeout)
		if err := awaitFuture(ctx, f); err != nil {
			t.cfg.Logger.Debug("failed to commit the first entry of the term", logging.KeyTerm, term, logging.KeyError, err)
			backoff.Sleep(ctx, 10*time.Millisecond)
			continue
		}
		t.value.Update(func(l Leadership) Leadership {
			l.Ready = l.IsLeader && l.Term == term
			return l
		})
		return
	}
}

// transferLeadership implements [Node.TransferLeadership].
func (t *leaderTracker) transferLeadership(ctx context.Context, id string) error {
	if t.raft.State() != raft.Leader {
		return errNoLeader()
	}
	err := failure.Newf(failure.Invalid, "transfer leadership: voter %q not found or not responding", id)
	for _, s := range t.raft.GetConfiguration().Configuration().Servers {
		_, silent := t.unresponsive.Load(s.ID)
		if s.Suffrage != raft.Voter || string(s.ID) == t.cfg.ID || silent || id != "" && id != string(s.ID) {
			continue
		}
		err = awaitFutureThen(ctx, t.raftDone, t.raft.LeadershipTransferToServer(s.ID, s.Address), func() {})
		if err == nil || t.raft.State() != raft.Leader {
			return nil
		}
		err = classifyMembershipError("transfer leadership", err)
		t.cfg.Logger.Debug("failed to transfer leadership to server", logging.KeyServer, s.ID, logging.KeyError, err)
		if ctx.Err() != nil {
			break
		}
	}
	return err
}
