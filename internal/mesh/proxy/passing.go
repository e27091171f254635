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

// passing is the port of a mesh gateway. It passes each connection to an instance for the server name in its TLS handshake,
// which takes place between the proxies on both sides.
type passing struct {
	p       *Proxy
	gateway watchable.Value[*proxycfg.Gateway]

	mu       sync.Mutex
	name     string
	settings settings
	reported reported
	// open contains the beginnings of the connections that the gateway passes, by which it recognises one that returns.
	open map[string]bool
}

// passTimeout is the time for an instance to accept a connection. It is half of the time that proxies wait for a handshake, so
// that another instance can be tried before the caller gives up.
const passTimeout = 5 * time.Second

func (g *passing) set(s *proxycfg.Snapshot) {
	g.mu.Lock()
	g.name, g.settings, g.reported = s.Registration.Service, settingsOf(s.Registration, g.p.c.Logger), reported{}
	g.mu.Unlock()
	g.gateway.Set(s.Gateway)
}

// String returns the name of the gateway.
func (g *passing) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.name
}

// serve implements server.
func (g *passing) serve(ctx context.Context, l net.Listener) error {
	return g.p.accept(ctx, l, func(c net.Conn) {
		s := g.p.begin(c)
		go func() {
			if err := g.connect(s); err != nil {
				g.p.c.Logger.Debug("closed a connection", logging.KeyRemote, c.RemoteAddr(), logging.KeyError, err)
				relay.Reset(c)
				g.p.end(s)
			}
		}()
	})
}

func (g *passing) connect(s *session) error {
	g.mu.Lock()
	timeout := g.settings.handshakeTimeout
	g.mu.Unlock()
	defer g.p.handshakes.end(g.p.handshakes.begin(s.accepted)) // until an instance has accepted the connection
	name, hello, err := readServerName(s.accepted, timeout)
	if err != nil {
		return err
	}
	end, err := g.begin(hello)
	if err != nil {
		g.report(name, err)
		return err
	}
	passed := false
	defer func() {
		if !passed {
			end()
		}
	}()
	instances, err := g.find(name)
	if err != nil {
		g.report(name, err)
		return err
	}
	_, own := g.gateway.Get().Names[name]
	for _, i := range inOrder(instances, route{timeout: passTimeout}) {
		to, failed := dialer(s.accepted.LocalAddr(), own, i.timeout).DialContext(g.p.stopped, "tcp", i.address)
		if failed != nil {
			if err = failed; relay.PeerEnded(s.accepted) {
				break
			}
			continue
		}
		if !g.p.open(s, to) {
			relay.Reset(to)
			return context.Canceled
		}
		if _, failed = to.Write(hello); failed != nil {
			relay.Reset(to)
			err = failed
			continue
		}
		passed = true
		relay.Join(relay.Plain(s.accepted), relay.Plain(to), func(error) {
			end()
			g.p.end(s)
		})
		return nil
	}
	if err == nil {
		err = errors.New("no instance is healthy")
	}
	g.report(name, err)
	return err
}

// dialer returns the dialer for a client that has connected to the address at. Other datacenters and clusters choose the addresses of
// their gateways: a client on another machine must not reach ports through them that are only open on this one.
func dialer(at net.Addr, own bool, timeout time.Duration) *net.Dialer {
	d := &net.Dialer{Timeout: timeout}
	if !own && !isLocal(at.String()) {
		d.Control = refuseLocal
	}
	return d
}

// refuseLocal prevents connections to this machine and its direct neighbours. It is for net.Dialer.Control.
func refuseLocal(_, address string, _ syscall.RawConn) error {
	if isLocal(address) {
		return errLocal
	}
	return nil
}

var errLocal = errors.New("the gateway there has an address that is only valid on its own machine: set its tagged address wan")

// isLocal reports whether an address, host:port, leads to this machine or its direct neighbours only.
func isLocal(address string) bool {
	at, err := netip.ParseAddrPort(address)
	ip := at.Addr().Unmap()
	return err == nil && (ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsUnspecified())
}

// randomEnd is the position in a TLS connection after the random number of the client. Source: RFC 8446, sections 4.1.2 and 5.1.
const randomEnd = 5 + 4 + 2 + 32

var errReturned = errors.New("the connection has returned to this gateway: another cluster, or a load balancer, leads connections for its own services here")

// begin registers a connection by its first message. It fails if the gateway already passes the same connection: other clusters
// choose the addresses to which a gateway passes connections for them, and could make one client use all file descriptors. The
// caller must call end.
func (g *passing) begin(hello []byte) (end func(), err error) {
	first := string(hello[:min(len(hello), randomEnd)])
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open[first] {
		return nil, errReturned
	}
	if g.open == nil {
		g.open = map[string]bool{}
	}
	g.open[first] = true
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.open, first)
	}, nil
}

// report logs why connections with a server name are refused, once until the configuration changes.
func (g *passing) report(name string, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reported.first(name) {
		g.p.c.Logger.Warn("closed a connection to a service", "server_name", name, logging.KeyReason, reason)
	}
}

// find returns the instances for a server name. It waits for those that are needed for the first time.
func (g *passing) find(name string) (*proxycfg.Endpoints, error) {
	limit := time.NewTimer(discoveryTime)
	defer limit.Stop()
	for {
		gateway, changed := g.gateway.Watch()
		to, known := gateway.Passes(name)
		switch {
		case !known:
			return nil, errors.New("the gateway knows no such service")
		case to != nil:
			return to, nil
		}
		if _, own := gateway.Names[name]; own { // clients choose the rest of other names, and Need remembers each
			g.p.c.Need(name)
		}
		select {
		case <-changed:
		case <-g.p.stopped.Done():
			return nil, context.Canceled
		case <-limit.C:
			return nil, errors.New("the instances are not known")
		}
	}
}

// readServerName reads the first message of a TLS handshake. It returns the server name in lower case, and all that was read.
func readServerName(c net.Conn, timeout time.Duration) (name string, read []byte, err error) {
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return "", nil, err
	}
	var all bytes.Buffer
	found := errors.New("found")
	err = tls.Server(readOnly{c, io.TeeReader(c, &all)}, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			name = strings.ToLower(h.ServerName)
			return nil, found
		},
		MinVersion: tls.VersionTLS12,
	}).Handshake()
	switch {
	case !errors.Is(err, found):
		return "", nil, fmt.Errorf("read the server name: %w", err)
	case name == "":
		return "", nil, errors.New("the TLS handshake contains no server name")
	}
	return name, all.Bytes(), c.SetReadDeadline(time.Time{})
}

// readOnly is a connection to which nothing is written.
type readOnly struct {
	net.Conn
	r io.Reader
}

// Read implements net.Conn.
func (c readOnly) Read(p []byte) (int, error) { return c.r.Read(p) }

// Write implements net.Conn.
func (readOnly) Write(p []byte) (int, error) { return len(p), nil }
