package server

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/server/fsm"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// hashIntervalFactor limits the cost of comparisons: the interval between two is at least this many times the time
	// that hashing the state takes.
	hashIntervalFactor = 1000
	// hashTimeout is how long a server waits for the hashes of the others.
	hashTimeout = time.Minute
)

// stateHash is the hash of this server's state at a mark.
type stateHash struct {
	index uint64
	sum   []byte
	took  time.Duration
}

// divergenceChecker detects a server whose state has diverged from that of the others. All servers apply the same log,
// so they must hold the same rows. The leader periodically writes a mark to the log; every server hashes its state at
// the mark and requests the hashes of the others. A server that differs from a majority with equal hashes sets its log
// aside, starts as a new server and receives all data again.
type divergenceChecker struct {
	id       string        // this server's Raft ID
	interval time.Duration // between two marks; 0 disables them
	log      *slog.Logger
	db       *store.DB
	fsm      *fsm.Machine
	node     *consensus.Node
	servers  func() []gossip.Server
	pool     *rpc.Pool
	hash     watchable.Value[stateHash]
}

// writeHashMarksPeriodically is the leader task that periodically writes a mark to the log.
func (c *divergenceChecker) writeHashMarksPeriodically(ctx context.Context) error {
	if c.interval == 0 {
		return nil
	}
	for backoff.Sleep(ctx, max(c.interval, hashIntervalFactor*c.hash.Get().took)) {
		if _, _, err := c.node.Apply(ctx, fsm.MarkEntry()); err != nil {
			return err
		}
	}
	return nil
}

// run hashes the state at each mark and compares it with the other servers, until ctx is canceled.
func (c *divergenceChecker) run(ctx context.Context, ready func()) error {
	ready()
	for {
		marked, changed := c.fsm.Marked().Watch()
		if marked.Tx != nil {
			start := time.Now()
			sum := sha256.New()
			if err := c.db.Persist(marked.Tx, sum); err != nil {
				c.log.Error("failed to hash the state", "index", marked.Index, "error", err)
			} else {
				c.hash.Set(stateHash{index: marked.Index, sum: sum.Sum(nil), took: time.Since(start)})
				c.compareAndResetIfDiverged(ctx)
			}
			c.fsm.ReleaseMark(marked.Index)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// handleHashRequest returns this server's hash at a mark to another server. It waits until the state is hashed.
func (c *divergenceChecker) handleHashRequest(ctx context.Context, req *hashRequest) (*hashResponse, error) {
	for {
		local, changed := c.hash.Watch()
		switch {
		case local.index == req.Index:
			return &hashResponse{Sum: local.sum}, nil
		case local.index > req.Index:
			return &hashResponse{}, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// compareAndResetIfDiverged requests the other servers' hashes at the mark of this server's newest hash. It ignores
// servers of other versions, because they may encode the same rows differently.
func (c *divergenceChecker) compareAndResetIfDiverged(ctx context.Context) {
	local := c.hash.Get()
	peers, _, err := c.node.Configuration()
	if err != nil || len(peers) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, hashTimeout)
	defer cancel()
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		others = map[string][]string{} // IDs of the servers by their hash, if it differs from this server's
		build  = gossip.Server{}
	)
	known := map[string]gossip.Server{}
	for _, g := range c.servers() {
		known[g.RaftID] = g
		if g.RaftID == c.id {
			build = g
		}
	}
	for _, p := range peers {
		if other, ok := known[p.ID]; !ok || p.ID == c.id || other.Build != build.Build {
			continue
		}
		wg.Go(func() {
			resp, err := rpc.Call(ctx, c.pool, p.Address, methodHash, &hashRequest{Index: local.index})
			if err != nil || len(resp.Sum) == 0 || bytes.Equal(resp.Sum, local.sum) {
				return
			}
			c.log.Error("another server's state differs from this server's", "server", known[p.ID].Name, "index", local.index)
			mu.Lock()
			defer mu.Unlock()
			others[string(resp.Sum)] = append(others[string(resp.Sum)], p.ID)
		})
	}
	wg.Wait()
	for _, ids := range others {
		if !isMajorityOfVoters(ids, peers) {
			continue
		}
		c.log.Error("rejoining as a new server and replicating all data because this server's state differs from the majority", "index", local.index)
		if err := c.node.Abandon(ctx, "differs", func() error { return nil }); err != nil && !errors.Is(err, context.Canceled) {
			c.log.Error("failed to discard the diverged state", "error", err)
		}
		return
	}
}

// isMajorityOfVoters reports whether the servers with the given IDs include a majority of the voters. Non-voters do not
// count: read replicas that outnumber the voters must not make them discard their data.
func isMajorityOfVoters(ids []string, peers []consensus.Server) bool {
	lead := 0
	for _, p := range peers {
		switch {
		case !p.Voter:
		case slices.Contains(ids, p.ID):
			lead++
		default:
			lead--
		}
	}
	return lead > 0
}
