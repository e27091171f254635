package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/memnet"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// openTestTransport returns a transport at 127.0.0.n on an in-memory network.
func openTestTransport(t *testing.T, network *memnet.Network, n int, out io.Writer) *Transport {
	t.Helper()
	carrier, err := network.Listen(fmt.Sprintf("127.0.0.%d:8301", n))
	if err != nil {
		t.Fatal(err)
	}
	tr, err := Open(Config{BindPort: 8301, Carrier: carrier, Filter: &Filter{}, Logger: slog.New(slog.NewTextHandler(out, nil))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := tr.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	return tr
}

func TestInboundStreamsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		var out bytes.Buffer
		tr := openTestTransport(t, &network, 1, &out)
		var accepted []net.Conn
		dial := func(n, times int) {
			from, err := network.Listen(fmt.Sprintf("127.0.0.%d:8301", n))
			if err != nil {
				t.Fatal(err)
			}
			for range times {
				if _, err := from.DialContext(t.Context(), "127.0.0.1:8301"); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				select {
				case c := <-tr.StreamCh():
					accepted = append(accepted, c)
				default:
				}
			}
		}
		dial(2, maxStreamsPerHost+5)
		if len(accepted) != maxStreamsPerHost {
			t.Fatalf("accepted %d streams of one host, want %d", len(accepted), maxStreamsPerHost)
		}
		for n := 3; n < 20; n++ {
			dial(n, 5)
		}
		if len(accepted) != maxStreams {
			t.Fatalf("accepted %d streams, want %d", len(accepted), maxStreams)
		}
		if got := strings.Count(out.String(), "too many concurrent gossip connections"); got != 1 {
			t.Errorf("logged %d times, want once: %s", got, out.String())
		}
		for _, c := range accepted {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
			_ = c.Close() // a second Close must not count twice
		}
		accepted = nil
		dial(50, 1)
		if len(accepted) != 1 || tr.limit.open != 1 || len(tr.limit.byHost) != 1 {
			t.Errorf("after all were closed: accepted %d, counted %d of %d hosts, want 1, 1, 1",
				len(accepted), tr.limit.open, len(tr.limit.byHost))
		}
	})
}

func TestLastPacketIsBounded(t *testing.T) {
	var h lastSeenTracker
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	host := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}) }
	record := func(i int) {
		h.recordPacket(net.UDPAddrFromAddrPort(netip.AddrPortFrom(host(i), 8301)), at)
	}
	for i := range maxTrackedHosts + 10 {
		record(i)
	}
	if _, ok := h.lastPacketFrom(host(maxTrackedHosts + 5)); ok || len(h.last) != maxTrackedHosts {
		t.Errorf("%d hosts recorded, want %d; one too many: %t", len(h.last), maxTrackedHosts, ok)
	}
	at = at.Add(2 * lastSeenTTL)
	record(0)
	record(maxTrackedHosts + 5)
	if got, ok := h.lastPacketFrom(host(maxTrackedHosts + 5)); !ok || got != at || len(h.last) != 2 {
		t.Errorf("last packet at %s, %t, want %s; %d hosts, want 2", got, ok, at, len(h.last))
	}
}

// checkDelivery reports whether a packet from one transport reaches the other, and a stream to a
// member at its address.
func checkDelivery(t *testing.T, from, to *Transport, addr string) (packet, stream bool) {
	t.Helper()
	at := memberlist.Address{Addr: addr, Name: "member"}
	if _, err := from.WriteToAddress([]byte("x"), at); err != nil {
		t.Fatal(err)
	}
	conn, err := from.DialAddressTimeout(at, time.Second)
	if err != nil && !errors.Is(err, errBlocked) {
		t.Fatal(err)
	}
	synctest.Wait()
	select {
	case <-to.PacketCh():
		packet = true
	default:
	}
	select {
	case c := <-to.StreamCh():
		stream = true
		_ = c.Close()
	default:
	}
	if conn != nil {
		_ = conn.Close()
	}
	return packet, stream
}

func TestFilter(t *testing.T) {
	const a, b = "127.0.0.1:8301", "127.0.0.2:8301"
	for _, c := range []struct {
		name                string
		change              func(f *Filter) // of the agent at a
		later               time.Duration
		packetOut, packetIn bool
		streamOut, streamIn bool
		isolated            bool
	}{
		{"the zero filter allows all", func(*Filter) {}, 0, true, true, true, true, false},
		{"a blocked address", func(f *Filter) { f.Block(b) }, 0, false, false, false, true, false},
		{"another address is blocked", func(f *Filter) { f.Block("127.0.0.3:8301") }, 0, true, true, true, true, false},
		{"an address is unblocked", func(f *Filter) { f.Block(b); f.Unblock(b) }, 0, true, true, true, true, false},
		{"a block ends", func(f *Filter) { f.Block(b) }, blockTime + 1, true, true, true, true, false},
		{"an isolated agent", func(f *Filter) { f.Isolate() }, 0, false, false, false, false, true},
		{"an isolated agent that reconnects", func(f *Filter) { f.Isolate(); f.EndIsolation() }, 0, true, true, true, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network memnet.Network
				one, two := openTestTransport(t, &network, 1, io.Discard), openTestTransport(t, &network, 2, io.Discard)
				c.change(one.cfg.Filter)
				time.Sleep(c.later)
				if packet, stream := checkDelivery(t, one, two, b); packet != c.packetOut || stream != c.streamOut {
					t.Errorf("outbound: packet %t, stream %t, want %t, %t", packet, stream, c.packetOut, c.streamOut)
				}
				if packet, stream := checkDelivery(t, two, one, a); packet != c.packetIn || stream != c.streamIn {
					t.Errorf("inbound: packet %t, stream %t, want %t, %t", packet, stream, c.packetIn, c.streamIn)
				}
				conn, err := one.DialAddressTimeout(memberlist.Address{Addr: b}, time.Second) // as a join does
				if err != nil {
					t.Fatalf("an address without a name is not dialled: %v", err)
				}
				_ = conn.Close()
				if got := one.cfg.Filter.IsIsolated(); got != c.isolated {
					t.Errorf("isolated = %t, want %t", got, c.isolated)
				}
			})
		})
	}
}

func TestPacketsAfterShutdownAreDropped(t *testing.T) {
	tr, err := Open(Config{BindAddr: "127.0.0.1", Filter: &Filter{}, Logger: slog.New(slog.DiscardHandler), LibraryLog: log.New(io.Discard, "", 0)})
	if err != nil {
		t.Fatal(err)
	}
	if err := tr.Shutdown(); err != nil {
		t.Fatal(err)
	}
	if _, err := tr.WriteToAddress([]byte("late"), memberlist.Address{Addr: "127.0.0.1:9"}); err != nil {
		t.Errorf("a packet after the shutdown failed with %v, want no error", err)
	}
}

func TestOpenExplainsWhyItCannotListen(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, c := range []struct {
		name, addr string
		port       int
		want       string
	}{
		{"the port is in use", "127.0.0.1", taken.Addr().(*net.TCPAddr).Port,
			fmt.Sprintf("gossip address %s is in use%s; stop the other process, or change `bind_addr` or `ports.serf_wan`",
				taken.Addr(), netutil.DescribePortOwner("tcp", taken.Addr().String()))},
		{"an address of another machine", "192.0.2.1", 8302,
			"gossip address 192.0.2.1:8302 does not belong to this host; check `bind_addr`"},
	} {
		_, err := Open(Config{
			BindAddr:   c.addr,
			BindPort:   c.port,
			PortKey:    "ports.serf_wan",
			Filter:     &Filter{},
			Logger:     slog.New(slog.DiscardHandler),
			LibraryLog: log.New(io.Discard, "", 0),
		})
		if err == nil || err.Error() != c.want || !failure.Is(err, failure.Invalid) {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
	}
}
