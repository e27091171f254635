package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// TestMaintenanceOfRemoteNode uses one server both as n1's agent, which receives the request, and as owner's agent.
func TestMaintenanceOfRemoteNode(t *testing.T) {
	t.Parallel()
	const forwarded, direct = "PUT /v1/ctl/node/n2/maintenance?enable=true&reason=new+disk", "PUT /v1/agent/maintenance?enable=true&reason=new+disk"
	for _, c := range []struct {
		name   string
		status int // of the request that n1's agent should forward
		owner  string
		want   []string
		err    string
	}{
		{"the agent passes it on", 200, "n2", []string{forwarded}, ""},
		{"without remote_operations", 403, "n2", []string{forwarded, direct}, ""},
		{"an agent without this route", 404, "n2", []string{forwarded, direct}, ""},
		{"the agent at the address of n2 is another one", 403, "n3", []string{forwarded}, "remote_operations is not enabled on n2, and its agent cannot be reached directly: the agent at"},
		{"the agent of n2 does not run", 409, "n2", []string{forwarded}, "refused by the test"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var got []string
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path == "/v1/agent/self":
					_, _ = w.Write([]byte(`{"Config":{"NodeName":"` + c.owner + `","Datacenter":"dc1"}}`))
					return
				case strings.HasPrefix(r.URL.Path, "/v1/ctl/") && c.status != 200:
					http.Error(w, "refused by the test", c.status)
				}
				got = append(got, r.Method+" "+r.URL.String())
			}))
			t.Cleanup(s.Close)
			client := NewClient(Endpoint{Name: s.URL, URL: s.URL}, "", "", time.Now)
			_, err := ExecuteAction(t.Context(), client, source.Agent{Node: "n1", Datacenter: "dc1"}, func(string) (*Client, error) { return client, nil },
				source.MaintainNode{Node: "n2", Enable: true, Reason: "new disk"})
			if c.err == "" && err != nil || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
				t.Errorf("error %v, want one with %q", err, c.err)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("requests %q, want %q", got, c.want)
			}
		})
	}
}

// TestDisableMaintenanceWithoutAgent disables maintenance for n2 and for a service on it, through n1's agent.
func TestDisableMaintenanceWithoutAgent(t *testing.T) {
	t.Parallel()
	const (
		byAgent    = "PUT /v1/ctl/node/n2/maintenance?enable=false "
		deregister = "PUT /v1/catalog/deregister "
		removed    = "; the node has no running agent, so the check was removed from the catalog"
	)
	node, service := source.MaintainNode{Node: "n2"}, source.MaintainService{Node: "n2", ID: "web"}
	for _, c := range []struct {
		name, members string
		action        source.Action
		want, text    string
	}{
		{"its agent runs", `[{"Name":"n2","Status":1}]`, node, byAgent, "node n2 is out of maintenance"},
		{"its agent failed", `[{"Name":"N2","Status":4}]`, node, deregister + `{"CheckID":"_node_maintenance","Node":"n2"}`, "node n2 is out of maintenance" + removed},
		{"it has no agent", `[{"Name":"n1","Status":1}]`, node, deregister + `{"CheckID":"_node_maintenance","Node":"n2"}`, "node n2 is out of maintenance" + removed},
		{"a service", `[{"Name":"n2","Status":3}]`, service, deregister + `{"CheckID":"_service_maintenance:web","Node":"n2"}`, "service web on n2 is out of maintenance" + removed},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var got []string
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/agent/members" {
					_, _ = w.Write([]byte(c.members))
					return
				}
				body, _ := io.ReadAll(r.Body)
				got = append(got, r.Method+" "+r.URL.String()+" "+string(body))
			}))
			t.Cleanup(s.Close)
			client := NewClient(Endpoint{Name: s.URL, URL: s.URL}, "", "", time.Now)
			text, err := ExecuteAction(t.Context(), client, source.Agent{Node: "n1", Datacenter: "dc1"}, nil, c.action)
			if err != nil || text != c.text {
				t.Errorf("result %q, %v; want %q", text, err, c.text)
			}
			if want := []string{c.want}; !slices.Equal(got, want) {
				t.Errorf("requests %q, want %q", got, want)
			}
		})
	}
}
