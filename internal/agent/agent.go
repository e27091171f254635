package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/agent/autojoin"
	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/definitions"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver"
	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/replication"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/dirlock"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config contains the dependencies of an Agent.
type Config struct {
	// Runtime is the resolved configuration.
	Runtime *config.Runtime
	// Logs writes the log and provides it to monitoring clients.
	Logs *logging.Logs
	// Load reads the configuration again for a reload; nil disables reloads.
	Load func() (*config.Runtime, []config.Warning, error)
	// Join are addresses to join, in addition to those in Runtime.
	Join []string
	// Notify, if set, is called with the agent's state in the format of systemd.
	Notify func(state string)
	// Network replaces the machine's network in tests; nil uses the machine's.
	Network Network
}

// Agent is one process of the cluster. Create it with New and start it with Run.
type Agent struct {
	cfg      Config
	rt       atomic.Pointer[config.Runtime] // the active configuration; replaced by Reload
	id       string
	identity *identity.Store // nil on clients
	log      *slog.Logger
	lock     *dirlock.Lock // nil in dev mode
	metrics  *metrics.Metrics
	access   *access
	// guard checks the cluster behind each request to a datacenter that this one replicates from.
	guard    *lineageapi.Guard
	tls      *tlsconf.Store
	lan      *gossip.Pool
	wan      *gossip.Pool // nil on clients and if it is disabled
	retry    []*gossip.RetryJoin
	sources  []gossip.Source // providers of addresses to join in this datacenter
	pool     *rpc.Pool
	back     backend
	mux      *httpapi.Mux
	limits   *requestLimits
	http     *httpserver.Server
	services *services
	leaves   *leafcert.Store // certificates of local services
	leading  leading
	watches  watches
	views    *cache.Store            // data from which DNS and the HTTP API answer
	dns      *dnsserver.Server       // nil if it is disabled
	restored watchable.Value[uint64] // index of the last snapshot restore; see followRestores

	reloading sync.Mutex
	leaving   sync.Mutex
	left      bool
	stop      context.CancelFunc // ends Run, which sets it
	stopped   bool               // Stop was called
	stopMu    sync.Mutex
}

// leading contains the settings of work that a server does while it leads. Clients do not use it.
type leading struct {
	// snapshots saves the state on a schedule.
	snapshots *backup.Scheduler
	// copies contains the state of the copies of the primary datacenter's state.
	copies replication.Progress
	// entries contains the configuration entries of the files, which are created if they do not exist.
	entries watchable.Value[[]entry.Entry]
	// peers accept connections from other clusters. Servers that do not lead name the leader.
	peers []net.Listener
	// mirrors copies keys of other datacenters.
	mirrors *mirror.Mirrors
}

// backend contains what differs between servers and clients.
type backend interface {
	httpapi.Dispatcher
	// parts returns the parts that start before gossip, and those that start after it.
	parts() (port, cluster []lifecycle.Component)
	// Roster returns the servers of this datacenter as they describe themselves.
	Roster() *roster.Roster
	// leave removes this agent permanently from the cluster.
	leave(ctx context.Context) error
	// stats returns the role's groups of /v1/agent/self.
	stats() map[string]map[string]string
	// next returns the addresses to join after Run has failed with StartAgain.
	next() []string
	// reload applies the changed settings.
	reload(rt *config.Runtime) error
	// gauges updates the gauges of the role.
	gauges()
	// primary sends requests about shared state to the primary datacenter. It is nil in that datacenter and on clients.
	primary() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error)
	// lineage checks which cluster another datacenter expects to serve its request. It is nil on clients.
	lineage() func(context.Context, string) (http.Header, error)
	// routes returns the routes of all nouns; on a client their handlers never run.
	routes() []httpapi.Route
}

// New creates an agent: it locks the data directory and opens every port, but starts nothing. If it
// fails, it releases everything.
func New(cfg Config) (_ *Agent, err error) {
	a := &Agent{cfg: cfg, log: cfg.Logs.Logger()}
	a.rt.Store(cfg.Runtime)
	var opened []net.Listener
	defer func() {
		if err != nil {
			closeAll(opened)
			err = errors.Join(err, a.release())
		}
	}()
	rt := cfg.Runtime
	if err := a.own(rt); err != nil {
		return nil, err
	}
	a.guard = a.newGuard(rt)
	if a.access, err = a.newAccess(rt); err != nil {
		return nil, err
	}
	a.metrics = newMetrics(rt, a.log.With(logging.KeyComponent, "agent.metrics"))
	if err := metrics.BridgeGoMetrics(a.metrics); err != nil {
		return nil, fmt.Errorf("collect the libraries' metrics: %w", err)
	}
	if a.tls, err = tlsconf.New(rt.TLSConfig(a.log.With(logging.KeyComponent, "agent.tls"))); err != nil {
		return nil, err
	}
	if a.lan, err = a.lanPool(rt); err != nil {
		return nil, err
	}
	if a.wan, err = a.wanPool(rt); err != nil {
		return nil, err
	}
	if err := a.joins(rt); err != nil {
		return nil, err
	}
	a.pool = rpc.NewPool(rpc.PoolConfig{
		Dial: a.tls.Dialer(tlsconf.ProtocolRPC, a.dialer(rt)), Identity: a.caller(), MaxRequestBytes: maxRequestBytes(rt),
		DialDatacenter:    func(dc string) rpc.Dialer { return rpc.Dialer(a.tls.DialerTo(dc, tlsconf.ProtocolRPC, a.dialer(rt))) },
		OtherCluster:      a.lan.ServerReplaced,
		KeepaliveInterval: rt.Performance.GRPCKeepaliveInterval, KeepaliveTimeout: rt.Performance.GRPCKeepaliveTimeout,
		Metrics: rpc.PoolMetrics{Calls: a.metrics.Counter("client.rpc"), Failed: a.metrics.Counter("client.rpc.failed")},
	})
	a.leading.snapshots = backup.New(backup.Config{Datacenter: rt.Datacenter, Node: rt.NodeName, Scratch: rt.DataDir, Logger: a.log})
	a.leading.snapshots.Set(snapshotSettings(rt))
	a.leading.mirrors = mirror.NewMirrors(a.guard.PinningTransport(a.ownAPI()), a.log)
	a.leading.mirrors.Set(mirrorSpecs(rt))
	entries, err := definitions.Entries(rt.Config)
	if err != nil {
		return nil, err
	}
	a.leading.entries.Set(entries)
	plain, err := a.listenHTTP(rt.GRPC, "ports.grpc", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, plain...)
	shared, err := a.listenHTTP(rt.GRPCTLS, "ports.grpc_tls", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, shared...)
	var proxies *proxyPorts
	proxies, a.leading.peers = newProxyPorts(rt, plain, shared)
	if rt.Server {
		ln, err := a.listen(config.Listener{Network: "tcp", Address: rt.RPC.Bind.String()}, "ports.server")
		if err != nil {
			return nil, err
		}
		opened = append(opened, ln)
		if a.back, err = a.newServer(rt, ln); err != nil {
			return nil, err
		}
	} else {
		a.back = a.newClient(rt)
	}
	listeners, err := a.listenHTTP(rt.HTTP, "ports.http", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, listeners...)
	secure, err := a.listenHTTP(rt.HTTPS, "ports.https", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, secure...)
	a.views = cache.New(cache.Config{
		Token: a.access.tokens.DNS, API: client.New(a.clientAPI()), Datacenter: rt.Datacenter, Logger: a.log.With(logging.KeyComponent, "agent.views"),
		DefaultWait: rt.DefaultQueryTime, MaxWait: rt.MaxQueryTime,
	})
	if len(rt.DNS) > 0 {
		if err := a.newDNS(rt); err != nil {
			return nil, err
		}
	}
	a.leaves = leafcert.New(leafcert.Config{
		API: client.New(a.clientAPI()), Datacenter: rt.Datacenter, Nodes: a.lan.Size,
		Logger: a.log.With(logging.KeyComponent, "agent.certificates"),
	})
	if a.services, err = a.newServices(rt); err != nil {
		return nil, err
	}
	a.services.proxies = proxies
	a.watches.log, a.watches.api = a.log.With(logging.KeyComponent, "agent.watches"), a.ownAPI()
	watched, err := a.watches.defined(rt)
	if err != nil {
		return nil, err
	}
	a.watches.wanted.Set(watched)
	return a, a.serve(rt, listeners, secure)
}

// own locks the data directory and determines the node id.
func (a *Agent) own(rt *config.Runtime) (err error) {
	dir := rt.DataDir
	if rt.DevMode {
		dir = ""
	} else if a.lock, err = datadir.Open(dir); err != nil {
		return err
	}
	if rt.Server && dir != "" {
		storage := raftSettings(rt)
		storage.Logger = a.log
		if err := datadir.RecoverPeers(storage); err != nil {
			return err
		}
	}
	if rt.Server {
		a.id, a.identity, err = datadir.ServerIdentity(dir, rt.NodeID, raftSettings(rt).OnDamage, a.log)
	} else {
		a.id, err = datadir.NodeID(dir, rt.NodeID)
	}
	if err != nil {
		return err
	}
	if rt.Server && dir != "" {
		now := time.Now()
		if err := datadir.CheckAge(dir, rt.ServerRejoinAgeMax, now); err != nil {
			return err
		}
		if err := datadir.MarkSeen(dir, now); err != nil {
			return fmt.Errorf("write server metadata: %w", err)
		}
	}
	return nil
}

// joins prepares joining for both pools.
func (a *Agent) joins(rt *config.Runtime) error {
	add := func(p *gossip.Pool, c gossip.RetryJoinConfig) error {
		r, err := gossip.NewRetryJoin(p, c)
		if err != nil {
			return err
		}
		a.retry = append(a.retry, r)
		return nil
	}
	a.sources = sources(rt.Discover)
	err := add(a.lan, gossip.RetryJoinConfig{
		Addresses:   slices.Concat(rt.RetryJoin, a.cfg.Join),
		Sources:     a.sources,
		Interval:    rt.RetryInterval,
		MaxAttempts: rt.RetryMax,
	})
	if err != nil {
		return fmt.Errorf("retry_join: %w", err)
	}
	if a.wan == nil || len(rt.RetryJoinWAN)+len(rt.DiscoverWAN) == 0 {
		return nil
	}
	err = add(a.wan, gossip.RetryJoinConfig{
		Addresses:   rt.RetryJoinWAN,
		Sources:     sources(rt.DiscoverWAN),
		Interval:    rt.RetryIntervalWAN,
		MaxAttempts: rt.RetryMaxWAN,
	})
	if err != nil {
		return fmt.Errorf("retry_join_wan: %w", err)
	}
	return nil
}

// sources returns a source for each entry of retry_join that names a provider.
func sources(entries []joinspec.Entry) []gossip.Source {
	list := make([]gossip.Source, len(entries))
	for i, e := range entries {
		list[i] = gossip.Source{Name: e.String(), Addresses: autojoin.New(e).Addresses}
	}
	return list
}

// dialer opens connections to other agents from this agent's advertised address, so that they
// recognise it.
func dialer(rt *config.Runtime) rpc.Dialer {
	d := net.Dialer{Timeout: rt.Limits.RPCHandshakeTimeout}
	if bind := rt.SerfLAN.Bind.Addr(); bind.IsValid() && !bind.IsUnspecified() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(bind, 0))
	}
	return func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
}

// maxRequestBytes is the maximum size of a forwarded request: the largest body, plus a margin for the longest key
// and the headers.
func maxRequestBytes(rt *config.Runtime) int {
	return max(rt.Limits.KVMaxValueSize, rt.Limits.TxnMaxReqLen, 1<<20) + 128<<10
}

// serve prepares the HTTP API.
func (a *Agent) serve(rt *config.Runtime, listeners, secure []net.Listener) (err error) {
	allow, err := prefixes("http_config.allow_write_http_from", rt.Config.HTTP.AllowWriteHTTPFrom)
	if err != nil {
		return err
	}
	recorded, err := a.access.openAudit(rt, a.metrics.Counter("audit.lost"), a.log)
	if err != nil {
		return err
	}
	mounts, home := webUI(rt)
	a.limits = newRequestLimits(rt.Limits.RequestLimits, a.metrics, a.log.With(logging.KeyComponent, "agent.http"))
	a.mux, err = httpapi.NewMux(httpapi.Config{
		Routes: slices.Concat(a.routes(), a.services.api(rt, a.cfg.Logs).Routes(), a.back.routes()), Dispatcher: a.back, Logger: a.log.With(logging.KeyComponent, "agent.http"),
		NodeName: rt.NodeName, Admit: a.limits.admit, Primary: a.back.primary(), Lineage: a.back.lineage(), Audit: recorded, Describe: audit.Describe, DefaultToken: a.access.tokens.Default, Context: a.access.WithClient, Rights: a.access.Rights, ACLs: a.access, DefaultACLPolicy: rt.ACL.DefaultPolicy,
		Metrics: routeMetrics{a.metrics}, ResponseHeaders: rt.Config.HTTP.ResponseHeaders, Pretty: rt.DevMode,
		TranslateOutside: outside(rt),
		BlockEndpoints:   rt.Config.HTTP.BlockEndpoints, AllowWriteFrom: allow,
		AllowedHosts:     allowedHosts(rt),
		MaxUnreadBytes:   int64(rt.Limits.HTTPMaxUnreadBytes),
		AllowUnprintable: rt.DisableHTTPUnprintableCharFilter,
		Memory:           a.views, NoCache: !rt.Config.HTTP.UseCache, DiscoveryMaxStale: rt.DiscoveryMaxStale,
		Mounts: mounts, Home: home,
		ClusterID: a.clusterID,
		Hold:      rt.Performance.RPCHoldTimeout, ForwardTimeout: rt.Limits.RPCClientTimeout,
		MaxWait: rt.MaxQueryTime, DefaultWait: rt.DefaultQueryTime,
	})
	if err != nil {
		return fmt.Errorf("prepare the HTTP API: %w", err)
	}
	a.http = httpserver.New(httpserver.Config{
		Listeners: listeners, Secure: secure, TLS: a.tls.HTTPS(), HandshakeTimeout: rt.Limits.HTTPSHandshakeTimeout,
		Refused: func(peer string, err error) {
			a.tls.Journal().RefusedBy("a connection to the HTTP API was refused", peer, err)
		},
		Handler: a.credentials(rt).Handler(a.mux), Logger: a.log.With(logging.KeyComponent, "agent.http"),
		MaxConnsPerClient: rt.Limits.HTTPMaxConnsPerClient, MaxHeaderBytes: rt.Config.HTTP.MaxHeaderBytes,
	})
	return nil
}

// outside returns the datacenter of an agent that translates addresses, or "".
func outside(rt *config.Runtime) string {
	if rt.TranslateWANAddrs {
		return rt.Datacenter
	}
	return ""
}

// allowedHosts returns the host names that browsers may use for this agent: those in the
// configuration and all names that its own DNS resolves to it.
func allowedHosts(rt *config.Runtime) []string {
	hosts := slices.Clone(rt.Config.HTTP.AllowedHosts)
	for _, domain := range []string{rt.Domain, rt.AltDomain} {
		if domain = strings.Trim(domain, "."); domain != "" {
			hosts = append(hosts, "."+domain)
		}
	}
	return hosts
}

func prefixes(key string, cidrs []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, c := range cidrs {
		p, err := netip.ParsePrefix(c)
		if err != nil {
			return nil, fmt.Errorf("%s %q: %w", key, c, err)
		}
		out = append(out, p)
	}
	return out, nil
}

// Run runs the agent until ctx ends, the agent has left, or a part fails; afterwards the data
// directory is free. It fails with [StartAgain] if the agent must be restarted as a new server.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(backoff.WithRetrySignal(ctx, a.nextRestore))
	defer cancel()
	a.stopMu.Lock()
	a.stop = cancel
	if a.stopped {
		cancel() // Stop was called before
	}
	a.stopMu.Unlock()
	group := lifecycle.New(a.parts()...).Observe(func(e lifecycle.Event) {
		a.log.Debug("agent part", logging.KeyPart, e.Component, "step", e.Step, logging.KeyDuration, e.Took, logging.KeyError, e.Err)
	})
	err := group.Run(ctx)
	again := errors.Is(err, consensus.ErrAbandoned)
	if again {
		err = nil
	}
	if err = errors.Join(err, a.pool.Close(), a.release()); err == nil && again {
		return &StartAgain{Join: a.back.next()}
	}
	return err
}

// StartAgain is returned by Run after the agent has moved its log away: create a new Agent with the
// same configuration, which continues as a new server.
type StartAgain struct {
	// Join are addresses to join, in addition to those in the configuration.
	Join []string
}

// Error implements error.
func (*StartAgain) Error() string { return "the agent must be restarted as a new server" }

// poolStop is the timeout for stopping a gossip pool, which waits for a leave in progress.
const poolStop = 20 * time.Second

// parts returns all parts of the agent in the order in which they start.
func (a *Agent) parts() []lifecycle.Component {
	rt := a.rt.Load()
	port, cluster := a.back.parts()
	var parts []lifecycle.Component
	if rt.PidFile != "" {
		parts = append(parts, lifecycle.Component{Name: "pid file", Run: pidFile(rt.PidFile)})
	}
	parts = append(parts, lifecycle.Component{Name: "memory", Run: tuneMemory}, lifecycle.Component{Name: "metrics", Run: a.metrics.Run},
		lifecycle.Component{Name: "certificate files", Run: a.tls.Run})
	parts = append(parts, a.services.proxies.parts()...)
	parts = append(parts, port...)
	parts = append(parts, lifecycle.Component{Name: "gossip", Run: a.lan.Run, StopTimeout: poolStop})
	if a.wan != nil {
		parts = append(parts, lifecycle.Component{Name: "gossip over the WAN", Run: a.wan.Run, StopTimeout: poolStop})
	}
	// Views must stop after the parts that read them.
	parts = append(parts, cluster...)
	parts = append(parts, lifecycle.Component{Name: "certificates of services", Run: a.leaves.Run}, lifecycle.Component{Name: "views", Run: a.views.Run})
	if len(rt.HTTP)+len(rt.HTTPS) > 0 {
		parts = append(parts, lifecycle.Component{Name: "HTTP API", Run: a.http.Run})
	}
	parts = append(parts, a.autoEncrypt(rt)...)
	parts = append(parts, a.services.parts()...)
	parts = append(parts, lifecycle.Component{Name: "restores", Run: a.followRestores})
	parts = append(parts, a.services.proxies.configure(rt, a.clientAPI(), a.tls, a.access, a.log.With(logging.KeyComponent, "agent.proxies"))...)
	parts = append(parts, lifecycle.Component{Name: "watches", Run: a.watches.Run})
	if !rt.DisableCoordinates {
		parts = append(parts, a.coordinatesPart(rt))
	}
	if a.dns != nil {
		parts = append(parts, a.access.dnsPart(rt.ACL.TokenTTL), lifecycle.Component{Name: "DNS", Run: a.dns.Run})
	}
	if rt.Server && !rt.DevMode {
		parts = append(parts, lifecycle.Component{Name: "server metadata", Run: a.keepSeen})
	}
	for _, r := range a.retry {
		parts = append(parts, lifecycle.Component{Name: "retry join", Run: r.Run})
	}
	return append(parts,
		lifecycle.Component{Name: "gauges", Run: a.keepGauges},
		lifecycle.Component{Name: "readiness", Run: a.notify})
}

// seenEvery is the interval at which a server records that it is running.
const seenEvery = time.Hour

func (a *Agent) keepSeen(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(seenEvery)
	defer tick.Stop()
	dir := a.rt.Load().DataDir
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return datadir.MarkSeen(dir, time.Now())
		}
		if err := datadir.MarkSeen(dir, time.Now()); err != nil {
			a.log.Warn("could not record the time at which this server was last seen", logging.KeyError, err)
		}
	}
}

// notify reports to the service manager that the agent is ready, and the progress of joining.
func (a *Agent) notify(ctx context.Context, ready func()) error {
	tell := a.cfg.Notify
	if tell == nil {
		tell = func(string) {}
	}
	tell("READY=1")
	a.log.Info("the agent is running", logging.KeyNode, a.rt.Load().NodeName, logging.KeyNodeID, a.id)
	ready()
	for {
		p, changed := a.retry[0].Progress().Watch()
		tell("STATUS=" + p.String())
		select {
		case <-changed:
		case <-ctx.Done():
			tell("STOPPING=1")
			return nil
		}
	}
}

func pidFile(path string) func(context.Context, func()) error {
	return func(ctx context.Context, ready func()) error {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return fmt.Errorf("create the directory of pid_file: %w", err)
		}
		if err := os.WriteFile(path, []byte(strconv.Itoa(os.Getpid())), 0o644); err != nil {
			return fmt.Errorf("write pid_file: %w", err)
		}
		ready()
		<-ctx.Done()
		return os.Remove(path)
	}
}

// release closes the files of this agent and unlocks the data directory.
func (a *Agent) release() (err error) {
	if a.access != nil && a.access.audit != nil {
		err = a.access.audit.Close()
	}
	if a.services != nil {
		err = errors.Join(err, a.services.state.Close())
	}
	if a.lock == nil {
		return err
	}
	return errors.Join(err, a.lock.Unlock())
}

// Leave removes this agent permanently from the cluster. A server then continues to serve requests for
// the drain time, so that client agents can switch to other servers. A second call waits for the
// first. It fails with failure.Conflict if the cluster needs this agent; it then continues to run,
// and Leave may be called again.
func (a *Agent) Leave(ctx context.Context) error {
	a.leaving.Lock()
	defer a.leaving.Unlock()
	if a.left {
		return nil
	}
	a.log.Info("leaving the cluster")
	a.services.left.Store(true)
	err := a.back.leave(ctx)
	if failure.Is(err, failure.Conflict) {
		a.services.left.Store(false)
		return err
	}
	a.left = true
	if rt := a.rt.Load(); rt.Server && a.lan.Size() > 1 {
		backoff.Sleep(ctx, rt.Performance.LeaveDrainTime)
	}
	return err
}

// Stop ends Run, even if it has not been called yet.
func (a *Agent) Stop() {
	a.stopMu.Lock()
	defer a.stopMu.Unlock()
	a.stopped = true
	if a.stop != nil {
		a.stop()
	}
}

// Reload reads the configuration again and applies the settings that can change while the agent
// runs. It returns the names of the changed settings that take effect only after a restart. An invalid
// configuration changes nothing.
func (a *Agent) Reload(context.Context) (needRestart []string, err error) {
	a.reloading.Lock()
	defer a.reloading.Unlock()
	if a.cfg.Load == nil {
		return nil, errors.New("this agent cannot reload its configuration")
	}
	fresh, warnings, err := a.cfg.Load()
	if err != nil {
		return nil, err
	}
	for _, w := range warnings {
		a.log.Warn("configuration", "warning", w.String())
	}
	// Steps that can fail come first, so that a failure changes nothing.
	defined, err := a.services.defined(fresh)
	if err != nil {
		return nil, err
	}
	files := fresh.TLSConfig(nil)
	takeFiles, err := a.tls.Prepare(files.InternalRPC, files.HTTPS, files.GRPC)
	if err != nil {
		return nil, err
	}
	watched, err := a.watches.defined(fresh)
	if err != nil {
		return nil, err
	}
	entries, err := definitions.Entries(fresh.Config)
	if err != nil {
		return nil, err
	}
	changed, ignored := config.Diff(a.rt.Load().Config, fresh.Config)
	if err := a.back.reload(fresh); err != nil {
		return nil, err
	}
	if err := a.cfg.Logs.SetLevel(fresh.LogLevel); err != nil {
		return nil, err
	}
	if err := a.services.reload(fresh, defined); err != nil {
		return nil, err
	}
	a.watches.wanted.Set(watched)
	a.access.tokens.Configure(configuredTokens(fresh))
	takeFiles()
	filter, _ := metrics.ParseFilter(fresh.Telemetry.PrefixFilter, fresh.Telemetry.FilterDefault)
	a.metrics.SetFilter(filter)
	if a.dns != nil {
		a.dns.SetSettings(dnsSettings(fresh))
	}
	if err := a.mux.SetAllowedHosts(allowedHosts(fresh)); err != nil {
		return nil, err // cannot fail: the configuration has been validated
	}
	a.limits.set(fresh.Limits.RequestLimits)
	a.mux.SetMaxUnreadBytes(int64(fresh.Limits.HTTPMaxUnreadBytes))
	a.http.SetMaxConnsPerClient(fresh.Limits.HTTPMaxConnsPerClient)
	a.rt.Store(a.rt.Load().Reloaded(fresh))
	a.leading.snapshots.Set(snapshotSettings(fresh))
	a.leading.mirrors.Set(mirrorSpecs(fresh))
	a.leading.entries.Set(entries)
	a.log.Info("configuration reloaded", "changed", changed)
	if len(ignored) > 0 {
		a.log.Warn("changed settings take effect only after a restart", "keys", ignored)
	}
	return ignored, nil
}
