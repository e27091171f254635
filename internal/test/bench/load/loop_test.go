package load

import (
	"bufio"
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
)

func TestBodiesAreWellFormed(t *testing.T) {
	t.Parallel()
	req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(string(AppendPut(nil, "h:1", "/v1/x?y", []byte(`{"a":1}`))))))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(req.Body)
	if err != nil || string(body) != `{"a":1}` || req.Method != http.MethodPut || req.URL.String() != "/v1/x?y" || req.Host != "h:1" {
		t.Errorf("%s %s at %s: %s, %v", req.Method, req.URL, req.Host, body, err)
	}
}

// TestCountedSendsEachOnce checks that every request is sent once, and that rejected requests are counted as errors.
func TestCountedSendsEachOnce(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	seen := map[string]int{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		seen[r.URL.Path]++
		if r.URL.Path == "/7" {
			http.Error(w, "no", http.StatusBadRequest)
		}
	}))
	defer srv.Close()
	r, err := RunCounted(t.Context(), DialSession, srv.Listener.Addr().String(), 4, 100, func(buf []byte, n int) []byte {
		return AppendPut(buf, "h", fmt.Sprintf("/%d", n), nil)
	})
	if err != nil {
		t.Fatal(err)
	}
	if r.Ops != 99 || r.Errors != 1 || !strings.Contains(r.Problem, "400") || len(seen) != 100 || r.P99 < r.P50 || r.Rate() <= 0 {
		t.Errorf("%+v, %d seen", r, len(seen))
	}
}

func TestReadResponse(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, wire string
		status     int
		body       string
		index      uint64
		wantErr    bool
	}{
		{"a length", "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nX-Consul-Index: 17\r\n\r\ntrue", 200, "true", 17, false},
		{"lower case", "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ntrue", 200, "true", 0, false},
		{"chunks", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;x=y\r\nde\r\n0\r\n\r\n", 200, "abcde", 0, false},
		{"empty", "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nX-Consul-Index: 3\r\n\r\n", 404, "", 3, false},
		{"cut off in the body", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ntrue", 0, "", 0, true},
		{"cut off in the head", "HTTP/1.1 200 OK\r\nConte", 0, "", 0, true},
		{"no end known", "HTTP/1.1 200 OK\r\n\r\n", 0, "", 0, true},
		{"not HTTP", "SSH-2.0-OpenSSH\r\n\r\n", 0, "", 0, true},
		{"a bad chunk", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", 0, "", 0, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := &Conn{r: bufio.NewReader(strings.NewReader(tt.wire))}
			status, body, err := c.readResponse()
			if (err != nil) != tt.wantErr {
				t.Fatalf("error %v, want one: %t", err, tt.wantErr)
			}
			if err == nil && (status != tt.status || string(body) != tt.body || c.index != tt.index) {
				t.Errorf("answer %d %q index %d, want %d %q index %d", status, body, c.index, tt.status, tt.body, tt.index)
			}
		})
	}
}

func TestPercentile(t *testing.T) {
	t.Parallel()
	hundred := make([]time.Duration, 100)
	for i := range hundred {
		hundred[i] = time.Duration(i + 1)
	}
	tests := []struct {
		name   string
		sorted []time.Duration
		p      int
		want   time.Duration
	}{
		{"none", nil, 50, 0},
		{"one", hundred[:1], 99, 1},
		{"median of three", hundred[:3], 50, 2},
		{"median of a hundred", hundred, 50, 50},
		{"ninety-ninth of a hundred", hundred, 99, 99},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := Percentile(tt.sorted, tt.p); got != tt.want {
				t.Errorf("Percentile = %d, want %d", got, tt.want)
			}
		})
	}
}

func TestRequestsAreWellFormed(t *testing.T) {
	t.Parallel()
	put := AppendPutKey(nil, "h:1", "bench/000003", 5, 7, 128)
	req, err := http.ReadRequest(bufio.NewReader(strings.NewReader(string(put))))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(req.Body)
	if err != nil || len(body) != 128 || req.Method != http.MethodPut || req.URL.Path != "/v1/kv/bench/000003" || req.Host != "h:1" {
		t.Errorf("%s %s at %s, %d bytes, %v", req.Method, req.URL, req.Host, len(body), err)
	}
	if other := AppendPutKey(nil, "h:1", "bench/000003", 5, 8, 128); string(other) == string(put) {
		t.Error("two puts write the same value")
	}
	req, err = http.ReadRequest(bufio.NewReader(strings.NewReader(string(AppendGet(nil, "h:1", "/v1/kv/a?stale")))))
	if err != nil || req.Method != http.MethodGet || req.URL.RawQuery != "stale" {
		t.Errorf("get: %v, %v", req, err)
	}
}

// TestLoadCountsResponses runs four clients for 200 ms of fake time. Each response takes 1 ms.
func TestLoadCountsResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var served, measured atomic.Int64
		serve := func(nc net.Conn) {
			defer nc.Close()
			for r := bufio.NewReader(nc); ; {
				req, err := http.ReadRequest(r)
				if err != nil {
					return
				}
				_, _ = io.Copy(io.Discard, req.Body)
				time.Sleep(time.Millisecond)
				resp := "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue"
				if served.Add(1)%50 == 0 {
					resp = "HTTP/1.1 500 Internal Server Error\r\nContent-Length: 17\r\n\r\nNo cluster leader"
				}
				if _, err := io.WriteString(nc, resp); err != nil {
					return
				}
			}
		}
		r, err := Loop{
			Clients: 4, Warmup: 20 * time.Millisecond, Duration: 200 * time.Millisecond,
			Dial: func(string, time.Time) (Session, error) {
				ours, theirs := net.Pipe()
				go serve(theirs) // exits when the pipe is closed
				return &Conn{nc: ours, r: bufio.NewReader(ours)}, nil
			},
			Request: func(buf []byte, client, n int) []byte { return AppendPutKey(buf, "h", "key", client, n, 16) },
			Measure: func(bool) { measured.Add(1) },
		}.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// A response exactly at a boundary of the measured period may or may not count.
		if all := r.Ops + r.Errors; all < 4*199 || all > 4*201 || r.Errors < 15 || r.Errors > 17 || r.P50 != time.Millisecond || r.P99 != time.Millisecond {
			t.Errorf("%+v of %d served", r, served.Load())
		}
		if !strings.Contains(r.Problem, "No cluster leader") {
			t.Errorf("problem %q", r.Problem)
		}
		if measured.Load() != 2 {
			t.Errorf("Measure was called %d times, want 2: at the start and the end", measured.Load())
		}
	})
}

func TestLoadNeedsAServer(t *testing.T) {
	t.Parallel()
	// Another test could get the port of a closed listener, but not this one.
	if _, err := (Loop{Address: "127.0.0.1:1", Clients: 1, Duration: time.Second}).Run(t.Context()); err == nil {
		t.Error("no error without a server")
	}
}
