package permissions

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestRequestsFromAnotherDatacenter sends each row's request to dc2 through dc1's agents: the leader, another server
// and a client agent. They must return what the server in dc2 returns.
func TestRequestsFromAnotherDatacenter(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(4)
	start := func(spec agentproc.Spec, extra map[string]any) {
		t.Helper()
		extra["performance"] = map[string]any{"raft_multiplier": 1}
		extra["gossip_wan"] = map[string]any{"gossip_interval": "50ms"}
		spec.Binary, spec.Dir, spec.Extra = binary, filepath.Join(dir, spec.Name+spec.Bind), extra
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
	}
	start(agentproc.Spec{Name: "n1", Bind: hosts[0], Server: true, Expect: 1}, map[string]any{
		"datacenter": "dc2", "acl": map[string]any{
			"enabled": true, "default_policy": "deny", "tokens": map[string]string{"initial_management": managementToken, "agent": managementToken},
		},
	})
	dc1Hosts := hosts[1:]
	start(agentproc.Spec{Name: "leader", Bind: dc1Hosts[0], Server: true, Expect: 1}, map[string]any{"retry_join_wan": hosts[:1]})
	start(agentproc.Spec{Name: "follower", Bind: dc1Hosts[1], Server: true, Join: dc1Hosts[:1]}, map[string]any{})
	start(agentproc.Spec{Name: "client", Bind: dc1Hosts[2], Join: dc1Hosts[:1]}, map[string]any{})

	remote := newAgent(t, hosts[0]+":8500")
	if !remote.await(remote.isReady) {
		t.Fatal("the server of dc2 creates no session")
	}
	remote.restoreFixtures()
	remote.awaitHistory()
	remote.mustSendAsAdmin(http.MethodPut, "/v1/event/fire/deploy", "")
	remote.mustSendAsAdmin(http.MethodPut, "/v1/coordinate/update", `{"Node":"ext","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}`)
	for _, host := range dc1Hosts {
		local := newAgent(t, host+":8500")
		if !local.await(func() bool {
			return local.responseContains(`["dc1","dc2"]`, "/v1/catalog/datacenters") && local.responseContains(hosts[0], "/v1/status/leader?dc=dc2")
		}) {
			t.Fatalf("%s does not reach dc2", host)
		}
	}
	rows := slices.DeleteFunc(readRows(t), row.isAgentLocal)
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.sortKey(), b.sortKey()) })
	for _, r := range rows {
		want := remote.normalizedResponse(r, remote.address, r.path)
		for _, host := range dc1Hosts {
			path := r.path + "?dc=dc2"
			if strings.Contains(r.path, "?") {
				path = r.path + "&dc=dc2"
			}
			got := remote.normalizedResponse(r, host+":8500", path)
			if got != want && r.method != http.MethodGet { // the first request deleted or created an object
				remote.mustSendAsAdmin(http.MethodDelete, "/v1/config/service-intentions/api", "")
				remote.restoreFixtures()
				got = remote.normalizedResponse(r, host+":8500", path)
			}
			if got != want { // agents are still syncing
				want = remote.normalizedResponse(r, remote.address, r.path)
			}
			if got != want {
				t.Errorf("%s through %s: got %s, want %s", r, host, got, want)
			}
		}
		if deletionPattern.MatchString(r.String()) {
			remote.restoreFixtures()
		}
	}
	local := newAgent(t, dc1Hosts[0]+":8500")
	if nodes := local.send("", http.MethodGet, "/v1/catalog/nodes", "", "", false).text; strings.Contains(nodes, `"ext"`) || strings.Contains(nodes, `"new"`) {
		t.Errorf("requests for dc2 changed the catalog of dc1: %s", nodes)
	}
	if keys := local.send("", http.MethodGet, "/v1/kv/?keys", "", "", false); strings.Contains(keys.text, "a/b") {
		t.Errorf("requests for dc2 changed the keys of dc1: %s", keys.text)
	}
	t.Logf("%d requests to %d routes", 4*len(rows), len(rows))
}

// responseContains reports whether the agent's response for path contains text.
func (a *agent) responseContains(text, path string) bool {
	resp, err := http.Get("http://" + a.address + path)
	if err != nil {
		return false // not listening yet
	}
	defer resp.Body.Close()
	body := make([]byte, 1000)
	n, _ := resp.Body.Read(body)
	return strings.Contains(string(body[:n]), text)
}

// deletionPattern matches requests that delete an object that other requests refer to.
var deletionPattern = regexp.MustCompile(`^DELETE|/destroy/|/deregister`)

// isAgentLocal reports whether the request is about the receiving agent or, without a node in the body, about its node.
// A node's agent can be reached only within its datacenter.
func (r row) isAgentLocal() bool {
	return r.isStream() || !strings.HasPrefix(r.path, "/v1/") || slices.ContainsFunc([]string{
		"/v1/agent/", "/v1/event/list", "/v1/session/create", "/v1/ctl/diagnose", "/v1/ctl/dns", "/v1/ctl/node/",
		"/v1/ctl/metrics/health",                                // reports the agent's own gossip members, and rejects another dc
		"/v1/catalog/datacenters", "/v1/coordinate/datacenters", // these ignore dc, as in Consul
	}, func(prefix string) bool { return strings.HasPrefix(r.path, prefix) })
}

// volatilePattern matches response fields that differ between two requests.
var volatilePattern = regexp.MustCompile(`"(Create|Modify|Lock)?Index":\d+|"[^"]*(ID|Time|Now|Expires|Credential|Last[A-Za-z]*|StableSince|Hash)":("[^"]*"|\d+)|[0-9a-f]{8}-[0-9a-f-]{27}|"LTime":\d+|"RoundTrip":[^,}]+`)

// normalizedResponse sends a row's request to an agent and returns the response without volatile fields.
func (a *agent) normalizedResponse(r row, address, path string) string {
	a.Helper()
	to := *a
	to.address = address
	got := to.send(managementToken, r.method, path, r.body, "", false)
	text := got.text
	if !json.Valid([]byte(text)) && len(text) > 500 {
		text = "a snapshot"
	}
	if strings.HasPrefix(r.path, "/v1/ctl/top") && got.status == http.StatusOK {
		// Each request changes the counts. Only dc2 has received requests for its node n1.
		top := to.send(managementToken, r.method, strings.Replace(path, "by=route", "by=node", 1), "", "", false)
		text = fmt.Sprint("lists n1: ", strings.Contains(top.text, `"Node":"n1"`))
	}
	return fmt.Sprintf("%d %s", got.status, volatilePattern.ReplaceAllString(text, ""))
}
