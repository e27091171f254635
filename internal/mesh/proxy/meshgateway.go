package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// meshGateway serves a mesh gateway's port. It routes each connection by the SNI in its TLS handshake, which takes
// place between the proxies on either side.
type meshGateway struct {
	p       *Proxy
	gateway watchable.Value[*proxycfg.Gateway]

	mu             sync.Mutex
	name           string
	settings       settings
	problemsLogged loggedProblems
	// activeHellos holds the ClientHello prefixes of forwarded connections, to detect loops.
	activeHellos map[string]bool
}

// gatewayDialTimeout is half the proxies' handshake timeout, so that another instance can be tried before the client
// gives up.
const gatewayDialTimeout = 5 * time.Second

func (g *meshGateway) applySnapshot(s *proxycfg.Snapshot) {
	g.mu.Lock()
	g.name, g.settings, g.problemsLogged = s.Registration.Service, parseSettings(s.Registration, g.p.c.Logger), loggedProblems{}
	g.mu.Unlock()
	g.gateway.Set(s.Gateway)
}

// String returns the name of the gateway.
func (g *meshGateway) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.name
}

// serve implements connHandler.
func (g *meshGateway) serve(ctx context.Context, l net.Listener) error {
	return g.p.acceptLoop(ctx, l, func(c net.Conn) {
		s := g.p.addSession(c)
		go func() {
			if err := g.handleConn(s); err != nil {
				g.p.c.Logger.Debug("closed connection", logging.KeyRemote, c.RemoteAddr(), logging.KeyError, err)
				relay.Reset(c)
				g.p.removeSession(s)
			}
		}()
	})
}

func (g *meshGateway) handleConn(s *session) error {
	g.mu.Lock()
	timeout := g.settings.handshakeTimeout
	g.mu.Unlock()
	defer g.p.handshakes.remove(g.p.handshakes.addEvictingOldest(s.accepted)) // until an instance has accepted the connection
	name, hello, err := readServerName(s.accepted, timeout)
	if err != nil {
		return err
	}
	untrack, err := g.trackHelloRejectingLoops(hello)
	if err != nil {
		g.logRejectionOnce(name, err)
		return err
	}
	relayed := false
	defer func() {
		if !relayed {
			untrack()
		}
	}()
	instances, err := g.awaitEndpoints(name)
	if err != nil {
		g.logRejectionOnce(name, err)
		return err
	}
	_, localDC := g.gateway.Get().EndpointsBySNI[name]
	for _, i := range usableInstancesByWeight(instances, upstreamTarget{timeout: gatewayDialTimeout}) {
		to, dialErr := newGatewayDialer(s.accepted.LocalAddr(), localDC, i.timeout).DialContext(g.p.dialCtx, "tcp", i.address)
		if dialErr != nil {
			if err = dialErr; relay.PeerClosed(s.accepted) {
				break
			}
			continue
		}
		if !g.p.attachDialedConn(s, to) {
			relay.Reset(to)
			return context.Canceled
		}
		if _, dialErr = to.Write(hello); dialErr != nil {
			relay.Reset(to)
			err = dialErr
			continue
		}
		relayed = true
		relay.Join(relay.Plain(s.accepted), relay.Plain(to), func(error) {
			untrack()
			g.p.removeSession(s)
		})
		return nil
	}
	if err == nil {
		err = errors.New("no healthy instances")
	}
	g.logRejectionOnce(name, err)
	return err
}

// newGatewayDialer returns the dialer for a client that connected to listenAddr. Other datacenters and peers choose
// their gateways' addresses, and a remote client must not be able to use them to reach ports that are open only on this
// host.
func newGatewayDialer(listenAddr net.Addr, targetInLocalDC bool, timeout time.Duration) *net.Dialer {
	d := &net.Dialer{Timeout: timeout}
	if !targetInLocalDC && !isHostLocalAddress(listenAddr.String()) {
		d.Control = rejectHostLocalAddress
	}
	return d
}

// rejectHostLocalAddress is a net.Dialer.Control function that blocks loopback, link-local and unspecified addresses.
func rejectHostLocalAddress(_, address string, _ syscall.RawConn) error {
	if isHostLocalAddress(address) {
		return errLocalAddress
	}
	return nil
}

var errLocalAddress = errors.New("the remote gateway's address is only reachable from its own host; set its \"wan\" tagged address")

// isHostLocalAddress reports whether a host:port address is loopback, link-local or unspecified.
func isHostLocalAddress(address string) bool {
	at, err := netip.ParseAddrPort(address)
	ip := at.Addr().Unmap()
	return err == nil && (ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsUnspecified())
}

// randomEnd is the offset in a TLS stream just past the client random. Source: RFC 8446, sections 4.1.2 and 5.1.
const randomEnd = 5 + 4 + 2 + 32

var errConnectionLoop = errors.New("connection loop detected: traffic sent to another cluster was routed back to this gateway " +
	"by that cluster or by a load balancer")

// trackHelloRejectingLoops registers a connection by its ClientHello. It fails if the gateway is already forwarding the
// same connection: peers choose the addresses that the gateway forwards to, and a loop would let one client exhaust the
// file descriptors. The caller must call untrack.
func (g *meshGateway) trackHelloRejectingLoops(hello []byte) (untrack func(), err error) {
	first := string(hello[:min(len(hello), randomEnd)])
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.activeHellos[first] {
		return nil, errConnectionLoop
	}
	if g.activeHellos == nil {
		g.activeHellos = map[string]bool{}
	}
	g.activeHellos[first] = true
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.activeHellos, first)
	}, nil
}

// logRejectionOnce logs why connections for a server name are rejected, once per configuration.
func (g *meshGateway) logRejectionOnce(serverName string, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.problemsLogged.recordIfNew(serverName) {
		g.p.c.Logger.Warn("closed connection to service", "server_name", serverName, logging.KeyReason, reason)
	}
}

// awaitEndpoints returns the instances for a server name, waiting for them on first use.
func (g *meshGateway) awaitEndpoints(serverName string) (*proxycfg.Endpoints, error) {
	deadline := time.NewTimer(discoveryTimeout)
	defer deadline.Stop()
	for {
		gateway, changed := g.gateway.Watch()
		to, known := gateway.EndpointsForSNI(serverName)
		switch {
		case !known:
			return nil, errors.New("unknown service")
		case to != nil:
			return to, nil
		}
		if _, localDC := gateway.EndpointsBySNI[serverName]; localDC { // clients choose the prefix of wildcard names, and every requested name is remembered
			g.p.c.RequestService(serverName)
		}
		select {
		case <-changed:
		case <-g.p.dialCtx.Done():
			return nil, context.Canceled
		case <-deadline.C:
			return nil, errors.New("timed out discovering service instances")
		}
	}
}

// readServerName reads a TLS ClientHello. It returns the lowercase SNI and all bytes read.
func readServerName(c net.Conn, timeout time.Duration) (name string, read []byte, err error) {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return "", nil, err
	}
	var all bytes.Buffer
	found := errors.New("found")
	err = tls.Server(readOnlyConn{c, io.TeeReader(c, &all)}, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			name = strings.ToLower(h.ServerName)
			return nil, found
		},
		MinVersion: tls.VersionTLS12,
	}).Handshake()
	switch {
	case !errors.Is(err, found):
		return "", nil, fmt.Errorf("read TLS server name: %w", err)
	case name == "":
		return "", nil, errors.New("missing server name (SNI) in the TLS handshake")
	}
	return name, all.Bytes(), c.SetReadDeadline(time.Time{})
}

// readOnlyConn is a connection that discards writes.
type readOnlyConn struct {
	net.Conn
	r io.Reader
}

// Read implements net.Conn.
func (c readOnlyConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// Write implements net.Conn.
func (readOnlyConn) Write(p []byte) (int, error) { return len(p), nil }
