package proxydefaults

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

func TestFindRestricted(t *testing.T) {
	const (
		tracing  = `{"Config":{"envoy_tracing_json":"{}"}}`
		required = `{"EnvoyExtensions":[{"Name":"builtin/lua"},{"Name":"builtin/ext-authz","Required":true}]}`
	)
	for _, c := range []struct {
		name, document, approved string
		hatch, unenforced        bool
	}{
		{name: "no proxy"},
		{name: "ordinary settings", document: `{"Config":{"protocol":"http","envoy_stats_tags":["envoy_x_json","a"]}}`},
		{name: "name as a value", document: `{"Config":{"a":"envoy_cluster_json","b":"c"}}`},
		{name: "empty values", document: `{"Config":{"envoy_cluster_json":"","envoy_listener_json":null}}`},
		{name: "template", document: `{"Config":{"a":[{}],"envoy_bootstrap_json_tpl":"x"}}`, hatch: true},
		{name: "upstream", document: `{"Upstreams":[{},{"Config":{"envoy_listener_json":"x"}}]}`, hatch: true},
		{name: "override", document: `{"UpstreamConfig":{"Overrides":[{"EnvoyClusterJSON":"x"}]}}`, hatch: true},
		{name: "other case and underscores", document: `{"config":{"_E_NVOYLocalCluster_Json_":"x"}}`, hatch: true},
		{name: "escapes and folded letters", document: `{"Config":{"\u0065nvoy_cluster_j\u017fon":"x"}}`, hatch: true},
		{name: "duplicate key", document: `{"Config":{"envoy_cluster_json":"x","envoy_cluster_json":""}}`, hatch: true},
		{name: "object as value", document: `{"Config":{"envoy_cluster_json":{"a":1}}}`, hatch: true},
		{name: "truncated", document: `{"Config":{`, hatch: true},
		{name: "approved", document: tracing, approved: `{"Config":{"EnvoyTracingJSON":"{}"}}`},
		{name: "approved with another value", document: tracing, approved: `{"Config":{"envoy_tracing_json":"x"}}`, hatch: true},
		{name: "approved with another name", document: tracing, approved: `{"Config":{"envoy_cluster_json":"{}"}}`, hatch: true},
		{name: "optional extension", document: `{"EnvoyExtensions":[{"Name":"builtin/lua"}]}`},
		{name: "required extension", document: required, unenforced: true},
		{name: "required extension in lower case", document: strings.ToLower(required), unenforced: true},
		{name: "stored required extension", document: required, approved: required},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := FindRestricted([]byte(c.document), []byte(c.approved))
			if got.EscapeHatch != c.hatch || (got.Unenforced != nil) != c.unenforced {
				t.Errorf("FindRestricted(%s, %s) = %+v, want escape hatch %t, unenforced %t",
					c.document, c.approved, got, c.hatch, c.unenforced)
			}
		})
	}
}

func TestServiceCannotApproveItsOwnEscapeHatches(t *testing.T) {
	const (
		hatch    = `{"Config":{"envoy_cluster_json":"x"}}`
		required = `{"EnvoyExtensions":[{"Name":"a","Required":true}]}`
	)
	for _, c := range []struct {
		defaults, proxy string
		approved        bool
	}{
		{`{"Meta":{"envoy_cluster_json":"x"}}`, hatch, false},
		{`{"EnvoyExtensions":[{"Name":"a","Arguments":{"envoy_cluster_json":"x"}}]}`, hatch, false},
		{`{"UpstreamConfig":{"Defaults":{"EnvoyClusterJSON":"x"}}}`, hatch, true},
		{required, required, true},
	} {
		defaults := &entry.ServiceDefaults{}
		if err := json.Unmarshal([]byte(c.defaults), defaults); err != nil {
			t.Fatal(err)
		}
		source := &Entries{Services: map[string]*entry.ServiceDefaults{"web": defaults}}
		got := FindRestricted([]byte(c.proxy), InheritedDocuments("web", source)...)
		if (got == Restricted{}) != c.approved {
			t.Errorf("%s with the defaults %s: got %+v, want approved %t", c.proxy, c.defaults, got, c.approved)
		}
	}
}

func TestRegistrationCannotDropARequiredExtension(t *testing.T) {
	source := &Entries{Proxy: &entry.ProxyDefaults{EnvoyExtensions: []entry.EnvoyExtension{{Name: "authz", Required: true}}}}
	settings := []byte(`{"EnvoyExtensions":[{"Name":"authz"}]}`)
	for range 2 { // servers merge again what agents have merged
		var err error
		if settings, err = Merge(settings, "web", source); err != nil {
			t.Fatal(err)
		}
		if got := len(requiredEnvoyExtensions(settings)); got != 1 {
			t.Errorf("%s has %d required extensions, want 1", settings, got)
		}
	}
}
