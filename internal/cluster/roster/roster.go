package roster

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// probeTimeout is the time in which a server must respond. With less, forged gossip is trusted about a server that
	// is only busy; with more, a server that has lost its network is reported later.
	probeTimeout = 3 * time.Second
	// serverInterval and clientInterval are the times between two probes of a server while gossip reports no change.
	// They bound how long forged gossip can hide a change. intervalPerMember extends the interval of client agents, so
	// that a server gets at most 100 probes per second.
	serverInterval    = 2 * time.Second
	clientInterval    = 10 * time.Second
	intervalPerMember = 10 * time.Millisecond
	// probesPerInterval limits the probes that changes in gossip can cause.
	probesPerInterval = 20
	// minRetryDelay is the minimum delay before a failed probe is retried. The delay grows to the interval of client
	// agents.
	minRetryDelay = 100 * time.Millisecond
	// maxUnconfirmedProbes limits the concurrent probes of addresses that only gossip knows, which can be any number.
	maxUnconfirmedProbes = 64
	// disputeTimeout is how long gossip is still ignored about a server that has stopped responding, if gossip was
	// wrong about it until then. With less, a forgery that was placed in advance removes a server that restarts; with
	// more, a server that dies right after a restart is removed later.
	disputeTimeout = 30 * time.Second
	// rejoinWindow is how long a server still probes another one that has stopped without leaving, also after its
	// removal from Raft. With less, forged gossip keeps out a server that reboots; with more, retired addresses are
	// probed for longer.
	rejoinWindow = 15 * time.Minute
	// warnAfter is how long an address may fail before that is logged as a warning: a starting server needs a moment.
	warnAfter = 10 * time.Second
)

// Gossip is the pool that proposes servers; gossip.Pool implements it.
type Gossip interface {
	Members() []gossip.Member
	Servers() []gossip.Server
	LocalMember() gossip.Member
	Size() int
	Changes() *watchable.Value[uint64]
}

// Config configures a [Roster]. Identity and Peers are nil on a client agent; the other fields are required.
type Config struct {
	Datacenter string
	Gossip     Gossip
	// Pool holds the agent's connections to servers.
	Pool *rpc.Pool
	// Identity is this server's identity.
	Identity rpc.Identity
	// Peers returns this server's Raft configuration. It must not block.
	Peers func() []Peer
	// Legacy confirms the server at addr with a method that older versions have.
	Legacy func(ctx context.Context, pool *rpc.Pool, addr string) (LegacyProof, error)
	Logger *slog.Logger
}

// Roster lists servers. Create it with [New] and keep it current with [Roster.Run]. All methods are safe for concurrent
// use, and none waits for the network.
type Roster struct {
	cfg     Config
	changes watchable.Value[uint64]
	current atomic.Pointer[snapshot]
	wake    chan struct{} // size 1; makes Run read the Raft configuration again
	// describe is requestDescription; tests replace it.
	describe func(ctx context.Context, addr string, old confirmation) (*description, error)

	// These fields belong to Run.
	targets map[string]*target // by RPC address
	peers   []Peer
}

// confirmation is the result of the probes of an address.
type confirmation struct {
	// member and server are the last description that was accepted, or zero.
	member gossip.Member
	server gossip.Server
	// responds is whether the last probe succeeded. since is when that last changed, and zero before the first result.
	responds bool
	since    time.Time
	// disputed is whether gossip did not report the server as alive when it last did so itself; see disputeTimeout.
	disputed bool
}

// target is an address at which there may be a server.
type target struct {
	confirmation
	peers     []Peer          // from the last description
	hints     []gossip.Server // the servers that gossip reports at the address
	inRaft    bool
	awaited   bool // its server has stopped without leaving; see rejoinWindow
	stale     bool // the hints have changed since the last probe began
	probing   bool
	lastProbe time.Time // start time
	nextProbe time.Time // unless the hints change
	warned    bool
}

type probeResult struct {
	addr string
	desc *description
	err  error
}

// New returns a roster that has confirmed no server yet.
func New(cfg Config) *Roster {
	r := &Roster{cfg: cfg, wake: make(chan struct{}, 1), targets: map[string]*target{}}
	r.describe = r.requestDescription
	r.current.Store(&snapshot{})
	return r
}

// Changes counts the changes of the gossip pool and of the confirmed servers. Read it before the lists.
func (r *Roster) Changes() *watchable.Value[uint64] { return &r.changes }

// Run probes servers until ctx is canceled, and returns nil.
func (r *Roster) Run(ctx context.Context, ready func()) error {
	var probes sync.WaitGroup
	defer probes.Wait()
	results := make(chan probeResult)
	start := func(addr string, old confirmation) {
		probes.Go(func() {
			callCtx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			d, err := r.describe(callCtx, addr, old)
			select {
			case results <- probeResult{addr, d, err}:
			case <-ctx.Done():
			}
		})
	}
	_, gossipChanged := r.cfg.Gossip.Changes().Watch()
	gossipServers := r.cfg.Gossip.Servers()
	ready()
	for changed := true; ; {
		changed = r.refreshRaftPeers() || changed
		r.syncProbeTargets(gossipServers)
		if changed {
			r.publishSnapshot(gossipServers)
		}
		changed = false
		select {
		case <-time.After(r.startDueProbes(start)):
		case <-r.wake:
		case result := <-results:
			changed = r.recordProbe(result)
		case <-gossipChanged:
			_, gossipChanged = r.cfg.Gossip.Changes().Watch()
			gossipServers, changed = r.cfg.Gossip.Servers(), true
		case <-ctx.Done():
			return nil
		}
	}
}

// refreshRaftPeers reads the Raft configuration and reports whether it has changed. A client agent takes it from the
// servers that respond, and keeps the last one while none does.
func (r *Roster) refreshRaftPeers() bool {
	var peers []Peer
	if r.cfg.Peers != nil {
		peers = r.cfg.Peers()
	} else {
		for _, addr := range slices.Sorted(maps.Keys(r.targets)) {
			if t := r.targets[addr]; t.responds {
				peers = append(peers, t.peers...)
			}
		}
	}
	if len(peers) == 0 || slices.Equal(peers, r.peers) {
		return false
	}
	r.peers = peers
	return true
}

// syncProbeTargets adds the addresses in gossip and Raft, and deletes others at which no server responds.
func (r *Roster) syncProbeTargets(gossipServers []gossip.Server) {
	self, _ := gossip.ServerFromMember(r.cfg.Gossip.LocalMember())
	byAddr, inRaft := map[string][]gossip.Server{}, map[string]bool{}
	for _, h := range gossipServers {
		byAddr[h.Addr] = append(byAddr[h.Addr], h)
	}
	for _, p := range r.peers {
		if p.ID != self.RaftID {
			inRaft[p.Addr] = true
		}
	}
	for _, addr := range slices.AppendSeq(slices.Collect(maps.Keys(byAddr)), maps.Keys(inRaft)) {
		if r.targets[addr] == nil && addr != self.Addr {
			r.targets[addr] = &target{}
		}
	}
	for addr, t := range r.targets {
		t.stale = t.stale || !slices.Equal(t.hints, byAddr[addr])
		t.hints, t.inRaft = byAddr[addr], inRaft[addr]
		if len(t.hints) == 0 && !t.hasNonGossipEvidence() && !t.probing {
			delete(r.targets, addr)
		}
	}
}

// hasNonGossipEvidence reports whether more than gossip indicates that there is a server at the address.
func (t *target) hasNonGossipEvidence() bool {
	return t.responds || t.disputed || t.inRaft || t.awaited
}

// shouldProbe reports whether a hint is a reason to probe and accept a server. A client agent that has not reached any
// server yet also tries those that have failed or left, because that may be forged and it has no other source.
func (r *Roster) shouldProbe(h gossip.Server) bool {
	return isAliveOrLeaving(h.Status) || r.cfg.Peers == nil && len(r.peers) == 0
}

func (r *Roster) probeInterval() time.Duration {
	if r.cfg.Peers != nil {
		return serverInterval
	}
	return max(clientInterval, time.Duration(r.cfg.Gossip.Size())*intervalPerMember)
}

// startDueProbes starts the probes that are due, and returns the time until the next one is.
func (r *Roster) startDueProbes(start func(addr string, old confirmation)) time.Duration {
	interval := r.probeInterval()
	wait, unconfirmed := interval, 0
	var due []string
	for addr, t := range r.targets {
		left := time.Until(t.nextProbe)
		if t.stale {
			left = min(left, time.Until(t.lastProbe.Add(interval/probesPerInterval)))
		}
		switch {
		case t.probing && !t.hasNonGossipEvidence():
			unconfirmed++
		case t.probing || !t.hasNonGossipEvidence() && !slices.ContainsFunc(t.hints, r.shouldProbe):
		case left > 0:
			wait = min(wait, left)
		default:
			due = append(due, addr)
		}
	}
	// Each address gets its turn, even if there are too many.
	slices.SortFunc(due, func(a, b string) int { return r.targets[a].lastProbe.Compare(r.targets[b].lastProbe) })
	for _, addr := range due {
		t := r.targets[addr]
		if !t.hasNonGossipEvidence() {
			if unconfirmed++; unconfirmed > maxUnconfirmedProbes {
				continue
			}
		}
		t.probing, t.stale, t.lastProbe = true, false, time.Now()
		start(addr, t.confirmation)
	}
	return wait
}

// recordProbe stores the result of a probe, and reports whether it changes the roster.
func (r *Roster) recordProbe(result probeResult) (changed bool) {
	t, now, err := r.targets[result.addr], time.Now(), result.err
	t.probing = false
	var server gossip.Server
	if err == nil {
		server, err = r.validateDescribedServer(result.addr, t, result.desc)
	}
	if t.since.IsZero() || t.responds != (err == nil) {
		t.responds, t.since, t.warned, changed = err == nil, now, false, true
	}
	if err == nil {
		changed = changed || server != t.server
		t.member, t.server, t.peers = result.desc.toMember(), server, result.desc.Peers
		hint, ok := findGossipEntry(server, t.hints)
		t.disputed = server.Status == gossip.StatusAlive && (!ok || !isAliveOrLeaving(hint.Status))
		t.nextProbe = now.Add(r.probeInterval())
		return changed
	}
	failing := now.Sub(t.since)
	t.awaited = r.cfg.Peers != nil && t.server.Status == gossip.StatusAlive && failing < rejoinWindow
	if t.disputed && failing >= disputeTimeout {
		t.disputed, changed = false, true
	}
	t.nextProbe = now.Add(min(max(minRetryDelay, failing/4), max(clientInterval, r.probeInterval())))
	if r.cfg.Peers == nil { // all other client agents retry too
		t.nextProbe = t.nextProbe.Add(rpc.RedialDelay(r.cfg.Gossip.Size()))
	}
	alive := slices.ContainsFunc(t.hints, func(h gossip.Server) bool { return isAliveOrLeaving(h.Status) })
	if alive && failing >= warnAfter && !t.warned {
		t.warned = true
		r.cfg.Logger.Warn("discovered a server through gossip but failed to verify it on its RPC port; check the "+
			"network and TLS settings",
			logging.KeyAddress, result.addr, logging.KeyError, err)
	}
	return changed
}

// publishSnapshot replaces the snapshot that readers see.
func (r *Roster) publishSnapshot(gossipServers []gossip.Server) {
	next := &snapshot{peers: r.peers, probed: map[string]bool{}, addresses: map[string]string{}}
	for addr, t := range r.targets {
		next.probed[addr] = !t.since.IsZero()
		if t.server.Addr != "" {
			next.confirmed = append(next.confirmed, t.confirmation)
		}
	}
	next.sortConfirmedByPrecedence(gossipServers)
	for _, s := range next.mergeWithGossip(r.cfg.Gossip.LocalMember(), gossipServers) {
		if s.level >= levelUnresponsive && s.Status == gossip.StatusAlive {
			next.addresses[s.RaftID] = s.Addr
		}
	}
	r.current.Store(next)
	r.changes.Update(func(n uint64) uint64 { return n + 1 })
}
