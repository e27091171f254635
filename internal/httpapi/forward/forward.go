// Package forward forwards HTTP requests to the agents that can serve them.
//
//	client agent > server of its datacenter > server of the requested datacenter > its leader
//
// A request takes only the hops of this chain that it needs. Every agent has one Forwarder, with a routing.Router that
// knows the servers from the LAN pool and, on servers, from the WAN pool. A Forwarder sends each request once and
// unchanged; httpapi retries it if the failure proves that nothing was applied, and limits the number of hops. A server
// that responds to neither a read nor a probe is considered failed, even if gossip does not know it yet. A server
// without a leader is replaced by one that has a leader. Between attempts, requests wait in [Forwarder.Await].
package forward

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// forwardMethod is the RPC method that carries a request. Whether it writes depends on the request.
var forwardMethod = rpc.Method[httpapi.WireRequest, httpapi.WireResponse]{Name: "http.forward", Callers: rpc.Agents}

// NewRPCHandler returns the RPC registration through which a server receives forwarded requests and passes them to
// serve.
func NewRPCHandler(serve func(context.Context, *httpapi.WireRequest) *httpapi.WireResponse) rpc.Registration {
	return rpc.Handle(forwardMethod, func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		req.From = httpapi.FromClient
		if caller := rpc.CallerOf(ctx); caller.Server || caller.RemoteServer {
			req.From, req.Remote = httpapi.FromServer, req.Remote || caller.RemoteServer
		}
		return serve(ctx, req), nil
	})
}

// Send sends req to the server at addr. If the response to a write is lost, it fails with
// failure.OutcomeUnknown.
func Send(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	m := forwardMethod
	m.Write = req.IsWrite()
	m.Waits = isBlockingQuery(req)
	return rpc.Call(ctx, pool, addr, m, req)
}

// Config contains the dependencies of a Forwarder.
type Config struct {
	// Datacenter is the local datacenter.
	Datacenter string
	// Sources are the gossip pools: the LAN pool first, then the WAN pool if there is one.
	Sources []routing.Source
	// Distance is routing.Config.Distance; nil on agents that never send requests to other datacenters.
	Distance func(gossip.Server) (time.Duration, bool)
	// ConfirmRemote probes the servers of other datacenters; see routing.Config.Probe.
	ConfirmRemote bool
	// Pool holds the connections to servers.
	Pool *rpc.Pool
	// Server describes this agent's Raft role; nil on a client agent.
	Server *Server
	// TokenForRemoteDC, if set, returns the token that identifies a client in other datacenters.
	TokenForRemoteDC func(token string) string
	// Allow can reject a request before it is sent; nil allows all.
	Allow  func() error
	Logger *slog.Logger
}

// Server describes a server to its Forwarder. The functions must be fast, because they are called
// for every request.
type Server struct {
	// ID is the server's Raft ID, and NodeID its node ID.
	ID, NodeID string
	// Leader returns the leader's Raft ID and address, empty if unknown. ready is false while this server is the leader
	// but has not yet applied everything that previous leaders acknowledged.
	Leader func() (id, addr string, ready bool)
	// IsLagging reports whether this server's state is known to be stale.
	IsLagging func() bool
	// Await blocks until this server has what is needed, or ctx is done. It is the only function that may block.
	Await func(ctx context.Context, need httpapi.Need)
}

// Forwarder decides where requests run, and sends them there. It implements httpapi.Dispatcher and is safe for
// concurrent use.
type Forwarder struct {
	cfg           Config
	router        *routing.Router
	start         time.Time
	sawLiveServer atomic.Bool // gossip has reported a live server in this datacenter
	suspects      suspectSet
	shared        watchGroup
	probes        *rpc.Pool // for ConfirmRemote; separate, so that a failed probe does not abort requests

	searches failoverSearches
	liveness callGroup[probeKey, *httpapi.WireResponse]

	waits       callGroup[awaitRequest, struct{}]
	releases    *rpc.Admission // for other agents' background requests
	legacyUntil atomic.Int64   // time since start; see legacyInterval

	// Replaced in tests.
	send        func(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error)
	isConnected func(pool *rpc.Pool, addr string) bool // whether there is a connection to the server

	callAwait       func(ctx context.Context, pool *rpc.Pool, addr string, req *awaitRequest) error
	awaitConnection func(ctx context.Context, pool *rpc.Pool, addr string) bool
}

// New returns a Forwarder. It discovers servers once Run is called.
func New(cfg Config) *Forwarder {
	route := routing.Config{Datacenter: cfg.Datacenter, Sources: cfg.Sources, Distance: cfg.Distance, Logger: cfg.Logger}
	if cfg.Server != nil {
		route.SelfID = cfg.Server.NodeID
	}
	f := &Forwarder{
		cfg:             cfg,
		start:           time.Now(),
		releases:        rpc.NewAdmission(releaseRate, releaseBurst),
		send:            Send,
		isConnected:     (*rpc.Pool).Ready,
		callAwait:       callAwait,
		awaitConnection: func(ctx context.Context, pool *rpc.Pool, addr string) bool { return pool.AwaitReady(ctx, addr) },
	}
	if cfg.ConfirmRemote {
		f.probes, route.Probe = cfg.Pool.Clone(), f.probeRemoteServer
	}
	f.router = routing.New(route)
	return f
}

// Run watches the gossip pools until ctx is done, and closes connections to removed servers.
func (f *Forwarder) Run(ctx context.Context, ready func()) error {
	if f.probes != nil {
		defer func() { _ = f.probes.Close() }() // no probe is pending
	}
	routed := make(chan error, 1)
	go func() { routed <- f.router.Run(ctx, ready) }()
	var before []string
	for {
		_, changed := f.router.Changes().Watch()
		now := f.router.Datacenters()
		for _, dc := range append(before, now...) { // a removed datacenter has no servers
			f.pruneConnections(dc, f.router.Servers(dc))
		}
		before = now
		select {
		case <-changed:
		case err := <-routed:
			return err
		}
	}
}

// pruneConnections closes connections to servers that are no longer in dc.
func (f *Forwarder) pruneConnections(dc string, servers []gossip.Server) {
	var addrs []string
	local := f.isLocalDC(dc)
	for _, s := range servers {
		addrs = append(addrs, s.Addr)
		if local && s.Status == gossip.StatusAlive {
			f.sawLiveServer.Store(true)
		}
	}
	if local && f.cfg.Server != nil {
		return // servers also dial addresses that only Raft knows
	}
	f.poolForDC(dc).RetainOnly(addrs)
}

func (f *Forwarder) isLocalDC(dc string) bool {
	return dc == "" || strings.EqualFold(dc, f.cfg.Datacenter)
}

// poolForDC returns the connection pool for the servers in dc.
func (f *Forwarder) poolForDC(dc string) *rpc.Pool {
	if f.isLocalDC(dc) {
		return f.cfg.Pool
	}
	return f.cfg.Pool.ForDatacenter(dc)
}

// CanServeLocally implements httpapi.Dispatcher. A client agent serves only requests about itself.
func (f *Forwarder) CanServeLocally(w httpapi.Placement, dc string) bool {
	s := f.cfg.Server
	switch {
	case w == httpapi.Local:
		return true
	case s == nil || !f.isLocalDC(dc):
		return s != nil && failpoint.On(failpoint.LocalResponse) && f.isDatacenterDown(dc)
	case w == httpapi.Server || w == httpapi.Current && !s.IsLagging():
		return true
	}
	leader, _, ready := s.Leader()
	if w == httpapi.Current && leader == "" {
		return true // no server has a newer state
	}
	return ready && leader == s.ID
}

// Forward implements httpapi.Dispatcher.
func (f *Forwarder) Forward(ctx context.Context, _ httpapi.Placement, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if f.cfg.Allow != nil {
		if err := f.cfg.Allow(); err != nil {
			return nil, err
		}
	}
	if f.cfg.Server == nil {
		return f.sendViaLocalDCServer(ctx, dc, req) // the server knows the leader and the other datacenters
	}
	if !f.isLocalDC(dc) {
		if f.cfg.TokenForRemoteDC != nil {
			remoteReq := *req
			remoteReq.Token = f.cfg.TokenForRemoteDC(req.Token)
			req = &remoteReq
		}
		dc = strings.ToLower(dc)
		if key, ok := sharedWatchKey(dc, req); ok && !httpapi.HasBackgroundRetry(ctx) {
			reqCopy := *req // may be used after this call has returned
			return f.shared.sendCoalesced(ctx, key, func(ctx context.Context) (*httpapi.WireResponse, error) {
				return f.sendToDatacenter(ctx, dc, &reqCopy)
			})
		}
		return f.sendToDatacenter(ctx, dc, req)
	}
	leader, addr, _ := f.cfg.Server.Leader()
	if addr == "" || leader == f.cfg.Server.ID {
		return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	return f.sendToLeader(ctx, leader, addr, req)
}

// An agent whose clients renew sessions reconnects before the others, for renewalPriority after each attempt.
const (
	renewSessionPath = "/v1/session/renew/"
	renewalPriority  = time.Minute
)

// sendViaLocalDCServer sends req, which targets datacenter dc, to any server in the local datacenter.
func (f *Forwarder) sendViaLocalDCServer(ctx context.Context, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if strings.HasPrefix(req.Path, renewSessionPath) {
		f.cfg.Pool.Prioritize(renewalPriority)
	}
	server, err := f.router.Pick("")
	if err != nil {
		return nil, f.noServersError(ctx)
	}
	// Failed servers are picked last, so all of them have failed.
	if server.Status == gossip.StatusFailed && !f.isConnected(f.cfg.Pool, server.Addr) && !httpapi.HasBackgroundRetry(ctx) {
		return nil, f.noServersError(ctx)
	}
	send := f.sendWithinDatacenter
	if req.IsWrite() {
		send = f.sendWriteWithFailover
	}
	resp, err := send(ctx, server.Addr, req)
	if shouldTryNextServer(resp, err) {
		f.router.NotifyFailed(server.Addr)
	} else if err == nil && f.isLocalDC(dc) {
		f.failOverIfLeaderless(ctx, "", server.Addr, req, resp)
	}
	return resp, err
}

// shouldTryNextServer reports whether another server should receive the next request. A server that is starting or
// stopping responds with Unavailable.
func shouldTryNextServer(resp *httpapi.WireResponse, err error) bool {
	unavailable := err == nil && failure.Kind(resp.Kind) == failure.Unavailable
	return unavailable || failure.Is(err, failure.Unavailable) || failure.Is(err, failure.OutcomeUnknown)
}

// startupGrace is how long after startup an agent may still be discovering its first server.
const startupGrace = 7 * time.Second

// noServersError returns the error for a request while no server in the local datacenter is reachable.
func (f *Forwarder) noServersError(ctx context.Context) error {
	starting := !f.sawLiveServer.Load() && time.Since(f.start) < startupGrace
	if starting || httpapi.HasBackgroundRetry(ctx) {
		return failure.New(failure.NoLeader, failure.TextNoServers) // retryable
	}
	return failure.New(failure.NoServer, failure.TextNoServers)
}

// StreamToServer calls open with the address of a server of this datacenter, and returns its result. After
// a failed connection, the next call uses another server. Call [Forwarder.Await] before retrying.
func (f *Forwarder) StreamToServer(ctx context.Context, open func(ctx context.Context, addr string) error) error {
	if f.cfg.Allow != nil {
		if err := f.cfg.Allow(); err != nil {
			return err
		}
	}
	server, err := f.pickResponsiveServer(ctx)
	if err != nil {
		return err
	}
	err = open(ctx, server.Addr)
	if failure.Is(err, failure.Unavailable) {
		f.router.NotifyFailed(server.Addr)
	}
	return err
}

// Servers returns the known servers of this datacenter.
func (f *Forwarder) Servers() []gossip.Server { return f.router.Servers("") }
