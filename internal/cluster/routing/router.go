package routing

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// The time between two shuffles is random: rebalanceMin plus up to rebalanceSpread.
	rebalanceMin    = 2 * time.Minute
	rebalanceSpread = time.Minute
	// shufflesPerSecond limits how many agents of a large cluster reconnect to a server per second.
	shufflesPerSecond = 64
)

// Source reports members; gossip.Pool implements it.
type Source interface {
	// Members returns all known members.
	Members() []gossip.Member
	// Changes counts the changes of members.
	Changes() *watchable.Value[uint64]
}

// Config configures a [Router].
type Config struct {
	// Datacenter is this agent's datacenter, which an empty name refers to.
	Datacenter string
	// SelfID is this agent's node ID if it is a server; Pick never returns it.
	SelfID string
	// Sources are the pools that report servers. Servers of this datacenter come only from the first
	// one, those of another datacenter only from the first source that knows one of them.
	Sources []Source
	// Distance returns the round-trip time to a server of another datacenter, or false if it is unknown. Nil
	// means that all are unknown. It must not block.
	Distance func(gossip.Server) (time.Duration, bool)
	// Probe reports whether a server of s.Datacenter responds at s.Addr; it must time out. Servers of other datacenters
	// that respond are preferred, and stay listed whatever gossip reports. If nil, gossip is trusted.
	Probe func(ctx context.Context, s gossip.Server) bool
	// Logger receives changes of the server list; nil discards them.
	Logger *slog.Logger
}

// Router picks servers. Create it with [New] and update it with [Router.Run]. Its methods are safe for
// concurrent use.
type Router struct {
	cfg     Config
	log     *slog.Logger
	changes watchable.Value[uint64]
	prober  remoteProber

	// table is read without a lock and replaced as a whole, never changed.
	table atomic.Pointer[serverTable]
	mu    sync.Mutex // held while a new table is built from the old one
}

// serverTable contains the known servers. It is immutable.
type serverTable struct {
	byDC       map[string][]gossip.Server // in order of preference
	members    int                        // of all sources; determines the time between shuffles
	responding map[endpoint]bool          // in other datacenters
}

// New returns a router without servers.
func New(cfg Config) *Router {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Router{cfg: cfg, log: cfg.Logger}
	r.prober = remoteProber{probe: cfg.Probe, known: map[endpoint]*remoteServer{}, results: make(chan probeResult)}
	r.table.Store(&serverTable{})
	return r
}

// Run reads the sources, calls ready, and updates the router from them until ctx is canceled. It returns nil.
func (r *Router) Run(ctx context.Context, ready func()) error {
	changed := make(chan struct{}, 1)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer r.prober.probes.Wait()
	for _, s := range r.cfg.Sources {
		_, next := s.Changes().Watch() // before the first read, to miss no change
		watchers.Go(func() { forwardSourceChanges(ctx, s, next, changed) })
	}
	r.refreshTable()
	ready()
	rebalance := time.NewTimer(r.nextRebalanceDelay())
	defer rebalance.Stop()
	measure := time.NewTicker(resortInterval)
	defer measure.Stop()
	for {
		select {
		case <-changed:
			r.refreshTable()
		case <-r.prober.startDueProbes(ctx):
		case result := <-r.prober.results:
			if r.prober.recordProbe(result) {
				r.refreshTable()
			}
		case <-rebalance.C:
			r.shuffleServers()
			rebalance.Reset(r.nextRebalanceDelay())
		case <-measure.C:
			r.updateTable(r.sortRemoteServersByDistance)
		case <-ctx.Done():
			return nil
		}
	}
}

// forwardSourceChanges sends to changed when the source changes.
func forwardSourceChanges(ctx context.Context, s Source, next <-chan struct{}, changed chan<- struct{}) {
	for {
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
		_, next = s.Changes().Watch()
		select {
		case changed <- struct{}{}:
		default: // a change is pending already
		}
	}
}

// Pick returns a server of the datacenter (empty is this agent's). It never blocks. It fails with
// NoPath if the datacenter is unknown, and with NoServer if this agent's has no other server; the texts are
// those of the HTTP API. To wait for a server, watch [Router.Changes] from before the pick.
func (r *Router) Pick(datacenter string) (gossip.Server, error) {
	dc := r.datacenterOrLocal(datacenter)
	servers := r.table.Load().byDC[dc]
	for _, s := range servers {
		if self := dc == r.cfg.Datacenter && s.ID != "" && s.ID == r.cfg.SelfID; !self {
			return s, nil
		}
	}
	if len(servers) == 0 && dc != r.cfg.Datacenter {
		return gossip.Server{}, failure.New(failure.NoPath, failure.TextNoPath)
	}
	return gossip.Server{}, failure.New(failure.NoServer, failure.TextNoServers)
}

func (r *Router) datacenterOrLocal(dc string) string {
	if dc == "" {
		return r.cfg.Datacenter
	}
	return dc
}

// NotifyFailed reports that the server at an RPC address did not respond. It becomes the last choice.
func (r *Router) NotifyFailed(addr string) {
	r.updateTable(func(t *serverTable) bool {
		serversByDC := false
		for dc, servers := range t.byDC {
			i := slices.IndexFunc(servers, func(s gossip.Server) bool { return s.Addr == addr })
			if i < 0 || len(servers) == 1 {
				continue
			}
			serversByDC = true
			failed := servers[i]
			servers = append(slices.Delete(slices.Clone(servers), i, i+1), failed)
			t.byDC[dc] = sortAliveFirst(servers)
		}
		return serversByDC
	})
}

// Changes counts the changes of the results of Pick.
func (r *Router) Changes() *watchable.Value[uint64] { return &r.changes }

// Servers returns the servers of a datacenter (empty is this agent's) in order of preference, including this
// agent and failed servers. The slice is shared: callers must not change it.
func (r *Router) Servers(datacenter string) []gossip.Server {
	return r.table.Load().byDC[r.datacenterOrLocal(datacenter)]
}

// Datacenters returns the datacenters with a known server: this agent's first, the others sorted by name.
func (r *Router) Datacenters() []string {
	t := r.table.Load()
	dcs := make([]string, 0, len(t.byDC))
	for dc := range t.byDC {
		dcs = append(dcs, dc)
	}
	slices.SortFunc(dcs, func(a, b string) int {
		switch r.cfg.Datacenter {
		case a:
			return -1
		case b:
			return 1
		}
		return strings.Compare(a, b)
	})
	return dcs
}

// updateTable calls change with a copy of the table and stores the copy if change returns true. The slices in the
// copy are those of the old table, so change must replace them instead of modifying them.
func (r *Router) updateTable(change func(*serverTable) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.table.Load().clone()
	if change(next) {
		next.sortRespondingFirst()
		r.table.Store(next)
		r.changes.Update(func(n uint64) uint64 { return n + 1 })
	}
}

func (t *serverTable) clone() *serverTable {
	c := &serverTable{
		byDC:       make(map[string][]gossip.Server, len(t.byDC)),
		members:    t.members,
		responding: t.responding,
	}
	maps.Copy(c.byDC, t.byDC)
	return c
}

// nextRebalanceDelay returns the time until the next shuffle.
func (r *Router) nextRebalanceDelay() time.Duration {
	t := r.table.Load()
	return rebalanceInterval(t.members, len(t.byDC[r.cfg.Datacenter]))
}

func rebalanceInterval(memberCount, serverCount int) time.Duration {
	base := rebalanceMin + rand.N(rebalanceSpread)
	scaled := time.Duration(memberCount) * time.Second / time.Duration(shufflesPerSecond*max(serverCount, 1))
	return max(base, scaled)
}

// shuffleServers shuffles the servers, so that restarted servers receive requests again.
func (r *Router) shuffleServers() {
	r.updateTable(func(t *serverTable) bool {
		for dc, servers := range t.byDC {
			t.byDC[dc] = shuffledAliveFirst(servers)
		}
		r.sortRemoteServersByDistance(t)
		return true
	})
	r.log.Debug("shuffled server list")
}

func shuffledAliveFirst(servers []gossip.Server) []gossip.Server {
	servers = slices.Clone(servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return sortAliveFirst(servers)
}

// sortAliveFirst sorts the servers in place: those that gossip reports as failed come last.
func sortAliveFirst(servers []gossip.Server) []gossip.Server {
	slices.SortStableFunc(servers, func(a, b gossip.Server) int {
		return failedLastRank(a) - failedLastRank(b)
	})
	return servers
}

func failedLastRank(s gossip.Server) int {
	if s.Status == gossip.StatusFailed {
		return 1
	}
	return 0
}
