package netutil

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startALPNMux runs a mux. The caller must call cancel and receive Run's result from done.
func startALPNMux(t *testing.T) (p *ALPNMux, ln net.Listener, cancel context.CancelFunc, done <-chan error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p = NewALPNMux(ln, "own/1")
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- p.Run(ctx, func() {}) }()
	return p, ln, cancel, result
}

// TestConnectionsReachTheirProtocol checks that both listeners receive the handshakes of their clients, from the first
// byte on.
func TestConnectionsReachTheirProtocol(t *testing.T) {
	p, ln, cancel, done := startALPNMux(t)
	for _, c := range []struct {
		name      string
		protocols []string
		at        net.Listener
	}{
		{"the named protocol", []string{"own/1", "h2"}, p.Matched()},
		{"another protocol", []string{"h2"}, p.Unmatched()},
		{"no protocol", nil, p.Unmatched()},
	} {
		t.Run(c.name, func(t *testing.T) {
			client, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			go func() { // exits when the connection is closed
				_ = tls.Client(client, &tls.Config{NextProtos: c.protocols, ServerName: "x", MinVersion: tls.VersionTLS12}).Handshake()
			}()
			server, err := c.at.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			var seen []string
			stop := errors.New("stop")
			err = tls.Server(server, &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
				seen = h.SupportedProtos
				return nil, stop
			}}).Handshake()
			if !errors.Is(err, stop) || len(seen) != len(c.protocols) {
				t.Errorf("the handshake announced %v, want %v (%v)", seen, c.protocols, err)
			}
		})
	}
	t.Run("no TLS", func(t *testing.T) {
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if _, err := io.WriteString(client, "GET / HTTP/1.1\r\n"); err != nil {
			t.Fatal(err)
		}
		server, err := p.Unmatched().Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		text := make([]byte, 5)
		if _, err := io.ReadFull(server, text); err != nil || string(text) != "GET /" {
			t.Errorf("read %q (%v), want the bytes of the client", text, err)
		}
	})
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if _, err := p.Matched().Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after the end, Accept fails with %v, want net.ErrClosed", err)
	}
}

// TestSilentClientsDoNotBlockOthers opens as many silent connections as the mux allows.
func TestSilentClientsDoNotBlockOthers(t *testing.T) {
	p, ln, cancel, done := startALPNMux(t)
	dial := func() net.Conn {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	for range maxPendingConns {
		dial()
	}
	client := tls.Client(dial(), &tls.Config{NextProtos: []string{"own/1"}, ServerName: "x", MinVersion: tls.VersionTLS12})
	go func() {
		_ = client.Handshake() // fails when the connection is closed, here or by the mux
		cancel()
	}()
	if server, err := p.Matched().Accept(); err != nil {
		t.Errorf("the port refuses a client: %v", err)
	} else {
		_ = server.Close()
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
