package rpc

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestReverseConnection(t *testing.T) {
	for _, id := range []Identity{nil, newIdentityStore(t, "s1", "a")} {
		m, stopServer := startMux(t, MuxConfig{Identity: id})
		addr := m.cfg.Listener.Addr().String()
		local := Node{Name: "n1", ID: "abc", Addr: "127.0.0.1:8301"}
		served := make(chan error, 1)
		endless := HandleStream(count, func(ctx context.Context, _ *testMessage, send func(*testMessage) error) error {
			for {
				if err := send(&testMessage{Body: make([]byte, 1000)}); err != nil {
					return err
				}
			}
		})
		go func() {
			served <- ServeReverse(t.Context(), newPool(t, PoolConfig{Identity: id}), addr, local, ServerConfig{}, Handle(echo, echoHandler), endless)
		}()
		reverse, err := m.AcceptReverse()
		if err != nil || reverse.Node != local {
			t.Fatalf("accepted %+v, %v, want %+v", reverse, err, local)
		}
		call := func() {
			t.Helper()
			if got, err := Call(t.Context(), reverse.Pool(), reverse.Addr(), echo, &testMessage{ID: 3}); err != nil || got.ID != 3 {
				t.Errorf("call over a reverse connection: %+v, %v, want 3", got, err)
			}
		}
		call()
		// A reader that takes one message of a full stream does not delay other calls.
		read, leave := make(chan struct{}), make(chan struct{})
		left := make(chan error, 1)
		errLeft := errors.New("left")
		go func() {
			left <- OpenStream(t.Context(), reverse.Pool(), reverse.Addr(), count, &testMessage{}, func(*testMessage) error {
				close(read)
				<-leave
				return errLeft
			})
		}()
		<-read
		for range 100 {
			call()
		}
		close(leave)
		if err := <-left; !errors.Is(err, errLeft) {
			t.Errorf("stream ended with %v, want %v", err, errLeft)
		}
		stopServer() // the connection belongs to the ReverseConn now
		reverse.Close()
		if err := <-served; !failure.Is(err, failure.Unavailable) {
			t.Errorf("the agent's side ended with %v, want unavailable", err)
		}
		if _, err := m.AcceptReverse(); err == nil {
			t.Error("a stopped port accepted a connection")
		}
	}
}

func TestReverseConnClosesWithItsAgent(t *testing.T) {
	m, _ := startMux(t, MuxConfig{})
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- ServeReverse(ctx, newPool(t, PoolConfig{}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{}, Handle(echo, echoHandler))
	}()
	reverse, err := m.AcceptReverse()
	if err != nil {
		t.Fatal(err)
	}
	defer reverse.Close()
	stop()
	<-reverse.Closed()
	if err := <-served; err != nil {
		t.Errorf("a stopped agent returned %v, want nil", err)
	}
	if _, err := Call(t.Context(), reverse.Pool(), reverse.Addr(), echo, &testMessage{}); !failure.Is(err, failure.Unavailable) {
		t.Errorf("call of a stopped agent: %v, want unavailable", err)
	}
}

func TestRejectedReverseConnections(t *testing.T) {
	for _, c := range []struct {
		name string
		h    hello
		cert tlsconf.Peer
		want bool
	}{
		{"a port on which no role is proven", hello{Node: Node{Name: "a"}}, tlsconf.Peer{Server: true}, true},
		{"a certificate without a node", hello{Node: Node{Name: "a"}}, tlsconf.Peer{}, false},
		{"no node on either side", hello{}, tlsconf.Peer{}, false},
		{"a server of another datacenter", hello{Node: Node{Name: "a"}}, tlsconf.Peer{RemoteServer: true}, false},
		{"its own certificate", hello{Node: Node{Name: "A"}}, tlsconf.Peer{Node: "a"}, true},
		{"the certificate of another node", hello{Node: Node{Name: "a"}}, tlsconf.Peer{Node: "b"}, false},
		{"another node where no role is proven", hello{Node: Node{Name: "a"}}, tlsconf.Peer{Node: "b", Server: true}, false},
	} {
		if err := checkReverseHello(c.h, c.cert); (err == nil) != c.want {
			t.Errorf("%s: %v, want accepted %v", c.name, err, c.want)
		}
	}
	m, _ := startMux(t, MuxConfig{Identity: newIdentityStore(t, "s1", "a"), Datacenter: "dc1"})
	err := ServeReverse(t.Context(), newPool(t, PoolConfig{Identity: newIdentityStore(t, "s2", "b")}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{})
	if rejected := new(RejectedError); !errors.As(err, &rejected) {
		t.Errorf("an agent of another cluster: %v, want a refusal", err)
	}
	err = ServeReverse(t.Context(), newPool(t, PoolConfig{Identity: remoteDCIdentity{newIdentityStore(t, "s2", "b"), "dc1"}}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{})
	if rejected := new(RejectedError); !errors.As(err, &rejected) {
		t.Errorf("an agent of another datacenter: %v, want a refusal", err)
	}
}

func TestReverseConnectionOverTLS(t *testing.T) {
	own := newPKI(t).newTLSStore(slog.New(slog.DiscardHandler), nil)
	m, _ := startMux(t, MuxConfig{Security: own})
	go func() { // exits when the reverse connection is closed
		_ = ServeReverse(t.Context(), newPool(t, PoolConfig{Dial: own.Dialer(tlsconf.ProtocolRPC, dialTCP)}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{},
			Handle(echo, echoHandler))
	}()
	reverse, err := m.AcceptReverse()
	if err != nil {
		t.Fatal(err)
	}
	defer reverse.Close()
	if got, err := Call(t.Context(), reverse.Pool(), reverse.Addr(), echo, &testMessage{ID: 3}); err != nil || got.ID != 3 {
		t.Errorf("call over a reverse connection: %+v, %v, want 3", got, err)
	}
}
