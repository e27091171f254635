package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// keyWriterACLs allows the token "writer" to write KV keys, and denies everything else.
type keyWriterACLs struct{ disabled bool }

func (k *keyWriterACLs) Enabled() bool { return !k.disabled }

func (*keyWriterACLs) RequireAny(_ context.Context, token string, permissions []authz.Permission) error {
	if r := permissions[0].Resource; token == "writer" && (r == "" || r == authz.Key) {
		return nil
	}
	return failure.New(failure.PermissionDenied, failure.TextPermissionDenied)
}

func (*keyWriterACLs) CanReadAny(_ context.Context, token string) bool { return token == "writer" }

func authorizedHandler(ctx context.Context, _ *Request) (*Response, error) {
	_, err := authz.Open{}.Resolve(ctx, "")
	return nil, err
}

func requestAs(m *Mux, token, method, target string, body io.Reader) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, body)
	r.Header.Set("X-Consul-Token", token)
	m.ServeHTTP(w, r)
	return w
}

func TestHandlerThatDoesNotAuthorizeFails(t *testing.T) {
	var m *Mux
	leak := func(context.Context, *Request) (*Response, error) { return &Response{Raw: []byte("secret")}, nil }
	m = newMux(t, Config{ACLs: &keyWriterACLs{}, Routes: []Route{
		{Method: "GET", Pattern: "/v1/forgets", Handle: leak},
		{Method: "GET", Pattern: "/v1/public", Handle: leak, Public: true},
		{Method: "GET", Pattern: "/v1/resolves", Handle: authorizedHandler},
		{Method: "GET", Pattern: "/v1/nested", Handle: func(ctx context.Context, r *Request) (*Response, error) {
			m.Do(ctx, &WireRequest{Method: "GET", Path: "/v1/resolves"})
			return leak(ctx, r)
		}},
		{Method: "GET", Pattern: "/v1/writes", Handle: func(ctx context.Context, _ *Request) (*Response, error) {
			trace := authz.TraceFromContext(ctx)
			trace.RecordResolve()
			trace.RecordDecision(false)
			return nil, trace.RequireGrant()
		}},
	}})
	for path, want := range map[string]int{"forgets": 500, "public": 200, "resolves": 200, "nested": 500, "writes": 403} {
		w := requestAs(m, "", "GET", "/v1/"+path, nil)
		if w.Code != want || want != 200 && strings.Contains(w.Body.String(), "secret") {
			t.Errorf("GET %s: got %d %q, want %d", path, w.Code, w.Body, want)
		}
	}
}

func TestReadIsRepeatedWhenACLsWereEnabledMeanwhile(t *testing.T) {
	acls := &keyWriterACLs{disabled: true}
	m := newMux(t, Config{ACLs: acls, Routes: []Route{{Method: "GET", Pattern: "/v1/a", Where: Server, Handle: func(ctx context.Context, r *Request) (*Response, error) {
		if acls.Enabled() {
			return nil, acls.RequireAny(ctx, "", anyRead)
		}
		acls.disabled = false // enabled by the state change that the read waits for
		return authorizedHandler(ctx, r)
	}}}})
	if w := requestAs(m, "", "GET", "/v1/a", nil); w.Code != 403 {
		t.Errorf("got status %d, want 403", w.Code)
	}
}

func TestLargeInputNeedsPermission(t *testing.T) {
	m := newMux(t, Config{ACLs: &keyWriterACLs{}, Routes: []Route{
		{Method: "PUT", Pattern: "/v1/key", Handle: authorizedHandler, Permissions: authz.PermissionsFor(authz.Write, authz.Key)},
		{Method: "PUT", Pattern: "/v1/node", Handle: authorizedHandler, Permissions: authz.PermissionsFor(authz.Write, authz.Node)},
		{Method: "PUT", Pattern: "/v1/raw", Handle: authorizedHandler, RawBody: true},
		{Method: "PUT", Pattern: "/v1/public", Handle: authorizedHandler, Public: true},
		{Method: "GET", Pattern: "/v1/list", Handle: authorizedHandler},
	}})
	list := func(n int) string { return "[" + strings.Repeat("{},", n) + "{}]" }
	for _, c := range []struct {
		name, token, request, body string
		want                       int
	}{
		{"a small body reaches the handler", "", "PUT key", list(10), 200},
		{"many elements", "", "PUT key", list(40), 403},
		{"many bytes", "", "PUT key", `"` + strings.Repeat("a", 5000) + `"`, 403},
		{"with the permission", "writer", "PUT key", list(40_000), 200},
		{"with another permission", "writer", "PUT node", list(40), 403},
		{"too many elements for any token", "writer", "PUT key", list(maxJSONElements), 400},
		{"nested too deeply", "writer", "PUT key", strings.Repeat("[", 65), 400},
		{"a raw body is not JSON", "writer", "PUT raw", strings.Repeat("[", 5000), 200},
		{"a public route needs no permission", "", "PUT public", list(100), 200},
		{"a public route has few elements", "", "PUT public", list(300), 400},
		{"a public route has few bytes", "", "PUT public", strings.Repeat(" ", 70_000), 413},
		{"a simple filter", "", "GET list?filter=a==b", "", 200},
		{"a nested filter", "", "GET list?filter=((a==b))", "", 403},
		{"a nested filter with a permission", "writer", "GET list?filter=((a==b))", "", 200},
		{"too many parameters", "writer", "GET list?" + strings.Repeat("a&", maxQueryParams), "", 400},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		if w := requestAs(m, c.token, method, "/v1/"+path, strings.NewReader(c.body)); w.Code != c.want {
			t.Errorf("%s: got %d %q, want %d", c.name, w.Code, w.Body, c.want)
		}
	}
}

func TestBodiesInFlightAreBounded(t *testing.T) {
	body := strings.Repeat("a", 1<<20)
	for _, c := range []struct {
		token               string
		limit, rejectStatus int
	}{{"", maxDeniedBodyBytes, 403}, {"writer", maxClientBodyBytes, 429}} {
		synctest.Test(t, func(t *testing.T) {
			finish := make(chan struct{})
			m := newMux(t, Config{ACLs: &keyWriterACLs{}, Routes: []Route{{Method: "PUT", Pattern: "/v1/a", RawBody: true, Handle: func(ctx context.Context, r *Request) (*Response, error) {
				<-finish
				return authorizedHandler(ctx, r)
			}}}})
			put := func(token string) int { return requestAs(m, token, "PUT", "/v1/a", strings.NewReader(body)).Code }
			for range c.limit / len(body) {
				go put(c.token)
			}
			synctest.Wait()
			if got := put(c.token); got != c.rejectStatus {
				t.Errorf("token %q above the limit: got status %d, want %d", c.token, got, c.rejectStatus)
			}
			close(finish)
			synctest.Wait()
			if got := put(c.token); got != 200 {
				t.Errorf("token %q after the others have ended: got status %d, want 200", c.token, got)
			}
		})
	}
}

func TestBlockingReadsAreReservedForCallersWithPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		m := newMux(t, Config{ACLs: &keyWriterACLs{}, MaxBlocking: 4, Routes: []Route{{Method: "GET", Pattern: "/v1/a", Where: Server, Handle: func(ctx context.Context, r *Request) (*Response, error) {
			<-finish
			return authorizedHandler(ctx, r)
		}}}})
		for _, token := range []string{"", "", "", "", "writer"} {
			go requestAs(m, token, "GET", "/v1/a?index=1", nil)
			synctest.Wait()
		}
		if got := m.BlockingQueryCount(); got != 3 {
			t.Errorf("%d reads wait, want 2 anonymous ones and that of the writer", got)
		}
		close(finish)
	})
}

// FuzzMeasureJSON checks that measureJSON does not underestimate what encoding/json builds.
func FuzzMeasureJSON(f *testing.F) {
	for _, seed := range []string{`[{},{"a":[1,2,[3]]},"]\"[",null]`, `{"a":{"b":{}},"c\\":[[],[]]}`, `"{"`, `]]][1,2]`} {
		f.Add([]byte(seed))
	}
	var measure func(v any) (depth, elements int)
	measure = func(v any) (depth, elements int) {
		switch v := v.(type) {
		case []any:
			for _, e := range v {
				d, n := measure(e)
				depth, elements = max(depth, d), elements+max(n, 1)
			}
			return depth + 1, elements
		case map[string]any:
			for _, e := range v {
				d, n := measure(e)
				depth, elements = max(depth, d), elements+n
			}
			return depth + 1, elements + 1
		}
		return 0, 0
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		depth, elements := measureJSON(text)
		var v any
		if json.Unmarshal(text, &v) != nil || depth > maxJSONDepth {
			return
		}
		if d, n := measure(v); depth < d || elements < n {
			t.Errorf("measureJSON(%q) = %d, %d; want at least %d, %d", text, depth, elements, d, n)
		}
	})
}

// countingCache counts calls to Get.
type countingCache struct{ gets int }

func (c *countingCache) Get(context.Context, *Request, bool) (*Response, error) {
	c.gets++
	return nil, nil
}

func (*countingCache) GetStale(*Request) *Response { return nil }

func TestCallersWithoutPermissionBypassCache(t *testing.T) {
	for token, want := range map[string]int{"": 0, "writer": 1} {
		cache := &countingCache{}
		m := newMux(t, Config{ACLs: &keyWriterACLs{}, Cache: cache, Routes: []Route{{Method: "GET", Pattern: "/v1/a", Cacheable: true, Handle: authorizedHandler}}})
		if w := requestAs(m, token, "GET", "/v1/a?cached", nil); w.Code != 200 || cache.gets != want {
			t.Errorf("token %q: got status %d and %d cache lookups, want 200 and %d", token, w.Code, cache.gets, want)
		}
	}
}
