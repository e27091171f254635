package proxydefaults_test

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// entries is a Source with the entries by kind and name.
type entries map[[2]string]entry.Entry

func (e entries) Entry(kind, name string) entry.Entry { return e[[2]string{kind, name}] }

// add parses an entry as clients send it.
func (e entries) add(t *testing.T, text string) {
	t.Helper()
	one, err := entry.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	kind, name := one.Key()
	e[[2]string{kind, name}] = one
}

// TestRecorded merges the settings in a recording of Consul, and compares the result with the catalog's response for
// merge-central-config. These differences are ignored:
//
//   - Consul names the namespace and partition "default" of added upstreams, which other routes omit in this edition.
//   - Consul leaves out the type of added upstreams, which is the default.
//   - Consul merges the agent's result a second time, which changes the opaque config of upstreams. It is compared with
//     the agent's response instead.
//   - The order of added upstreams is not stable in Consul.
func TestRecorded(t *testing.T) {
	text, err := os.ReadFile("testdata/recorded.txt")
	if err != nil {
		t.Fatal(err)
	}
	var registered, agent struct{ Proxy json.RawMessage }
	var want string
	source := entries{}
	lines := strings.Split(string(text), "\n")
	if err := json.Unmarshal([]byte(lines[0]), &registered); err != nil {
		t.Fatal(err)
	}
	for i, line := range lines {
		if body, ok := strings.CutPrefix(line, "PUT /config "); ok {
			source.add(t, body)
		}
		if line == "GET /agent/service/p " {
			if err := json.Unmarshal([]byte(strings.TrimPrefix(lines[i+1], "  200 ")), &agent); err != nil {
				t.Fatal(err)
			}
		}
		if line == "GET /catalog/service/p?merge-central-config " {
			_, want, _ = strings.Cut(lines[i+1], `"ServiceProxy":`)
		}
	}
	once, err := proxydefaults.Merge(registered.Proxy, "web", source)
	if err != nil {
		t.Fatal(err)
	}
	recorded := normalizeForComparison(t, []byte(want))
	for i, u := range normalizeForComparison(t, agent.Proxy)["Upstreams"].([]any) {
		recorded["Upstreams"].([]any)[i].(map[string]any)["Config"] = u.(map[string]any)["Config"]
	}
	if d := cmp.Diff(normalizeForComparison(t, once), recorded); d != "" {
		t.Errorf("got - recorded +:\n%s", d)
	}
	if again, err := proxydefaults.Merge(once, "web", source); err != nil || string(again) != string(once) {
		t.Errorf("merged again: got %s, %v, want %s", again, err, once)
	}
}

// normalizeForComparison decodes the settings of a proxy without the differences that do not count.
func normalizeForComparison(t *testing.T, text []byte) map[string]any {
	t.Helper()
	var p map[string]any
	if err := json.Unmarshal(text, &p); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	upstreams := p["Upstreams"].([]any)
	for _, u := range upstreams {
		u := u.(map[string]any)
		delete(u, "DestinationNamespace")
		delete(u, "DestinationPartition")
		if u["DestinationType"] == "" {
			u["DestinationType"] = "service"
		}
	}
	slices.SortFunc(upstreams, func(a, b any) int {
		return strings.Compare(a.(map[string]any)["DestinationName"].(string), b.(map[string]any)["DestinationName"].(string))
	})
	return p
}

// TestMerge completes settings of which only some are registered. The results are those of Consul.
func TestMerge(t *testing.T) {
	const proxies = `{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"},"Mode":"direct","TransparentProxy":{"OutboundListenerPort":99,"DialedDirectly":true},
		"MeshGateway":{"Mode":"local"},"Expose":{"Checks":true,"Paths":[{"Path":"/g"}]},"AccessLogs":{"Enabled":true},"EnvoyExtensions":[{"Name":"builtin/lua"}]}`
	for _, test := range []struct {
		name, registered string
		entries          []string
		want             string
	}{
		{"no entries", `{"DestinationServiceName":"w","Mode":"","Config":{"a":1.0},"MeshGateway":{},"Expose":{}}`, nil,
			`{"DestinationServiceName":"w","Mode":"","Config":{"a":1.0},"MeshGateway":{},"Expose":{}}`},
		{"nothing registered, as for gateways", ``, []string{proxies},
			`{"EnvoyExtensions":[{"Name":"builtin/lua","Required":false,"Arguments":null,"ConsulVersion":"","EnvoyVersion":""}],"Mode":"direct","Config":{"protocol":"http"},"MeshGateway":{"Mode":"local"},` +
				`"Expose":{"Checks":true,"Paths":[{"Path":"/g"}]},"TransparentProxy":{"OutboundListenerPort":99,"DialedDirectly":true},"AccessLogs":{"Enabled":true}}`},
		{"the service's entry before that of all proxies", `{}`, []string{
			`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"},"MeshGateway":{"Mode":"local"}}`,
			`{"Kind":"service-defaults","Name":"w","Protocol":"http2","LocalRequestTimeoutMs":5,"BalanceInboundConnections":"exact_balance","MeshGateway":{"Mode":"remote"}}`,
		}, `{"Mode":"","Config":{"balance_inbound_connections":"exact_balance","local_request_timeout_ms":5,"protocol":"http2"},"MeshGateway":{"Mode":"remote"},"Expose":{}}`},
		{"the protocol of an upstream", `{"Upstreams":[{"DestinationName":"u"},{"DestinationName":"v"},{"DestinationType":"prepared_query","DestinationName":"u"}]}`, []string{
			`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`, `{"Kind":"service-defaults","Name":"u","Protocol":"grpc"}`,
		}, `{"Mode":"","Config":{"protocol":"http"},"Upstreams":[{"DestinationType":"service","DestinationName":"u","Datacenter":"","Config":{"protocol":"grpc"},"MeshGateway":{}},` +
			`{"DestinationType":"service","DestinationName":"v","Datacenter":"","Config":{"protocol":"http"},"MeshGateway":{}},` +
			`{"DestinationType":"prepared_query","DestinationName":"u","Datacenter":"","MeshGateway":{}}],"MeshGateway":{},"Expose":{}}`},
		{"added upstreams repeat the gateway mode, and * has no global protocol",
			`{"Mode":"transparent","Upstreams":[{"DestinationName":"u"}]}`, []string{
				`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"},"MeshGateway":{"Mode":"remote"}}`,
				`{"Kind":"service-defaults","Name":"w","UpstreamConfig":{"Overrides":[{"Name":"o","MeshGateway":{"Mode":"local"}}]}}`,
			}, `{"Mode":"transparent","Config":{"protocol":"http"},"Upstreams":[` +
				`{"DestinationType":"service","DestinationName":"u","Datacenter":"",` +
				`"Config":{"protocol":"http"},"MeshGateway":{"Mode":"remote"}},` +
				`{"DestinationType":"service","DestinationName":"o","Datacenter":"",` +
				`"Config":{"mesh_gateway":{"Mode":"local"},"protocol":"http"},"MeshGateway":{"Mode":"local"},"CentrallyConfigured":true},` +
				`{"DestinationType":"service","DestinationName":"*","Datacenter":"",` +
				`"Config":{"mesh_gateway":{"Mode":"remote"}},"MeshGateway":{"Mode":"remote"},"CentrallyConfigured":true}` +
				`],"MeshGateway":{"Mode":"remote"},"Expose":{}}`},
	} {
		t.Run(test.name, func(t *testing.T) {
			source := entries{}
			for _, text := range test.entries {
				source.add(t, text)
			}
			if got, err := proxydefaults.Merge([]byte(test.registered), "w", source); err != nil || string(got) != test.want {
				t.Errorf("got %s, %v\nwant %s", got, err, test.want)
			}
		})
	}
}
