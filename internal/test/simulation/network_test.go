package simulation

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
)

// newConnectedHosts returns a network with two hosts and a stream between them.
func newConnectedHosts(t *testing.T) (n *Network, a, b *Host, near, far net.Conn) {
	t.Helper()
	n = NewNetwork(1)
	a, b = n.NewHost(hostAddr(0)), n.NewHost(hostAddr(1))
	ln, err := b.Listen("tcp", "10.0.0.2:8300")
	if err != nil {
		t.Fatal(err)
	}
	if near, err = a.Dial(t.Context(), "10.0.0.2:8300"); err != nil {
		t.Fatal(err)
	}
	if far, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	return n, a, b, near, far
}

func readAll(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Errorf("read %q, %v, want %q", got, err, want)
	}
}

func TestStreamsTakeTimeAndKeepOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _, near, far := newConnectedHosts(t)
		n.UpdateLink(hostAddr(0), hostAddr(1), func(c *schedule.Condition) { c.Delay, c.Jitter = 50*time.Millisecond, 20*time.Millisecond })
		began := time.Now()
		for _, text := range []string{"one ", "two ", "three"} {
			if _, err := near.Write([]byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		readAll(t, far, "one two three")
		if took := time.Since(began); took < 50*time.Millisecond || took > 70*time.Millisecond {
			t.Errorf("three writes over a link with a delay of 50 to 70ms took %v", took)
		}
	})
}

func TestCutHoldsStreamsUntilHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, a, _, near, far := newConnectedHosts(t)
		n.UpdateLink(hostAddr(0), hostAddr(1), func(c *schedule.Condition) { c.Cut = true })
		if _, err := near.Write([]byte("late")); err != nil {
			t.Fatal(err)
		}
		if err := far.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := far.Read(make([]byte, 9)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a read over a cut link: %v, want a time-out", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Dial(ctx, "10.0.0.2:8300"); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a dial over a cut link: %v, want a time-out", err)
		}
		if err := far.SetReadDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		if err := n.Heal(); err != nil {
			t.Fatal(err)
		}
		readAll(t, far, "late")
	})
}

// TestFailedWriteAlsoFailsReads checks that a read fails at once after a failed write, even
// if the end of the stream arrives only later.
func TestFailedWriteAlsoFailsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _, near, far := newConnectedHosts(t)
		n.UpdateLink(hostAddr(1), hostAddr(0), func(c *schedule.Condition) { c.Delay = time.Minute })
		if err := far.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := near.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write to a closed connection: %v", err)
		}
		began := time.Now()
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) || time.Since(began) > 0 {
			t.Errorf("read after that: %v after %v", err, time.Since(began))
		}
	})
}

func TestKilledHostIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b, near, _ := newConnectedHosts(t)
		b.Kill()
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read from a killed host: %v, want the end", err)
		}
		if _, err := a.Dial(t.Context(), "10.0.0.2:8300"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial to a killed host: %v, want a refusal", err)
		}
		if _, err := b.Dial(t.Context(), "10.0.0.1:8300"); !errors.Is(err, errDead) {
			t.Errorf("dial by a killed host: %v, want %v", err, errDead)
		}
	})
}

func hostAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n + 1)}) }
