// Package forward sends HTTP requests to the agents that can answer them.
//
//	client agent > server of its datacenter > server of the requested datacenter > its leader
//
// A request takes the steps of this chain that it needs. Every agent has one Forwarder, with a
// routing.Router that knows the servers from the LAN pool and, on servers, from the WAN pool. A
// Forwarder sends each request once and unchanged; httpapi retries it if the failure proves that
// nothing was applied, and limits the number of steps. A server that answers neither a read nor a
// probe has failed, even if gossip does not know it yet. A server without a leader is replaced by
// one that has a leader.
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

// method is the call that carries a request. Whether it writes depends on the request.
var method = rpc.Method[httpapi.WireRequest, httpapi.WireResponse]{Name: "http.forward", Callers: rpc.Agents}

// Handle returns the call by which a server receives forwarded requests; serve answers them.
func Handle(serve func(context.Context, *httpapi.WireRequest) *httpapi.WireResponse) rpc.Registration {
	return rpc.Handle(method, func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		req.From = httpapi.FromClient
		if caller := rpc.CallerOf(ctx); caller.Server || caller.RemoteServer {
			req.From = httpapi.FromServer
		}
		return serve(ctx, req), nil
	})
}

// Send sends req to the server at addr. If the response to a write is lost, it fails with
// failure.OutcomeUnknown.
func Send(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	m := method
	m.Write = req.Write()
	m.Waits = blocking(req)
	return rpc.Call(ctx, pool, addr, m, req)
}

// Config contains the dependencies of a Forwarder.
type Config struct {
	// Datacenter is that of this agent.
	Datacenter string
	// Sources are the gossip pools: that of the datacenter first, then the WAN pool if there is one.
	Sources []routing.Source
	// Distance is routing.Config.Distance; nil on agents that never send requests to other datacenters.
	Distance func(gossip.Server) (time.Duration, bool)
	// ConfirmRemote probes the servers of other datacenters; see routing.Config.Probe.
	ConfirmRemote bool
	// Pool holds the connections to servers.
	Pool *rpc.Pool
	// Server is this agent's place among the servers; nil on a client agent.
	Server *Server
	// Abroad, if set, returns the token with which a client is known in other datacenters.
	Abroad func(token string) string
	// Allow may refuse a request before it is sent; nil allows all.
	Allow  func() error
	Logger *slog.Logger
}

// Server describes a server to its Forwarder. The functions must be fast, because they are called
// for every request.
type Server struct {
	// ID is its Raft id, and NodeID its node id.
	ID, NodeID string
	// Leader returns the Raft id and the address of the leader, empty if unknown. ready is false while
	// this server leads but has not yet applied everything that earlier leaders have acknowledged.
	Leader func() (id, addr string, ready bool)
	// Lags reports whether the state of this server is known to be old.
	Lags func() bool
}

// Forwarder knows where requests run, and sends them there. It implements httpapi.Dispatcher. All
// methods may be called by any number of goroutines.
type Forwarder struct {
	cfg    Config
	router *routing.Router
	start  time.Time
	met    atomic.Bool // gossip has reported a living server of this datacenter
	silent unreachable
	shared watches
	probes *rpc.Pool // for ConfirmRemote; separate, so that a failed probe does not end requests

	searches searches

	// Replaced in tests.
	send  func(ctx context.Context, pool *rpc.Pool, addr string, req *httpapi.WireRequest) (*httpapi.WireResponse, error)
	ready func(pool *rpc.Pool, addr string) bool // whether there is a connection to the server
}

// New returns a Forwarder. It knows other servers once it runs.
func New(cfg Config) *Forwarder {
	route := routing.Config{Datacenter: cfg.Datacenter, Sources: cfg.Sources, Distance: cfg.Distance, Logger: cfg.Logger}
	if cfg.Server != nil {
		route.SelfID = cfg.Server.NodeID
	}
	f := &Forwarder{cfg: cfg, start: time.Now(), send: Send, ready: (*rpc.Pool).Ready}
	if cfg.ConfirmRemote {
		f.probes, route.Probe = cfg.Pool.Clone(), f.confirmRemote
	}
	f.router = routing.New(route)
	return f
}

// Run follows the gossip pools until ctx ends, and closes connections to removed servers.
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
			f.follow(dc, f.router.Servers(dc))
		}
		before = now
		select {
		case <-changed:
		case err := <-routed:
			return err
		}
	}
}

// follow closes the connections to the servers that a datacenter no longer has.
func (f *Forwarder) follow(dc string, servers []gossip.Server) {
	var addrs []string
	own := f.own(dc)
	for _, s := range servers {
		addrs = append(addrs, s.Addr)
		if own && s.Status == gossip.StatusAlive {
			f.met.Store(true)
		}
	}
	if own && f.cfg.Server != nil {
		return // servers also call addresses that only Raft knows
	}
	f.pool(dc).Retain(addrs)
}

func (f *Forwarder) own(dc string) bool { return dc == "" || strings.EqualFold(dc, f.cfg.Datacenter) }

// pool returns the connections to the servers of a datacenter.
func (f *Forwarder) pool(dc string) *rpc.Pool {
	if f.own(dc) {
		return f.cfg.Pool
	}
	return f.cfg.Pool.Datacenter(dc)
}

// Here implements httpapi.Dispatcher. On a client agent, only requests about the agent itself run.
func (f *Forwarder) Here(w httpapi.Where, dc string) bool {
	s := f.cfg.Server
	switch {
	case w == httpapi.Local:
		return true
	case s == nil || !f.own(dc):
		return s != nil && failpoint.On(failpoint.OwnAnswer) && f.away(dc)
	case w == httpapi.Server || w == httpapi.Current && !s.Lags():
		return true
	}
	leader, _, ready := s.Leader()
	if w == httpapi.Current && leader == "" {
		return true // no server has a newer state
	}
	return ready && leader == s.ID
}

// Forward implements httpapi.Dispatcher.
func (f *Forwarder) Forward(ctx context.Context, _ httpapi.Where, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if f.cfg.Allow != nil {
		if err := f.cfg.Allow(); err != nil {
			return nil, err
		}
	}
	if f.cfg.Server == nil {
		return f.toServer(ctx, dc, req) // which knows the leader, and the other datacenters
	}
	if !f.own(dc) {
		if f.cfg.Abroad != nil {
			abroad := *req
			abroad.Token = f.cfg.Abroad(req.Token)
			req = &abroad
		}
		dc = strings.ToLower(dc)
		if key, ok := shareable(dc, req); ok && !httpapi.IsPatient(ctx) {
			own := *req // may be used after this call has returned
			return f.shared.read(ctx, key, func(ctx context.Context) (*httpapi.WireResponse, error) {
				return f.toDatacenter(ctx, dc, &own)
			})
		}
		return f.toDatacenter(ctx, dc, req)
	}
	leader, addr, _ := f.cfg.Server.Leader()
	if addr == "" || leader == f.cfg.Server.ID {
		return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	return f.toLeader(ctx, leader, addr, req)
}

// toServer sends req, which is for the datacenter dc, to any server of this datacenter.
func (f *Forwarder) toServer(ctx context.Context, dc string, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	server, err := f.router.Pick("")
	if err != nil {
		return nil, f.absent(ctx)
	}
	// Failed servers are picked last, so all of them have failed.
	if server.Status == gossip.StatusFailed && !f.ready(f.cfg.Pool, server.Addr) && !httpapi.IsPatient(ctx) {
		return nil, f.absent(ctx)
	}
	send := f.ask
	if req.Write() {
		send = f.sendWrite
	}
	resp, err := send(ctx, server.Addr, req)
	if unanswered(resp, err) {
		f.router.NotifyFailed(server.Addr)
	} else if err == nil && f.own(dc) {
		f.leaveIfLeaderless(ctx, "", server.Addr, req, resp)
	}
	return resp, err
}

// unanswered reports whether another server should receive the next request. A server that starts or stops
// answers Unavailable.
func unanswered(resp *httpapi.WireResponse, err error) bool {
	refused := err == nil && failure.Kind(resp.Kind) == failure.Unavailable
	return refused || failure.Is(err, failure.Unavailable) || failure.Is(err, failure.OutcomeUnknown)
}

// startTime is the time after its start in which an agent may still find its first server.
const startTime = 7 * time.Second

// absent returns the failure of a request while no server of this datacenter can be reached.
func (f *Forwarder) absent(ctx context.Context) error {
	starting := !f.met.Load() && time.Since(f.start) < startTime
	if starting || httpapi.IsPatient(ctx) {
		return failure.New(failure.NoLeader, failure.TextNoServers) // is retried
	}
	return failure.New(failure.NoServer, failure.TextNoServers)
}

// Stream calls open with the address of a server of this datacenter, and returns its result. After
// a failed connection, the next call uses another server.
func (f *Forwarder) Stream(ctx context.Context, open func(ctx context.Context, addr string) error) error {
	if f.cfg.Allow != nil {
		if err := f.cfg.Allow(); err != nil {
			return err
		}
	}
	server, err := f.answering(ctx)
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
