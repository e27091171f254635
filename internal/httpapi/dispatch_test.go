package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// scriptedDispatcher is a Dispatcher that never serves locally and returns the given responses, repeating the last one.
type scriptedDispatcher struct {
	responses []func(context.Context) (*WireResponse, error)
	got       []*WireRequest
}

func (s *scriptedDispatcher) CanServeLocally(Placement, string) bool { return false }
func (s *scriptedDispatcher) Forward(ctx context.Context, _ Placement, _ string, req *WireRequest) (*WireResponse, error) {
	s.got = append(s.got, req)
	respond := s.responses[min(len(s.got), len(s.responses))-1]
	return respond(ctx)
}

func wireFails(kind failure.Kind, text string) func(context.Context) (*WireResponse, error) {
	return func(context.Context) (*WireResponse, error) { return nil, failure.New(kind, text) }
}

func wireResponds(status int, kind failure.Kind, body string) func(context.Context) (*WireResponse, error) {
	return func(context.Context) (*WireResponse, error) {
		return &WireResponse{Status: status, Kind: uint8(kind), Body: []byte(body)}, nil
	}
}

func doRequest(m *Mux, method, url, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	m.ServeHTTP(w, httptest.NewRequest(method, url, strings.NewReader(body)))
	return w
}

func TestUnappliedRequestIsRetried(t *testing.T) {
	ok := wireResponds(200, 0, "true")
	for _, c := range []struct {
		name      string
		hold      time.Duration
		responses []func(context.Context) (*WireResponse, error)
		status    int
		body      string
		tries     int
	}{
		{"answered", time.Second, []func(context.Context) (*WireResponse, error){ok}, 200, "true", 1},
		{"leader found on the third try", time.Second, []func(context.Context) (*WireResponse, error){
			wireFails(failure.NoLeader, failure.TextNoLeader), wireFails(failure.Unavailable, "refused"), ok}, 200, "true", 3},
		{"another server says it knows no leader", time.Second, []func(context.Context) (*WireResponse, error){
			wireResponds(500, failure.NoLeader, failure.TextNoLeader), ok}, 200, "true", 2},
		{"unknown outcome is never tried again", time.Second, []func(context.Context) (*WireResponse, error){
			wireFails(failure.OutcomeUnknown, "connection lost"), ok}, 503, "connection lost", 1},
		{"other errors are answers", time.Second, []func(context.Context) (*WireResponse, error){
			wireResponds(500, failure.Invalid, "no"), ok}, 500, "no", 1},
		{"no path is not waited for", time.Second, []func(context.Context) (*WireResponse, error){
			wireFails(failure.NoPath, failure.TextNoPath), ok}, 500, failure.TextNoPath, 1},
		{"without a hold time", 0, []func(context.Context) (*WireResponse, error){
			wireFails(failure.NoLeader, failure.TextNoLeader), ok}, 500, failure.TextNoLeader, 1},
		{"hold time over", time.Second, []func(context.Context) (*WireResponse, error){
			wireFails(failure.NoLeader, failure.TextNoLeader)}, 500, failure.TextNoLeader, -1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &scriptedDispatcher{responses: c.responses}
				m := newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d, RetryTimeout: c.hold})
				start := time.Now()
				w := doRequest(m, "PUT", "/v1/kv/a", "x")
				if w.Code != c.status || w.Body.String() != c.body {
					t.Errorf("got %d %q, want %d %q", w.Code, w.Body, c.status, c.body)
				}
				if c.tries >= 0 && len(d.got) != c.tries {
					t.Errorf("%d tries, want %d", len(d.got), c.tries)
				}
				if c.tries < 0 && (len(d.got) < 10 || time.Since(start) < c.hold || time.Since(start) > c.hold+time.Second) {
					t.Errorf("%d tries in %s, hold time %s", len(d.got), time.Since(start), c.hold)
				}
				if unknown := w.Header().Get("X-Ctl-Outcome"); (unknown == "unknown") != strings.HasPrefix(c.name, "unknown") {
					t.Errorf("outcome header %q", unknown)
				}
			})
		})
	}
}

// TestRetryWaitsForASignal checks that a request is sent once more after its wait, or when the hold time is over.
func TestRetryWaitsForASignal(t *testing.T) {
	const hold = 7 * time.Second
	noLeader, starting := wireResponds(500, failure.NoLeader, failure.TextNoLeader), wireResponds(500, failure.Unavailable, "starting")
	for _, c := range []struct {
		method, url string
		response    func(context.Context) (*WireResponse, error)
		need        Need
		background  bool
	}{
		{"PUT", "/v1/kv/a", wireFails(failure.Unavailable, "refused"), NeedConnection, false},
		{"PUT", "/v1/kv/a", noLeader, NeedLeader, false},
		{"PUT", "/v1/kv/a", starting, NeedLeader, false},
		{"GET", "/v1/kv/a", noLeader, NeedLeader, false},
		{"GET", "/v1/kv/a?stale", starting, NeedState, false},
		{"GET", "/v1/kv/a?index=7", noLeader, NeedLeader, true},
	} {
		for _, signalAfter := range []time.Duration{time.Second, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){c.response, wireResponds(200, 0, "true")}}
				start := time.Now()
				await := func(ctx context.Context, _ string, need Need) {
					if need != c.need || HasBackgroundRetry(ctx) != c.background {
						t.Errorf("%s %s: need %d, background %t, want %d and %t", c.method, c.url, need, HasBackgroundRetry(ctx), c.need, c.background)
					}
					select {
					case <-ctx.Done():
					case <-time.After(signalAfter - time.Since(start)):
					}
				}
				w := doRequest(newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d, RetryTimeout: hold, Await: await}), c.method, c.url, "")
				if want := min(signalAfter, hold); w.Code != 200 || len(d.got) != 2 || time.Since(start) != want {
					t.Errorf("%s %s: status %d after %d tries and %v, want 200, 2 and %v", c.method, c.url, w.Code, len(d.got), time.Since(start), want)
				}
			})
		}
	}
}

func TestHandlerIsRetriedAfterLeadershipLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		route := Route{Method: "PUT", Pattern: "/v1/x", Where: Leader, Handle: func(context.Context, *Request) (*Response, error) {
			if tries++; tries < 3 {
				return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
			}
			return &Response{Body: true}, nil
		}}
		local := route
		local.Pattern, local.Where = "/v1/local", Local
		m := newMux(t, Config{Routes: []Route{route, local}, RetryTimeout: time.Second})
		if w := doRequest(m, "PUT", "/v1/local", ""); w.Code != 500 || tries != 1 {
			t.Errorf("a local route was tried %d times: %d", tries, w.Code)
		}
		if w := doRequest(m, "PUT", "/v1/x", ""); w.Code != 200 || tries != 3 {
			t.Errorf("got %d after %d tries", w.Code, tries)
		}
	})
}

func TestHopsAreBounded(t *testing.T) {
	d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireResponds(200, 0, "true")}}
	m := newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d, RetryTimeout: time.Minute})
	resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a", Hops: 1, Token: "secret", Pretty: true, RemoteAddr: "10.0.0.9:1", Agent: "asked"})
	if resp.Status != 200 || len(d.got) != 1 {
		t.Fatalf("server to leader: %+v, %d forwards", resp, len(d.got))
	}
	if got := d.got[0]; got.Hops != 2 || got.Token != "secret" || !got.Pretty || got.RemoteAddr != "10.0.0.9:1" || got.Agent != "asked" || got.Path != "/v1/kv/a" {
		t.Errorf("handed on %+v", got)
	}
	if resp := m.ServeWire(t.Context(), d.got[0]); resp.Status != 200 || len(d.got) != 2 || d.got[1].Hops != 3 {
		t.Fatalf("server of another datacenter to its leader: %+v, %d forwards", resp, len(d.got))
	}
	resp = m.ServeWire(t.Context(), d.got[1])
	if len(d.got) != 2 || !failure.Kind(resp.Kind).Retryable() || resp.Status != 500 || string(resp.Body) != failure.TextNoLeader {
		t.Errorf("a fourth hop: %+v", resp)
	}
	if resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a"}); resp.Status != 200 || d.got[2].Hops != 2 {
		t.Errorf("a request without hops did not count as forwarded: %+v", d.got[2])
	}
}

// recordingDispatcher is the Dispatcher of an agent in dc1. It records the datacenter that a request was forwarded to.
type recordingDispatcher struct{ to string }

func (e *recordingDispatcher) CanServeLocally(_ Placement, dc string) bool {
	return dc == "" || dc == "dc1"
}
func (e *recordingDispatcher) Forward(_ context.Context, _ Placement, dc string, _ *WireRequest) (*WireResponse, error) {
	e.to = dc
	return &WireResponse{Status: 200}, nil
}

func TestDatacenterInTheBody(t *testing.T) {
	route := Route{
		Method: "PUT", Pattern: "/v1/x", Where: Leader, DatacenterOf: func(r *Request) string { return string(r.Body) },
		Handle: func(context.Context, *Request) (*Response, error) { return nil, nil },
	}
	for _, c := range []struct {
		name, query, body string
		to                string
		status            int
	}{
		{"none", "", "", "", 200},
		{"only in the query", "?dc=dc2", "", "dc2", 200},
		{"only in the body", "", "dc2", "dc2", 200},
		{"its own, in the body", "", "dc1", "", 200},
		{"the same in both", "?dc=DC2", "dc2", "dc2", 200},
		{"two different ones", "?dc=dc1", "dc2", "", 400},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &recordingDispatcher{}
			m := newMux(t, Config{Routes: []Route{route}, Dispatcher: d})
			if w := doRequest(m, "PUT", "/v1/x"+c.query, c.body); w.Code != c.status || d.to != c.to {
				t.Errorf("got %d %s, forwarded to %q, want %d and %q", w.Code, w.Body, d.to, c.status, c.to)
			}
			d.to = ""
			resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/x", RawQuery: strings.TrimPrefix(c.query, "?"), Body: []byte(c.body)})
			if resp.Status != c.status || d.to != c.to {
				t.Errorf("a forwarded request: got %d %s, forwarded to %q, want %d and %q", resp.Status, resp.Body, d.to, c.status, c.to)
			}
		})
	}
}

func TestRequestsCarryReceivingAgent(t *testing.T) {
	d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireResponds(200, 0, "true")}}
	m := newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d, NodeName: "here"})
	doRequest(m, "PUT", "/v1/kv/a", "")
	m.Do(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a"})
	m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a", Agent: "asked"})
	m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a"})
	for i, want := range []string{"here", "here", "asked", ""} {
		if got := d.got[i].Agent; got != want {
			t.Errorf("request %d was handed on for %q, want %q", i, got, want)
		}
	}
}

// TestStatusOfUnservedReads checks that failed reads get the status on which the official client retries, with the kind
// in a header; writes get the status of their kind.
func TestStatusOfUnservedReads(t *testing.T) {
	handle := func(context.Context, *Request) (*Response, error) { return nil, nil }
	for _, c := range []struct {
		method     string
		kind       failure.Kind
		status     int
		kindHeader string
	}{
		{"GET", failure.Unavailable, 500, "unavailable"},
		{"GET", failure.Timeout, 500, "timeout"},
		{"GET", failure.NoLeader, 500, "no-leader"},
		{"GET", failure.RateLimited, 429, ""},
		{"PUT", failure.Unavailable, 503, ""},
		{"PUT", failure.OutcomeUnknown, 503, ""},
	} {
		s := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireFails(c.kind, "lost")}}
		m := newMux(t, Config{Routes: []Route{
			{Method: "GET", Pattern: "/v1/x", Where: Server, Handle: handle}, {Method: "PUT", Pattern: "/v1/x", Where: Leader, Handle: handle},
		}, Dispatcher: s})
		w := doRequest(m, c.method, "/v1/x", "")
		if w.Code != c.status || w.Header().Get("X-Ctl-Kind") != c.kindHeader || w.Body.String() != "lost" {
			t.Errorf("%s, %s: %d %v %q", c.method, c.kind, w.Code, w.Header(), w.Body)
		}
	}
}

// TestTranslationIsForwarded checks that the server learns which datacenter to translate addresses for.
func TestTranslationIsForwarded(t *testing.T) {
	for _, c := range []struct{ from, path, want string }{
		{"dc1", "/v1/addresses?dc=dc2&filter=a", "dc=dc2&filter=a&translate-outside=dc1"},
		{"dc1", "/v1/addresses", "translate-outside=dc1"},
		{"dc1", "/v1/other?dc=dc2", "dc=dc2"},
		{"", "/v1/addresses?dc=dc2", "dc=dc2"},
	} {
		d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireResponds(200, 0, "true")}}
		handle := func(context.Context, *Request) (*Response, error) { return nil, nil }
		m := newMux(t, Config{Dispatcher: d, TranslateOutside: c.from, Routes: []Route{
			{Method: "GET", Pattern: "/v1/addresses", Where: Server, Handle: handle, Addresses: true},
			{Method: "GET", Pattern: "/v1/other", Where: Server, Handle: handle},
		}})
		doRequest(m, "GET", c.path, "")
		if got := d.got[0].RawQuery; got != c.want {
			t.Errorf("%s from %q was forwarded with the query %q, want %q", c.path, c.from, got, c.want)
		}
	}
}

// TestMaxStaleAppliesOnReceivingAgent forwards reads from an agent with discovery_max_stale, and serves forwarded reads
// on such an agent.
func TestMaxStaleAppliesOnReceivingAgent(t *testing.T) {
	seen := query.Options{}
	route := Route{Method: http.MethodGet, Pattern: "/v1/catalog/x", Where: Server, Consistency: true, Discovery: true,
		Handle: func(_ context.Context, r *Request) (*Response, error) {
			seen = r.Options
			return &Response{Body: 1, Meta: &query.Meta{}}, nil
		}}
	for _, c := range []struct{ query, wire string }{
		{"", "max_stale=10s"},
		{"?tag=a&max_stale=0s", "max_stale=10s&tag=a"},
		{"?stale&tag=a", "stale&tag=a"},
		{"?consistent", "consistent"},
		{"?leader", "leader"},
		{"?max_stale=1s", "max_stale=1s"},
	} {
		s := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireResponds(200, 0, "1")}}
		m := newMux(t, Config{Routes: []Route{route}, Dispatcher: s, DiscoveryMaxStale: 10 * time.Second})
		doRequest(m, "GET", "/v1/catalog/x"+c.query, "")
		if len(s.got) != 1 || s.got[0].RawQuery != c.wire {
			t.Errorf("%q was handed on as %+v, want %q", c.query, s.got, c.wire)
		}
	}
	m := newMux(t, Config{Routes: []Route{route}, DiscoveryMaxStale: 10 * time.Second})
	if resp := m.ServeWire(t.Context(), &WireRequest{Method: "GET", Path: "/v1/catalog/x", Hops: 1}); resp.Status != 200 || seen.Mode != query.Default {
		t.Errorf("a read of another agent: %d, %+v", resp.Status, seen)
	}
	m.ServeWire(t.Context(), &WireRequest{Method: "GET", Path: "/v1/catalog/x", RawQuery: "max_stale=7s", Hops: 1})
	if seen.Mode != query.Stale || seen.MaxStale != 7*time.Second {
		t.Errorf("a stale read of another agent: %+v", seen)
	}
}

func TestForwardedRequestIsNotRetried(t *testing.T) {
	d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){wireFails(failure.NoLeader, failure.TextNoLeader)}}
	m := newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d, RetryTimeout: time.Minute})
	if resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/kv/a", Hops: 1}); !failure.Kind(resp.Kind).Retryable() || len(d.got) != 1 {
		t.Errorf("%d tries, answer %+v", len(d.got), resp)
	}
}

func TestForwardedBlockingReadHasTimeToWait(t *testing.T) {
	for _, c := range []struct {
		name, url string
		want      time.Duration
	}{
		{"no blocking", "/v1/echo", time.Minute},
		{"blocking", "/v1/echo?index=1&wait=160s", 170*time.Second + time.Minute},
		{"default wait", "/v1/echo?index=1", 300*time.Second + 300*time.Second/16 + time.Minute},
		{"capped wait", "/v1/echo?index=1&wait=24h", 600*time.Second + 600*time.Second/16 + time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var left time.Duration
				d := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){func(ctx context.Context) (*WireResponse, error) {
					end, _ := ctx.Deadline()
					left = time.Until(end)
					return &WireResponse{Status: 200}, nil
				}}}
				doRequest(newMux(t, Config{Routes: sampleRoutes(), Dispatcher: d}), "GET", c.url, "")
				if left != c.want {
					t.Errorf("got %s, want %s", left, c.want)
				}
			})
		})
	}
}

func TestBlockingReadsAreBounded(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	m := newMux(t, Config{MaxBlocking: 1, Routes: []Route{{Method: "GET", Pattern: "/v1/x", Handle: func(_ context.Context, r *Request) (*Response, error) {
		if r.Options.MinIndex == 1 {
			close(entered)
			<-release
		}
		return nil, nil
	}}}})
	done := make(chan int)
	go func() { done <- doRequest(m, "GET", "/v1/x?index=1", "").Code }()
	<-entered
	if got := m.BlockingQueryCount(); got != 1 {
		t.Errorf("%d blocking, want 1", got)
	}
	if w := doRequest(m, "GET", "/v1/x?index=2", ""); w.Code != http.StatusTooManyRequests {
		t.Errorf("second blocking read: %d", w.Code)
	}
	if w := doRequest(m, "GET", "/v1/x", ""); w.Code != http.StatusOK {
		t.Errorf("a read that does not block: %d", w.Code)
	}
	close(release)
	if code := <-done; code != http.StatusOK {
		t.Errorf("first blocking read: %d", code)
	}
	if m.BlockingQueryCount() != 0 {
		t.Errorf("%d blocking are left", m.BlockingQueryCount())
	}
}

func TestInvalidRoutesAreRejected(t *testing.T) {
	handle := func(context.Context, *Request) (*Response, error) { return nil, nil }
	for _, c := range []struct {
		name   string
		routes []Route
	}{
		{"no handler", []Route{{Method: "GET", Pattern: "/v1/x"}}},
		{"HEAD", []Route{{Method: "HEAD", Pattern: "/v1/x", Handle: handle}}},
		{"twice", []Route{{Method: "GET", Pattern: "/v1/x", Handle: handle}, {Method: "GET", Pattern: "/v1/x", Handle: handle}}},
		{"twice by another name", []Route{{Method: "GET", Pattern: "/v1/{a}", Handle: handle}, {Method: "PUT", Pattern: "/v1/{b}", Handle: handle}}},
		{"relative", []Route{{Method: "GET", Pattern: "v1/x", Handle: handle}}},
		{"half a segment", []Route{{Method: "GET", Pattern: "/v1/x{a}", Handle: handle}}},
		{"two wildcards", []Route{{Method: "GET", Pattern: "/v1/{a}/{b}", Handle: handle}}},
		{"open brace", []Route{{Method: "GET", Pattern: "/v1/{a", Handle: handle}}},
		{"something after the rest", []Route{{Method: "GET", Pattern: "/v1/{a...}/x", Handle: handle}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := NewMux(Config{Routes: c.routes, Dispatcher: localDispatcher{}}); err == nil {
				t.Error("accepted")
			}
		})
	}
}

func TestDecodeBody(t *testing.T) {
	for _, c := range []struct {
		name, body string
		lenient    bool
		want       string
	}{
		{"any case", `{"NODE":"a"}`, false, ""},
		{"unknown member", `{"Foo":1}`, false, `Request decode failed: json: unknown field "Foo"`},
		{"unknown member, lenient", `{"Foo":1}`, true, ""},
		{"empty", ``, false, "Request decode failed: EOF"},
		{"cut off", `{"Node":`, false, "Request decode failed: unexpected EOF"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var v struct{ Node string }
			err := (&Request{Body: []byte(c.body)}).DecodeBody(&v, c.lenient)
			if got := textResponse(0, errText(err)); string(got.body) != c.want {
				t.Errorf("got %q, want %q", got.body, c.want)
			}
			if err != nil && !failure.Is(err, failure.BadRequest) {
				t.Errorf("kind %v", failure.KindOf(err))
			}
		})
	}
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// recordingMetrics records per-route observations.
type recordingMetrics struct{ lines []string }

type recordingObserver struct {
	s    *recordingMetrics
	name string
}

func (s *recordingMetrics) Route(method, path string) Observer {
	return recordingObserver{s, method + " " + path}
}
func (r recordingObserver) Observe(status int, _ time.Duration) {
	r.s.lines = append(r.s.lines, r.name+" "+http.StatusText(status))
}

func TestMetricsAreByRoute(t *testing.T) {
	var s recordingMetrics
	m := newMux(t, Config{Routes: sampleRoutes(), Metrics: &s})
	doRequest(m, "GET", "/v1/kv/some/key", "")
	doRequest(m, "GET", "/v1/query/a/execute", "")
	doRequest(m, "GET", "/v1/nope", "")
	doRequest(m, "GET", "/v1/echo?index=x", "")
	got := strings.Join(s.lines, "; ")
	if want := "GET v1_kv_ OK; GET v1_query__execute OK; GET v1_echo Bad Request"; got != want {
		t.Errorf("observed %q, want %q", got, want)
	}
}

func TestMountsAreOutsideTheAPI(t *testing.T) {
	m := newMux(t, Config{Routes: sampleRoutes(), Mounts: map[string]http.Handler{
		"/ui/":   http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }),
		"/ui/x/": http.NotFoundHandler(),
	}})
	for url, want := range map[string]int{"/ui/a": http.StatusTeapot, "/ui/x/a": 404, "/": 200, "/v1/echo": 200, "/other": 404} {
		w := doRequest(m, "GET", url, "")
		if w.Code != want || w.Header().Get("X-Consul-Default-ACL-Policy") != "allow" {
			t.Errorf("%s: got %d %v, want %d", url, w.Code, w.Header(), want)
		}
	}
}

func TestEncodingErrorIsReturned(t *testing.T) {
	m := newMux(t, Config{Routes: []Route{
		{Method: "GET", Pattern: "/v1/x", Handle: func(context.Context, *Request) (*Response, error) { return &Response{Body: make(chan int)}, nil }},
		{Method: "GET", Pattern: "/v1/y", Handle: func(context.Context, *Request) (*Response, error) { return &Response{Raw: []byte("{")}, nil }},
	}})
	for _, url := range []string{"/v1/x", "/v1/y?pretty"} {
		if w := doRequest(m, "GET", url, ""); w.Code != 500 || !strings.Contains(w.Body.String(), "encode response") {
			t.Errorf("%s: %d %s", url, w.Code, w.Body)
		}
	}
}

func TestPanicFailsOnlyOneRequest(t *testing.T) {
	var logged bytes.Buffer
	boom := func(context.Context, *Request) (*Response, error) { panic("boom") }
	m := newMux(t, Config{
		Routes: []Route{{Method: "GET", Pattern: "/v1/x", Handle: boom}, {Method: "PUT", Pattern: "/v1/x", Handle: boom}},
		Logger: slog.New(slog.NewTextHandler(&logged, nil)),
	})
	if w := doRequest(m, "GET", "/v1/x", ""); w.Code != 500 || w.Header().Get("X-Ctl-Outcome") != "" {
		t.Errorf("read: %d %v", w.Code, w.Header())
	}
	if w := doRequest(m, "PUT", "/v1/x", ""); w.Code != 503 || w.Header().Get("X-Ctl-Outcome") != "unknown" {
		t.Errorf("write: %d %v", w.Code, w.Header())
	}
	if got := logged.String(); !strings.Contains(got, "dispatch_test.go") {
		t.Errorf("the log does not name the place: %s", got)
	}
}

func TestTokensAreNotLogged(t *testing.T) {
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelDebug}))
	routes := sampleRoutes()
	m := newMux(t, Config{Routes: routes, Logger: log})
	m = newMux(t, Config{Routes: routes, Logger: log, Dispatcher: relayDispatcher{m}})
	r := httptest.NewRequest("GET", "/v1/fail/plain?token=secret-q", nil)
	r.Header.Set("X-Consul-Token", "secret-h")
	m.ServeHTTP(httptest.NewRecorder(), r)
	got := logged.String()
	if strings.Contains(got, "secret") || !strings.Contains(got, "disk gone") || strings.Count(got, "request finished") != 2 {
		t.Errorf("logged %s", got)
	}
}

func TestClientDisconnectCancelsRead(t *testing.T) {
	m := newMux(t, Config{Routes: []Route{{Method: "GET", Pattern: "/v1/x", Where: Server, Handle: func(ctx context.Context, _ *Request) (*Response, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}}, RetryTimeout: time.Minute})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	resp := m.ServeWire(ctx, &WireRequest{Method: "GET", Path: "/v1/x", RawQuery: "index=1"})
	if failure.Kind(resp.Kind) != failure.Timeout || !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("got %+v", resp)
	}
}

func TestInternalRoutesAreForAgents(t *testing.T) {
	m := newMux(t, Config{Routes: []Route{{
		Method: "PUT", Pattern: "/v1/internal/x", Where: Leader, Internal: true,
		Handle: func(context.Context, *Request) (*Response, error) { return &Response{Body: "made"}, nil },
	}}})
	for _, c := range []struct{ name, method, path string }{
		{"its own method", "PUT", "/v1/internal/x"},
		{"another method", "GET", "/v1/internal/x"},
		{"OPTIONS", "OPTIONS", "/v1/internal/x"},
		{"percent-encoded", "PUT", "/v1/internal/%78"},
	} {
		t.Run(c.name+" is no path of the HTTP API", func(t *testing.T) {
			w := httptest.NewRecorder()
			m.ServeHTTP(w, httptest.NewRequest(c.method, c.path, nil))
			if w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), failure.TextInvalidPath) {
				t.Errorf("answered %d %q", w.Code, w.Body)
			}
		})
	}
	for name, serve := range map[string]func(context.Context, *WireRequest) *WireResponse{"own": m.Do, "handed on": m.ServeWire} {
		if resp := serve(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/internal/x"}); resp.Status != http.StatusOK {
			t.Errorf("a request %s by an agent was answered %d", name, resp.Status)
		}
	}
	_, err := NewMux(Config{Dispatcher: localDispatcher{}, Routes: []Route{
		{Method: "PUT", Pattern: "/v1/internal/x", Internal: true, Handle: noopHandler},
		{Method: "GET", Pattern: "/v1/internal/x", Handle: noopHandler},
	}})
	if err == nil {
		t.Error("a path was taken that is internal for one method only")
	}
}

func noopHandler(context.Context, *Request) (*Response, error) { return nil, nil }

// TestAdmission checks which requests a server counts: those that it serves for other agents' clients.
func TestAdmission(t *testing.T) {
	var admitted []string
	route := func(where Placement, pattern string) Route {
		return Route{Method: "GET", Pattern: pattern, Where: where, Handle: func(context.Context, *Request) (*Response, error) { return &Response{Body: true}, nil }}
	}
	put := route(Leader, "/v1/x")
	put.Method = "PUT"
	m := newMux(t, Config{
		Routes: []Route{route(Server, "/v1/x"), put, route(Local, "/v1/agent/x"), route(Server, "/v1/status/x"), route(Leader, "/v1/operator/x")},
		Admit: func(write bool) error {
			admitted = append(admitted, fmt.Sprint(write))
			if write {
				return failure.New(failure.RateLimited, "too many")
			}
			return nil
		},
	})
	for _, path := range []string{"/v1/x", "/v1/agent/x", "/v1/status/x", "/v1/operator/x"} {
		if w := doRequest(m, "GET", path, ""); w.Code != 200 {
			t.Errorf("GET %s: %d", path, w.Code)
		}
	}
	if resp := m.Do(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/x"}); resp.Status != 200 {
		t.Errorf("the agent's own request: %d %s", resp.Status, resp.Body)
	}
	if resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/x", Hops: 1}); resp.Status != 429 || string(resp.Body) != "too many" {
		t.Errorf("a request of another agent's client: %d %s", resp.Status, resp.Body)
	}
	if resp := m.ServeWire(t.Context(), &WireRequest{Method: "PUT", Path: "/v1/x", Hops: 1, FromAgent: true}); resp.Status != 200 {
		t.Errorf("another agent's own request: %d %s", resp.Status, resp.Body)
	}
	if want := []string{"false", "true"}; !slices.Equal(admitted, want) {
		t.Errorf("asked %q, want %q", admitted, want)
	}
}
