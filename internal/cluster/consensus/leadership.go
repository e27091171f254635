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

func (l Leadership) same(o Leadership) bool {
	return l.LeaderID == o.LeaderID && l.LeaderAddr == o.LeaderAddr && l.IsLeader == o.IsLeader && l.Term == o.Term
}

// Leadership returns the value that always has the current leader.
func (n *Node) Leadership() *watchable.Value[Leadership] { return &n.leadership }

// TransferLeadership transfers leadership to the server id, or to any other voter if id is empty.
// It does not try voters that do not respond, because raft would block writes meanwhile. It returns
// after this server has stopped leading. It fails as NoLeader if this server does not lead, and as
// Invalid if no voter accepts.
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	r, err := n.started()
	if err != nil {
		return err
	}
	return r.tracker.transfer(ctx, id)
}

// tracker follows who leads: it publishes every change, commits the first entry
// of each term in which this server leads, and hands leadership to another server.
type tracker struct {
	cfg     *Config
	raft    *raft.Raft
	value   *watchable.Value[Leadership]
	stalled func() bool // reports that the disk does not respond, so that this server must not lead
	ended   <-chan struct{}
	wg      *sync.WaitGroup

	changed chan struct{} // size one: leadership may have changed
	silent  sync.Map      // IDs of servers that do not answer this leader
}

// reviewStall publishes leadership again after the disk has stalled or recovered, which raft does
// not notice.
func (t *tracker) reviewStall() {
	if t.stalled() == t.value.Get().IsLeader {
		wake(t.changed)
	}
}

// run publishes every change until ctx ends. raft calls the observer's filter on its own goroutine.
// The filter only wakes run, which then reads the state of raft, so raft never waits and run misses
// no change.
func (t *tracker) run(ctx context.Context) {
	o := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch d := o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			wake(t.changed)
		case raft.FailedHeartbeatObservation:
			t.silent.Store(d.PeerID, struct{}{})
		case raft.ResumedHeartbeatObservation:
			t.silent.Delete(d.PeerID)
		}
		return false
	})
	t.raft.RegisterObserver(o)
	defer t.raft.DeregisterObserver(o)
	for {
		t.publish(ctx)
		select {
		case <-t.changed:
		case <-t.raft.LeaderCh():
		case <-ctx.Done():
			t.value.Set(Leadership{Term: t.raft.CurrentTerm(), Since: time.Now()})
			return
		}
	}
}

func (t *tracker) publish(ctx context.Context) {
	now := observe(t.raft)
	if t.stalled() && now.IsLeader {
		now.IsLeader, now.LeaderID, now.LeaderAddr = false, "", ""
	}
	was := t.value.Get()
	if was.same(now) {
		return
	}
	now.Since = time.Now()
	t.value.Set(now)
	switch {
	case now.IsLeader:
		t.silent.Clear() // these are from an earlier term
		t.cfg.Logger.Info("this server is the leader", logging.KeyTerm, now.Term)
		t.wg.Go(func() { t.claim(ctx, now.Term) })
	case was.IsLeader:
		t.cfg.Logger.Info("this server is no longer the leader", logging.KeyTerm, now.Term, logging.KeyLeader, now.LeaderID)
	case now.LeaderID != "" && now.LeaderID != was.LeaderID:
		t.cfg.Logger.Info("new leader", logging.KeyLeader, now.LeaderID, logging.KeyAddress, now.LeaderAddr, logging.KeyTerm, now.Term)
	}
}

// observe returns a consistent view of raft's state, whose parts change one after the other.
func observe(r *raft.Raft) Leadership {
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

// claim commits an entry of this server's own term, which also commits all entries before it, and
// then sets Leadership.Ready. It returns after that, or when the term has ended.
func (t *tracker) claim(ctx context.Context, term uint64) {
	for ctx.Err() == nil {
		if l := t.value.Get(); !l.IsLeader || l.Term != term {
			return
		}
		command := t.cfg.NoOp
		if t.cfg.Claim != nil {
			command = t.cfg.Claim()
		}
		f := t.raft.Apply(command, t.cfg.EnqueueTimeout)
		if err := await(ctx, f); err != nil {
			t.cfg.Logger.Debug("could not commit the first entry of the term", logging.KeyTerm, term, logging.KeyError, err)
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

// transfer implements [Node.TransferLeadership].
func (t *tracker) transfer(ctx context.Context, id string) error {
	if t.raft.State() != raft.Leader {
		return errNoLeader()
	}
	err := failure.Newf(failure.Invalid, "transfer leadership: no voter %q answers", id)
	for _, s := range t.raft.GetConfiguration().Configuration().Servers {
		_, silent := t.silent.Load(s.ID)
		if s.Suffrage != raft.Voter || string(s.ID) == t.cfg.ID || silent || id != "" && id != string(s.ID) {
			continue
		}
		err = awaitThen(ctx, t.ended, t.raft.LeadershipTransferToServer(s.ID, s.Address), func() {})
		if err == nil || t.raft.State() != raft.Leader {
			return nil
		}
		err = changeError("transfer leadership", err)
		t.cfg.Logger.Debug("the server did not take over leadership", logging.KeyServer, s.ID, logging.KeyError, err)
		if ctx.Err() != nil {
			break
		}
	}
	return err
}
