package chaos

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// timeoutFor returns how long to wait for a packet or connection that is expected or not.
func timeoutFor(expected bool) time.Duration {
	if expected {
		return 10 * time.Second
	}
	return 300 * time.Millisecond
}

func TestIntegrationIsolationCutsServersNotClients(t *testing.T) {
	testenv.RequireNamespaces(t)
	fabric, err := NewFabric(2)
	if err != nil {
		t.Fatal(err)
	}
	f, ok := fabric.(*netnsFabric)
	if !ok {
		t.Fatalf("fabric is %T: root, but no iproute2?", fabric)
	}
	defer func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}()
	var l net.Listener
	if err := f.runInServerNamespace(0, func() (err error) {
		l, err = net.Listen("tcp", "0.0.0.0:8300")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	reach := func(from int, host string, expected bool) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeoutFor(expected))
		defer cancel()
		conn, err := f.Dialer(from)(ctx, "tcp", net.JoinHostPort(host, "8300"))
		if err == nil {
			conn.Close()
		}
		return err
	}
	steps := []struct {
		name      string
		do        func(int) error
		reachable bool
	}{
		{"joined", func(int) error { return nil }, true},
		{"isolated", f.Isolate, false},
		{"healed", f.Heal, true},
	}
	for _, step := range steps {
		if err := step.do(0); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if err := reach(1, f.BindAddr(0), step.reachable); (err == nil) != step.reachable {
			t.Errorf("%s: server 1 to server 0: %v", step.name, err)
		}
		if err := reach(0, f.ClientAddr(0), true); err != nil {
			t.Errorf("%s: client to server 0: %v", step.name, err)
		}
	}
}

func TestIntegrationCutIsOneWayAndPerPort(t *testing.T) {
	testenv.RequireNamespaces(t)
	fabric, err := NewFabric(2)
	if err != nil {
		t.Fatal(err)
	}
	f := fabric.(*netnsFabric)
	defer func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}()
	socket := func(i, port int) *net.UDPConn {
		var c net.PacketConn
		if err := f.runInServerNamespace(i, func() (err error) {
			c, err = net.ListenPacket("udp", fmt.Sprintf("%s:%d", f.BindAddr(i), port))
			return err
		}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c.(*net.UDPConn)
	}
	passes := func(from, to *net.UDPConn, expected bool) bool {
		if _, err := from.WriteTo([]byte("x"), to.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		if err := to.SetReadDeadline(time.Now().Add(timeoutFor(expected))); err != nil {
			t.Fatal(err)
		}
		_, _, err := to.ReadFrom(make([]byte, 1))
		return err == nil
	}
	a, b, otherA, otherB := socket(0, 8301), socket(1, 8301), socket(0, 9000), socket(1, 9000)
	for _, step := range []struct {
		name string
		do   func() error
		open bool
	}{
		{"joined", func() error { return nil }, true},
		{"cut", func() error { return f.CutLink(0, 1, 8301) }, false},
		{"mended", func() error { return f.RestoreLinks(0) }, true},
	} {
		if err := step.do(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if got := passes(a, b, step.open); got != step.open {
			t.Errorf("%s: packets from server 0 to server 1 arrive: %t, want %t", step.name, got, step.open)
		}
		if !passes(b, a, true) || !passes(otherA, otherB, true) {
			t.Errorf("%s: the other direction or another port is cut", step.name)
		}
	}
}

// TestIntegrationAddressMoves moves an address to another server. A host that has just connected to the
// old owner must reach the new one at once, and a link of the address stays cut.
func TestIntegrationAddressMoves(t *testing.T) {
	fabric := isolatingFabric(t, 3)
	f := fabric.(*netnsFabric)
	addr, client := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	if err := f.AssignAddr(2, client); err != nil {
		t.Fatal(err)
	}
	w := &network{fabric: f, servers: 3, cut: map[schedule.Link]bool{}, filtered: map[int]bool{}}
	reaches := func(expected bool) bool {
		ctx, cancel := context.WithTimeout(t.Context(), timeoutFor(expected))
		defer cancel()
		conn, err := f.Dialer(2)(ctx, "tcp", "10.0.0.1:8300")
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
	for owner := range 2 {
		if err := w.assignAddr(owner, addr); err != nil {
			t.Fatal(err)
		}
		var l net.Listener
		if err := f.runInServerNamespace(owner, func() (err error) {
			l, err = net.Listen("tcp", "10.0.0.1:8300")
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if !reaches(true) {
			t.Errorf("server %d has the address and is unreachable", owner)
		}
	}
	link := []schedule.Link{{From: addr, To: client}}
	if err := w.DegradeLinks(link, func(c *schedule.Condition) { c.Cut = true }); err != nil {
		t.Fatal(err)
	}
	if reaches(false) {
		t.Error("connected although the answers are cut")
	}
	if err := w.Heal(); err != nil {
		t.Fatal(err)
	}
	if !reaches(true) {
		t.Error("no connection after Heal")
	}
}
