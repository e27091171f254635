package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeCache returns the responses that the test sets.
type fakeCache struct {
	fresh, stale *Response
	err          error
	gets         []bool // value of mustForward for each Get
}

func (m *fakeCache) Get(_ context.Context, _ *Request, mustForward bool) (*Response, error) {
	m.gets = append(m.gets, mustForward)
	return m.fresh, m.err
}

func (m *fakeCache) GetStale(*Request) *Response { return m.stale }

// remoteDispatcher is the Dispatcher of an agent that must forward all requests.
type remoteDispatcher struct{ err error }

func (remoteDispatcher) CanServeLocally(w Placement, _ string) bool { return w == Local }
func (f remoteDispatcher) Forward(context.Context, Placement, string, *WireRequest) (*WireResponse, error) {
	return &WireResponse{Status: 200, Header: "Content-Type: application/json\n", Body: []byte("far")}, f.err
}

func TestCache(t *testing.T) {
	kept := &Response{Raw: []byte("kept"), Header: CacheHitHeader("7")}
	lost := failure.New(failure.Unavailable, "lost")
	for _, c := range []struct {
		name, target, control string
		store                 fakeCache
		dispatcher            Dispatcher
		gets                  int
		status                int
		body, cache           string
	}{
		{name: "a default read is not asked of memory", target: "/v1/a", store: fakeCache{fresh: kept}, dispatcher: remoteDispatcher{}, status: 200, body: "far"},
		{name: "a blocking read that is elsewhere", target: "/v1/a?index=1", store: fakeCache{fresh: &Response{Raw: []byte("kept")}}, dispatcher: remoteDispatcher{}, gets: 1, status: 200, body: "kept"},
		{name: "a blocking read that is here", target: "/v1/a?index=1", store: fakeCache{fresh: kept}, dispatcher: localDispatcher{}, status: 200, body: "here"},
		{name: "cached", target: "/v1/a?cached", store: fakeCache{fresh: kept}, dispatcher: localDispatcher{}, gets: 1, status: 200, body: "kept", cache: "HIT 7"},
		{name: "cached, but memory cannot", target: "/v1/a?cached", dispatcher: remoteDispatcher{}, gets: 1, status: 200, body: "far", cache: "MISS "},
		{name: "a route that is never kept", target: "/v1/b?cached", store: fakeCache{fresh: kept}, dispatcher: remoteDispatcher{}, status: 200, body: "far"},
		{name: "a wait that ends with its client", target: "/v1/a?index=1", store: fakeCache{err: context.Canceled}, dispatcher: remoteDispatcher{}, gets: 1, status: 500, body: "context canceled"},
		{name: "nobody can answer, and an old answer will do", target: "/v1/a?cached", control: "stale-if-error=9", store: fakeCache{stale: kept}, dispatcher: remoteDispatcher{lost}, gets: 1, status: 200, body: "kept", cache: "HIT 7"},
		{name: "nobody can answer, and there is no old answer", target: "/v1/a?cached", control: "stale-if-error=9", dispatcher: remoteDispatcher{lost}, gets: 1, status: 500, body: "lost", cache: "MISS "},
		{name: "nobody can answer, and an old answer will not do", target: "/v1/a?cached", store: fakeCache{stale: kept}, dispatcher: remoteDispatcher{lost}, gets: 1, status: 500, body: "lost", cache: "MISS "},
		{name: "a refusal is no lack of an answer", target: "/v1/a?cached", control: "stale-if-error=9", store: fakeCache{stale: kept}, dispatcher: remoteDispatcher{failure.New(failure.PermissionDenied, "no")}, gets: 1, status: 403, body: "no", cache: "MISS "},
	} {
		t.Run(c.name, func(t *testing.T) {
			here := func(context.Context, *Request) (*Response, error) { return &Response{Raw: []byte("here")}, nil }
			m := newMux(t, Config{Cache: &c.store, Dispatcher: c.dispatcher, Routes: []Route{
				{Method: "GET", Pattern: "/v1/a", Where: Server, Cacheable: true, Handle: here},
				{Method: "GET", Pattern: "/v1/b", Where: Server, Handle: here},
			}})
			r := httptest.NewRequest(http.MethodGet, c.target, nil)
			if c.control != "" {
				r.Header.Set("Cache-Control", c.control)
			}
			w := httptest.NewRecorder()
			m.ServeHTTP(w, r)
			cache := ""
			if x := w.Header().Get("X-Cache"); x != "" {
				cache = x + " " + w.Header().Get("Age")
			}
			if w.Code != c.status || w.Body.String() != c.body || cache != c.cache || len(c.store.gets) != c.gets {
				t.Errorf("got %d %s, cache %q, memory asked %d times; want %d %s, %q, %d", w.Code, w.Body, cache, len(c.store.gets), c.status, c.body, c.cache, c.gets)
			}
			if m.BlockingQueryCount() != 0 {
				t.Errorf("%d blocking reads are counted", m.BlockingQueryCount())
			}
			if own := m.Do(t.Context(), &WireRequest{Method: "GET", Path: "/v1/a", RawQuery: "cached"}); string(own.Body) == "kept" {
				t.Error("memory answers itself")
			}
		})
	}
}

func TestSharedBodyIsCompressedOnce(t *testing.T) {
	body := []byte(`"` + strings.Repeat("abc ", 1000) + `"`)
	shared := NewSharedBody(body)
	m := newMux(t, Config{Routes: []Route{{Method: "GET", Pattern: "/v1/a", Handle: func(context.Context, *Request) (*Response, error) {
		return &Response{Shared: shared}, nil
	}}}})
	send := func(encoding, query string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "/v1/a"+query, nil)
		r.Header.Set("Accept-Encoding", encoding)
		w := httptest.NewRecorder()
		m.ServeHTTP(w, r)
		return w
	}
	if w := send("identity", ""); !bytes.Equal(w.Body.Bytes(), body) || w.Header().Get("Content-Encoding") != "" {
		t.Errorf("as it is: %v", w.Header())
	}
	var first *[]byte
	for range 2 {
		w := send("gzip", "")
		zr, err := gzip.NewReader(w.Body)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(zr); err != nil || !bytes.Equal(got, body) || w.Header().Get("Content-Encoding") != "gzip" {
			t.Errorf("compressed: %v, %v", err, w.Header())
		}
		if first != nil && shared.gzip.Load() != first {
			t.Error("compressed again")
		}
		first = shared.gzip.Load()
	}
	w := send("gzip", "?pretty")
	zr, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := io.ReadAll(zr); string(got) != string(body)+"\n" {
		t.Errorf("pretty: %.20q…", got)
	}
}

// TestCacheNeedsAPermission checks that a token without permissions cannot create or read cache entries.
func TestCacheNeedsAPermission(t *testing.T) {
	for token, want := range map[string]int{"writer": 1, "other": 0} {
		cache := &fakeCache{fresh: &Response{Raw: []byte("kept")}}
		route := constantRoute()
		route.Cacheable = true
		m := newMux(t, Config{
			Routes:     []Route{route},
			Dispatcher: remoteDispatcher{},
			Cache:      cache,
			ACLs:       &keyWriterACLs{},
		})
		requestAs(m, token, http.MethodGet, "/v1/kv/a?cached", nil)
		if len(cache.gets) != want {
			t.Errorf("token %q: the cache was read %d times, want %d", token, len(cache.gets), want)
		}
	}
}
