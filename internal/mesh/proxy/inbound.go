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

// inbound accepts connections from other proxies and forwards them to the application.
type inbound struct {
	p *Proxy
	// external forwards to a service outside the mesh. It is nil for an application, whose address is in settings.
	external *outbound

	mu             sync.Mutex
	settings       settings
	service        string
	rules          *intention.Rules
	peers          *proxycfg.Peers
	log            *slog.Logger
	problemsLogged loggedProblems
	// l7Intentions lists the intentions that the proxy cannot enforce.
	l7Intentions string
	// activeConns is the number of connections that count toward the limit.
	activeConns int
}

// String returns the name of the service.
func (in *inbound) String() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.service
}

// applySnapshot updates the settings and closes the connections that new intentions deny.
func (in *inbound) applySnapshot(s settings, snapshot *proxycfg.Snapshot) {
	in.mu.Lock()
	changed := in.rules != snapshot.Rules || in.peers != snapshot.Peers
	if changed || in.settings != s {
		in.problemsLogged = loggedProblems{}
	}
	in.settings, in.service = s, snapshot.Registration.Proxy.DestinationServiceName
	in.rules, in.peers = snapshot.Rules, snapshot.Peers
	in.log = in.p.c.Logger.With(logging.KeyService, in.service)
	in.warnAboutL7Intentions()
	in.mu.Unlock()
	if changed {
		in.closeDeniedConns()
	}
}

// warnAboutL7Intentions logs the L7 intentions, which deny all connections, whenever they change.
func (in *inbound) warnAboutL7Intentions() {
	var names []string
	for n := range in.rules.Intentions {
		if i := &in.rules.Intentions[n]; i.IsL7() {
			names = append(names, i.String())
		}
	}
	text := strings.Join(names, ", ")
	if text != "" && text != in.l7Intentions {
		in.log.Warn("denying connections because the built-in proxy cannot enforce L7 intentions (permissions or JWT "+
			"requirements); use Envoy for this service", "intentions", text)
	}
	in.l7Intentions = text
}

// closeDeniedConns closes open connections from services that are no longer allowed to connect.
func (in *inbound) closeDeniedConns() {
	in.mu.Lock()
	rules, peers := in.rules, in.peers
	in.mu.Unlock()
	allowed := map[serviceIdentity]bool{}
	closed := map[serviceIdentity]int{}
	in.p.abortSessions(func(s *session) bool {
		if s.in != in {
			return false
		}
		allow, known := allowed[s.client]
		if !known {
			allow = evaluateIntentions(rules, peers, s.client).Allow
			allowed[s.client] = allow
		}
		if !allow {
			closed[s.client]++
		}
		return !allow
	})
	for client, n := range closed {
		in.log.Info("closed connections that are now denied by an intention", "client", client.String(), "connections", n)
	}
}

var errDenied = errors.New("connection denied by an intention")

// authorizeClient returns an error if a service is not allowed to connect.
func (in *inbound) authorizeClient(client serviceIdentity) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.authorizeLocked(client)
}

// evaluateIntentions authorizes a client's connections. Peers can reach only the services exported to them.
func evaluateIntentions(rules *intention.Rules, peers *proxycfg.Peers, client serviceIdentity) intention.Decision {
	if client.peerName != "" {
		if p := peers.Get(client.peerName); p == nil || !p.Exported {
			return intention.Decision{Problem: "the service is not exported to peer " + client.peerName}
		}
	}
	return rules.AuthorizePeerConnection(client.service, client.peerName)
}

func (in *inbound) authorizeLocked(client serviceIdentity) error {
	d := evaluateIntentions(in.rules, in.peers, client)
	if d.Allow {
		return nil
	}
	if in.problemsLogged.recordIfNew("denied " + client.String()) {
		in.log.Info("denied connection", "client", client.String(), logging.KeyReason, cmp.Or(d.Problem, in.rules.Reason(d)))
	}
	return errDenied
}

// serve implements connHandler.
func (in *inbound) serve(ctx context.Context, l net.Listener) error {
	return in.p.acceptSessions(ctx, l, in.handleConn)
}

// acceptSessions accepts connections from other proxies. handle forwards one, or returns why it was rejected.
func (p *Proxy) acceptSessions(ctx context.Context, l net.Listener, handle func(*session) error) error {
	return p.acceptLoop(ctx, l, func(c net.Conn) {
		s := p.addSession(c)
		go func() {
			if err := handle(s); err != nil {
				p.c.Logger.Debug("rejected connection", logging.KeyRemote, c.RemoteAddr(), logging.KeyError, err)
				_ = c.Close() // not a reset, which could overtake an alert
				p.removeSession(s)
			}
		}()
	})
}

// serverHandshake completes the TLS handshake with a session's client.
func (p *Proxy) serverHandshake(s *session, config *tls.Config, timeout time.Duration) (*relay.Conn, error) {
	defer p.handshakes.remove(p.handshakes.addEvictingOldest(s.accepted))
	c := relay.Server(s.accepted, config)
	return c, c.Handshake(timeout)
}

func (in *inbound) handleConn(s *session) error {
	in.mu.Lock()
	timeout := in.settings.handshakeTimeout
	in.mu.Unlock()
	identity := in.p.identity.Load()
	from, err := in.p.serverHandshake(s, identity.server, timeout)
	if err != nil {
		return err
	}
	return in.authorizeAndForward(s, from, identity)
}

// authorizeAndForward forwards a connection to the application after the handshake, if intentions allow it.
func (in *inbound) authorizeAndForward(s *session, from *relay.Conn, identity *tlsIdentity) error {
	client, err := identity.parseServiceIdentity(from.PeerCertificate())
	if err != nil {
		return err
	}
	set, err := in.authorizeAndAcquireSlot(s, client)
	if err != nil {
		return err
	}
	if in.external != nil {
		if !in.external.forwardWithinLimit(s, from, in.releaseConnSlot) {
			in.releaseConnSlot()
			return errors.New("no instance is accepting connections")
		}
		return nil
	}
	to, err := in.dialApplication(set)
	if err == nil && !in.p.attachDialedConn(s, to) {
		relay.Reset(to)
		err = errDenied
	}
	if err != nil {
		in.releaseConnSlot()
		return err
	}
	relay.Join(from, relay.Plain(to), func(error) {
		in.releaseConnSlot()
		in.p.removeSession(s)
	})
	return nil
}

// authorizeAndAcquireSlot authorizes and counts a connection whose certificate has been verified. From then on,
// intention changes apply to it.
func (in *inbound) authorizeAndAcquireSlot(s *session, client serviceIdentity) (settings, error) {
	in.mu.Lock() // so that applySnapshot cannot change the intentions meanwhile
	defer in.mu.Unlock()
	if err := in.authorizeLocked(client); err != nil {
		return in.settings, err
	}
	if limit := in.settings.maxConnections; limit > 0 && in.activeConns >= limit {
		if in.problemsLogged.recordIfNew(problemLimit) {
			in.log.Warn("rejected connection: max_inbound_connections limit reached", "client", client.String(), "limit", limit)
		}
		return in.settings, errors.New("too many connections")
	}
	in.activeConns++
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	s.client, s.in = client, in
	return in.settings, nil
}

func (in *inbound) releaseConnSlot() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.activeConns--; in.activeConns < in.settings.maxConnections/2 {
		delete(in.problemsLogged, problemLimit)
	}
}

func (in *inbound) dialApplication(s settings) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: s.connectTimeout}).DialContext(in.p.dialCtx, s.application.network, s.application.addr)
	in.mu.Lock()
	defer in.mu.Unlock()
	const problem = "application"
	switch {
	case err == nil && in.problemsLogged[problem]:
		delete(in.problemsLogged, problem)
		in.log.Info("local application is accepting connections again", logging.KeyAddress, s.application.addr)
	case err != nil && in.problemsLogged.recordIfNew(problem):
		in.log.Warn("failed to connect to the local application", logging.KeyAddress, s.application.addr, logging.KeyError, err)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to the local application: %w", err)
	}
	return c, nil
}
