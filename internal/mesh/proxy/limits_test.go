package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

func TestSettings(t *testing.T) {
	t.Parallel()
	r := &proxycfg.Registration{Port: 21000, Address: "127.0.0.1"}
	want := parseSettings(r, slog.New(slog.DiscardHandler))
	if want.handshakeTimeout != 10*time.Second || want.connectTimeout != time.Second || want.address.addr != "127.0.0.1:21000" {
		t.Errorf("defaults %+v", want)
	}
	for _, tt := range []struct {
		name   string
		value  any
		report bool
	}{{"0 is the default", 0.0, false}, {"a negative number", -1.0, true}, {"no number", "soon", true}} {
		var log strings.Builder
		r.Proxy.Config = map[string]any{
			"handshake_timeout_ms": tt.value, "local_connect_timeout_ms": tt.value, "bind_port": tt.value, "max_inbound_connections": tt.value,
		}
		if got := parseSettings(r, slog.New(slog.NewTextHandler(&log, nil))); got != want || log.Len() > 0 != tt.report {
			t.Errorf("%s: got %+v, want %+v; logged %q", tt.name, got, want, &log)
		}
	}
}

// tcpPair returns both ends of a TCP connection.
func tcpPair(t *testing.T, l net.Listener) (client, server net.Conn) {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if server, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return client, server
}

func localListener(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// TestUnfinishedHandshakes has clients that send nothing, one more than the limit.
func TestUnfinishedHandshakes(t *testing.T) {
	t.Parallel()
	l := localListener(t)
	var log strings.Builder
	p := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	p.handshakes.limit = 2
	p.inbound.settings.handshakeTimeout = time.Minute
	p.identity.Store(&tlsIdentity{server: &tls.Config{}})
	var clients []net.Conn
	ended := make(chan error, 3)
	for i := range 3 {
		client, server := tcpPair(t, l)
		clients = append(clients, client)
		go func() { ended <- p.inbound.handleConn(&session{accepted: server}) }()
		for waiting := 0; waiting < min(i+1, 2); { // until the handshake has begun
			p.handshakes.mu.Lock()
			waiting = p.handshakes.open.Len()
			p.handshakes.mu.Unlock()
		}
	}
	_ = clients[0].SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := clients[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the oldest connection: %v, want a reset", err)
	}
	if err := <-ended; err == nil || len(ended) > 0 {
		t.Errorf("the first handshake ended with %v, and %d others ended, too", err, len(ended))
	}
	_ = clients[1].Close()
	_ = clients[2].Close()
	<-ended
	<-ended
	if p.handshakes.open.Len() != 0 || !strings.Contains(log.String(), "limit=2") {
		t.Errorf("%d handshakes remain; logged %q", p.handshakes.open.Len(), &log)
	}
}

// exhaustedListener simulates a process that has run out of file descriptors.
type exhaustedListener struct {
	net.Listener
	free func() bool
}

// Accept implements net.Listener.
func (l exhaustedListener) Accept() (net.Conn, error) {
	if !l.free() {
		return nil, syscall.EMFILE
	}
	return nil, net.ErrClosed
}

// TestUnfinishedHandshakesWithoutFiles has silent clients that exhaust the file descriptors before reaching the
// handshake limit.
func TestUnfinishedHandshakesWithoutFiles(t *testing.T) {
	t.Parallel()
	l := localListener(t)
	p := New(Config{})
	client, server := tcpPair(t, l)
	p.handshakes.addEvictingOldest(server)
	_ = p.acceptLoop(t.Context(), exhaustedListener{l, func() bool { // returns when a descriptor is free
		p.handshakes.mu.Lock()
		defer p.handshakes.mu.Unlock()
		return p.handshakes.open.Len() == 0
	}}, func(net.Conn) {})
	_ = client.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := client.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the oldest connection: %v, want a reset", err)
	}
}

// TestSlowHandshakes has clients that trickle their handshake.
func TestSlowHandshakes(t *testing.T) {
	t.Parallel()
	l := localListener(t)
	p := New(Config{})
	const timeout = 200 * time.Millisecond
	p.inbound.settings.handshakeTimeout, p.meshGateway.settings.handshakeTimeout = timeout, timeout
	p.identity.Store(&tlsIdentity{server: &tls.Config{}})
	for name, connect := range map[string]func(*session) error{"sidecar": p.inbound.handleConn, "mesh gateway": p.meshGateway.handleConn} {
		client, server := tcpPair(t, l)
		ended := make(chan error, 1)
		go func() { ended <- connect(&session{accepted: server}) }()
		send := time.NewTicker(timeout / 10)
		defer send.Stop()
		limit := time.After(30 * time.Second)
		record := append([]byte{22, 3, 1, 64, 0, 1, 0, 63, 252}, make([]byte, 1<<14)...) // the start of a long ClientHello
		for open := true; open; {
			select {
			case <-send.C:
				_, _ = client.Write(record[:1]) // fails once the connection is closed
				record = record[1:]
			case err := <-ended:
				if open = false; !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%s: the connection ended with %v, want the timeout", name, err)
				}
			case <-limit:
				t.Fatalf("%s: the connection remains open", name)
			}
		}
	}
}

// TestSlowRequest has a client of an exposed port that never sends the announced body.
func TestSlowRequest(t *testing.T) {
	t.Parallel()
	app, l := localListener(t), localListener(t)
	e := &exposedServer{log: slog.New(slog.DiscardHandler), requestTimeout: 50 * time.Millisecond}
	e.paths.Store(&pathTargets{"/": {address: app.Addr().String()}})
	served := make(chan error, 1)
	go func() { served <- e.serve(t.Context(), l) }()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := io.WriteString(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection remains open")
	}
	_ = l.Close()
	<-served
}

// TestMeshGatewayRequestsOnlyKnownNames looks up services with unknown instances. Requested names are remembered, so
// clients must not be able to choose them.
func TestMeshGatewayRequestsOnlyKnownNames(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		want []string
	}{{"db.dc1", []string{"db.dc1"}}, {"any.dc2", nil}} {
		synctest.Test(t, func(t *testing.T) {
			var needed []string
			p := New(Config{RequestService: func(name string) { needed = append(needed, name) }})
			p.meshGateway.gateway.Set(&proxycfg.Gateway{EndpointsBySNI: map[string]*proxycfg.Endpoints{"db.dc1": nil, "*.dc2": nil}})
			if _, err := p.meshGateway.awaitEndpoints(tt.name); err == nil || !slices.Equal(needed, tt.want) {
				t.Errorf("%s: %v, and the gateway needs %q, want %q", tt.name, err, needed, tt.want)
			}
		})
	}
}

// TestLocalPortsStayLocal has a peer whose gateway has a loopback address.
func TestLocalPortsStayLocal(t *testing.T) {
	t.Parallel()
	l := localListener(t)
	for _, tt := range []struct {
		client    string // the address it connects to
		own, want bool
	}{{"192.0.2.1:8443", false, false}, {"192.0.2.1:8443", true, true}, {"127.0.0.1:8443", false, true}} {
		at := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tt.client))
		c, err := newGatewayDialer(at, tt.own, time.Minute).Dial("tcp", l.Addr().String())
		if err == nil {
			_ = c.Close()
		}
		if (err == nil) != tt.want || err != nil && !errors.Is(err, errLocalAddress) {
			t.Errorf("a client of %s, a service of this datacenter %v: %v, want a connection: %v", tt.client, tt.own, err, tt.want)
		}
	}
}
