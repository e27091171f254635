package newcluster

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestPrometheusFiles(t *testing.T) {
	t.Parallel()
	_, all := createTestCluster(t, "-servers", "10.0.0.1", "-clients", "web=fd00::2", "-datacenter", "west", "-prometheus")
	target := func(address, node, role string) prometheusTarget {
		labels := map[string]string{"datacenter": "west", "node": node, "role": role}
		return prometheusTarget{[]netip.AddrPort{netip.MustParseAddrPort(address)}, labels}
	}
	got := decodeJSON[[]prometheusTarget](t, all["prometheus/west/targets.json"])
	want := []prometheusTarget{target("10.0.0.1:8501", "server1", "server"), target("[fd00::2]:8501", "web", "client")}
	if d := cmp.Diff(got, want, cmpopts.EquateComparable(netip.AddrPort{})); d != "" {
		t.Errorf("targets (- got, + want):\n%s", d)
	}
	token := strings.TrimSpace(string(all["prometheus/west/secret.token"]))
	for host, want := range map[string]string{"server1": token, "web": ""} {
		s := decodeJSON[agentSecretConfig](t, all[hostDir(host)+"/"+secretsFile])
		if got := s.ACL.Tokens.InitialPrometheus; got != want || token == "" {
			t.Errorf("initial_prometheus of %s = %q, want %q", host, got, want)
		}
	}

	_, all = createTestCluster(t, "-servers", "10.0.0.1")
	for name, text := range all {
		if strings.HasPrefix(name, "prometheus") || bytes.Contains(text, []byte("initial_prometheus")) {
			t.Errorf("%s is for Prometheus, although -prometheus was not specified", name)
		}
	}
}

func TestPrometheusToken(t *testing.T) {
	t.Parallel()
	policy := func(rules string) clitest.Response {
		text, _ := json.Marshal(aclPolicy{Name: api.PrometheusPolicyName, Rules: rules})
		return clitest.Response{Body: string(text)}
	}
	var (
		valid   = clitest.Response{Body: `{"Policies":[{"ID":"1","Name":"ctl-prometheus"}]}`}
		deleted = clitest.Response{Status: http.StatusForbidden, Body: "ACL not found"}
		ours    = policy(api.PrometheusPolicyRules)
	)
	for _, c := range []struct {
		name, old    string
		self, policy clitest.Response
		want         string // "" for an error
	}{
		{"first run", "", valid, clitest.Response{Status: http.StatusNotFound}, "new"},
		{"valid token", "old", valid, ours, "old"},
		{"corrupt file", "a\x00b", valid, ours, "new"},
		{"deleted token", "old", deleted, ours, "new"},
		{"token whose policy was deleted", "old", clitest.Response{Body: `{}`}, deleted, "new"},
		{"no leader", "old", clitest.Response{Status: http.StatusInternalServerError}, ours, ""},
		{"another policy with the name", "", valid, policy(`acl = "write"`), ""},
	} {
		agent := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/acl/token/self":                 c.self,
			"GET /v1/acl/policy/name/ctl-prometheus": c.policy,
			"PUT /v1/acl/policy":                     ours,
			"PUT /v1/acl/token":                      {Body: `{"SecretID":"new"}`},
		})
		a := newAPIClient(client.Endpoint{URL: agent.URL, HTTP: http.DefaultClient}, "")
		if got, err := a.ensurePrometheusToken(t.Context(), c.old); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: token %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}
