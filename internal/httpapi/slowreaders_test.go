//go:build !race

// Excluded under the race detector, which multiplies the memory and time measured here.

package httpapi

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
)

// TestClientsThatDoNotRead opens many connections that misbehave in the same way. Other clients
// must get small and large responses, and memory must stay near the limit.
func TestClientsThatDoNotRead(t *testing.T) {
	const (
		size  = 8 << 20
		limit = 16 << 20
		conns = 12 // 96 MiB of responses
	)
	for _, c := range []struct {
		name    string
		request string // %d is the number of the connection
		reads   bool   // read a byte from time to time
	}{
		{name: "the same list, nothing is read", request: "GET /v1/same HTTP/1.1\r\nHost: x\r\n\r\n"},
		{name: "different lists, nothing is read", request: "GET /v1/own/%d HTTP/1.1\r\nHost: x\r\n\r\n"},
		{name: "different lists, a byte at a time", request: "GET /v1/own/%d HTTP/1.1\r\nHost: x\r\n\r\n", reads: true},
		{name: "many requests at once on each", request: strings.Repeat("GET /v1/own/a HTTP/1.1\r\nHost: x\r\n\r\n", 20)},
		{name: "compressed", request: "GET /v1/same HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\n\r\n"},
		{name: "indented", request: "GET /v1/own/%d?pretty HTTP/1.1\r\nHost: x\r\n\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var encoded atomic.Int64
			l := listen(t)
			m := newMux(t, Config{Routes: largeListRoutes(size, &encoded), MaxUnreadBytes: limit})
			s := httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m, DrainTimeout: time.Millisecond})
			startComponent(t, s.Run)
			var slow []net.Conn
			defer func() {
				for _, conn := range slow {
					conn.Close()
				}
			}()
			for i := range conns {
				conn, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				slow = append(slow, conn)
				_ = conn.(*net.TCPConn).SetReadBuffer(4096)
				request := c.request
				if strings.Contains(request, "%d") {
					request = fmt.Sprintf(request, i)
				}
				if _, err := io.WriteString(conn, request); err != nil {
					t.Fatal(err)
				}
			}
			client := &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: time.Minute}
			defer client.CloseIdleConnections()
			for path, want := range map[string]int{"/v1/small": 4, "/v1/own/good": size, "/v1/same": size, "/v1/reflected": size} {
				resp, err := client.Get("http://" + l.Addr().String() + path)
				if err != nil {
					t.Fatal(err)
				}
				n, err := io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				if err != nil || int(n) != want || resp.ContentLength != n {
					t.Fatalf("GET %s: %d bytes of %d, Content-Length %d, %v", path, n, want, resp.ContentLength, err)
				}
				if c.reads {
					for _, conn := range slow {
						_, _ = conn.Read(make([]byte, 1)) // the connection may have been closed
					}
				}
			}
			runtime.GC()
			runtime.GC() // the second GC empties the pools
			var mem runtime.MemStats
			runtime.ReadMemStats(&mem)
			if mem.HeapAlloc > 4*limit {
				t.Errorf("%d MiB are in use, with a limit of %d MiB", mem.HeapAlloc>>20, limit>>20)
			}
		})
	}
}
