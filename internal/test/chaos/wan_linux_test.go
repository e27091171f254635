package chaos

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// testWAN returns two datacenters with one server each.
func testWAN(t *testing.T, delay time.Duration) WAN {
	t.Helper()
	testenv.RequireNamespaces(t)
	w, err := NewWAN(2, 1, delay)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
	return w
}

// TestIntegrationWANDelaysAndCuts sends 1 MiB from one datacenter to the other, cuts one direction, and heals the cut.
func TestIntegrationWANDelaysAndCuts(t *testing.T) {
	const delay = 20 * time.Millisecond
	w := testWAN(t, delay)
	a, b := w.Site(0).(*netnsFabric), w.Site(1).(*netnsFabric)
	var l net.Listener
	if err := b.runInServerNamespace(0, func() (err error) {
		l, err = net.Listen("tcp", net.JoinHostPort(b.BindAddr(0), "8300"))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	received := make(chan int64, 1)
	go func() { // exits when the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			n, _ := io.Copy(io.Discard, conn) // n shows an error
			conn.Close()
			received <- n
		}
	}()
	dial := func(expected bool) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(t.Context(), timeoutFor(expected))
		defer cancel()
		return a.Dialer(0)(ctx, "tcp", l.Addr().String())
	}

	began := time.Now()
	conn, err := dial(true)
	if err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < 2*delay {
		t.Errorf("connected after %v, want at least %v", took, 2*delay)
	}
	if _, err := conn.Write(make([]byte, 1<<20)); err != nil {
		t.Error(err)
	}
	conn.Close()
	if n := <-received; n != 1<<20 {
		t.Errorf("received %d bytes, want 1 MiB", n)
	}
	for _, c := range []dropRule{
		{w.Network(0), w.Network(1)},
		{w.Network(1), w.Network(0)},
		{netip.PrefixFrom(netip.MustParseAddr(a.BindAddr(0)), 32), w.Network(1)},
	} {
		w.Cut(c.from, c.to)
		if conn, err := dial(false); err == nil {
			conn.Close()
			t.Errorf("connected although packets from %v to %v are dropped", c.from, c.to)
		}
		w.Heal()
		conn, err := dial(true)
		if err != nil {
			t.Fatalf("after Heal: %v", err)
		}
		conn.Close()
		<-received
	}
}
