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

// defaultConnectTimeout applies to upstreams without a discovery chain. Source: the public documentation of the
// built-in proxy.
const defaultConnectTimeout = 10 * time.Second

// failureCooldown is how long an instance that failed to accept a connection is used only as a last resort.
const failureCooldown = 10 * time.Second

// outbound accepts connections from the application and forwards them to an upstream's instances.
type outbound struct {
	p *Proxy

	mu sync.Mutex
	// link is set only for a service outside the mesh.
	link             *linkedService
	upstream         *proxycfg.Upstream
	handshakeTimeout time.Duration
	// downstreamTLS is nil if clients connect in plaintext.
	downstreamTLS  *tls.Config
	log            *slog.Logger
	problemsLogged loggedProblems
	// failedAt maps instance addresses to the time of their last failed dial.
	failedAt map[string]time.Time
	// activeConns is the number of connections that count toward the upstream's limit.
	activeConns int
}

// String returns the name of the upstream.
func (o *outbound) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.upstream.DestinationName
}

func (o *outbound) setUpstream(u *proxycfg.Upstream, handshakeTimeout time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.handshakeTimeout = handshakeTimeout
	if o.upstream == u {
		return
	}
	o.upstream, o.problemsLogged, o.failedAt = u, loggedProblems{}, map[string]time.Time{}
	o.log = o.p.c.Logger.With(logging.KeyService, u.DestinationName)
}

// setDownstreamTLS sets the TLS config for clients. nil means plaintext.
func (o *outbound) setDownstreamTLS(config *tls.Config) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.downstreamTLS = config
}

// endpointsFetched reports whether any target's instances have been fetched.
func (o *outbound) endpointsFetched() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.upstream.Endpoints) > 0
}

// serve implements connHandler.
func (o *outbound) serve(ctx context.Context, l net.Listener) error {
	return o.p.acceptLoop(ctx, l, func(c net.Conn) {
		s := o.p.addSession(c)
		go func() {
			if !o.handleConn(s) {
				relay.Reset(c)
				o.p.removeSession(s)
			}
		}()
	})
}

// handleConn forwards an accepted connection to an upstream instance. It reports whether it reached one.
func (o *outbound) handleConn(s *session) bool {
	o.mu.Lock()
	clients, timeout := o.downstreamTLS, o.handshakeTimeout
	o.mu.Unlock()
	if clients == nil {
		return o.forwardWithinLimit(s, relay.Plain(s.accepted), func() {})
	}
	from, err := o.p.serverHandshake(s, clients, timeout)
	if err != nil {
		o.p.c.Logger.Debug("rejected connection", logging.KeyRemote, s.accepted.RemoteAddr(), logging.KeyError, err)
		_ = s.accepted.Close() // not a reset, which could overtake an alert
		return false
	}
	return o.forwardWithinLimit(s, from, func() {})
}

// forwardWithinLimit forwards a session's accepted connection to an instance, unless the upstream is at its connection
// limit. If it reaches one, it calls onDone once the connection closes; otherwise it returns false.
func (o *outbound) forwardWithinLimit(s *session, from *relay.Conn, onDone func()) bool {
	if !o.acquireConnSlot() {
		return false
	}
	relayed := o.dialAndRelay(s, from, func() {
		o.releaseConnSlot()
		onDone()
	})
	if !relayed {
		o.releaseConnSlot()
	}
	return relayed
}

// acquireConnSlot counts a connection. It returns false at the limit.
func (o *outbound) acquireConnSlot() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if limit, limited := o.upstream.MaxConnections(); limited && o.activeConns >= limit {
		if o.problemsLogged.recordIfNew(problemLimit) {
			o.log.Warn("closed upstream connection: max_connections limit reached", "limit", limit)
		}
		return false
	}
	o.activeConns++
	return true
}

func (o *outbound) releaseConnSlot() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.activeConns--
	if limit, _ := o.upstream.MaxConnections(); o.activeConns <= limit/2 {
		delete(o.problemsLogged, problemLimit)
	}
}

// problemLimit is the loggedProblems key for a reached connection limit.
const problemLimit = "limit"

func (o *outbound) dialAndRelay(s *session, from *relay.Conn, onDone func()) bool {
	tlsConfig, err := o.tlsConfigFunc()
	if err != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.logProblemOnce(err.Error())
		return false
	}
	candidates, handshakeTimeout := o.instancesInDialOrder()
	for _, i := range candidates {
		to, err := o.dialInstance(s, i, tlsConfig(i.identity), handshakeTimeout)
		o.recordDialResult(i, err)
		if err == nil {
			relay.Join(from, to, func(err error) {
				o.logTLSRejection(err)
				onDone()
				o.p.removeSession(s)
			})
			return true
		}
		// An application that has half-closed has usually closed the connection. The others are waiting for a response,
		// but cannot be told apart, so they get no further attempt either.
		if o.p.dialCtx.Err() != nil || relay.PeerClosed(s.accepted) {
			break
		}
	}
	return false
}

// dialCandidate is an instance to try for a connection.
type dialCandidate struct {
	address  string
	identity upstreamIdentity
	timeout  time.Duration
	// agentDown reports that the instance's agent is unreachable.
	agentDown bool
}

// instancesInDialOrder returns the instances in dial order: the primary target before its failover targets, and
// weighted random order within a target. Recently failed instances come next, then those whose agent is unreachable,
// unless they also failed recently. It also returns the TLS handshake timeout.
func (o *outbound) instancesInDialOrder() ([]dialCandidate, time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	targets, err := primaryAndFailoverTargets(o.upstream)
	var all []dialCandidate
	for _, t := range targets {
		all = append(all, usableInstancesByWeight(o.upstream.DialEndpoints(t.id), t)...)
	}
	// Such an instance's whole host may be down. Not every connection should have to wait for it.
	all = slices.DeleteFunc(all, func(c dialCandidate) bool { return c.agentDown && o.failedRecently(c, now) })
	if len(all) == 0 {
		problem := "the service has no healthy instances"
		if err = cmp.Or(err, o.upstream.Err); err != nil {
			problem = err.Error()
		}
		o.logProblemOnce(problem)
		return nil, 0
	}
	slices.SortStableFunc(all, func(a, b dialCandidate) int {
		return cmp.Compare(a.dialOrderRank(o.failedRecently(a, now)), b.dialOrderRank(o.failedRecently(b, now)))
	})
	return all, o.handshakeTimeout
}

// logProblemOnce logs why a connection was closed. The caller must hold mu.
func (o *outbound) logProblemOnce(problem string) {
	if o.problemsLogged.recordIfNew(problem) {
		o.log.Warn("closed upstream connection", logging.KeyReason, problem)
	}
}

// dialOrderRank returns a higher number for an instance that is tried later.
func (c dialCandidate) dialOrderRank(failedRecently bool) int {
	switch {
	case c.agentDown:
		return 2
	case failedRecently:
		return 1
	default:
		return 0
	}
}

func (o *outbound) failedRecently(c dialCandidate, now time.Time) bool {
	at, exists := o.failedAt[c.address]
	return exists && now.Sub(at) < failureCooldown
}

// upstreamTarget is a target in an upstream's discovery chain.
type upstreamTarget struct {
	id, datacenter, serverName string
	peerName                   string // empty for the local cluster
	timeout                    time.Duration
}

// primaryAndFailoverTargets returns an upstream's targets in failover order, primary first.
func primaryAndFailoverTargets(u *proxycfg.Upstream) ([]upstreamTarget, error) {
	if u.Chain == nil {
		return []upstreamTarget{{timeout: defaultConnectTimeout}}, nil // a prepared query
	}
	n := u.Chain.Nodes[u.Chain.StartNode]
	if n == nil || n.Type != discochain.TypeResolver || n.Resolver == nil {
		return nil, errors.New("the discovery chain requires L7 routing, which the built-in proxy does not support")
	}
	ids := []string{n.Resolver.Target}
	if n.Resolver.Failover != nil {
		ids = append(ids, n.Resolver.Failover.Targets...)
	}
	var all []upstreamTarget
	for _, id := range ids {
		if t := u.Chain.Targets[id]; t != nil {
			timeout := cmp.Or(time.Duration(t.ConnectTimeout), time.Duration(n.Resolver.ConnectTimeout), defaultConnectTimeout)
			all = append(all, upstreamTarget{id, t.Datacenter, t.SNI, t.Peer, timeout})
		}
	}
	return all, nil
}

// usableInstancesByWeight returns a target's healthy instances, followed by those whose agent is unreachable, each
// group in weighted random order.
func usableInstancesByWeight(e *proxycfg.Endpoints, r upstreamTarget) []dialCandidate {
	if e == nil {
		return nil
	}
	type weighted struct {
		dialCandidate
		key float64
	}
	var all []weighted
	for i := range e.Instances {
		if instance := &e.Instances[i]; instance.Passing || instance.AgentDown {
			to := upstreamIdentity{service: instance.Service, datacenter: r.datacenter, peerName: r.peerName}
			if instance.Gateway {
				to.serverName = r.serverName
			}
			// Sorting by exponential random numbers with the weight as rate is equivalent to weighted sampling without
			// replacement.
			all = append(all, weighted{
				dialCandidate{tcpAddress(instance.Address, instance.Port).addr, to, r.timeout, instance.AgentDown},
				rand.ExpFloat64() / float64(instance.Weight),
			})
		}
	}
	slices.SortFunc(all, func(a, b weighted) int {
		if a.agentDown != b.agentDown {
			return cmp.Compare(a.dialOrderRank(false), b.dialOrderRank(false))
		}
		return cmp.Compare(a.key, b.key)
	})
	sorted := make([]dialCandidate, len(all))
	for i := range all {
		sorted[i] = all[i].dialCandidate
	}
	return sorted
}

// tlsConfigFunc returns a function that gives the TLS config for an instance, or nil for plaintext.
func (o *outbound) tlsConfigFunc() (func(upstreamIdentity) *tls.Config, error) {
	o.mu.Lock()
	link := o.link
	o.mu.Unlock()
	if link == nil {
		return o.p.identity.Load().clientConfigFor, nil
	}
	c, err := link.loadTLSConfig()
	return func(upstreamIdentity) *tls.Config { return c }, err
}

// dialInstance connects to an instance, in plaintext if tlsConfig is nil.
func (o *outbound) dialInstance(s *session, i dialCandidate, tlsConfig *tls.Config, handshakeTimeout time.Duration) (*relay.Conn, error) {
	d := net.Dialer{Timeout: i.timeout}
	if _, err := netip.ParseAddrPort(i.address); err != nil && i.identity.peerName != "" {
		d.Control = rejectHostLocalAddress // the servers validate addresses, but a peer controls what its hostnames resolve to
	}
	c, err := d.DialContext(o.p.dialCtx, "tcp", i.address)
	if err != nil {
		return nil, err
	}
	if !o.p.attachDialedConn(s, c) {
		relay.Reset(c)
		return nil, context.Canceled
	}
	if tlsConfig == nil {
		return relay.Plain(c), nil
	}
	to := relay.Client(c, tlsConfig)
	if err := to.Handshake(handshakeTimeout); err != nil {
		relay.Reset(c)
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return to, nil
}

func (o *outbound) recordDialResult(i dialCandidate, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, failed := o.failedAt[i.address]
	switch {
	case err == nil && failed:
		delete(o.failedAt, i.address)
		o.log.Info("upstream instance is accepting connections again", logging.KeyAddress, i.address)
	case err != nil && o.p.dialCtx.Err() == nil && !errors.Is(err, context.Canceled): // a new intention can cancel a dial
		if o.failedAt[i.address] = time.Now(); !failed {
			o.log.Warn("failed to connect to upstream instance, trying other instances", logging.KeyAddress, i.address, logging.KeyError, err)
		}
	}
}

// logTLSRejection logs a connection that the other proxy rejected after the handshake, as TLS 1.3 allows.
func (o *outbound) logTLSRejection(err error) {
	opErr, ok := errors.AsType[*net.OpError](err)
	if !ok || opErr.Op != "remote error" { // how crypto/tls labels alerts from the peer
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.problemsLogged.recordIfNew("refused") {
		return
	}
	if o.link != nil {
		o.log.Warn("external service closed the connection; it may require a different client certificate", logging.KeyError, err)
	} else {
		o.log.Warn("upstream proxy closed the connection, possibly because an intention denies it", logging.KeyError, err)
	}
}
