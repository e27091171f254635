package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver"
	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/agent/throttle"
	"github.com/ctl-sh/ctl/internal/agent/usage"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server"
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
	cfg Config
	rt  atomic.Pointer[config.Runtime] // the active configuration; replaced by Reload
	log *slog.Logger
	ref *backRef

	// The steps of New set these fields, in this order.
	lock         *dirlock.Lock // nil in dev mode
	id           string
	identity     *identity.Store // nil on clients
	tokens       *auth.Store     // the agent's own tokens
	metrics      *metrics.Metrics
	xdsStreams   atomic.Int64 // number of open xDS streams
	tls          *tlsconf.Store
	lan          *gossip.Pool
	wan          *gossip.Pool    // nil on clients and if it is disabled
	joinSources  []gossip.Source // providers of addresses to join in this datacenter
	retryJoins   []*gossip.RetryJoin
	pool         *rpc.Pool
	ports        ports
	proxies      *proxyPorts
	clusterPort  *rpc.Mux          // nil on clients
	server       *server.Server    // nil on clients
	roster       *roster.Roster    // the servers of this datacenter as they describe themselves
	guard        *lineageapi.Guard // verifies the identity of the datacenters that this one replicates from
	cache        *cache.Store      // serves DNS and the HTTP API
	leafCerts    *leafcert.Store   // certificates of local services
	acls         *aclManager
	dns          *dnsserver.Server // nil if it is disabled
	services     *localServices
	credentials  *delegation.Agent
	leaderConfig *leaderTaskConfig
	role         *role
	watches      *watchRunner
	auditLog     *audit.Log // nil if it is disabled
	limits       *requestLimits
	callerLimits *throttle.Limiter
	mux          *httpapi.Mux
	http         *httpserver.Server

	restored watchable.Value[uint64] // index of the last snapshot restore; see resyncAfterRestores

	usage usage.Meter // counts the requests that this agent answers

	reloadMu sync.Mutex

	leaveMu sync.Mutex
	left    bool

	stopMu  sync.Mutex
	stop    context.CancelFunc // cancels Run, which sets it
	stopped bool               // Stop was called
}

// New creates an agent: it locks the data directory and opens every port, but starts nothing. If it fails, it releases
// everything.
func New(cfg Config) (*Agent, error) {
	a := &Agent{
		cfg: cfg,
		log: cfg.Logs.Logger(),
		ref: &backRef{},
	}
	a.rt.Store(cfg.Runtime)
	a.callerLimits = throttle.New(a.componentLogger("agent.http"))
	// A step uses only what earlier steps have built. See backRef for components that call later ones.
	for _, step := range []func(*config.Runtime) error{
		a.openDataDirAndIdentity,
		a.loadAgentTokens,
		a.initMetrics,
		a.initTLS,
		a.initGossipPools,
		a.initRetryJoins,
		a.initRPCPool,
		a.openPorts,
		a.initProxyPorts,
		a.initServer,
		a.initRoster,
		a.initLineageGuard,
		a.initCaches,
		a.initACLs,
		a.initDNSServer,
		a.initServices,
		a.initCredentialDelegation,
		a.initLeaderTaskConfig,
		a.initRole,
		a.initWatches,
		a.openAuditLog,
		a.initHTTPMux,
		a.initHTTPServer,
	} {
		if err := step(cfg.Runtime); err != nil {
			a.ports.close()
			return nil, errors.Join(err, a.releaseResources())
		}
	}
	a.ref.agent = a
	return a, nil
}

// componentLogger returns the logger of the component with the given name.
func (a *Agent) componentLogger(name string) *slog.Logger {
	return a.log.With(logging.KeyComponent, name)
}

// releaseResources closes the agent's files and unlocks the data directory.
func (a *Agent) releaseResources() (err error) {
	if a.auditLog != nil {
		err = a.auditLog.Close()
	}
	if a.services != nil {
		err = errors.Join(err, a.services.state.Close())
	}
	if a.lock == nil {
		return err
	}
	return errors.Join(err, a.lock.Unlock())
}
