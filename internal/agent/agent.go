package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/definitions"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver"
	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/util/dirlock"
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
