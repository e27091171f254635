package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// inbound accepts connections of other proxies and passes them to the application.
type inbound struct {
	p *Proxy
	// outside leads to the service if that is outside the mesh. It is nil for an application, whose address is in settings.
	outside *outbound

	mu       sync.Mutex
	settings settings
	service  string
	rules    *intention.Rules
	peers    *proxycfg.Peers
	log      *slog.Logger
	reported reported
	// unchecked lists the intentions that the proxy cannot check.
	unchecked string
	// admitted counts the connections that count for the limit.
	admitted int
}

// String returns the name of the service.
func (in *inbound) String() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.service
}

// set changes the settings. It closes the connections that new rules deny.
func (in *inbound) set(s settings, snapshot *proxycfg.Snapshot) {
	in.mu.Lock()
	changed := in.rules != snapshot.Rules || in.peers != snapshot.Peers
	if changed || in.settings != s {
		in.reported = reported{}
	}
	in.settings, in.service = s, snapshot.Registration.Proxy.DestinationServiceName
	in.rules, in.peers = snapshot.Rules, snapshot.Peers
	in.log = in.p.c.Logger.With(logging.KeyService, in.service)
	in.warnAboutRequests()
	in.mu.Unlock()
	if changed {
		in.closeDenied()
	}
}

// warnAboutRequests logs which intentions deny all connections because they decide about single requests, when these change.
func (in *inbound) warnAboutRequests() {
	var names []string
	for n := range in.rules.Intentions {
		if i := &in.rules.Intentions[n]; i.IsL7() {
			names = append(names, i.String())
		}
	}
	text := strings.Join(names, ", ")
	if text != "" && text != in.unchecked {
		in.log.Warn("connections are denied, because intentions have permissions or require JSON Web Tokens, and the built-in proxy does not read requests; "+
			"use Envoy for this service", "intentions", text)
	}
	in.unchecked = text
}

// closeDenied closes the open connections of services that may no longer connect.
func (in *inbound) closeDenied() {
	in.mu.Lock()
	rules, peers := in.rules, in.peers
	in.mu.Unlock()
	allowed := map[caller]bool{}
	closed := map[caller]int{}
	in.p.resetWhere(func(s *session) bool {
		if s.in != in {
			return false
		}
		allow, known := allowed[s.client]
		if !known {
			allow = decide(rules, peers, s.client).Allow
			allowed[s.client] = allow
		}
		if !allow {
			closed[s.client]++
		}
		return !allow
	})
	for client, n := range closed {
		in.log.Info("closed connections that an intention now denies", "client", client.String(), "connections", n)
	}
}

var errDenied = errors.New("an intention denies the connection")

// check returns an error if a service may not connect.
func (in *inbound) check(client caller) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.allowed(client)
}

// decide decides about connections of a client. Other clusters may only call what is exported to them.
func decide(rules *intention.Rules, peers *proxycfg.Peers, client caller) intention.Decision {
	if client.cluster != "" {
		if p := peers.Get(client.cluster); p == nil || !p.Exported {
			return intention.Decision{Problem: "the service is not exported to the cluster " + client.cluster}
		}
	}
	return rules.AuthorizePeerConnection(client.service, client.cluster)
}

func (in *inbound) allowed(client caller) error {
	d := decide(in.rules, in.peers, client)
	if d.Allow {
		return nil
	}
	if in.reported.first("denied " + client.String()) {
		in.log.Info("denied a connection", "client", client.String(), logging.KeyReason, cmp.Or(d.Problem, in.rules.Reason(d)))
	}
	return errDenied
}

// serve implements server.
func (in *inbound) serve(ctx context.Context, l net.Listener) error {
	return in.p.acceptTLS(ctx, l, in.connect)
}

// acceptTLS accepts connections of other proxies. connect passes one on, or returns why it is refused.
func (p *Proxy) acceptTLS(ctx context.Context, l net.Listener, connect func(*session) error) error {
	return p.accept(ctx, l, func(c net.Conn) {
		s := p.begin(c)
		go func() {
			if err := connect(s); err != nil {
				p.c.Logger.Debug("refused a connection", logging.KeyRemote, c.RemoteAddr(), logging.KeyError, err)
				_ = c.Close() // not a reset, which could overtake an alert
				p.end(s)
			}
		}()
	})
}

// handshake completes the TLS handshake with the client of a session.
func (p *Proxy) handshake(s *session, config *tls.Config, timeout time.Duration) (*relay.Conn, error) {
	defer p.handshakes.end(p.handshakes.begin(s.accepted))
	c := relay.Server(s.accepted, config)
	return c, c.Handshake(timeout)
}

func (in *inbound) connect(s *session) error {
	in.mu.Lock()
	timeout := in.settings.handshakeTimeout
	in.mu.Unlock()
	identity := in.p.identity.Load()
	from, err := in.p.handshake(s, identity.server, timeout)
	if err != nil {
		return err
	}
	return in.pass(s, from, identity)
}

// pass passes a connection to the application after the handshake, if the intentions allow it.
func (in *inbound) pass(s *session, from *relay.Conn, identity *identity) error {
	client, err := identity.identify(from.PeerCertificate())
	if err != nil {
		return err
	}
	set, err := in.admit(s, client)
	if err != nil {
		return err
	}
	if in.outside != nil {
		if !in.outside.pass(s, from, in.release) {
			in.release()
			return errors.New("no instance accepts connections")
		}
		return nil
	}
	to, err := in.dial(set)
	if err == nil && !in.p.open(s, to) {
		relay.Reset(to)
		err = errDenied
	}
	if err != nil {
		in.release()
		return err
	}
	relay.Join(from, relay.Plain(to), func(error) {
		in.release()
		in.p.end(s)
	})
	return nil
}

// admit counts a connection whose certificate has been verified, or returns an error. From now on, changes of the rules
// apply to it.
func (in *inbound) admit(s *session, client caller) (settings, error) {
	in.mu.Lock() // so that set does not change the rules in the meantime
	defer in.mu.Unlock()
	if err := in.allowed(client); err != nil {
		return in.settings, err
	}
	if limit := in.settings.maxConnections; limit > 0 && in.admitted >= limit {
		if in.reported.first(problemLimit) {
			in.log.Warn("refused a connection, because max_inbound_connections are open", "client", client.String(), "limit", limit)
		}
		return in.settings, errors.New("too many connections")
	}
	in.admitted++
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	s.client, s.in = client, in
	return in.settings, nil
}

func (in *inbound) release() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.admitted--; in.admitted < in.settings.maxConnections/2 {
		delete(in.reported, problemLimit)
	}
}

// dial connects to the application.
func (in *inbound) dial(s settings) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: s.connectTimeout}).DialContext(in.p.stopped, s.application.network, s.application.text)
	in.mu.Lock()
	defer in.mu.Unlock()
	const problem = "application"
	switch {
	case err == nil && in.reported[problem]:
		delete(in.reported, problem)
		in.log.Info("the application accepts connections again", logging.KeyAddress, s.application.text)
	case err != nil && in.reported.first(problem):
		in.log.Warn("the application does not accept connections", logging.KeyAddress, s.application.text, logging.KeyError, err)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the application: %w", err)
	}
	return c, nil
}
