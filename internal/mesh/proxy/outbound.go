package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// defaultConnectTimeout applies to upstreams without a discovery chain. Source: the public documentation of the built-in
// proxy.
const defaultConnectTimeout = 10 * time.Second

// avoided is how long an instance that did not accept a connection is only used if all others fail, too.
const avoided = 10 * time.Second

// outbound accepts connections of the application and passes them to instances of an upstream.
type outbound struct {
	p *Proxy

	mu sync.Mutex
	// link is that of a service outside the mesh, or nil.
	link             *link
	upstream         *proxycfg.Upstream
	handshakeTimeout time.Duration
	// clients is for clients that connect with TLS, or nil.
	clients  *tls.Config
	log      *slog.Logger
	reported reported
	// failed contains when instances last did not accept a connection, by address.
	failed map[string]time.Time
	// passed counts the connections that count for the limit of the upstream.
	passed int
}

// String returns the name of the upstream.
func (o *outbound) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.upstream.DestinationName
}

func (o *outbound) set(u *proxycfg.Upstream, handshakeTimeout time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.handshakeTimeout = handshakeTimeout
	if o.upstream == u {
		return
	}
	o.upstream, o.reported, o.failed = u, reported{}, map[string]time.Time{}
	o.log = o.p.c.Logger.With(logging.KeyService, u.DestinationName)
}

// accept sets the TLS settings for clients. Without them, clients connect without TLS.
func (o *outbound) accept(clients *tls.Config) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clients = clients
}

// found reports whether the instances of a target have been read.
func (o *outbound) found() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.upstream.Endpoints) > 0
}

// serve implements server.
func (o *outbound) serve(ctx context.Context, l net.Listener) error {
	return o.p.accept(ctx, l, func(c net.Conn) {
		s := o.p.begin(c)
		go func() {
			if !o.connect(s) {
				relay.Reset(c)
				o.p.end(s)
			}
		}()
	})
}

// connect passes an accepted connection to an instance of the upstream. It reports whether it has reached one.
func (o *outbound) connect(s *session) bool {
	o.mu.Lock()
	clients, timeout := o.clients, o.handshakeTimeout
	o.mu.Unlock()
	if clients == nil {
		return o.pass(s, relay.Plain(s.accepted), func() {})
	}
	from, err := o.p.handshake(s, clients, timeout)
	if err != nil {
		o.p.c.Logger.Debug("refused a connection", logging.KeyRemote, s.accepted.RemoteAddr(), logging.KeyError, err)
		_ = s.accepted.Close() // not a reset, which could overtake an alert
		return false
	}
	return o.pass(s, from, func() {})
}

// pass passes the accepted side of a session to an instance, unless the upstream has its maximum of connections. If it has reached
// one, it calls ended after the end of the connection; otherwise it returns false.
func (o *outbound) pass(s *session, from *relay.Conn, ended func()) bool {
	if !o.admit() {
		return false
	}
	passed := o.passOn(s, from, func() {
		o.release()
		ended()
	})
	if !passed {
		o.release()
	}
	return passed
}

// admit counts a connection. It returns false if there are too many.
func (o *outbound) admit() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if limit, limited := o.upstream.MaxConnections(); limited && o.passed >= limit {
		if o.reported.first(problemLimit) {
			o.log.Warn("closed a connection to an upstream, because its max_connections are open", "limit", limit)
		}
		return false
	}
	o.passed++
	return true
}

func (o *outbound) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.passed--
	if limit, _ := o.upstream.MaxConnections(); o.passed <= limit/2 {
		delete(o.reported, problemLimit)
	}
}

// problemLimit is the name of a problem in outbound.reported and inbound.reported.
const problemLimit = "limit"

func (o *outbound) passOn(s *session, from *relay.Conn, ended func()) bool {
	security, err := o.security()
	if err != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.report(err.Error())
		return false
	}
	candidates, handshakeTimeout := o.candidates()
	for _, i := range candidates {
		to, err := o.open(s, i, security(i.peer), handshakeTimeout)
		o.note(i, err)
		if err == nil {
			relay.Join(from, to, func(err error) {
				o.noteEnd(err)
				ended()
				o.p.end(s)
			})
			return true
		}
		// Most applications that have ended their direction have closed the connection. The others wait for an answer; they get no
		// further attempt, either, because there is no way to distinguish them.
		if o.p.stopped.Err() != nil || relay.PeerEnded(s.accepted) {
			break
		}
	}
	return false
}

// candidate is an instance to which a connection may go.
type candidate struct {
	address string
	peer    peer
	timeout time.Duration
	// lost is that of the instance.
	lost bool
}

// candidates returns the instances in the order in which they are tried: those of the first target before those that
// replace it, and within a target at random by weight. Instances that failed recently follow, and then those whose agent does
// not respond, unless they failed recently, too. It also returns the time for the TLS handshake.
func (o *outbound) candidates() ([]candidate, time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	targets, err := targetsOf(o.upstream)
	var all []candidate
	for _, t := range targets {
		all = append(all, inOrder(o.upstream.Reach(t.id), t)...)
	}
	// The whole machine of such an instance may have failed. Not each connection must wait for that.
	all = slices.DeleteFunc(all, func(c candidate) bool { return c.lost && o.failedRecently(c, now) })
	if len(all) == 0 {
		problem := "no instance of the service is healthy"
		if err = cmp.Or(err, o.upstream.Err); err != nil {
			problem = err.Error()
		}
		o.report(problem)
		return nil, 0
	}
	slices.SortStableFunc(all, func(a, b candidate) int {
		return cmp.Compare(a.rank(o.failedRecently(a, now)), b.rank(o.failedRecently(b, now)))
	})
	return all, o.handshakeTimeout
}

// report logs why a connection was closed, once. The caller holds mu.
func (o *outbound) report(problem string) {
	if o.reported.first(problem) {
		o.log.Warn("closed a connection to an upstream", logging.KeyReason, problem)
	}
}

// rank returns a higher number for an instance that is tried later.
func (c candidate) rank(failed bool) int {
	switch {
	case c.lost:
		return 2
	case failed:
		return 1
	default:
		return 0
	}
}

func (o *outbound) failedRecently(c candidate, now time.Time) bool {
	at, exists := o.failed[c.address]
	return exists && now.Sub(at) < avoided
}

// route is a target of an upstream.
type route struct {
	id, datacenter, serverName string
	cluster                    string // of the instances, or ""
	timeout                    time.Duration
}

// targetsOf returns the targets of an upstream, the preferred one first.
func targetsOf(u *proxycfg.Upstream) ([]route, error) {
	if u.Chain == nil {
		return []route{{timeout: defaultConnectTimeout}}, nil // a prepared query
	}
	n := u.Chain.Nodes[u.Chain.StartNode]
	if n == nil || n.Type != discochain.TypeResolver || n.Resolver == nil {
		return nil, errors.New("the discovery chain decides about each request, which the built-in proxy does not do")
	}
	ids := []string{n.Resolver.Target}
	if n.Resolver.Failover != nil {
		ids = append(ids, n.Resolver.Failover.Targets...)
	}
	var all []route
	for _, id := range ids {
		if t := u.Chain.Targets[id]; t != nil {
			timeout := cmp.Or(time.Duration(t.ConnectTimeout), time.Duration(n.Resolver.ConnectTimeout), defaultConnectTimeout)
			all = append(all, route{id, t.Datacenter, t.SNI, t.Peer, timeout})
		}
	}
	return all, nil
}

// inOrder returns the healthy instances of a target, and then those whose agent does not respond. Both are in a random order that
// prefers those with a higher weight.
func inOrder(e *proxycfg.Endpoints, r route) []candidate {
	if e == nil {
		return nil
	}
	type weighted struct {
		candidate
		key float64
	}
	var all []weighted
	for i := range e.Instances {
		if one := &e.Instances[i]; one.Passing || one.Lost {
			to := peer{service: one.Service, datacenter: r.datacenter, cluster: r.cluster}
			if one.Gateway {
				to.serverName = r.serverName
			}
			// Sorted by exponential random numbers with their weight as rate, instances appear as if drawn one by one by weight.
			all = append(all, weighted{
				candidate{tcp(one.Address, one.Port).text, to, r.timeout, one.Lost},
				rand.ExpFloat64() / float64(one.Weight), //nolint:gosec // it divides load
			})
		}
	}
	slices.SortFunc(all, func(a, b weighted) int {
		if a.lost != b.lost {
			return cmp.Compare(a.rank(false), b.rank(false))
		}
		return cmp.Compare(a.key, b.key)
	})
	sorted := make([]candidate, len(all))
	for i := range all {
		sorted[i] = all[i].candidate
	}
	return sorted
}

// security returns a function with the TLS settings for an instance, which are nil for connections without TLS.
func (o *outbound) security() (func(peer) *tls.Config, error) {
	o.mu.Lock()
	link := o.link
	o.mu.Unlock()
	if link == nil {
		return o.p.identity.Load().to, nil
	}
	c, err := link.security()
	return func(peer) *tls.Config { return c }, err
}

// open connects to an instance, without TLS if security is nil.
func (o *outbound) open(s *session, i candidate, security *tls.Config, handshakeTimeout time.Duration) (*relay.Conn, error) {
	d := net.Dialer{Timeout: i.timeout}
	if _, err := netip.ParseAddrPort(i.address); err != nil && i.peer.cluster != "" {
		d.Control = refuseLocal // the servers check addresses, but another cluster decides where its host names lead
	}
	c, err := d.DialContext(o.p.stopped, "tcp", i.address)
	if err != nil {
		return nil, err
	}
	if !o.p.open(s, c) {
		relay.Reset(c)
		return nil, context.Canceled
	}
	if security == nil {
		return relay.Plain(c), nil
	}
	to := relay.Client(c, security)
	if err := to.Handshake(handshakeTimeout); err != nil {
		relay.Reset(c)
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return to, nil
}

// note records whether an instance has accepted a connection.
func (o *outbound) note(i candidate, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, failed := o.failed[i.address]
	switch {
	case err == nil && failed:
		delete(o.failed, i.address)
		o.log.Info("an instance accepts connections again", logging.KeyAddress, i.address)
	case err != nil && o.p.stopped.Err() == nil && !errors.Is(err, context.Canceled): // a new intention can end an attempt
		if o.failed[i.address] = time.Now(); !failed {
			o.log.Warn("an instance does not accept connections; using others", logging.KeyAddress, i.address, logging.KeyError, err)
		}
	}
}

// noteEnd logs the end of a connection that the other proxy refused after the handshake, as TLS 1.3 allows.
func (o *outbound) noteEnd(err error) {
	refusal, ok := errors.AsType[*net.OpError](err)
	if !ok || refusal.Op != "remote error" { // the name that crypto/tls gives to alerts of the peer
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.reported.first("refused") {
		return
	}
	if o.link != nil {
		o.log.Warn("a service outside the mesh closed a connection; it may require another client certificate", logging.KeyError, err)
	} else {
		o.log.Warn("the proxy of the upstream closed a connection; an intention may deny it", logging.KeyError, err)
	}
}
