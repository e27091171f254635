package checks

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// discardNotifier is a Notifier that ignores results.
type discardNotifier struct{ done chan struct{} }

func (n discardNotifier) Update(string, string, string) { n.done <- struct{}{} }

// BenchmarkTCPCheck runs a TCP check repeatedly through the scheduler, including the server side of the connection.
func BenchmarkTCPCheck(b *testing.B) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	go func() { // exits when the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	benchmarkCheck(b, &Definition{TCP: l.Addr().String()})
}

// BenchmarkHTTPCheck does the same with an HTTP service.
func BenchmarkHTTPCheck(b *testing.B) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "ok") // a failure would appear in the check's result
	}))
	defer srv.Close()
	benchmarkCheck(b, &Definition{HTTP: srv.URL})
}

func benchmarkCheck(b *testing.B, d *Definition) {
	r := New(Config{})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- r.Run(ctx, func() {}) }()
	n := discardNotifier{make(chan struct{}, 1)}
	d.Interval = Duration(time.Hour)
	r.Start("c", d, n)
	r.mu.Lock()
	s := r.checks["c"]
	r.mu.Unlock()
	b.ReportAllocs()
	for b.Loop() {
		r.mu.Lock()
		r.scheduleAt(s, time.Now())
		r.mu.Unlock()
		<-n.done
	}
	cancel()
	if err := <-done; err != nil {
		b.Fatal(err)
	}
}
