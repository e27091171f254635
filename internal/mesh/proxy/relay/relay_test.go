package relay_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// slowConn is a connection whose peer reads so slowly that every write deadline expires.
type slowConn struct{ *net.TCPConn }

// SetWriteDeadline implements net.Conn.
func (s slowConn) SetWriteDeadline(d time.Time) error {
	if !d.IsZero() {
		d = time.Unix(1, 0)
	}
	return s.TCPConn.SetWriteDeadline(d)
}

// tcpPair returns both ends of a connection.
func tcpPair(t testing.TB) (client, server *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	one, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	other, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = one.Close(), other.Close() })
	return one.(*net.TCPConn), other.(*net.TCPConn)
}

// TestCloseWaitsForSlowPeer half-closes before the peer has read the data.
func TestCloseWaitsForSlowPeer(t *testing.T) {
	t.Parallel()
	a, err := certgen.NewCA(certgen.CAOptions{Domain: "x", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := a.IssueURI("spiffe://x", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	application, local := tcpPair(t)
	client, remote := tcpPair(t)
	peer := tls.Client(client, &tls.Config{InsecureSkipVerify: true})
	to := relay.Server(slowConn{remote}, &tls.Config{Certificates: []tls.Certificate{*certificate}})
	ready := make(chan error, 1)
	go func() { ready <- peer.Handshake() }()
	if err := errors.Join(to.Handshake(time.Minute), <-ready); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	relay.Join(relay.Plain(local), to, func(err error) { done <- err })
	if _, err := io.WriteString(application, "data"); err != nil {
		t.Fatal(err)
	}
	_ = application.CloseWrite() // the peer notices a failure
	if got, err := io.ReadAll(peer); string(got) != "data" || err != nil {
		t.Errorf("received %q, %v, want all data and its end", got, err)
	}
	_ = peer.CloseWrite() // the relay notices a failure
	if err := <-done; err != nil {
		t.Errorf("the relay ended with %v", err)
	}
}

// plainRelay returns the ends of a relay without TLS, and a channel with its result.
func plainRelay(t testing.TB) (sender, receiver *net.TCPConn, done <-chan error) {
	sender, in := tcpPair(t)
	out, receiver := tcpPair(t)
	result := make(chan error, 1)
	relay.Join(relay.Plain(in), relay.Plain(out), func(err error) { result <- err })
	return sender, receiver, result
}

// TestPlainStreamKeepsItsOrder sends much more than a buffer holds, so that the relay both copies and splices.
func TestPlainStreamKeepsItsOrder(t *testing.T) {
	t.Parallel()
	sender, receiver, done := plainRelay(t)
	want := make([]byte, 16<<20+1)
	rand.Read(want)
	go func() { // the receiver notices a failure
		_, _ = sender.Write(want)
		_ = sender.CloseWrite()
	}()
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, want) {
		t.Errorf("received %d bytes, %v, want the %d bytes that were sent, and their end", len(got), err, len(want))
	}
	_ = receiver.CloseWrite() // the relay notices a failure
	if err := <-done; err != nil {
		t.Errorf("the relay ended with %v", err)
	}
}

// BenchmarkPlain relays a stream as a mesh gateway does. The time includes the sender and the receiver.
func BenchmarkPlain(b *testing.B) {
	sender, receiver, _ := plainRelay(b)
	go func() { // exits when the connection closes
		for buf := make([]byte, 1<<20); ; {
			if _, err := receiver.Read(buf); err != nil {
				return
			}
		}
	}()
	block := make([]byte, 1<<20)
	b.SetBytes(int64(len(block)))
	for b.Loop() {
		if _, err := sender.Write(block); err != nil {
			b.Fatal(err)
		}
	}
}
