//go:build unix

package rpc

import (
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
)

// cpuTime returns the CPU time this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkCall measures echo calls over loopback. Client and server are in this process, so
// cpu-µs/op is the cost of both.
func BenchmarkCall(b *testing.B) {
	for _, c := range []struct {
		name    string
		callers int
		conns   int
		size    int
	}{
		{"c=1", 1, 1, 128}, {"c=64", 64, 1, 128}, {"c=64/2conns", 64, 2, 128}, {"c=8/64KiB", 8, 1, 64 << 10},
	} {
		b.Run(c.name, func(b *testing.B) {
			addr, _ := startServer(b, ServerConfig{}, Handle(echo, echoHandler))
			benchmarkEcho(b, newPool(b, PoolConfig{ConnsPerServer: c.conns}), addr, c.callers, c.size)
		})
	}
}

// BenchmarkCallAtThePort measures a 128 B echo with 64 callers through the shared port, in plain
// text and over TLS.
func BenchmarkCallAtThePort(b *testing.B) {
	for _, secure := range []bool{false, true} {
		b.Run(map[bool]string{false: "plain", true: "TLS"}[secure], func(b *testing.B) {
			var own *tlsconf.Store
			var cfg PoolConfig
			if secure {
				own = newPKI(b).newTLSStore(slog.New(slog.DiscardHandler), nil)
				cfg.Dial = own.Dialer(tlsconf.ProtocolRPC, dialTCP)
			}
			p := startPort(b, own, slog.New(slog.DiscardHandler), nil)
			benchmarkEcho(b, newPool(b, cfg), p.addr, 64, 128)
		})
	}
}

// benchmarkEcho divides b.N echoes of size bytes among the callers.
func benchmarkEcho(b *testing.B, p *Pool, addr string, callers, size int) {
	req := &testMessage{ID: 1, Body: make([]byte, size)}
	if _, err := Call(b.Context(), p, addr, echo, req); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	b.ResetTimer()
	before := cpuTime()
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for range b.N/callers + min(1, max(0, b.N%callers-i)) {
				if _, err := Call(b.Context(), p, addr, echo, req); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64((cpuTime()-before).Microseconds())/float64(b.N), "cpu-µs/op")
}
