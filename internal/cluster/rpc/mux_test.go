package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/raft"
)

var _ raft.StreamLayer = (*RaftLayer[raft.ServerAddress])(nil)

type counter struct{ n atomic.Int64 }

func (c *counter) Inc() { c.n.Add(1) }

type signalCounter chan struct{}

func (c signalCounter) Inc() { close(c) }

func startMux(t testing.TB, cfg MuxConfig) (*Mux, func()) {
	t.Helper()
	cfg.Listener = listenLoopback(t)
	m, err := NewMux(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return m, startComponent(t, m.Run)
}

func TestOnePortForRaftAndGRPC(t *testing.T) {
	m, _ := startMux(t, MuxConfig{})
	s, err := NewServer(ServerConfig{Listener: m.GRPCListener()}, Handle(echo, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, s.Run)
	layer := NewRaftLayer[raft.ServerAddress](m)
	addr := m.cfg.Listener.Addr().String()

	if got, err := Call(t.Context(), newPool(t, PoolConfig{}), addr, echo, &testMessage{ID: 3}); err != nil || got.ID != 3 {
		t.Fatalf("gRPC over the shared port: %+v, %v", got, err)
	}
	out, err := layer.Dial(raft.ServerAddress(addr), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := layer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := out.Write([]byte("PRI")); err != nil { // the start of gRPC, but not as the first byte
		t.Fatal(err)
	}
	got := make([]byte, 3)
	if _, err := io.ReadFull(in, got); err != nil || string(got) != "PRI" {
		t.Errorf("raft read %q, %v", got, err)
	}
	if got := layer.Addr().String(); got != addr {
		t.Errorf("raft's address is %s, want %s", got, addr)
	}
}

func TestLocallyClosedRaftConnectionReturnsEOF(t *testing.T) {
	m, _ := startMux(t, MuxConfig{})
	layer := NewRaftLayer[raft.ServerAddress](m)
	out, err := layer.Dial(raft.ServerAddress(m.cfg.Listener.Addr().String()), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := layer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	in.Close()
	if _, err := in.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("got %v, want io.EOF", err)
	}
}

func TestRefusedDialKeepsItsCause(t *testing.T) {
	m, stop := startMux(t, MuxConfig{})
	addr := m.cfg.Listener.Addr().String()
	stop()
	_, err := NewRaftLayer[raft.ServerAddress](m).Dial(raft.ServerAddress(addr), time.Minute)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want a refused connection", err)
	}
}

// wantClosedByPeer waits for the other side to close c.
func wantClosedByPeer(t *testing.T, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(time.Minute))
	var ne net.Error
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.As(err, &ne) && ne.Timeout() {
		t.Errorf("the connection was not closed: %v", err)
	}
}

func mustDial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestUnwantedConnectionsAreClosed(t *testing.T) {
	for _, c := range []struct {
		name  string
		bytes string
	}{
		{"unknown first byte", "GET / HTTP/1.1\r\n\r\n"},
		{"TLS on a port without TLS", "\x16\x03\x01"},
		{"silence", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var unknown counter
			m, stop := startMux(t, MuxConfig{HandshakeTimeout: 20 * time.Millisecond, Metrics: MuxMetrics{Unknown: &unknown}})
			conn := mustDial(t, m.cfg.Listener.Addr().String())
			if _, err := conn.Write([]byte(c.bytes)); err != nil {
				t.Fatal(err)
			}
			wantClosedByPeer(t, conn)
			stop()
			if got := unknown.n.Load(); got != 1 {
				t.Errorf("counted %d, want 1", got)
			}
			if got := m.limiter.ActiveConns(); got != 0 {
				t.Errorf("%d connections still counted", got)
			}
		})
	}
}

func TestConnectionsPerClientAreBounded(t *testing.T) {
	var rejected counter
	m, _ := startMux(t, MuxConfig{MaxConnsPerClient: 1, Metrics: MuxMetrics{Rejected: &rejected}})
	addr := m.cfg.Listener.Addr().String()
	layer := NewRaftLayer[raft.ServerAddress](m)
	if _, err := layer.Dial(raft.ServerAddress(addr), time.Minute); err != nil {
		t.Fatal(err)
	}
	first, err := layer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	wantClosedByPeer(t, mustDial(t, addr))
	if got := rejected.n.Load(); got != 1 {
		t.Errorf("refused %d, want 1", got)
	}
	m.SetMaxConnsPerClient(2)
	second := mustDial(t, addr)
	second.Write([]byte{firstByteRaft})
	in, err := layer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	in.Close()
	first.Close()
	if got := m.limiter.ActiveConns(); got != 0 {
		t.Errorf("%d connections still counted", got)
	}
}

func TestSilentConnectionsAreBounded(t *testing.T) {
	m, _ := startMux(t, MuxConfig{MaxSilent: 1})
	addr := m.cfg.Listener.Addr().String()
	silent := mustDial(t, addr)
	wantClosedByPeer(t, mustDial(t, addr))
	silent.Write([]byte{firstByteRaft})
	in, err := m.raft.Accept()
	if err != nil {
		t.Fatal(err)
	}
	in.Close()
}

func TestServersConnectBesideSilentConnections(t *testing.T) {
	var server atomic.Value
	server.Store("192.0.2.1:8300")
	m, _ := startMux(t, MuxConfig{MaxSilent: 1, Servers: func() []string { return []string{server.Load().(string)} }})
	addr := m.cfg.Listener.Addr().String()
	mustDial(t, addr)
	wantClosedByPeer(t, mustDial(t, addr)) // from another host than the server's

	server.Store(addr)
	fromServer := mustDial(t, addr)
	wantClosedByPeer(t, mustDial(t, addr)) // the server slots are bounded, too
	fromServer.Write([]byte{firstByteRaft})
	in, err := m.raft.Accept()
	if err != nil {
		t.Fatal(err)
	}
	in.Close()
}

// TestServersAreExemptFromTheHandshakeRate uses up the burst of a mux that then admits no handshake for hours.
func TestServersAreExemptFromTheHandshakeRate(t *testing.T) {
	var server atomic.Value
	server.Store("192.0.2.1:8300")
	m, _ := startMux(t, MuxConfig{HandshakeRate: 1e-4, Servers: func() []string { return []string{server.Load().(string)} }})
	addr := m.cfg.Listener.Addr().String()
	connect := func() net.Conn {
		c := mustDial(t, addr)
		c.Write([]byte{firstByteRaft})
		return c
	}
	wantAccepted := func(c net.Conn) {
		t.Helper()
		in, err := m.raft.Accept()
		if err != nil || in.RemoteAddr().String() != c.LocalAddr().String() {
			t.Fatalf("accepted %v, %v, want the connection from %v", in, err, c.LocalAddr())
		}
		in.Close()
	}
	for range handshakeBurst {
		wantAccepted(connect())
	}
	wantClosedByPeer(t, connect())
	server.Store(addr)
	wantAccepted(connect())
}

func TestStopClosesConnectionsThatWereNotAccepted(t *testing.T) {
	handedOver := make(signalCounter)
	m, stop := startMux(t, MuxConfig{Metrics: MuxMetrics{Raft: handedOver}})
	addr := m.cfg.Listener.Addr().String()
	silent, unaccepted := mustDial(t, addr), mustDial(t, addr)
	unaccepted.Write([]byte{firstByteRaft})
	<-handedOver // the connection waits in the queue, because the test does not accept it
	stop()
	wantClosedByPeer(t, silent)
	wantClosedByPeer(t, unaccepted)
	if _, err := m.raft.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after the stop: %v", err)
	}
	if _, err := Call(context.Background(), newPool(t, PoolConfig{}), addr, echo, &testMessage{}); !failure.Is(err, failure.Unavailable) {
		t.Errorf("call after the stop: %v", err)
	}
}
