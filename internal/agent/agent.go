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
	// Network replaces the host's network in tests; nil uses the host's.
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
	acls     *aclState
	// guard verifies the cluster identity on each request to a datacenter that this one replicates from.
	guard        *lineageapi.Guard
	tls          *tlsconf.Store
	lan          *gossip.Pool
	wan          *gossip.Pool // nil on clients and if it is disabled
	retryJoins   []*gossip.RetryJoin
	joinSources  []gossip.Source // providers of addresses to join in this datacenter
	pool         *rpc.Pool
	backend      backend
	mux          *httpapi.Mux
	limits       *requestLimits
	http         *httpserver.Server
	services     *services
	leafCerts    *leafcert.Store // certificates of local services
	leaderConfig leaderTaskConfig
	watches      watchRunner
	cache        *cache.Store            // serves DNS and the HTTP API
	dns          *dnsserver.Server       // nil if it is disabled
	restored     watchable.Value[uint64] // index of the last snapshot restore; see watchRestores

	reloadMu sync.Mutex
	leaveMu  sync.Mutex
	left     bool
	stop     context.CancelFunc // cancels Run, which sets it
	stopped  bool               // Stop was called
	stopMu   sync.Mutex
}

// leaderTaskConfig contains the settings of a server's leader tasks. Clients do not use it.
type leaderTaskConfig struct {
	// snapshots saves the state on a schedule.
	snapshots *backup.Scheduler
	// replication tracks the progress of replication from the primary datacenter.
	replication replication.Progress
	// bootstrapEntries are the config entries from the configuration files. They are created if they do not exist.
	bootstrapEntries watchable.Value[[]entry.Entry]
	// peerListeners accept connections from other clusters. Followers redirect them to the leader.
	peerListeners []net.Listener
	// mirrors replicates KV keys from other datacenters.
	mirrors *mirror.Manager
}

// backend contains what differs between servers and clients.
type backend interface {
	httpapi.Dispatcher
	// components returns the components that start before gossip, and those that start after it.
	components() (port, cluster []lifecycle.Component)
	// Roster returns the servers of this datacenter as they describe themselves.
	Roster() *roster.Roster
	// leaveCluster removes this agent permanently from the cluster.
	leaveCluster(ctx context.Context) error
	// selfStats returns the role's groups of /v1/agent/self.
	selfStats() map[string]map[string]string
	// rejoinAddresses returns the addresses to join after Run has failed with RestartError.
	rejoinAddresses() []string
	// reloadConfig applies the changed settings.
	reloadConfig(rt *config.Runtime) error
	// updateGauges updates the role's gauges.
	updateGauges()
	// primaryForwarder returns a function that sends requests about replicated state to the primary datacenter. It is
	// nil in that datacenter and on clients.
	primaryForwarder() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error)
	// lineageChecker returns a function that checks which cluster another datacenter expects to serve its request. It
	// is nil on clients.
	lineageChecker() func(context.Context, string) (http.Header, error)
	// httpRoutes returns the routes of all resources. On a client their handlers never run.
	httpRoutes() []httpapi.Route
}

// New creates an agent: it locks the data directory and opens every port, but starts nothing. If it
// fails, it releases everything.
func New(cfg Config) (_ *Agent, err error) {
	a := &Agent{cfg: cfg, log: cfg.Logs.Logger()}
	a.rt.Store(cfg.Runtime)
	var opened []net.Listener
	defer func() {
		if err != nil {
			closeListeners(opened)
			err = errors.Join(err, a.releaseResources())
		}
	}()
	rt := cfg.Runtime
	if err := a.lockDataDirAndLoadID(rt); err != nil {
		return nil, err
	}
	a.guard = a.newLineageGuard(rt)
	if a.acls, err = a.newACLState(rt); err != nil {
		return nil, err
	}
	a.metrics = newMetrics(rt, a.log.With(logging.KeyComponent, "agent.metrics"))
	if err := metrics.BridgeGoMetrics(a.metrics); err != nil {
		return nil, fmt.Errorf("collect the libraries' metrics: %w", err)
	}
	if a.tls, err = tlsconf.New(rt.TLSConfig(a.log.With(logging.KeyComponent, "agent.tls"))); err != nil {
		return nil, err
	}
	if a.lan, err = a.newLANPool(rt); err != nil {
		return nil, err
	}
	if a.wan, err = a.newWANPool(rt); err != nil {
		return nil, err
	}
	if err := a.initRetryJoins(rt); err != nil {
		return nil, err
	}
	a.pool = rpc.NewPool(rpc.PoolConfig{
		Dial: a.tls.Dialer(tlsconf.ProtocolRPC, a.rpcDialer(rt)), Identity: a.rpcIdentity(), MaxRequestBytes: maxRequestBytes(rt),
		DialDatacenter: func(dc string) rpc.Dialer {
			return rpc.Dialer(a.tls.DialerTo(dc, tlsconf.ProtocolRPC, a.rpcDialer(rt)))
		},
		OtherCluster:      a.lan.MarkServerReplaced,
		KeepaliveInterval: rt.Performance.GRPCKeepaliveInterval, KeepaliveTimeout: rt.Performance.GRPCKeepaliveTimeout,
		Metrics: rpc.PoolMetrics{Calls: a.metrics.Counter("client.rpc"), Failed: a.metrics.Counter("client.rpc.failed")},
	})
	a.leaderConfig.snapshots = backup.New(backup.Config{Datacenter: rt.Datacenter, Node: rt.NodeName, TempDir: rt.DataDir, Logger: a.log})
	a.leaderConfig.snapshots.SetSettings(snapshotSettings(rt))
	a.leaderConfig.mirrors = mirror.NewManager(a.guard.PinningTransport(a.agentAPI()), a.log)
	a.leaderConfig.mirrors.SetSpecs(mirrorSpecs(rt))
	entries, err := definitions.Entries(rt.Config)
	if err != nil {
		return nil, err
	}
	a.leaderConfig.bootstrapEntries.Set(entries)
	grpcListeners, err := a.listenAll(rt.GRPC, "ports.grpc", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, grpcListeners...)
	grpcTLSListeners, err := a.listenAll(rt.GRPCTLS, "ports.grpc_tls", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, grpcTLSListeners...)
	var proxies *proxyPorts
	proxies, a.leaderConfig.peerListeners = newProxyPorts(rt, grpcListeners, grpcTLSListeners)
	if rt.Server {
		ln, err := a.listen(config.Listener{Network: "tcp", Address: rt.RPC.Bind.String()}, "ports.server")
		if err != nil {
			return nil, err
		}
		opened = append(opened, ln)
		if a.backend, err = a.newServer(rt, ln); err != nil {
			return nil, err
		}
	} else {
		a.backend = a.newClient(rt)
	}
	listeners, err := a.listenAll(rt.HTTP, "ports.http", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, listeners...)
	secure, err := a.listenAll(rt.HTTPS, "ports.https", rt.Sockets)
	if err != nil {
		return nil, err
	}
	opened = append(opened, secure...)
	a.cache = cache.New(cache.Config{
		Token: a.acls.tokens.DNSToken, API: client.New(a.clientAPI()), Datacenter: rt.Datacenter, Logger: a.log.With(logging.KeyComponent, "agent.views"),
		DefaultWait: rt.DefaultQueryTime, MaxWait: rt.MaxQueryTime,
	})
	if len(rt.DNS) > 0 {
		if err := a.initDNSServer(rt); err != nil {
			return nil, err
		}
	}
	a.leafCerts = leafcert.New(leafcert.Config{
		API: client.New(a.clientAPI()), Datacenter: rt.Datacenter, Nodes: a.lan.Size,
		Logger: a.log.With(logging.KeyComponent, "agent.certificates"),
	})
	if a.services, err = a.newServices(rt); err != nil {
		return nil, err
	}
	a.services.proxies = proxies
	a.watches.log, a.watches.api = a.log.With(logging.KeyComponent, "agent.watches"), a.agentAPI()
	specs, err := a.watches.parseWatches(rt)
	if err != nil {
		return nil, err
	}
	a.watches.desired.Set(specs)
	return a, a.initHTTPServer(rt, listeners, secure)
}

// lockDataDirAndLoadID locks the data directory and determines the node ID.
func (a *Agent) lockDataDirAndLoadID(rt *config.Runtime) (err error) {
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
		a.id, a.identity, err = datadir.OpenServerIdentity(dir, rt.NodeID, raftSettings(rt).OnCorruption, a.log)
	} else {
		a.id, err = datadir.LoadOrCreateNodeID(dir, rt.NodeID)
	}
	if err != nil {
		return err
	}
	if rt.Server && dir != "" {
		now := time.Now()
		if err := datadir.CheckRejoinAge(dir, rt.ServerRejoinAgeMax, now); err != nil {
			return err
		}
		if err := datadir.RecordLastSeen(dir, now); err != nil {
			return fmt.Errorf("write server metadata: %w", err)
		}
	}
	return nil
}

// initRetryJoins sets up retry join for the LAN and WAN pools.
func (a *Agent) initRetryJoins(rt *config.Runtime) error {
	add := func(p *gossip.Pool, c gossip.RetryJoinConfig) error {
		r, err := gossip.NewRetryJoin(p, c)
		if err != nil {
			return err
		}
		a.retryJoins = append(a.retryJoins, r)
		return nil
	}
	a.joinSources = newJoinSources(rt.Discover)
	err := add(a.lan, gossip.RetryJoinConfig{
		Addresses:   slices.Concat(rt.RetryJoin, a.cfg.Join),
		Sources:     a.joinSources,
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
		Sources:     newJoinSources(rt.DiscoverWAN),
		Interval:    rt.RetryIntervalWAN,
		MaxAttempts: rt.RetryMaxWAN,
	})
	if err != nil {
		return fmt.Errorf("retry_join_wan: %w", err)
	}
	return nil
}

// newJoinSources returns a source for each retry_join entry that names a provider.
func newJoinSources(entries []joinspec.Entry) []gossip.Source {
	list := make([]gossip.Source, len(entries))
	for i, e := range entries {
		list[i] = gossip.Source{Name: e.String(), Addresses: autojoin.New(e).Addresses}
	}
	return list
}

// newTCPDialer returns a dialer for connections to other agents. If this agent is bound to one address, they originate
// from it, so that the other agents recognize this one.
func newTCPDialer(rt *config.Runtime) rpc.Dialer {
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

// initHTTPServer builds the HTTP API's mux and server.
func (a *Agent) initHTTPServer(rt *config.Runtime, listeners, secure []net.Listener) (err error) {
	allow, err := parseCIDRs("http_config.allow_write_http_from", rt.Config.HTTP.AllowWriteHTTPFrom)
	if err != nil {
		return err
	}
	auditLog, err := a.acls.openAuditLog(rt, a.metrics.Counter("audit.lost"), a.log)
	if err != nil {
		return err
	}
	mounts, home := webUIMounts(rt)
	a.limits = newRequestLimits(rt.Limits.RequestLimits, a.metrics, a.log.With(logging.KeyComponent, "agent.http"))
	a.mux, err = httpapi.NewMux(httpapi.Config{
		Routes: slices.Concat(a.agentRoutes(), a.services.newServiceAPI(rt, a.cfg.Logs).Routes(), a.backend.httpRoutes()), Dispatcher: a.backend, Logger: a.log.With(logging.KeyComponent, "agent.http"),
		NodeName: rt.NodeName, Admit: a.limits.admitRequest, Primary: a.backend.primaryForwarder(), Lineage: a.backend.lineageChecker(), Audit: auditLog, Describe: audit.Describe, DefaultToken: a.acls.tokens.DefaultToken, Context: a.acls.WithClientAddress, PermissionsVersion: a.acls.PermissionsVersion, ACLs: a.acls, DefaultACLPolicy: rt.ACL.DefaultPolicy,
		Metrics: routeMetrics{a.metrics}, ResponseHeaders: rt.Config.HTTP.ResponseHeaders, Pretty: rt.DevMode,
		TranslateOutside: addressTranslationDatacenter(rt),
		BlockEndpoints:   rt.Config.HTTP.BlockEndpoints, AllowWriteFrom: allow,
		AllowedHosts:     allowedHosts(rt),
		MaxUnreadBytes:   int64(rt.Limits.HTTPMaxUnreadBytes),
		AllowUnprintable: rt.DisableHTTPUnprintableCharFilter,
		Cache:            a.cache, NoCache: !rt.Config.HTTP.UseCache, DiscoveryMaxStale: rt.DiscoveryMaxStale,
		Mounts: mounts, Home: home,
		ClusterID:    a.clusterID,
		RetryTimeout: rt.Performance.RPCHoldTimeout, ForwardTimeout: rt.Limits.RPCClientTimeout,
		MaxWait: rt.MaxQueryTime, DefaultWait: rt.DefaultQueryTime,
	})
	if err != nil {
		return fmt.Errorf("prepare the HTTP API: %w", err)
	}
	a.http = httpserver.New(httpserver.Config{
		Listeners: listeners, Secure: secure, TLS: a.tls.HTTPSConfig(), HandshakeTimeout: rt.Limits.HTTPSHandshakeTimeout,
		OnTLSError: func(peer string, err error) {
			a.tls.FailureLog().Log("a connection to the HTTP API was refused", peer, err)
		},
		Handler: a.newDelegationAgent(rt).Handler(a.mux), Logger: a.log.With(logging.KeyComponent, "agent.http"),
		MaxConnsPerClient: rt.Limits.HTTPMaxConnsPerClient, MaxHeaderBytes: rt.Config.HTTP.MaxHeaderBytes,
	})
	return nil
}

// addressTranslationDatacenter returns the agent's datacenter if it translates WAN addresses, or "".
func addressTranslationDatacenter(rt *config.Runtime) string {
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

func parseCIDRs(key string, cidrs []string) ([]netip.Prefix, error) {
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

// Run runs the agent until ctx is canceled, the agent has left, or a component fails; it then unlocks the data
// directory. It fails with [RestartError] if the agent must be restarted as a new server.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(backoff.WithRetrySignal(ctx, a.nextRestoreSignal))
	defer cancel()
	a.stopMu.Lock()
	a.stop = cancel
	if a.stopped {
		cancel() // Stop was called before
	}
	a.stopMu.Unlock()
	group := lifecycle.New(a.components()...).Observe(func(e lifecycle.Event) {
		a.log.Debug("agent part", logging.KeyPart, e.Component, "step", e.Step, logging.KeyDuration, e.Took, logging.KeyError, e.Err)
	})
	err := group.Run(ctx)
	restart := errors.Is(err, consensus.ErrAbandoned)
	if restart {
		err = nil
	}
	if err = errors.Join(err, a.pool.Close(), a.releaseResources()); err == nil && restart {
		return &RestartError{Join: a.backend.rejoinAddresses()}
	}
	return err
}

// RestartError is returned by Run after the agent has moved its Raft log aside. The caller creates a new Agent with the
// same configuration, which continues as a new server.
type RestartError struct {
	// Join are addresses to join, in addition to those in the configuration.
	Join []string
}

// Error implements error.
func (*RestartError) Error() string { return "the agent must be restarted as a new server" }

// poolStopTimeout is the timeout for stopping a gossip pool, which waits for a leave in progress.
const poolStopTimeout = 20 * time.Second

// components returns all of the agent's components in start order.
func (a *Agent) components() []lifecycle.Component {
	rt := a.rt.Load()
	beforeGossip, afterGossip := a.backend.components()
	var components []lifecycle.Component
	if rt.PidFile != "" {
		components = append(components, lifecycle.Component{Name: "pid file", Run: pidFileRunner(rt.PidFile)})
	}
	components = append(components, lifecycle.Component{Name: "memory", Run: tuneMemory}, lifecycle.Component{Name: "metrics", Run: a.metrics.Run},
		lifecycle.Component{Name: "certificate files", Run: a.tls.Run})
	components = append(components, a.services.proxies.listenerComponents()...)
	components = append(components, beforeGossip...)
	components = append(components, lifecycle.Component{Name: "gossip", Run: a.lan.Run, StopTimeout: poolStopTimeout})
	if a.wan != nil {
		components = append(components, lifecycle.Component{Name: "gossip over the WAN", Run: a.wan.Run, StopTimeout: poolStopTimeout})
	}
	// The cache must stop after the components that read it.
	components = append(components, afterGossip...)
	components = append(components, lifecycle.Component{Name: "certificates of services", Run: a.leafCerts.Run}, lifecycle.Component{Name: "views", Run: a.cache.Run})
	if len(rt.HTTP)+len(rt.HTTPS) > 0 {
		components = append(components, lifecycle.Component{Name: "HTTP API", Run: a.http.Run})
	}
	components = append(components, a.autoEncryptComponents(rt)...)
	components = append(components, a.services.components()...)
	components = append(components, lifecycle.Component{Name: "restores", Run: a.watchRestores})
	components = append(components, a.services.proxies.xdsComponents(rt, a.clientAPI(), a.tls, a.acls, a.log.With(logging.KeyComponent, "agent.proxies"))...)
	components = append(components, lifecycle.Component{Name: "watches", Run: a.watches.Run})
	if !rt.DisableCoordinates {
		components = append(components, a.coordinateSyncComponent(rt))
	}
	if a.dns != nil {
		components = append(components, a.acls.dnsTokenCheckComponent(rt.ACL.TokenTTL), lifecycle.Component{Name: "DNS", Run: a.dns.Run})
	}
	if rt.Server && !rt.DevMode {
		components = append(components, lifecycle.Component{Name: "server metadata", Run: a.runLastSeenUpdater})
	}
	for _, r := range a.retryJoins {
		components = append(components, lifecycle.Component{Name: "retry join", Run: r.Run})
	}
	return append(components,
		lifecycle.Component{Name: "gauges", Run: a.runGaugeUpdater},
		lifecycle.Component{Name: "readiness", Run: a.notifyServiceManager})
}

// lastSeenInterval is the interval at which a server records that it is running.
const lastSeenInterval = time.Hour

func (a *Agent) runLastSeenUpdater(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(lastSeenInterval)
	defer tick.Stop()
	dir := a.rt.Load().DataDir
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return datadir.RecordLastSeen(dir, time.Now())
		}
		if err := datadir.RecordLastSeen(dir, time.Now()); err != nil {
			a.log.Warn("could not record the time at which this server was last seen", logging.KeyError, err)
		}
	}
}

// notifyServiceManager reports the agent's readiness and join progress to the service manager.
func (a *Agent) notifyServiceManager(ctx context.Context, ready func()) error {
	notify := a.cfg.Notify
	if notify == nil {
		notify = func(string) {}
	}
	notify("READY=1")
	a.log.Info("the agent is running", logging.KeyNode, a.rt.Load().NodeName, logging.KeyNodeID, a.id)
	ready()
	for {
		p, changed := a.retryJoins[0].Progress().Watch()
		notify("STATUS=" + p.String())
		select {
		case <-changed:
		case <-ctx.Done():
			notify("STOPPING=1")
			return nil
		}
	}
}

func pidFileRunner(path string) func(context.Context, func()) error {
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

// releaseResources closes the agent's files and unlocks the data directory.
func (a *Agent) releaseResources() (err error) {
	if a.acls != nil && a.acls.audit != nil {
		err = a.acls.audit.Close()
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
	a.leaveMu.Lock()
	defer a.leaveMu.Unlock()
	if a.left {
		return nil
	}
	a.log.Info("leaving the cluster")
	a.services.left.Store(true)
	err := a.backend.leaveCluster(ctx)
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

// Stop makes Run return, even if Run has not been called yet.
func (a *Agent) Stop() {
	a.stopMu.Lock()
	defer a.stopMu.Unlock()
	a.stopped = true
	if a.stop != nil {
		a.stop()
	}
}

// Reload reads the configuration again and applies the settings that can change while the agent runs. It returns the
// names of the changed settings that take effect only after a restart. A configuration that fails validation changes
// nothing. If a component then fails to apply it, the settings that were applied before stay in effect.
func (a *Agent) Reload(context.Context) (needRestart []string, err error) {
	a.reloadMu.Lock()
	defer a.reloadMu.Unlock()
	if a.cfg.Load == nil {
		return nil, errors.New("this agent cannot reload its configuration")
	}
	next, warnings, err := a.cfg.Load()
	if err != nil {
		return nil, err
	}
	for _, w := range warnings {
		a.log.Warn("configuration", "warning", w.String())
	}
	// Parse and validate everything before the first change.
	defs, err := a.services.parseDefinitions(next)
	if err != nil {
		return nil, err
	}
	files := next.TLSConfig(nil)
	applyTLSFiles, err := a.tls.PrepareReload(files.InternalRPC, files.HTTPS, files.GRPC)
	if err != nil {
		return nil, err
	}
	specs, err := a.watches.parseWatches(next)
	if err != nil {
		return nil, err
	}
	entries, err := definitions.Entries(next.Config)
	if err != nil {
		return nil, err
	}
	changed, ignored := config.Diff(a.rt.Load().Config, next.Config)
	if err := a.backend.reloadConfig(next); err != nil {
		return nil, err
	}
	if err := a.cfg.Logs.SetLevel(next.LogLevel); err != nil {
		return nil, err
	}
	if err := a.services.reload(next, defs); err != nil {
		return nil, err
	}
	a.watches.desired.Set(specs)
	a.acls.tokens.Configure(configuredTokens(next))
	applyTLSFiles()
	filter, _ := metrics.ParseFilter(next.Telemetry.PrefixFilter, next.Telemetry.FilterDefault)
	a.metrics.SetFilter(filter)
	if a.dns != nil {
		a.dns.SetSettings(dnsSettings(next))
	}
	if err := a.mux.SetAllowedHosts(allowedHosts(next)); err != nil {
		return nil, err // cannot fail: the configuration has been validated
	}
	a.limits.configure(next.Limits.RequestLimits)
	a.mux.SetMaxUnreadBytes(int64(next.Limits.HTTPMaxUnreadBytes))
	a.http.SetMaxConnsPerClient(next.Limits.HTTPMaxConnsPerClient)
	a.rt.Store(a.rt.Load().WithReloadedSettings(next))
	a.leaderConfig.snapshots.SetSettings(snapshotSettings(next))
	a.leaderConfig.mirrors.SetSpecs(mirrorSpecs(next))
	a.leaderConfig.bootstrapEntries.Set(entries)
	a.log.Info("configuration reloaded", "changed", changed)
	if len(ignored) > 0 {
		a.log.Warn("changed settings take effect only after a restart", "keys", ignored)
	}
	return ignored, nil
}
