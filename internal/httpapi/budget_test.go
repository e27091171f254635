package httpapi

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
)

// largeListRoutes returns routes for large responses. encoded counts the bodies that were encoded.
func largeListRoutes(size int, encoded *atomic.Int64) []Route {
	return []Route{
		{Method: "GET", Pattern: "/v1/same", Handle: func(context.Context, *Request) (*Response, error) {
			return &Response{Size: size, DedupKey: "list", Append: func(dst []byte) []byte {
				encoded.Add(1)
				return append(dst, `"`+strings.Repeat("x", size-2)+`"`...)
			}}, nil
		}},
		{Method: "GET", Pattern: "/v1/own/{name}", Handle: func(_ context.Context, r *Request) (*Response, error) {
			return &Response{Size: size, Append: func(dst []byte) []byte {
				encoded.Add(1)
				return append(dst, `"`+strings.Repeat("y", size-2)+`"`...)
			}}, nil
		}},
		{Method: "GET", Pattern: "/v1/reflected", Handle: func(context.Context, *Request) (*Response, error) {
			return &Response{Body: strings.Repeat("z", size-2)}, nil
		}},
		{Method: "GET", Pattern: "/v1/small", Handle: func(context.Context, *Request) (*Response, error) { return &Response{Body: true}, nil }},
	}
}

// TestEqualResponsesAreEncodedOnce requests the same body several times while it is being sent, in
// different formats.
func TestEqualResponsesAreEncodedOnce(t *testing.T) {
	var encoded atomic.Int64
	m := newMux(t, Config{Routes: largeListRoutes(1<<20, &encoded)})
	first := &stalledWriter{ResponseRecorder: httptest.NewRecorder(), begun: make(chan struct{}), resume: make(chan struct{})}
	var wg sync.WaitGroup
	wg.Go(func() { m.ServeHTTP(first, httptest.NewRequest("GET", "/v1/same", nil)) })
	<-first.begun
	want := `"` + strings.Repeat("x", 1<<20-2) + `"`
	for _, c := range []struct {
		name, path, encoding string
		want                 string
		encoded              int64
	}{
		{"as it is", "/v1/same", "", want, 1},
		{"compressed", "/v1/same", "gzip", want, 1},
		{"indented, which is another body", "/v1/same?pretty", "", want + "\n", 2},
	} {
		r := httptest.NewRequest("GET", c.path, nil)
		r.Header.Set("Accept-Encoding", c.encoding)
		w := httptest.NewRecorder()
		m.ServeHTTP(w, r)
		for deadline := time.Now().Add(time.Minute); c.encoding != "" && w.Header().Get("Content-Encoding") == "" && time.Now().Before(deadline); {
			// On a busy host, the CPU limiter slot is released slightly after the work finishes.
			w = httptest.NewRecorder()
			m.ServeHTTP(w, r)
		}
		body := io.Reader(w.Body)
		if w.Header().Get("Content-Encoding") == "gzip" {
			var err error
			if body, err = gzip.NewReader(w.Body); err != nil {
				t.Fatal(err)
			}
		} else if c.encoding != "" {
			t.Errorf("%s: it is not", c.name)
		}
		if got, err := io.ReadAll(body); err != nil || string(got) != c.want {
			t.Errorf("%s: %d bytes, %v; want %d", c.name, len(got), err, len(c.want))
		}
		if n := encoded.Load(); n != c.encoded {
			t.Errorf("%s: encoded %d times by now, want %d", c.name, n, c.encoded)
		}
	}
	close(first.resume)
	wg.Wait()
	if got := first.Body.String(); got != want {
		t.Errorf("the first got %d bytes, want %d", len(got), len(want))
	}
	if m.budget.bytes != 0 || len(m.budget.bodies) != 0 || len(m.budget.transfers) != 0 {
		t.Errorf("%d bytes are still counted, of %d bodies", m.budget.bytes, len(m.budget.bodies))
	}
}

// stalledWriter is a client that reads nothing until resume is closed.
type stalledWriter struct {
	*httptest.ResponseRecorder
	once          sync.Once
	begun, resume chan struct{}
}

func (h *stalledWriter) Write(b []byte) (int, error) {
	h.once.Do(func() { close(h.begun) })
	<-h.resume
	return h.ResponseRecorder.Write(b)
}

// TestLargeBodyBudget checks which requests wait for others.
func TestLargeBodyBudget(t *testing.T) {
	nothing := func(*bytes.Buffer) error { return nil }
	take := func(t *testing.T, u *responseBudget, key string, size int) *largeBody {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // fails the test if it hangs
		defer cancel()
		b, err := u.getOrEncodeBody(ctx, key, size, nothing)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for _, c := range []struct {
		name  string
		sizes []int // sizes of the bodies being sent, with a limit of 1 MiB
		size  int   // size of the next body
		waits bool
	}{
		{"there is room", []int{300 << 10}, 300 << 10, false},
		{"there is none", []int{600 << 10, 300 << 10}, 300 << 10, true},
		{"one above the limit waits for no others", []int{900 << 10}, 3 << 20, false},
		{"one above the limit keeps out no others", []int{3 << 20}, 900 << 10, false},
		{"a second above the limit waits", []int{3 << 20}, 3 << 20, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newResponseBudget(1 << 20)
				var before []*largeBody
				for i, size := range c.sizes {
					before = append(before, take(t, u, fmt.Sprint(i), size))
				}
				in := false
				var next *largeBody
				go func() { next, in = take(t, u, "next", c.size), true }()
				time.Sleep(time.Minute)
				synctest.Wait()
				if in == c.waits {
					t.Errorf("let in: %t", in)
				}
				for _, b := range before {
					b.release()
				}
				synctest.Wait()
				if !in {
					t.Fatal("not let in when all others were gone")
				}
				next.release()
				if u.bytes != 0 || u.oversized != nil {
					t.Errorf("%d bytes are still counted", u.bytes)
				}
			})
		})
	}
	t.Run("whoever waits gives up with the client", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			u := newResponseBudget(1 << 20)
			defer take(t, u, "a", 1<<20).release()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if _, err := u.getOrEncodeBody(ctx, "b", 1<<20, nothing); err == nil || !strings.Contains(err.Error(), "limits.http_max_unread_bytes") {
				t.Errorf("error %v, want one that names the setting", err)
			}
		})
	})
	t.Run("a failure is that of all who wait for the body", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			u := newResponseBudget(1 << 20)
			var failed atomic.Int64
			for range 3 {
				go func() {
					if _, err := u.getOrEncodeBody(t.Context(), "a", 1<<10, func(*bytes.Buffer) error { time.Sleep(time.Second); return io.ErrUnexpectedEOF }); err != nil {
						failed.Add(1)
					}
				}()
			}
			time.Sleep(time.Minute)
			if failed.Load() != 3 || u.bytes != 0 || len(u.bodies) != 0 {
				t.Errorf("%d of 3 failed, %d bytes are still counted", failed.Load(), u.bytes)
			}
		})
	})
}

// BenchmarkLargeResponse sends a list of one megabyte to one client.
func BenchmarkLargeResponse(b *testing.B) {
	piece := bytes.Repeat([]byte("x"), 1000)
	m := newMux(b, Config{Routes: []Route{{Method: "GET", Pattern: "/v1/list", Handle: func(context.Context, *Request) (*Response, error) {
		return &Response{Size: 1 << 20, Append: func(dst []byte) []byte {
			for range 1000 {
				dst = append(dst, piece...)
			}
			return dst
		}}, nil
	}}}})
	l := listen(b)
	s := httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m})
	startComponent(b, s.Run)
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	in := bufio.NewReader(conn)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := io.WriteString(conn, "GET /v1/list HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			b.Fatal(err)
		}
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			b.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, resp.Body); n != 1_000_000 || err != nil {
			b.Fatal(n, err)
		}
	}
}
