package metrics

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestLines(t *testing.T) {
	snap := &Snapshot{
		Gauges:   []GaugeValue{{Name: "consul.host.g", Value: 1.5}, {Name: "consul.minus", Value: -2}},
		Counters: []SampledValue{{Name: "consul.c", Sum: 3, Labels: map[string]string{"b": "x y", "a": "p:q|r,s"}}, {Name: "consul.still", Sum: 0}},
		Samples:  []SampledValue{{Name: "consul.s", Count: 4, Mean: 2.5}, {Name: "consul.one", Count: 1, Mean: 7}},
	}
	plain := []string{"consul.host.g:1.5|g\n", "consul.minus:0|g\n", "consul.minus:-2|g\n", "consul.c.p_q_r,s.x_y:3|c\n", "consul.s:2.5|ms|@0.25\n", "consul.one:7|ms\n"}
	for _, c := range []struct {
		sink Sink
		want []string
	}{
		{Sink{Protocol: Statsd}, plain},
		{Sink{Protocol: Statsite}, plain},
		{Sink{Protocol: DogStatsD}, []string{"consul.host.g:1.5|g\n", "consul.minus:-2|g\n", "consul.c:3|c|#a:p:q_r_s,b:x_y\n", "consul.s:2.5|ms|@0.25\n", "consul.one:7|ms\n"}},
		{Sink{Protocol: DogStatsD, Tags: []string{"env:test"}}, []string{
			"consul.host.g:1.5|g|#env:test\n", "consul.minus:-2|g|#env:test\n", "consul.c:3|c|#env:test,a:p:q_r_s,b:x_y\n", "consul.s:2.5|ms|@0.25|#env:test\n", "consul.one:7|ms|#env:test\n",
		}},
	} {
		if d := cmp.Diff(c.want, c.sink.formatLines(snap)); d != "" {
			t.Errorf("%+v (-want +got):\n%s", c.sink, d)
		}
	}
}

// TestSinks sends an agent's metrics to a server of each type.
func TestSinks(t *testing.T) {
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "dsd")
	unix, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := New(Config{
		Hostname: "host1", Filter: mustFilter(t, []string{"+consul.raft.peers"}, false),
		Sinks: []Sink{{Protocol: Statsd, Address: udp.LocalAddr().String()}, {Protocol: Statsite, Address: tcp.Addr().String()}, {Protocol: DogStatsD, Address: "unix://" + socket, Tags: []string{"a"}}},
	})
	m.Gauge("raft.peers").Set(3)
	m.sendToSinks(t.Context())
	got := map[Protocol]string{Statsd: readPacket(t, udp), DogStatsD: readPacket(t, unix)}
	conn, err := tcp.Accept()
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	got[Statsite] = string(all)
	want := map[Protocol]string{Statsd: "consul.host1.raft.peers:3|g\n", Statsite: "consul.host1.raft.peers:3|g\n", DogStatsD: "consul.raft.peers:3|g|#a\n"}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	for _, c := range []io.Closer{udp, unix, tcp, conn} {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

// readPacket returns the next datagram.
func readPacket(t *testing.T, from net.PacketConn) string {
	t.Helper()
	if err := from.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 64<<10)
	n, _, err := from.ReadFrom(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

func TestSenderSplitsAndRetries(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	snap := &Snapshot{}
	for i := range 200 {
		snap.Gauges = append(snap.Gauges, GaugeValue{Name: fmt.Sprintf("consul.gauge.number%03d", i), Value: float64(i)})
	}
	var logged bytes.Buffer
	s := &sinkSender{Sink: Sink{Protocol: Statsd, Address: server.LocalAddr().String()}, log: slog.New(slog.NewTextHandler(&logged, nil))}
	s.sendAndLogFailure(t.Context(), snap)
	for lines := 0; lines < 200; {
		p := readPacket(t, server)
		if len(p) > maxPacketBytes || !strings.HasSuffix(p, "\n") {
			t.Errorf("packet of %d bytes ends in %q", len(p), p[len(p)-1])
		}
		lines += strings.Count(p, "\n")
	}
	s.Address = "127.0.0.1:notaport"
	s.sendAndLogFailure(t.Context(), snap)
	s.sendAndLogFailure(t.Context(), snap)
	s.Address = server.LocalAddr().String()
	s.sendAndLogFailure(t.Context(), snap)
	if bad, good := strings.Count(logged.String(), "failed to send metrics"), strings.Count(logged.String(), "resumed sending metrics\""); bad != 1 || good != 1 {
		t.Errorf("logged %q, want one warning and one message about the end of the failure", logged.String())
	}
}
