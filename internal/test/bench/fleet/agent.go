package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/coordinatesync"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/cluster/routing"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// agent is a client agent without gossip, DNS and HTTP. It sends only its background requests and service watches to
// the servers.
type agent struct {
	defaults *config.Config
	node     local.Node
	state    *local.State
	pool     *rpc.Pool
	forward  *forward.Forwarder
	api      *client.Client
	nodes    func() int // returns the number of cluster members
	watched  []string
	// announcedIndex is the index of the last response about announcedService.
	announcedIndex atomic.Uint64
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
	default:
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
	} {
		method, pattern, _ := strings.Cut(path, " ")
		list = append(list, httpapi.Route{Method: method, Pattern: pattern, Where: httpapi.Server, Handle: never})
	}
	return list
}

func newAgent(node local.Node, cluster string, f *fleet, watched []string, defaults *config.Config) (*agent, error) {
	from := net.Dialer{Timeout: defaults.Limits.RPCHandshakeTimeout, LocalAddr: &net.TCPAddr{IP: net.ParseIP(node.Address)}}
	a := &agent{defaults: defaults, node: node, nodes: func() int { return int(f.total.Load()) }, watched: watched}
	a.pool = rpc.NewPool(rpc.PoolConfig{
		Identity: peer{cluster},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			f.sent.dials.Add(1)
			conn, err := from.DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return countedConn{conn, &f.sent.traffic}, nil
		},
	})
	a.forward = forward.New(forward.Config{Datacenter: node.Datacenter, Sources: []routing.Source{f}, Pool: a.pool})
	mux, err := httpapi.NewMux(httpapi.Config{
		Routes: forwardedRoutes(), Dispatcher: countingDispatcher{a.forward, &f.sent}, NodeName: node.Name,
		RetryTimeout: defaults.Performance.RPCHoldTimeout, ForwardTimeout: defaults.Limits.RPCClientTimeout,
	})
	if err != nil {
		return nil, err
	}
	a.api = client.New(inprocess.Transport(mux.Do))
	a.state = local.New(local.Config{Node: node}, checks.New(checks.Config{}))
	service, err := local.ParseService(fmt.Appendf(nil, `{"Name":%q,"Port":8080,"Check":{"TTL":"24h","Status":"passing"}}`, watched[0]))
	if err == nil {
		err = service.Validate()
	}
	if err == nil {
		err = a.state.RegisterService(service, local.FromAPI, false, nil)
	}
	return a, err
}

// run behaves like a client agent until ctx is done.
func (a *agent) run(ctx context.Context) {
	var work sync.WaitGroup
	defer func() { _ = a.pool.Close() }() // all users of the connections have exited
	defer work.Wait()
	ready := make(chan struct{})
	work.Go(func() { _ = a.forward.Run(ctx, func() { close(ready) }) })
	<-ready
	work.Go(func() { _ = antientropy.New(antientropy.Config{Nodes: a.nodes}, a.state, a.api).Run(ctx, func() {}) })
	moves := 0.0
	work.Go(func() {
		_ = coordinatesync.New(coordinatesync.Config{
			Node: a.node.Name, Nodes: a.nodes, RateTarget: a.defaults.SyncCoordinateRateTarget, MinInterval: a.defaults.SyncCoordinateIntervalMin,
			Current: func() coordinate.Coordinate { // each time far enough from the last one to be sent
				moves += 0.01
				return coordinate.Coordinate{Vec: append([]float64{moves}, make([]float64, coordinate.Dimensions-1)...), Error: 0.1, Height: 1e-5}
			},
		}, a.api).Run(ctx, func() {})
	})
	for _, name := range append([]string{announcedService}, a.watched...) {
		work.Go(func() { a.watchService(ctx, name) })
	}
}

// announcedService is the service that all agents watch.
const announcedService = "announced"

// watchService watches a service's instances, as an agent does for DNS.
func (a *agent) watchService(ctx context.Context, name string) {
	ctx = httpapi.WithBackgroundRetry(ctx)
	query := func(ctx context.Context, index uint64) (at, next uint64, err error) {
		o := client.Options{Stale: true, Index: index, Wait: a.defaults.MaxQueryTime}
		resp, err := a.api.Get(ctx, "/v1/health/service/"+url.PathEscape(name), o, nil)
		return resp.Index, resp.Index, err
	}
	for at, err := range client.Watch(ctx, 0, backoff.New(time.Second, 30*time.Second), query) {
		if err == nil && name == announcedService {
			a.announcedIndex.Store(at)
		}
	}
}
