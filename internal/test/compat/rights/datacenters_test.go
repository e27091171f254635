package rights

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

// TestRequestsFromAnotherDatacenter sends the request of each row to dc2 through the agents of dc1: the leader, another server
// and a client agent. They must return what the server in dc2 returns.
func TestRequestsFromAnotherDatacenter(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(4)
	start := func(spec agentproc.Spec, extra map[string]any) {
		t.Helper()
		extra["performance"] = map[string]any{"raft_multiplier": 1}
		extra["gossip_wan"] = map[string]any{"gossip_interval": "50ms"}
		spec.Binary, spec.Dir, spec.Extra = program, filepath.Join(dir, spec.Name+spec.Bind), extra
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
	}
	start(agentproc.Spec{Name: "n1", Bind: hosts[0], Server: true, Expect: 1}, map[string]any{
		"datacenter": "dc2", "acl": map[string]any{
			"enabled": true, "default_policy": "deny", "tokens": map[string]string{"initial_management": management, "agent": management},
		},
	})
	near := hosts[1:]
	start(agentproc.Spec{Name: "leader", Bind: near[0], Server: true, Expect: 1}, map[string]any{"retry_join_wan": hosts[:1]})
	start(agentproc.Spec{Name: "follower", Bind: near[1], Server: true, Join: near[:1]}, map[string]any{})
	start(agentproc.Spec{Name: "client", Bind: near[2], Join: near[:1]}, map[string]any{})

	there := newAgent(t, hosts[0]+":8500")
	if !there.await(there.serves) {
		t.Fatal("the server of dc2 creates no session")
	}
	there.restore()
	there.awaitHistory()
	there.manage(http.MethodPut, "/v1/event/fire/deploy", "")
	there.manage(http.MethodPut, "/v1/coordinate/update", `{"Node":"ext","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}`)
	for _, host := range near {
		here := newAgent(t, host+":8500")
		if !here.await(func() bool {
			return here.reaches(`["dc1","dc2"]`, "/v1/catalog/datacenters") && here.reaches(hosts[0], "/v1/status/leader?dc=dc2")
		}) {
			t.Fatalf("%s does not reach dc2", host)
		}
	}
	rows := slices.DeleteFunc(read(t), row.local)
	slices.SortStableFunc(rows, func(a, b row) int { return strings.Compare(a.order(), b.order()) })
	for _, r := range rows {
		want := there.result(r, there.address, r.path)
		for _, host := range near {
			path := r.path + "?dc=dc2"
			if strings.Contains(r.path, "?") {
				path = r.path + "&dc=dc2"
			}
			got := there.result(r, host+":8500", path)
			if got != want && r.method != http.MethodGet { // the first request has removed an object, or created it
				there.manage(http.MethodDelete, "/v1/config/service-intentions/api", "")
				there.restore()
				got = there.result(r, host+":8500", path)
			}
			if got != want { // agents still send data
				want = there.result(r, there.address, r.path)
			}
			if got != want {
				t.Errorf("%s through %s: got %s, want %s", r, host, got, want)
			}
		}
		if removes.MatchString(r.String()) {
			there.restore()
		}
	}
	here := newAgent(t, near[0]+":8500")
	if nodes := here.send("", http.MethodGet, "/v1/catalog/nodes", "", "", false).text; strings.Contains(nodes, `"ext"`) || strings.Contains(nodes, `"new"`) {
		t.Errorf("requests for dc2 changed the catalog of dc1: %s", nodes)
	}
	if keys := here.send("", http.MethodGet, "/v1/kv/?keys", "", "", false); strings.Contains(keys.text, "a/b") {
		t.Errorf("requests for dc2 changed the keys of dc1: %s", keys.text)
	}
	t.Logf("%d requests to %d routes", 4*len(rows), len(rows))
}

// reaches reports whether the agent answers a path with a text.
func (a *agent) reaches(text, path string) bool {
	resp, err := http.Get("http://" + a.address + path)
	if err != nil {
		return false // it does not listen yet
	}
	defer resp.Body.Close()
	body := make([]byte, 1000)
	n, _ := resp.Body.Read(body)
	return strings.Contains(string(body[:n]), text)
}

// removes finds requests that remove an object that others name.
var removes = regexp.MustCompile(`^DELETE|/destroy/|/deregister`)

// local reports whether the request is about the agent that receives it or, without a node in the body, about its node. The
// agents of a node can only be reached in its datacenter.
func (r row) local() bool {
	return r.stream() || !strings.HasPrefix(r.path, "/v1/") || slices.ContainsFunc([]string{
		"/v1/agent/", "/v1/event/list", "/v1/session/create", "/v1/ctl/diagnose", "/v1/ctl/dns", "/v1/ctl/node/",
	}, func(prefix string) bool { return strings.HasPrefix(r.path, prefix) })
}

// volatile are the parts of responses that differ between two requests.
var volatile = regexp.MustCompile(`"(Create|Modify|Lock)?Index":\d+|"[^"]*(ID|Time|Now|Credential|Last[A-Za-z]*|StableSince|Hash)":("[^"]*"|\d+)|[0-9a-f]{8}-[0-9a-f-]{27}|"LTime":\d+|"RoundTrip":[^,}]+`)

// result sends the request of a row to an agent, and returns the response without volatile parts.
func (a *agent) result(r row, address, path string) string {
	a.Helper()
	to := *a
	to.address = address
	got := to.send(management, r.method, path, r.body, "", false)
	text := got.text
	if !json.Valid([]byte(text)) && len(text) > 500 {
		text = "a snapshot"
	}
	return fmt.Sprintf("%d %s", got.status, volatile.ReplaceAllString(text, ""))
}
