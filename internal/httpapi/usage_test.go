package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// toServer is the Dispatcher of a client agent.
type toServer struct{ server *Mux }

func (toServer) CanServeLocally(w Placement, _ string) bool { return w == Local }
func (d toServer) Forward(ctx context.Context, _ Placement, _ string, req *WireRequest) (*WireResponse, error) {
	return d.server.ServeWire(ctx, req), nil
}

func TestRequestsCountOnceWhereTheyAreAnswered(t *testing.T) {
	t.Parallel()
	handle := func(_ context.Context, r *Request) (*Response, error) {
		if r.Has("deny") {
			return nil, failure.New(failure.PermissionDenied, "no")
		}
		r.CountFor("", r.Query.Get("service"))
		return nil, nil
	}
	routes := []Route{
		{Method: http.MethodGet, Pattern: "/v1/kv/{key...}", Where: Server, Handle: handle},
		{Method: http.MethodPut, Pattern: "/v1/register", Where: Leader, Handle: handle},
		{Method: http.MethodGet, Pattern: "/v1/agent/{service}", Where: Local, Handle: handle},
		{Method: http.MethodGet, Pattern: "/v1/log", Where: Local, Handle: func(context.Context, *Request) (*Response, error) {
			return &Response{Stream: func(_ context.Context, w io.Writer) error {
				_, err := io.WriteString(w, "line")
				return err
			}}, nil
		}},
	}
	var got []string
	countAs := func(agent string) func(api.UsageKey, api.Usage) {
		return func(k api.UsageKey, u api.Usage) {
			got = append(got, strings.Join(strings.Fields(fmt.Sprint(agent, k, u)), " "))
		}
	}
	server := newMux(t, Config{Routes: routes, NodeName: "s1", Count: countAs("server ")})
	agent := newMux(t, Config{Routes: routes, NodeName: "c1", Count: countAs("client "), Dispatcher: toServer{server}})
	const kv = "server {t c1 ::1 GET /v1/kv/{key...} "
	for request, want := range map[string]string{ // the counts are reads, writes, bytes, blocking and rejections
		"GET /v1/kv/a/b/c/d":           kv + "a/b/ } {1 0 0 0 0}",
		"GET /v1/kv/a/b":               kv + "a/ } {1 0 0 0 0}",
		"GET /v1/kv/?recurse":          kv + "/ } {1 0 0 0 0}",
		"GET /v1/kv/a?index=1":         kv + "a } {0 0 0 1 0}, " + kv + "a } {1 0 0 0 0}",
		"GET /v1/kv/a?deny":            kv + "a } {0 0 2 0 1}",
		"GET /v1/kv/a?index=x":         "client {t c1 ::1 GET /v1/kv/{key...} a } {0 0 13 0 1}",
		"PUT /v1/register?service=web": "server {t c1 ::1 PUT /v1/register web} {0 1 2 0 0}",
		"GET /v1/agent/web":            "client {t c1 ::1 GET /v1/agent/{service} web} {1 0 0 0 0}",
		"GET /v1/log":                  "client {t c1 ::1 GET /v1/log } {1 0 0 0 0}, client {t c1 ::1 GET /v1/log } {0 0 4 0 0}",
		"PUT /v1/agent/web":            "client {t c1 ::1 unknown } {0 0 22 0 1}",
	} {
		method, target, _ := strings.Cut(request, " ")
		r := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader("{}"))
		r.RemoteAddr, got = "[::1]:4000", nil
		r.Header.Set(api.TokenHeader, "t")
		agent.ServeHTTP(httptest.NewRecorder(), r)
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", request, got, want)
		}
	}
	got = nil
	agent.Do(t.Context(), &WireRequest{Method: http.MethodPut, Path: "/v1/register"})
	if want := "server {anonymous c1 agent PUT /v1/register } {0 1 0 0 0}"; len(got) != 1 || got[0] != want {
		t.Errorf("the agent's own request: got %q, want %q", got, want)
	}
}

func TestUsageNamesTheNodeOfForwardedRequests(t *testing.T) {
	t.Parallel()
	var got []string
	server := newMux(t, Config{
		NodeName: "s1",
		Count:    func(k api.UsageKey, _ api.Usage) { got = append(got, k.Node) },
		Routes: []Route{{
			Method:  http.MethodGet,
			Pattern: "/v1/status/leader",
			Where:   Server,
			Handle:  func(context.Context, *Request) (*Response, error) { return nil, nil },
		}},
	})
	for _, req := range []WireRequest{{Agent: "c1"}, {Agent: "c1", Remote: true}, {FromAgent: true}} {
		req.Method, req.Path, req.Hops = http.MethodGet, "/v1/status/leader", 1
		server.ServeWire(t.Context(), &req)
	}
	if got, want := strings.Join(got, ", "), "c1, c1 (remote)"; got != want { // the last is a liveness probe
		t.Errorf("got %q, want %q", got, want)
	}
}
