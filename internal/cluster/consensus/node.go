// Package consensus runs a server's Raft node. It applies commands from the replicated log, provides the read index for
// linearizable reads, publishes the leader, and verifies stored data before using it.
//
// The protocol is that of hashicorp/raft. Package fsm executes the commands, gossip discovers the servers, and rpc
// connects them; this package uses them as StateMachine, Peers and raft.StreamLayer.
//
// Invariants:
//
//   - A write is acknowledged after a majority has stored it on disk. A write whose outcome is
//     unknown is never reported as a failure.
//   - A read relies on terms observed after it began, never on clocks.
//   - A server votes only if it has every entry that it has acknowledged.
//   - Data from disk is verified before it is used.
//   - raft's goroutines never wait for those of this package.
//
// DESIGN.md explains why this is correct, and describes the file formats.
package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Node is one server's Raft node. Create it with New and start it with Run, once. Its methods are safe for concurrent
// use at any time; before Run is ready and after it has returned, they fail with Unavailable.
type Node struct {
	cfg Config
	log *slog.Logger

	run        atomic.Pointer[runState] // set while Run is ready
	leadership watchable.Value[Leadership]
	stopped    chan struct{}  // closed when Run stops
	wg         sync.WaitGroup // goroutines that Run waits for

	// trustLeadership is an injected fault for tests: the leader serves reads without confirming its leadership.
	trustLeadership bool
	// wrapLogs lets tests wrap the log store.
	wrapLogs func(raft.LogStore) raft.LogStore
}

// runState holds the components of a Node that exist only during Run: raft, its stores and its transport, and the
// components listed in DESIGN.md.
type runState struct {
	raft      *raft.Raft
	machine   *fsmWrapper
	store     *storage
	watchdog  *diskWatchdog
	transport *guardedTransport
	stream    *trackingStreamLayer // nil when Config.Transport was given
	log       *raftLogger          // raft's logger
	raftDone  chan struct{}        // closed after raft has shut down; some futures never resolve

	addresses     *addressResolver
	elections     *electionPolicy
	recovery      *stateRestorer
	tracker       *leaderTracker
	leaderMonitor *leaderMonitor // nil without Config.Peers
	writes        *proposer
	reads         *linearizableReader
	snapshots     *snapshotter
	space         *spaceMonitor
}

// New checks c and returns a Node. Only Run opens files and starts goroutines.
func New(c Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	return &Node{cfg: c, log: c.Logger, stopped: make(chan struct{})}, nil
}

func (n *Node) currentRunState() (*runState, error) {
	if r := n.run.Load(); r != nil {
		return r, nil
	}
	return nil, failure.New(failure.Unavailable, "raft is not running")
}

// Run verifies the stored data, restores the state machine, starts raft, and calls ready as soon as the Node's methods
// work. It blocks until ctx is done. Then it transfers leadership, if this server is the leader, and stops within the
// stop timeout. It fails if the stored data is corrupt and the policy is FailStart, or if a disk failure could lose
// acknowledged entries or votes.
func (n *Node) Run(ctx context.Context, ready func()) error {
	store, err := openOrQuarantineStorage(&n.cfg, n.log)
	if err != nil {
		return fmt.Errorf("open raft state: %w", err)
	}
	r, err := n.startComponents(store)
	if err != nil {
		return errors.Join(err, store.close())
	}
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	n.startGoroutines(inner, r)
	n.run.Store(r)
	if r.elections.isOnlyVoter() {
		r.transport.startElection(n.cfg.ID, ctx.Done())
	}
	ready()
	select {
	case <-ctx.Done():
		r.writes.closed.Store(true)
		n.drainAndTransferLeadership(r)
	case err = <-r.watchdog.failure:
		r.writes.closed.Store(true)
	}
	close(n.stopped)
	var abandonErr *abandonError
	if stopped := n.stop(r, cancel); stopped != nil || !errors.As(err, &abandonErr) {
		return errors.Join(err, stopped)
	}
	return n.archiveLogDir(abandonErr)
}

// startComponents starts raft with store, and creates the Node's components.
func (n *Node) startComponents(store *storage) (*runState, error) {
	if n.wrapLogs != nil {
		store.logs = n.wrapLogs(store.logs)
	}
	r := &runState{
		store: store, watchdog: newDiskWatchdog(store, n.log),
		log: &raftLogger{Logger: logging.NewHCLogger(n.log)}, raftDone: make(chan struct{}),
	}
	r.machine = &fsmWrapper{StateMachine: n.cfg.Machine, recordApplied: store.persistAppliedIndex}
	r.elections = newElectionPolicy(&n.cfg, store.probation, r.watchdog.detectDiskFull)
	r.watchdog.isOnlyVoter = r.elections.isOnlyVoter
	r.addresses = newAddressResolver(n.cfg.Address, r.elections.latestRaftServers)
	stalled := func() bool { return r.watchdog.currentAppendDuration() > n.cfg.StallLimit }
	r.transport = newGuardedTransport(n.newRaftTransport(r), r.elections, stalled, n.log)
	if n.cfg.Address != nil {
		r.transport.knownAddress = r.addresses.expectedSenderAddress
	}
	r.recovery = &stateRestorer{cfg: &n.cfg, store: store, machine: r.machine}
	if err := n.startRaft(r); err != nil {
		if r.stream != nil {
			r.stream.closeAll()
		}
		return nil, errors.Join(fmt.Errorf("start raft: %w", err), r.transport.Close())
	}
	r.recovery.ready = time.Now()
	r.snapshots = newSnapshotter(&n.cfg, r.raft, r.machine, store, r.raftDone)
	r.tracker = &leaderTracker{
		cfg: &n.cfg, raft: r.raft, value: &n.leadership, stalled: stalled,
		raftDone: r.raftDone, wg: &n.wg, changed: make(chan struct{}, 1),
	}
	r.space = &spaceMonitor{
		cfg: &n.cfg, raft: r.raft, watchdog: r.watchdog, elections: r.elections, store: store,
		snapshots: r.snapshots, transfer: r.tracker.transferLeadership, address: r.transport.LocalAddr(),
	}
	if n.cfg.Peers != nil {
		r.leaderMonitor = &leaderMonitor{
			cfg: &n.cfg, raft: r.raft, elections: r.elections, addresses: r.addresses, stalled: stalled,
			startElection: r.transport.startElection, wg: &n.wg,
		}
	}
	r.writes = &proposer{cfg: &n.cfg, raft: r.raft, stalled: stalled, checkSpace: r.space.checkWritable, raftDone: r.raftDone}
	r.reads = &linearizableReader{
		cfg: &n.cfg, raft: r.raft, leadership: &n.leadership, elections: r.elections, addresses: r.addresses,
		stopped: n.stopped, wg: &n.wg, trustLeadership: n.trustLeadership,
		local: newSharedQuery[uint64](), confirms: newSharedQuery[ReadIndexResponse](), unresponsive: map[string]bool{},
	}
	return r, nil
}

func (n *Node) newRaftTransport(r *runState) Transport {
	if n.cfg.Transport != nil {
		return n.cfg.Transport
	}
	r.stream = newTrackingStreamLayer(n.cfg.Stream)
	return idTransport{dialAddress: r.addresses.idQualifiedAddress, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: r.stream, MaxPool: 3, Timeout: 10 * time.Second, Logger: r.log,
	})}
}

// startRaft restores the state machine, and starts raft after the last restored entry.
func (n *Node) startRaft(r *runState) error {
	snaps, err := r.recovery.restoreSnapshotAndReplay()
	if err != nil {
		return err
	}
	var logs raft.LogStore = r.watchdog
	if r.store.disk != nil { // an in-memory log may be compacted without a snapshot
		logs = &truncationGuard{LogStore: r.watchdog, snapshots: r.store.snaps, committed: r.committedIndex, stopNode: r.watchdog.stopNodeAndWait}
	}
	c := n.cfg.raftConfig()
	c.Logger, c.NoSnapshotRestoreOnStart = r.log, r.recovery.restored != nil
	r.machine.stopNode = r.watchdog.stopNodeAndWait
	if r.raft, err = raft.NewRaft(c, r.machine, logs, r.watchdog, snaps, r.transport); err != nil {
		return err
	}
	r.elections.raft.Store(r.raft)
	r.transport.raft.Store(r.raft)
	return nil
}

// committedIndex returns the highest index that this server knows to be committed.
func (r *runState) committedIndex() uint64 {
	known := uint64(0)
	if r.recovery.restored != nil {
		known = r.recovery.restored.Index
	}
	if started := r.transport.raft.Load(); started != nil {
		known = max(known, started.CommitIndex())
	}
	return known
}

// startGoroutines starts the Node's background goroutines. stop waits for them.
func (n *Node) startGoroutines(ctx context.Context, r *runState) {
	n.wg.Go(func() { r.transport.filterAndForwardRPCs(ctx.Done()) })
	n.wg.Go(func() { r.tracker.run(ctx) })
	n.wg.Go(func() { r.reads.run(ctx) })
	n.wg.Go(func() { r.runPeriodicTasks(ctx) })
	n.wg.Go(func() { r.snapshots.run(ctx) })
	n.wg.Go(func() { r.recovery.markCompleteAfterCatchUp(ctx, &n.leadership, r.reads.readBarrier) })
	n.wg.Go(func() { r.space.run(ctx) })
	n.wg.Go(func() { r.space.runLowSpaceCompaction(ctx) })
	if r.leaderMonitor != nil {
		n.wg.Go(func() { r.leaderMonitor.run(ctx) })
	}
	if r.stream != nil {
		f := &crashDetector{
			cfg: &n.cfg, raft: r.raft, elections: r.elections,
			dial: r.stream.Dial, addresses: r.addresses, startElection: r.transport.startElection,
		}
		n.wg.Go(func() { f.run(ctx, r.stream.connClosed) })
	}
}

// runPeriodicTasks does the once-per-second housekeeping until ctx is done.
func (r *runState) runPeriodicTasks(ctx context.Context) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		if r.watchdog.currentAppendDuration() == 0 { // while the disk is busy, an fsync would only wait
			r.store.syncHighWaterMark()
		}
		r.elections.endProbationIfCaughtUp(r.store.logs)
		r.tracker.republishIfStallChanged()
	}
}

// drainAndTransferLeadership waits for the writes in progress, and transfers leadership to another server.
func (n *Node) drainAndTransferLeadership(r *runState) {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.StopTimeout/2)
	defer cancel()
	r.writes.waitUntilDrained(ctx, 5*time.Millisecond)
	if r.raft.State() != raft.Leader || r.elections.isOnlyVoter() {
		return
	}
	if err := n.TransferLeadership(ctx, ""); err != nil {
		n.log.Warn("failed to transfer leadership before shutdown", logging.KeyError, err)
	}
}

// stop stops raft and all goroutines. It fails after the stop timeout, because a goroutine may be blocked on a stalled
// disk.
func (n *Node) stop(r *runState, cancel context.CancelFunc) error {
	n.run.Store(nil)
	cancel()
	down := r.raft.Shutdown()
	done := make(chan error, 1)
	go func() {
		r.log.closed.Store(true)
		if r.stream != nil {
			r.stream.closeAll()
		}
		close(r.watchdog.stopped)
		err := down.Error()
		close(r.raftDone)
		n.wg.Wait()
		done <- errors.Join(err, r.store.close())
	}()
	t := time.NewTimer(n.cfg.StopTimeout)
	defer t.Stop()
	select {
	case err := <-done:
		return err
	case <-t.C:
		return fmt.Errorf("raft did not stop within %s", n.cfg.StopTimeout)
	}
}
