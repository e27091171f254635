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
	for _, id := range []Identity{nil, member(t, "s1", "a")} {
		m, stopServer := startMux(t, MuxConfig{Identity: id})
		addr := m.cfg.Listener.Addr().String()
		me := Node{Name: "n1", ID: "abc", Addr: "127.0.0.1:8301"}
		answered := make(chan error, 1)
		endless := HandleStream(count, func(ctx context.Context, _ *note, send func(*note) error) error {
			for {
				if err := send(&note{Body: make([]byte, 1000)}); err != nil {
					return err
				}
			}
		})
		go func() {
			answered <- Answer(t.Context(), newPool(t, PoolConfig{Identity: id}), addr, me, ServerConfig{}, Handle(echo, echoHandler), endless)
		}()
		callee, err := m.AcceptCallee()
		if err != nil || callee.Node != me {
			t.Fatalf("accepted %+v, %v, want %+v", callee, err, me)
		}
		call := func() {
			t.Helper()
			if got, err := Call(t.Context(), callee.Pool(), callee.Addr(), echo, &note{ID: 3}); err != nil || got.ID != 3 {
				t.Errorf("call over a reverse connection: %+v, %v, want 3", got, err)
			}
		}
		call()
		// A reader that takes one message of a full stream does not delay other calls.
		read, leave := make(chan struct{}), make(chan struct{})
		left := make(chan error, 1)
		errLeft := errors.New("left")
		go func() {
			left <- Open(t.Context(), callee.Pool(), callee.Addr(), count, &note{}, func(*note) error {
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
		stopServer() // the connection belongs to the callee now
		callee.Close()
		if err := <-answered; !failure.Is(err, failure.Unavailable) {
			t.Errorf("the agent's side ended with %v, want unavailable", err)
		}
		if _, err := m.AcceptCallee(); err == nil {
			t.Error("a stopped port accepted a connection")
		}
	}
}

func TestCalleeEndsWithItsAgent(t *testing.T) {
	m, _ := startMux(t, MuxConfig{})
	ctx, stop := context.WithCancel(t.Context())
	answered := make(chan error, 1)
	go func() {
		answered <- Answer(ctx, newPool(t, PoolConfig{}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{}, Handle(echo, echoHandler))
	}()
	callee, err := m.AcceptCallee()
	if err != nil {
		t.Fatal(err)
	}
	defer callee.Close()
	stop()
	<-callee.Closed()
	if err := <-answered; err != nil {
		t.Errorf("a stopped agent returned %v, want nil", err)
	}
	if _, err := Call(t.Context(), callee.Pool(), callee.Addr(), echo, &note{}); !failure.Is(err, failure.Unavailable) {
		t.Errorf("call of a stopped agent: %v, want unavailable", err)
	}
}

func TestReverseConnectionsThatAreRefused(t *testing.T) {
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
		if err := checkReverse(c.h, c.cert); (err == nil) != c.want {
			t.Errorf("%s: %v, want accepted %v", c.name, err, c.want)
		}
	}
	m, _ := startMux(t, MuxConfig{Identity: member(t, "s1", "a"), Datacenter: "dc1"})
	err := Answer(t.Context(), newPool(t, PoolConfig{Identity: member(t, "s2", "b")}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{})
	if refused := new(RefusedError); !errors.As(err, &refused) {
		t.Errorf("an agent of another cluster: %v, want a refusal", err)
	}
	err = Answer(t.Context(), newPool(t, PoolConfig{Identity: visitor{member(t, "s2", "b"), "dc1"}}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{})
	if refused := new(RefusedError); !errors.As(err, &refused) {
		t.Errorf("an agent of another datacenter: %v, want a refusal", err)
	}
}

func TestReverseConnectionOverTLS(t *testing.T) {
	own := newPKI(t).store(slog.New(slog.DiscardHandler), nil)
	m, _ := startMux(t, MuxConfig{Security: own})
	go func() { // ends with the callee
		_ = Answer(t.Context(), newPool(t, PoolConfig{Dial: own.Dialer(tlsconf.ProtocolRPC, tcp)}), m.cfg.Listener.Addr().String(), Node{}, ServerConfig{},
			Handle(echo, echoHandler))
	}()
	callee, err := m.AcceptCallee()
	if err != nil {
		t.Fatal(err)
	}
	defer callee.Close()
	if got, err := Call(t.Context(), callee.Pool(), callee.Addr(), echo, &note{ID: 3}); err != nil || got.ID != 3 {
		t.Errorf("call over a reverse connection: %+v, %v, want 3", got, err)
	}
}
