package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/coordinatesync"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// agent is a client agent without DNS, HTTP and the member list. It sends only its background requests and service
// watches to the servers.
type agent struct {
	member     *member
	state      *local.State
	api        *client.Client
	cache      *cache.Store
	subscribe  streamapi.SubscribeFunc
	components []func(context.Context, func()) error
	watched    []string
	arrivals   arrivalLog

	// What Status has found so far, so that it need not look again.
	synced     bool
	markerPort int
}

// peer is the identity of a client agent on its connections.
type peer struct{ cluster string }

// LocalPeer implements rpc.Identity.
func (p peer) LocalPeer() identity.Peer { return identity.Peer{Cluster: p.cluster} }

// AdmitPeer implements rpc.Identity.
func (peer) AdmitPeer(identity.Peer, bool) error { return errNoServer }

// AdmitLegacyPeer implements rpc.Identity.
func (peer) AdmitLegacyPeer(bool) error { return errNoServer }

var errNoServer = errors.New("this agent is not a server")

// requestCounters counts what agents send to servers.
type requestCounters struct {
	traffic                           // on the RPC connections
	dials, sync, coordinates, watches atomic.Int64
}

// countingDispatcher counts the requests that it forwards.
type countingDispatcher struct {
	httpapi.Dispatcher
	counters *requestCounters
}

// Forward implements httpapi.Dispatcher.
func (c countingDispatcher) Forward(ctx context.Context, w httpapi.Placement, dc string, r *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	switch {
	case strings.HasPrefix(r.Path, "/v1/coordinate/"):
		c.counters.coordinates.Add(1)
	case strings.HasPrefix(r.Path, "/v1/health/service/"):
		c.counters.watches.Add(1)
	case !strings.HasPrefix(r.Path, "/v1/session/"):
		c.counters.sync.Add(1)
	}
	return c.Dispatcher.Forward(ctx, w, dc, r)
}

// forwardedRoutes returns the routes that the agents use. A client agent forwards all of them.
func forwardedRoutes() []httpapi.Route {
	never := func(context.Context, *httpapi.Request) (*httpapi.Response, error) {
		return nil, errors.New("client agents do not serve this request locally")
	}
	var list []httpapi.Route
	for _, path := range []string{
		"GET /v1/status/leader", "GET /v1/catalog/node/{node}", "GET /v1/health/node/{node}", "GET /v1/health/service/{service}",
		"GET /v1/ctl/removed/{node}", "GET /v1/ctl/member/{node}", "PUT /v1/catalog/register", "PUT /v1/ctl/catalog",
		"GET /v1/coordinate/node/{node}", "PUT /v1/coordinate/update",
		"PUT /v1/session/create", "PUT /v1/session/renew/{id}", "PUT /v1/kv/{key...}",
	} {
		method, pattern, _ := strings.Cut(path, " ")
		route := httpapi.Route{Method: method, Pattern: pattern, Where: httpapi.Server, Handle: never}
		if method == "PUT" {
			route.Where = httpapi.Leader
		}
		list = append(list, route)
	}
	return list
}

// newPool returns the connection pool of the agent at ip.
func (w *worker) newPool(ip net.IP, cluster string) *rpc.Pool {
	from := net.Dialer{Timeout: w.defaults.Limits.RPCHandshakeTimeout, LocalAddr: &net.TCPAddr{IP: ip}}
	return rpc.NewPool(rpc.PoolConfig{
		Identity: peer{cluster},
		Members:  w.Size,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			w.sent.dials.Add(1)
			conn, err := from.DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return countedConn{conn, &w.sent.traffic}, nil
		},
	})
}

// newAgent assembles the components as package agent does.
func newAgent(w *worker, m *member, spec AgentSpec) (*agent, error) {
	dc, defaults := m.tags["dc"], w.defaults
	pool := w.newPool(m.ip.AsSlice(), m.tags["cluster"])
	servers := roster.New(roster.Config{Datacenter: dc, Gossip: w, Pool: pool, Logger: slog.New(slog.DiscardHandler)})
	forwarder := forward.New(forward.Config{Datacenter: dc, Sources: []routing.Source{servers.RoutingSource()}, Pool: pool})
	mux, err := httpapi.NewMux(httpapi.Config{
		Routes:         forwardedRoutes(),
		Dispatcher:     countingDispatcher{forwarder, &w.sent},
		NodeName:       m.name,
		RetryTimeout:   defaults.Performance.RPCHoldTimeout,
		Await:          forwarder.Await,
		ForwardTimeout: defaults.Limits.RPCClientTimeout,
	})
	if err != nil {
		return nil, err
	}
	a := &agent{member: m, watched: spec.Watched, api: client.New(inprocess.Transport(mux.Do))}
	subscribe := streamapi.NewRemoteSubscriber(forwarder)
	a.subscribe = func(ctx context.Context, req *streamapi.SubscribeRequest, receive func(*streamapi.Update) error) error {
		w.sent.watches.Add(1)
		return subscribe(ctx, req, receive)
	}
	a.cache = cache.New(cache.Config{
		API:          a.api,
		Subscribe:    a.subscribe,
		RetryTimeout: defaults.Performance.RPCHoldTimeout,
		Await:        forwarder.Await,
		Datacenter:   dc,
		IdleAfter:    2 * waitTimeout, // no DNS queries keep the entries in use
	})
	a.state = local.New(local.Config{Node: local.Node{
		ID:              m.tags["id"],
		Name:            m.name,
		Address:         spec.Addr,
		Datacenter:      dc,
		TaggedAddresses: map[string]string{"lan": spec.Addr, "wan": spec.Addr},
		Meta:            map[string]string{"consul-network-segment": ""},
	}}, checks.New(checks.Config{}))
	moves := 0.0
	coordinates := coordinatesync.New(coordinatesync.Config{
		Node:        m.name,
		Nodes:       w.Size,
		RateTarget:  defaults.SyncCoordinateRateTarget,
		MinInterval: defaults.SyncCoordinateIntervalMin,
		Current: func() coordinate.Coordinate { // each time far enough from the last one to be sent
			moves += 0.01
			vec := append([]float64{moves}, make([]float64, coordinate.Dimensions-1)...)
			return coordinate.Coordinate{Vec: vec, Error: 0.1, Height: 1e-5}
		},
	}, a.api)
	syncer := antientropy.New(antientropy.Config{Nodes: w.Size}, a.state, a.api)
	a.components = append(a.components, servers.Run, forwarder.Run, a.cache.Run, syncer.Run, coordinates.Run)

	definition := fmt.Appendf(nil, `{"Name":%q,"Port":8080,"Check":{"TTL":"24h","Status":"passing"}}`, spec.Service)
	service, err := local.ParseService(definition)
	if err == nil {
		err = service.Validate()
	}
	if err == nil {
		err = a.state.RegisterService(service, local.FromAPI, false, nil)
	}
	return a, err
}

// start starts the components, which run until the process exits, and looks up the watched services as DNS does.
func (a *agent) start(ctx context.Context) error {
	for _, run := range a.components {
		ready := make(chan struct{})
		go func() { _ = run(context.Background(), func() { close(ready) }) }() // none fails
		<-ready
	}
	for _, name := range a.watched {
		for {
			s, err := a.cache.Service(ctx, "", name, cache.Options{Wait: true})
			if s != nil {
				break
			}
			if !backoff.Sleep(ctx, 100*time.Millisecond) {
				return errors.Join(ctx.Err(), err)
			}
		}
	}
	return nil
}

// isSynced reports whether the catalog has received the agent's registrations.
func (a *agent) isSynced() bool {
	a.synced = a.synced || len(a.state.Pending()) == 0
	return a.synced
}

// hasMarker reports whether every watched service in the cache has an instance with the port. It sends no request.
func (a *agent) hasMarker(port int) bool {
	if a.markerPort == port {
		return true
	}
	for _, name := range a.watched {
		s, _ := a.cache.Service(context.Background(), "", name, cache.Options{}) // nil if it is not cached
		if s == nil || !slices.ContainsFunc(s.Instances, func(i cache.Instance) bool { return i.Port == port }) {
			return false
		}
	}
	a.markerPort = port
	return true
}
