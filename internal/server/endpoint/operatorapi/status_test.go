package operatorapi_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/operatorapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

type fakeCluster struct {
	leader string
	peers  []string
}

func (c fakeCluster) Leader() string  { return c.leader }
func (c fakeCluster) Peers() []string { return c.peers }

func newStatusMux(t *testing.T, c operatorapi.Cluster) *httpapi.Mux {
	t.Helper()
	e := operatorapi.New(endpoint.Deps{}, operatorapi.Config{Cluster: c})
	m, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestStatusRoutes(t *testing.T) {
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
			newStatusMux(t, c.cluster).ServeHTTP(w, httptest.NewRequest(http.MethodGet, c.path, nil))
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
	newStatusMux(t, fakeCluster{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/status/peers", nil))
	if w.Code != http.StatusInternalServerError || w.Body.String() != failure.TextNoLeader {
		t.Errorf("got %d %s, want 500 %s", w.Code, w.Body, failure.TextNoLeader)
	}
}

func TestStatusRoutesOfClientAgent(t *testing.T) {
	for _, r := range operatorapi.New(endpoint.Deps{}, operatorapi.Config{}).Routes {
		if strings.HasPrefix(r.Pattern, "/v1/status/") && r.Where != httpapi.Server {
			t.Errorf("%s runs at the %s", r.Pattern, r.Where)
		}
	}
}

func TestStatusWithOfficialClient(t *testing.T) {
	want := fakeCluster{"10.0.0.1:8300", []string{"10.0.0.1:8300", "10.0.0.2:8300"}}
	srv := httptest.NewServer(newStatusMux(t, want))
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
