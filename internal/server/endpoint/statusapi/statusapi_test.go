package statusapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/statusapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

type fakeCluster struct {
	leader string
	peers  []string
}

func (c fakeCluster) Leader() string  { return c.leader }
func (c fakeCluster) Peers() []string { return c.peers }

// localDispatcher is the Dispatcher of a single server.
type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("a single server does not forward")
}

func newMux(t *testing.T, c statusapi.Cluster) *httpapi.Mux {
	t.Helper()
	m, err := httpapi.NewMux(httpapi.Config{Routes: statusapi.New(c).Routes, Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestRoutes(t *testing.T) {
	three := fakeCluster{"10.0.0.1:8300", []string{"10.0.0.1:8300", "10.0.0.2:8300", "[::1]:8300"}}
	for _, c := range []struct {
		name    string
		cluster fakeCluster
		path    string
		body    string
	}{
		{"leader", three, "/v1/status/leader", `"10.0.0.1:8300"`},
		{"no leader", fakeCluster{}, "/v1/status/leader", `""`},
		{"peers", three, "/v1/status/peers", `["10.0.0.1:8300","10.0.0.2:8300","[::1]:8300"]`},
		{"no peers", fakeCluster{peers: []string{}}, "/v1/status/peers", `[]`},
		{"pretty", three, "/v1/status/leader?pretty", "\"10.0.0.1:8300\"\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := httptest.NewRecorder()
			newMux(t, c.cluster).ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
			if w.Code != http.StatusOK || w.Body.String() != c.body {
				t.Errorf("got %d %s, want 200 %s", w.Code, w.Body, c.body)
			}
			if h := w.Header(); h["X-Consul-Index"] != nil || h.Get("Content-Type") != "application/json" {
				t.Errorf("headers %v", h)
			}
		})
	}
}

func TestPeersWhileTheServerStarts(t *testing.T) {
	w := httptest.NewRecorder()
	newMux(t, fakeCluster{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/status/peers", nil))
	if w.Code != http.StatusInternalServerError || w.Body.String() != failure.TextNoLeader {
		t.Errorf("got %d %s, want 500 %s", w.Code, w.Body, failure.TextNoLeader)
	}
}

func TestClientAgentRoutes(t *testing.T) {
	for _, r := range statusapi.New(nil).Routes {
		if r.Where != httpapi.Server {
			t.Errorf("%s runs at the %s", r.Pattern, r.Where)
		}
	}
}

func TestOfficialClient(t *testing.T) {
	want := fakeCluster{"10.0.0.1:8300", []string{"10.0.0.1:8300", "10.0.0.2:8300"}}
	srv := httptest.NewServer(newMux(t, want))
	defer srv.Close()
	client, err := api.NewClient(&api.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := client.Status().Leader(); err != nil || got != want.leader {
		t.Errorf("leader %q, error %v", got, err)
	}
	if got, err := client.Status().Peers(); err != nil || !slices.Equal(got, want.peers) {
		t.Errorf("peers %q, error %v", got, err)
	}
}
