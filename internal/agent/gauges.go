package agent

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// gaugeInterval is the update interval of gauges that are not set by events.
const gaugeInterval = 10 * time.Second

// runGaugeUpdater periodically updates the agent's gauges and, on a server, those of its state.
func (a *Agent) runGaugeUpdater(ctx context.Context, ready func()) error {
	ready()
	dc := metrics.Label{Name: "datacenter", Value: a.rt.Load().Datacenter}
	leaf := a.metrics.Gauge("mesh.leaf.expiry")
	servers, clients := a.metrics.Gauge("members.servers", dc), a.metrics.Gauge("members.clients", dc)
	expiry := a.metrics.Gauge("agent.tls.cert.expiry")
	streams := a.metrics.Gauge("xds.server.streams")
	tick := time.NewTicker(gaugeInterval)
	defer tick.Stop()
	for {
		if end, ok := a.tls.EarliestExpiry(); ok {
			expiry.Set(time.Until(end).Seconds())
		}
		n := map[bool]float64{}
		for _, m := range a.lan.Members() {
			if m.Status == gossip.StatusAlive {
				_, isServer := gossip.ServerFromMember(m)
				n[isServer]++
			}
		}
		servers.Set(n[true])
		clients.Set(n[false])
		leaf.Set(math.NaN())
		if n, remaining := a.leafCerts.LeafStats(); n > 0 {
			leaf.Set(remaining.Seconds())
		}
		streams.Set(float64(a.xdsStreams.Load()))
		rt := a.rt.Load()
		a.metrics.Gauge("agent.tls.auto_encrypt").Set(boolToFloat(rt.AutoEncrypt.TLS))
		updateDiskGauges(a.metrics, rt.DataDir)
		if a.role.gauges != nil {
			a.role.gauges.update()
			a.role.gauges.updateAvailabilityGauges(rt)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// serverGauges are the gauges of a server's state.
type serverGauges struct {
	server  *server.Server
	tasks   *leaderTaskConfig
	metrics *metrics.Metrics
	log     *slog.Logger

	datacenter                        metrics.Label
	peers, logAge, peerings           *metrics.Gauge
	isLeader, applied, last, blocking *metrics.Gauge
	healthy, tolerance                *metrics.Gauge
	nodes, instances, keys            *metrics.Gauge
	entries                           map[string]*metrics.Gauge // config entries by kind
	sessions                          *metrics.Gauge
	root, signing                     *metrics.Gauge
	saved, failed, size, duration     *metrics.Gauge // scheduled snapshots
	queries                           *metrics.Counter
	counted                           uint64 // reads that were already added to queries
	objects                           objectGauges
}

func (a *Agent) newServerGauges(dc string) *serverGauges {
	m := a.metrics
	label := metrics.Label{Name: "datacenter", Value: dc}
	entries := map[string]*metrics.Gauge{}
	for _, kind := range entry.Kinds() {
		entries[kind] = m.Gauge("state.config_entries", label, metrics.Label{Name: "kind", Value: kind})
	}
	return &serverGauges{
		server:     a.server,
		tasks:      a.leaderConfig,
		metrics:    m,
		log:        a.log,
		datacenter: label,
		peers:      m.Gauge("raft.peers"),
		logAge:     m.Gauge("raft.leader.oldestLogAge"),
		peerings:   m.Gauge("state.peerings", label),
		isLeader:   m.Gauge("server.isLeader"),
		applied:    m.Gauge("raft.applied_index"),
		last:       m.Gauge("raft.last_index"),
		blocking:   m.Gauge("rpc.queries_blocking"),
		queries:    m.Counter("rpc.query"),
		healthy:    m.Gauge("autopilot.healthy"),
		tolerance:  m.Gauge("autopilot.failure_tolerance"),
		root:       m.Gauge("mesh.active-root-ca.expiry"),
		signing:    m.Gauge("mesh.active-signing-ca.expiry"),
		saved:      m.Gauge("snapshot.last_success"),
		failed:     m.Gauge("snapshot.last_failure"),
		size:       m.Gauge("snapshot.size"),
		duration:   m.Gauge("snapshot.duration"),
		nodes:      m.Gauge("state.nodes", label),
		instances:  m.Gauge("state.service_instances", label),
		keys:       m.Gauge("state.kv_entries", label),
		entries:    entries,
		sessions:   m.Gauge("session_ttl.active"),
	}
}

// update sets the gauges to the current values.
func (g *serverGauges) update() {
	isLeader := g.server.Leadership().Get().IsLeader
	reads := g.server.Reader().NumReads()
	g.queries.Add(float64(reads - g.counted))
	g.counted = reads
	g.blocking.Set(float64(g.server.Reader().NumBlocked()))
	g.applied.Set(float64(g.server.AppliedIndex()))
	g.last.Set(float64(g.server.LastIndex()))
	g.isLeader.Set(boolToFloat(isLeader))
	// Raft sets these two only on the leader, and leaves the last value behind.
	if servers, _, err := g.server.Raft().Configuration(); err == nil {
		g.peers.Set(float64(len(servers)))
	}
	if !isLeader {
		g.logAge.Set(math.NaN())
	}
	g.healthy.Set(math.NaN())
	g.tolerance.Set(math.NaN())
	if h, err := g.server.Health(context.Background()); err == nil && h.Leader != "" {
		g.healthy.Set(boolToFloat(h.Healthy))
		g.tolerance.Set(float64(h.FailureTolerance))
	}
	g.root.Set(math.NaN())
	g.signing.Set(math.NaN())
	if root, signing, ok := caapi.TimeUntilExpiry(g.server.DB(), time.Now()); ok && isLeader {
		g.root.Set(root.Seconds())
		g.signing.Set(signing.Seconds())
	}
	g.updateSnapshotGauges()
	tx, _ := g.server.DB().Read()
	objects := objectGauges{}
	objects.addPeerings(g.metrics, tx, isLeader)
	objects.addDatacenterReplication(g.metrics, g.tasks.replication.Statuses(), time.Now())
	objects.addKVMirrors(g.metrics, g.tasks.mirrors.States(), time.Now())
	objects.addCatalogCounts(g.metrics, tx, g.datacenter)
	g.objects.publishValues(objects)
	expiring := 0
	if sessions, _, err := session.List(nil, tx); err == nil && isLeader {
		for _, s := range sessions {
			if ttl, err := time.ParseDuration(s.TTL); err == nil && ttl > 0 {
				expiring++
			}
		}
	}
	g.sessions.Set(float64(expiring))
	for table, gauge := range map[string]*metrics.Gauge{
		catalog.TableNodes:    g.nodes,
		catalog.TableServices: g.instances,
		kv.TableEntries:       g.keys,
		peering.TablePeerings: g.peerings,
	} {
		n, err := tx.Len(table)
		if err != nil {
			g.log.Warn("failed to count table rows", "table", table, logging.KeyError, err)
			continue
		}
		gauge.Set(float64(n))
	}
	if n, err := configentry.CountByKind(tx); err == nil {
		for kind, gauge := range g.entries {
			gauge.Set(float64(n[kind]))
		}
	}
}

// updateSnapshotGauges updates the gauges of scheduled snapshots. They are unknown on servers that save none.
func (g *serverGauges) updateSnapshotGauges() {
	s, _ := g.tasks.snapshots.Status()
	g.saved.Set(valueOrNaN(float64(s.Last.Time.Unix()), !s.Last.Time.IsZero()))
	g.size.Set(valueOrNaN(float64(s.Last.Size), !s.Last.Time.IsZero()))
	g.failed.Set(valueOrNaN(float64(s.Failed.Unix()), !s.Failed.IsZero()))
	g.duration.Set(valueOrNaN(s.Took.Seconds(), s.Took > 0))
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// newApplyObserver returns a function that records the duration of each resource's writes.
func newApplyObserver(m *metrics.Metrics) func(typ uint8, start time.Time) {
	samples := [256]*metrics.Sample{
		kv.TypeChange:                m.Sample("kvs.apply"),
		kv.TypeExpiring:              m.Sample("kvs.apply"),
		session.TypeLock:             m.Sample("kvs.apply"),
		session.TypeCreate:           m.Sample("session.apply"),
		session.TypeInvalidate:       m.Sample("session.apply"),
		txn.TypeApply:                m.Sample("txn.apply"),
		kv.TypeReap:                  m.Sample("leader.reapTombstones"),
		catalog.TypeRegister:         m.Sample("catalog.register"),
		catalog.TypeDeregister:       m.Sample("catalog.deregister"),
		txn.TypeScopedApply:          m.Sample("txn.apply"),
		catalog.TypeScopedRegister:   m.Sample("catalog.register"),
		catalog.TypeScopedDeregister: m.Sample("catalog.deregister"),
		txn.TypeStrictApply:          m.Sample("txn.apply"),
		acl.TypeToken:                m.Sample("acl.token.upsert"),
		acl.TypeDeleteTokens:         m.Sample("acl.token.delete"),
		autopilot.TypeChange:         m.Sample("autopilot.apply"),
	}
	return func(typ uint8, start time.Time) {
		if s := samples[typ]; s != nil {
			s.Since(start)
		}
	}
}
