package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
)

// newFrame returns an HTTP/2 frame with a payload of zeros.
func newFrame(kind byte, size int) []byte {
	return append([]byte{byte(size >> 16), byte(size >> 8), byte(size), kind, 0, 0, 0, 0, 1}, make([]byte, size)...)
}

func TestFrameScannerCountsOnlyData(t *testing.T) {
	input := make([]byte, prefaceBytes)
	for _, f := range [][]byte{newFrame(4, 0), newFrame(1, 30), newFrame(frameTypeData, 300), newFrame(6, 8), newFrame(frameTypeData, 70000)} {
		input = append(input, f...)
	}
	for _, step := range []int{1, 4, 9, 1000, len(input)} {
		s, got := frameScanner{left: prefaceBytes}, 0
		for at := 0; at < len(input); at += step {
			got += s.countDataFrameBytes(input[at:min(at+step, len(input))])
		}
		if got != 70300 {
			t.Errorf("in reads of %d bytes: got %d, want 70300", step, got)
		}
	}
}

// The bytes count although no handler has seen them, as with requests that never end.
func TestBytesInFlightAreBoundedPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quotas := newHostQuotas(0)
		quotas.maxBytes = 1000
		// send opens a connection of a node and reads a DATA frame from it.
		send := func(node string, size int) (*meteredConn, error) {
			near, far := net.Pipe()
			c := quotas.meterConn(near, node)
			t.Cleanup(func() { c.Close() })
			go func() { // exits when the connection is read or closed
				defer far.Close()
				_, _ = far.Write(append(make([]byte, prefaceBytes), newFrame(frameTypeData, size)...))
			}()
			_, err := io.Copy(io.Discard, c)
			return c, err
		}
		first, err := send("web", 800)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := send("web", 800); !errors.Is(err, errHostBytes) {
			t.Errorf("second connection of the host: got %v, want %v", err, errHostBytes)
		}
		if _, err := send("db", 800); err != nil {
			t.Errorf("another host: %v", err)
		}
		go first.releaseBytes(&sizedRequest{size: 700})
		second, err := send("web", 800)
		if err != nil {
			t.Errorf("after a call has ended: %v", err)
		}
		second.Close()
		if _, err := send("web", 900); err != nil {
			t.Errorf("after a connection was closed: %v", err)
		}
	})
}

// serveClients starts a server with mTLS. It returns its address and a function that returns a new pool of a client
// agent.
func serveClients(t *testing.T, regs ...Registration) (addr string, poolOf func(node string) *Pool) {
	t.Helper()
	p := newPKI(t)
	m, _ := startMux(t, MuxConfig{Security: p.newTLSStore(nil, nil)})
	s, err := NewServer(ServerConfig{Listener: m.GRPCListener()}, regs...)
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, s.Run)
	certs := map[string]*tls.Certificate{}
	return m.cfg.Listener.Addr().String(), func(node string) *Pool {
		if certs[node] == nil {
			certs[node] = p.issueKeyPair(node, certgen.Options{Role: certgen.Client, Node: node})
		}
		return newPool(t, PoolConfig{Dial: overTLS(tlsconf.ProtocolRPC, certs[node])})
	}
}

func TestClientAgentStaysWithinItsBytes(t *testing.T) {
	stream := Stream[testMessage, testMessage]{Name: "test.stream", Callers: Agents}
	addr, poolOf := serveClients(t,
		Handle(echo, func(context.Context, *testMessage) (*testMessage, error) { return nil, nil }),
		HandleStream(stream, func(context.Context, *testMessage, func(*testMessage) error) error { return nil }))
	pool, req, waits := poolOf("web"), &testMessage{Body: make([]byte, 1<<20)}, echo
	waits.Waits = true
	const requests = maxHostBytes>>20 + 8 // of each form
	var burst sync.WaitGroup
	for range requests {
		burst.Go(func() {
			if _, err := Call(t.Context(), pool, addr, echo, req); err != nil {
				t.Errorf("concurrent call: %v", err)
			}
		})
	}
	burst.Wait()
	for range requests {
		_, err := Call(t.Context(), pool, addr, waits, req)
		if err = errors.Join(err, OpenStream(t.Context(), pool, addr, stream, req, nil)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStreamsAreBoundedPerHost(t *testing.T) {
	addr, poolOf := serveClients(t, Handle(echo, echoHandler))
	conn, err := poolOf("web").connFor(addr)
	if err != nil {
		t.Fatal(err)
	}
	var last grpc.ClientStream
	for range maxHostStreams {
		s, err := conn.openCallStream(t.Context(), echo.Name)
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		if _, err := s.roundTrip(&timedRequest{Message: &testMessage{}}, &testMessage{}); err != nil {
			t.Fatal(err)
		}
		last = s
	}
	onBothStreams(t, echo, func(t *testing.T, m Method[testMessage, testMessage]) {
		if _, err := Call(t.Context(), poolOf("web"), addr, m, &testMessage{}); !failure.Is(err, failure.RateLimited) {
			t.Errorf("another connection of the host: got %v, want rate limited", err)
		}
		if _, err := Call(t.Context(), poolOf("db"), addr, m, &testMessage{}); err != nil {
			t.Errorf("another host: %v", err)
		}
	})
	if err := errors.Join(last.CloseSend(), last.RecvMsg(&testMessage{})); !errors.Is(err, io.EOF) {
		t.Fatalf("end of a stream: %v", err)
	}
	if _, err := Call(t.Context(), poolOf("web"), addr, echo, &testMessage{}); err != nil {
		t.Errorf("after a stream has ended: %v", err)
	}
}
