package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// TestAudit sends requests from clients and from other agents, and expects a record for each client request that may
// change state, even if it is rejected.
func TestAudit(t *testing.T) {
	respond := func(_ context.Context, r *Request) (*Response, error) {
		return &Response{Body: "answer to " + string(r.Body)}, nil
	}
	for _, reads := range []bool{false, true} {
		var got []string
		m := newMux(t, Config{
			Routes: []Route{
				{Method: http.MethodPut, Pattern: "/v1/kv/{key...}", Where: Leader, Handle: respond},
				{Method: http.MethodGet, Pattern: "/v1/kv/{key...}", Where: Leader, Handle: respond},
				{Method: http.MethodPut, Pattern: "/v1/internal/x", Internal: true, Handle: respond},
				{Method: http.MethodPut, Pattern: "/v1/blocked", Handle: respond},
				{Method: http.MethodPost, Pattern: "/v1/discovery-chain/{service}", Handle: respond},
			},
			BlockEndpoints: []string{"/v1/blocked"}, AllowWriteFrom: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
			DefaultToken: func() string { return "default" },
			Audit: &Audit{Reads: reads, Begin: func(_ context.Context, token string) func(*AuditEvent) {
				return func(e *AuditEvent) {
					got = append(got, fmt.Sprintf("%s %s %s %s %q %d %s", token, e.Method, e.Pattern, e.Value, e.Body, e.Status, e.Response))
				}
			}},
		})
		send := func(method, path, from, token string) {
			r := httptest.NewRequest(method, path, strings.NewReader("v"))
			r.RemoteAddr = from + ":1"
			if token != "" {
				r.Header.Set("X-Consul-Token", token)
			}
			m.ServeHTTP(httptest.NewRecorder(), r)
		}
		send(http.MethodPut, "/v1/kv/a/b", "10.0.0.1", "secret")
		send(http.MethodPut, "/v1/kv/a?token=other", "10.0.0.1", "")
		send(http.MethodPut, "/v1/kv/refused", "11.0.0.1", "")
		send(http.MethodPut, "/v1/blocked", "10.0.0.1", "")
		send(http.MethodGet, "/v1/kv/read", "10.0.0.1", "")
		send(http.MethodPost, "/v1/discovery-chain/question", "10.0.0.1", "")
		send(http.MethodPut, "/v1/internal/x", "10.0.0.1", "")
		send(http.MethodPut, "/v1/acl/destroy/secret", "10.0.0.1", "") // there is no such path
		m.ServeWire(t.Context(), &WireRequest{Method: http.MethodPut, Path: "/v1/kv/forwarded", Hops: 1})
		m.Do(t.Context(), &WireRequest{Method: http.MethodPut, Path: "/v1/kv/own"})
		want := []string{
			`secret PUT /v1/kv/{key...} a/b "v" 200 "answer to v"`,
			`other PUT /v1/kv/{key...} a "v" 200 "answer to v"`,
			`default PUT /v1/kv/{key...} refused "" 403 ` + "Access is restricted",
			`default PUT /v1/blocked  "" 403 Endpoint is blocked by agent configuration`,
		}
		if reads {
			want = append(want, `default GET /v1/kv/{key...} read "" 200 "answer to "`, `default POST /v1/discovery-chain/{service} question "v" 200 "answer to v"`)
		}
		if !slices.Equal(got, want) {
			t.Errorf("reads %v: got\n%s\nwant\n%s", reads, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}
