// Package consensus runs the Raft node of a server. It applies commands from the
// replicated log, returns the index for linearizable reads, publishes the leader, and
// verifies stored data before it uses them.
//
// The protocol is that of hashicorp/raft. Package fsm executes the commands, gossip finds
// the servers, and rpc connects them; this package uses them as StateMachine, Peers and
// raft.StreamLayer.
//
// Rules:
//
//   - A write is acknowledged after a majority has stored it on disk. If the outcome of a
//     write is unknown, it is never reported as a failure.
//   - A read relies on terms observed after it began, never on time.
//   - A server votes only if it has every entry that it has acknowledged.
//   - Data from disk are verified before they are used.
//   - Goroutines of raft never wait for those of this package.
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

// Node is the Raft node of one server. Create it with New and start it with Run, once.
// Any number of goroutines may call its methods at any time; before Run is ready and after
// it has ended, they fail as Unavailable.
type Node struct {
	cfg Config
	log *slog.Logger

	run        atomic.Pointer[running] // set while Run is ready
	leadership watchable.Value[Leadership]
	stopped    chan struct{}  // closed when Run stops
	wg         sync.WaitGroup // goroutines that Run waits for

	// trustLeadership is a fault for tests: the leader answers reads without asking
	// other servers.
	trustLeadership bool
	// wrapLogs lets tests wrap the log store.
	wrapLogs func(raft.LogStore) raft.LogStore
}

// running has the parts of a Node that exist only during Run: raft, its stores and its
// transport, and the parts listed in DESIGN.md.
type running struct {
	raft     *raft.Raft
	machine  *machine
	store    *storage
	watchdog *watchdog
	gate     *gate
	stream   *stream       // nil when Config.Transport was given
	log      *raftLogger   // for the messages of raft
	ended    chan struct{} // closed after raft has ended; some futures never resolve

	addresses *addresses
	elections *elections
	recovery  *recovery
	tracker   *tracker
	silence   *silence // nil without Config.Peers
	writes    *writes
	reads     *reads
	snapshots *snapshotter
	space     *space
}

// New checks c and returns a Node. Only Run opens files and starts goroutines.
func New(c Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	return &Node{cfg: c, log: c.Logger, stopped: make(chan struct{})}, nil
}

func (n *Node) started() (*running, error) {
	if r := n.run.Load(); r != nil {
		return r, nil
	}
	return nil, failure.New(failure.Unavailable, "raft is not running")
}

// Run verifies the stored data, restores the state machine, starts raft, and calls ready
// as soon as the Node's methods work. It blocks until ctx ends. Then it transfers leadership,
// if this server leads, and stops within the stop time-out. It fails if the stored data are
// damaged and the policy is Refuse, or if the disk fails so that acknowledged entries or votes
// could be lost.
func (n *Node) Run(ctx context.Context, ready func()) error {
	store, err := openStorage(&n.cfg, n.log)
	if err != nil {
		return fmt.Errorf("open raft state: %w", err)
	}
	r, err := n.start(store)
	if err != nil {
		return errors.Join(err, store.close())
	}
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	n.serve(inner, r)
	n.run.Store(r)
	if r.elections.alone() {
		r.gate.campaign(n.cfg.ID, ctx.Done())
	}
	ready()
	select {
	case <-ctx.Done():
		r.writes.closed.Store(true)
		n.transferBeforeStop(r)
	case err = <-r.watchdog.failure:
		r.writes.closed.Store(true)
	}
	close(n.stopped)
	var moved *abandoned
	if stopped := n.stop(r, cancel); stopped != nil || !errors.As(err, &moved) {
		return errors.Join(err, stopped)
	}
	return n.setAside(moved)
}

// start starts raft with store, and creates the parts of the Node.
func (n *Node) start(store *storage) (*running, error) {
	if n.wrapLogs != nil {
		store.logs = n.wrapLogs(store.logs)
	}
	r := &running{
		store: store, watchdog: newWatchdog(store, n.log),
		log: &raftLogger{Logger: logging.HCLog(n.log)}, ended: make(chan struct{}),
	}
	r.machine = &machine{StateMachine: n.cfg.Machine, note: store.noteApplied}
	r.elections = newElections(&n.cfg, store.probation, r.watchdog.fullness)
	r.watchdog.alone = r.elections.alone
	r.addresses = newAddresses(n.cfg.Address, r.elections.servers)
	stalled := func() bool { return r.watchdog.running() > n.cfg.StallLimit }
	r.gate = newGate(n.transport(r), r.elections, stalled, n.log)
	if n.cfg.Address != nil {
		r.gate.lives = r.addresses.known
	}
	r.recovery = &recovery{cfg: &n.cfg, store: store, machine: r.machine}
	if err := n.startRaft(r); err != nil {
		if r.stream != nil {
			r.stream.closeAll()
		}
		return nil, errors.Join(fmt.Errorf("start raft: %w", err), r.gate.Close())
	}
	r.recovery.ready = time.Now()
	r.snapshots = newSnapshotter(&n.cfg, r.raft, r.machine, store, r.ended)
	r.tracker = &tracker{
		cfg: &n.cfg, raft: r.raft, value: &n.leadership, stalled: stalled,
		ended: r.ended, wg: &n.wg, changed: make(chan struct{}, 1),
	}
	r.space = &space{
		cfg: &n.cfg, raft: r.raft, watchdog: r.watchdog, elections: r.elections, store: store,
		snapshots: r.snapshots, transfer: r.tracker.transfer, address: r.gate.LocalAddr(),
	}
	if n.cfg.Peers != nil {
		r.silence = &silence{
			cfg: &n.cfg, raft: r.raft, elections: r.elections, addresses: r.addresses, stalled: stalled,
			campaign: r.gate.campaign, wg: &n.wg,
		}
	}
	r.writes = &writes{cfg: &n.cfg, raft: r.raft, stalled: stalled, refuse: r.space.refuseWrite, ended: r.ended}
	r.reads = &reads{
		cfg: &n.cfg, raft: r.raft, leadership: &n.leadership, elections: r.elections, addresses: r.addresses,
		stopped: n.stopped, wg: &n.wg, trustLeadership: n.trustLeadership,
		local: newSharedQuery[uint64](), confirms: newSharedQuery[ReadIndexResponse](), silent: map[string]bool{},
	}
	return r, nil
}

// transport returns the transport for raft's messages.
func (n *Node) transport(r *running) Transport {
	if n.cfg.Transport != nil {
		return n.cfg.Transport
	}
	r.stream = newStream(n.cfg.Stream)
	return idTransport{at: r.addresses.dial, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: r.stream, MaxPool: 3, Timeout: 10 * time.Second, Logger: r.log,
	})}
}

// startRaft restores the state machine, and starts raft after the last restored entry.
func (n *Node) startRaft(r *running) error {
	snaps, err := r.recovery.restore()
	if err != nil {
		return err
	}
	var logs raft.LogStore = r.watchdog
	if r.store.disk != nil { // a log in memory may be shortened without a snapshot
		logs = &truncationGuard{LogStore: r.watchdog, snapshots: r.store.snaps, committed: r.committed, end: r.watchdog.end}
	}
	c := n.cfg.raft()
	c.Logger, c.NoSnapshotRestoreOnStart = r.log, r.recovery.restored != nil
	r.machine.end = r.watchdog.end
	if r.raft, err = raft.NewRaft(c, r.machine, logs, r.watchdog, snaps, r.gate); err != nil {
		return err
	}
	r.elections.raft.Store(r.raft)
	r.gate.raft.Store(r.raft)
	return nil
}

// committed returns the highest index that this server knows to be committed.
func (r *running) committed() uint64 {
	known := uint64(0)
	if r.recovery.restored != nil {
		known = r.recovery.restored.Index
	}
	if started := r.gate.raft.Load(); started != nil {
		known = max(known, started.CommitIndex())
	}
	return known
}

// serve starts the goroutines of the Node. stop waits for them.
func (n *Node) serve(ctx context.Context, r *running) {
	n.wg.Go(func() { r.gate.forward(ctx.Done()) })
	n.wg.Go(func() { r.tracker.run(ctx) })
	n.wg.Go(func() { r.reads.run(ctx) })
	n.wg.Go(func() { r.maintain(ctx) })
	n.wg.Go(func() { r.snapshots.run(ctx) })
	n.wg.Go(func() { r.recovery.catchUp(ctx, &n.leadership, r.reads.barrier) })
	n.wg.Go(func() { r.space.watch(ctx) })
	n.wg.Go(func() { r.space.shrinkLogs(ctx) })
	if r.silence != nil {
		n.wg.Go(func() { r.silence.run(ctx) })
	}
	if r.stream != nil {
		f := &failover{
			cfg: &n.cfg, raft: r.raft, elections: r.elections,
			dial: r.stream.Dial, addresses: r.addresses, campaign: r.gate.campaign,
		}
		n.wg.Go(func() { f.run(ctx, r.stream.ended) })
	}
}

// maintain does the regular work of each second, until ctx ends.
func (r *running) maintain(ctx context.Context) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		if r.watchdog.running() == 0 { // while the disk is busy, a flush would only wait
			r.store.syncMark()
		}
		r.elections.review(r.store.logs)
		r.tracker.reviewStall()
	}
}

// transferBeforeStop waits for the writes in progress, and transfers leadership to another server.
func (n *Node) transferBeforeStop(r *running) {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.StopTimeout/2)
	defer cancel()
	r.writes.drain(ctx, 5*time.Millisecond)
	if r.raft.State() != raft.Leader || r.elections.alone() {
		return
	}
	if err := n.TransferLeadership(ctx, ""); err != nil {
		n.log.Warn("leadership was not transferred before the stop", logging.KeyError, err)
	}
}

// stop stops raft and all goroutines. It fails after the stop time-out, because a goroutine
// may wait for a disk that does not respond.
func (n *Node) stop(r *running, cancel context.CancelFunc) error {
	n.run.Store(nil)
	cancel()
	down := r.raft.Shutdown()
	ended := make(chan error, 1)
	go func() {
		r.log.closed.Store(true)
		if r.stream != nil {
			r.stream.closeAll()
		}
		close(r.watchdog.stopped)
		err := down.Error()
		close(r.ended)
		n.wg.Wait()
		ended <- errors.Join(err, r.store.close())
	}()
	t := time.NewTimer(n.cfg.StopTimeout)
	defer t.Stop()
	select {
	case err := <-ended:
		return err
	case <-t.C:
		return fmt.Errorf("raft did not stop within %s", n.cfg.StopTimeout)
	}
}
