package envoy

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// recorded returns part of a Consul recording in the form that ctl sends: deprecated Envoy fields are replaced by their
// successors, paths are normalized, and a deny-all rule has no gap.
func recorded(t *testing.T, file string, path ...string) any {
	t.Helper()
	text, err := os.ReadFile("testdata/mesh-xds-" + file + ".json")
	if err != nil {
		t.Fatal(err)
	}
	var all any
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	for _, key := range path {
		all = all.(map[string]any)[key]
		if all == nil {
			t.Fatalf("%s contains no %s", file, path)
		}
	}
	return modernize(all)
}

func modernize(value any) any {
	switch v := value.(type) {
	case []any:
		list := []any{}
		for _, x := range v {
			if text, ok := x.(string); ok && strings.HasPrefix(text, "… the same for") {
				for i, key := range []string{"partition", "namespace", "datacenter", "service"} {
					first, _ := json.Marshal(list[0])
					var next any
					_ = json.Unmarshal([]byte(strings.NewReplacer(`"trust-domain"`, `"`+key+`"`, `\\1`, `\\`+string(rune('2'+i))).Replace(string(first))), &next)
					list = append(list, next)
				}
				continue
			} else if ok && text == "envoy.filters.http.header_to_metadata" {
				continue // the test removes it from the result, too
			}
			list = append(list, modernize(x))
		}
		return list
	case map[string]any:
		m := map[string]any{}
		for key, x := range v {
			switch key {
			case "google_re2", "total_weight", "about":
			case "match_subject_alt_names":
				var list []any
				for _, name := range x.([]any) {
					list = append(list, map[string]any{"san_type": "URI", "matcher": name})
				}
				m["match_typed_subject_alt_names"] = list
			case "prefix_match":
				m["string_match"] = map[string]any{"prefix": x}
			case "safe_regex_match":
				m["string_match"] = map[string]any{"safe_regex": modernize(x)}
			case "append":
				m["append_action"] = "OVERWRITE_IF_EXISTS_OR_ADD"
			case "regex":
				// Consul denies traffic from all services; ctl also denies agents and gateways.
				m[key] = strings.NewReplacer("TD.consul", `TD\.consul`, "/ns/default/dc/[^/]+/svc/[^/]+$", "/.+$").Replace(x.(string))
			default:
				m[key] = modernize(x)
			}
		}
		if m["forward_client_cert_details"] != nil {
			m["normalize_path"] = true
		}
		return m
	default:
		return value
	}
}

// checkResource compares a resource with a recording. ignored are names of fields that the recording leaves out.
func checkResource(t *testing.T, resources xds.Resources, typ xds.Type, name string, want any, ignored ...string) {
	t.Helper()
	r := resources[typ][name]
	if r == nil {
		t.Errorf("no resource %s %s", typ, name)
		return
	}
	m, err := r.Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	compareMessage(t, name, m, want, ignored...)
}

func compareMessage(t *testing.T, name string, got proto.Message, want any, ignored ...string) {
	t.Helper()
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	expected := got.ProtoReflect().New().Interface()
	if err := protojson.Unmarshal(text, expected); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, text)
	}
	if diff := cmp.Diff(messageFields(t, expected, ignored), messageFields(t, got, ignored)); diff != "" {
		t.Errorf("%s (- recorded, + made):\n%s", name, diff)
	}
}

// messageFields returns a message as decoded JSON, without some fields.
func messageFields(t *testing.T, m proto.Message, ignored []string) any {
	t.Helper()
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	var all any
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	return withoutFields(all, ignored)
}

func withoutFields(value any, ignored []string) any {
	switch v := value.(type) {
	case []any:
		var list []any
		for _, x := range v {
			if m, ok := x.(map[string]any); ok && m["name"] == "envoy.filters.http.header_to_metadata" && len(ignored) > 0 {
				continue
			}
			list = append(list, withoutFields(x, ignored))
		}
		return list
	case map[string]any:
		for _, name := range ignored {
			delete(v, name)
		}
		for key, x := range v {
			v[key] = withoutFields(x, ignored)
		}
	}
	return value
}

// entries is a source of configuration entries.
type entries map[[2]string]entry.Entry

func (e entries) Entry(kind, name string) entry.Entry { return e[[2]string{kind, name}] }

func (e entries) put(t *testing.T, kind, name, body string) {
	t.Helper()
	one, err := entry.Restore(kind, []byte(`{"Name":"`+name+`",`+strings.TrimPrefix(body, "{")))
	if err != nil {
		t.Fatal(err)
	}
	e[[2]string{kind, name}] = one
}

// upstream returns the upstream api on port 9191. instances are those of each target, with a port.
func upstream(t *testing.T, e entries, o discochain.Overrides, instances map[string][]proxycfg.Endpoint) *proxycfg.Upstream {
	t.Helper()
	chain, err := discochain.Compile(e, discochain.Request{Service: "api", Datacenter: "dc1", TrustDomain: "TD.consul", Overrides: o})
	if err != nil {
		t.Fatal(err)
	}
	u := &proxycfg.Upstream{
		UpstreamSettings: proxycfg.UpstreamSettings{DestinationType: "service", DestinationName: "api", LocalBindPort: 9191},
		Chain:            chain, Endpoints: map[string]*proxycfg.Endpoints{},
	}
	for id := range chain.Targets {
		u.Endpoints[id] = &proxycfg.Endpoints{Instances: instances[id]}
	}
	return u
}

// instance returns an instance on localhost.
func instance(port int, passing bool) []proxycfg.Endpoint {
	return []proxycfg.Endpoint{{Address: "127.0.0.1", Port: port, Passing: passing, Weight: 1}}
}

// snapshot returns the configuration of the sidecar of a service on port 8080.
func snapshot(service string, port int, config map[string]any, rules *intention.Rules, upstreams ...*proxycfg.Upstream) *proxycfg.Snapshot {
	return &proxycfg.Snapshot{
		Registration: &proxycfg.Registration{Kind: api.KindConnectProxy, Port: port, Proxy: proxycfg.Settings{
			DestinationServiceName: service, LocalServicePort: 8080, Config: config,
		}},
		Datacenter: "dc1",
		Roots:      &proxycfg.Roots{PEM: "<roots PEM>", TrustDomain: "TD.consul"},
		Leaf:       &proxycfg.Leaf{CertPEM: "<leaf PEM>", KeyPEM: "<key PEM>"},
		Rules:      rules,
		Upstreams:  upstreams,
	}
}

func translate(t *testing.T, s *proxycfg.Snapshot) xds.Resources {
	t.Helper()
	var x Translator
	all, problems := x.Translate(s)
	if len(problems) > 0 {
		t.Errorf("problems: %v", problems)
	}
	return all
}

// defaultAllow has no intentions and allows all traffic.
var defaultAllow = &intention.Rules{Allow: true}

// checkAllResources compares all recorded resources of a section, and that there are no others.
func checkAllResources(t *testing.T, all xds.Resources, typ xds.Type, want any, ignored ...string) {
	t.Helper()
	m := want.(map[string]any)
	for name, one := range m {
		checkResource(t, all, typ, name, one, ignored...)
	}
	for name := range all[typ] {
		if m[name] == nil {
			t.Errorf("additional resource %s", name)
		}
	}
}

func TestTCPSidecar(t *testing.T) {
	u := upstream(t, entries{}, discochain.Overrides{}, map[string][]proxycfg.Endpoint{"api.default.default.dc1": instance(21000, true)})
	all := translate(t, snapshot("web", 21002, nil, defaultAllow, u))
	checkAllResources(t, all, xds.Clusters, recorded(t, "tcp", "clusters"))
	checkAllResources(t, all, xds.Endpoints, recorded(t, "tcp", "endpoints"))
	checkAllResources(t, all, xds.Listeners, recorded(t, "tcp", "listeners"))
}

// intentionFrom returns an intention of a service for api.
func intentionFrom(name, action string, permissions ...*entry.Permission) intention.Intention {
	i := intention.Intention{SourceName: name, DestinationName: "api", Action: action, Permissions: permissions, Precedence: 9}
	if name == entry.Wildcard {
		i.Precedence = 8
	}
	return i
}

func pathPermission(action, prefix string) *entry.Permission {
	return &entry.Permission{Action: action, HTTP: &entry.PermissionHTTP{PathPrefix: prefix}}
}

func TestHTTPSidecarWithIntentions(t *testing.T) {
	get := pathPermission("allow", "/v1")
	get.HTTP.Methods, get.HTTP.Header = []string{"GET"}, []entry.HeaderMatch{{Name: "x-a", Exact: "1"}}
	all := translate(t, snapshot("api", 21000, map[string]any{"protocol": "http"}, &intention.Rules{
		Allow: true, Intentions: []intention.Intention{intentionFrom("web", "", pathPermission("deny", "/admin"), get), intentionFrom("*", "deny")},
	}))
	checkResource(t, all, xds.Listeners, "public_listener:0.0.0.0:21000", recorded(t, "intentions", "public_listener"))
}

func TestIntentions(t *testing.T) {
	for _, c := range []struct {
		policy, name string
		requests     bool
		intentions   []intention.Intention
	}{
		{policy: "default allow", name: "no intentions"},
		{policy: "default allow", name: "web allow, * deny", intentions: []intention.Intention{intentionFrom("web", "allow"), intentionFrom("*", "deny")}},
		{policy: "default allow", name: "evil deny", intentions: []intention.Intention{intentionFrom("evil", "deny")}},
		{policy: "default deny", name: "no intentions"},
		{policy: "default deny", name: "web allow", intentions: []intention.Intention{intentionFrom("web", "allow")}},
		{
			policy: "default deny", name: "http; web: deny /admin, allow /; other: allow", requests: true,
			intentions: []intention.Intention{intentionFrom("other", "allow"), intentionFrom("web", "", pathPermission("deny", "/admin"), pathPermission("allow", "/"))},
		},
	} {
		t.Run(c.policy+", "+c.name, func(t *testing.T) {
			r := &intention.Rules{Allow: c.policy == "default allow", Intentions: c.intentions}
			got := RBACRules(r, "TD.consul", c.requests)
			if err := got.ValidateAll(); err != nil {
				t.Error(err)
			}
			compareMessage(t, c.name, got, recorded(t, "intentions", c.policy, c.name))
		})
	}
}

func TestRoutesAndFailover(t *testing.T) {
	e := entries{}
	e.put(t, "proxy-defaults", "global", `{"Config":{"protocol":"http"}}`)
	e.put(t, "service-resolver", "api", `{"DefaultSubset":"v1","Subsets":{"v1":{},"v2":{}},"Failover":{"v1":{"ServiceSubset":"v2"}}}`)
	e.put(t, "service-splitter", "api", `{"Splits":[{"Weight":90,"ServiceSubset":"v1"},{"Weight":10,"ServiceSubset":"v2","RequestHeaders":{"Set":{"x-v":"2"}}}]}`)
	e.put(t, "service-router", "api", `{"Routes":[{"Match":{"HTTP":{"PathPrefix":"/admin","Methods":["GET"],"Header":[{"Name":"x-a","Prefix":"b"}],
		"QueryParam":[{"Name":"q","Present":true}]}},"Destination":{"Service":"admin","PrefixRewrite":"/","RequestTimeout":"3s","NumRetries":2,
		"RetryOnConnectFailure":true,"RetryOnStatusCodes":[503]}}]}`)
	u := upstream(t, e, discochain.Overrides{}, map[string][]proxycfg.Endpoint{
		"admin.default.default.dc1": instance(21001, false), "v2.api.default.default.dc1": instance(21000, false),
	})
	all := translate(t, snapshot("web", 21002, nil, defaultAllow, u))
	clusters := recorded(t, "l7", "clusters").(map[string]any)
	delete(clusters, "the others")
	for name, want := range clusters {
		checkResource(t, all, xds.Clusters, name, want)
	}
	if n := len(all[xds.Clusters]); n != 6 {
		t.Errorf("%d clusters, want 6", n)
	}
	checkAllResources(t, all, xds.Endpoints, recorded(t, "l7", "endpoints"))
	checkResource(t, all, xds.Listeners, "api:127.0.0.1:9191", recorded(t, "l7", "listeners", "api:127.0.0.1:9191"))
	checkAllResources(t, all, xds.Routes, recorded(t, "l7", "routes"))
}

func TestHTTPUpstreamWithoutEntries(t *testing.T) {
	e := entries{}
	e.put(t, "proxy-defaults", "global", `{"Config":{"protocol":"http"}}`)
	all := translate(t, snapshot("web", 21002, nil, defaultAllow, upstream(t, e, discochain.Overrides{}, nil)))
	checkResource(t, all, xds.Listeners, "api:127.0.0.1:9191", recorded(t, "l7", "listener without router, splitter, resolver (route inline)"))
}

func TestSettings(t *testing.T) {
	u := upstream(t, entries{}, discochain.Overrides{Protocol: "grpc", ConnectTimeout: 1100 * time.Millisecond}, nil)
	u.Chain.CustomizationHash = "669b6f97"
	u.Config = map[string]any{
		"limits":               map[string]any{"MaxConnections": 3.0, "MaxPendingRequests": 4.0, "max_concurrent_requests": 5.0},
		"passive_health_check": map[string]any{"Interval": 3e9, "max_failures": 2.0, "EnforcingConsecutive5xx": 50.0, "MaxEjectionPercent": 20.0, "BaseEjectionTime": "4s"},
	}
	all := translate(t, snapshot("web", 21003, map[string]any{
		"protocol": "http2", "max_inbound_connections": 7.0, "local_connect_timeout_ms": 800.0, "local_request_timeout_ms": "900",
		"balance_inbound_connections": "exact_balance",
	}, defaultAllow, u))
	checkAllResources(t, all, xds.Clusters, recorded(t, "more", "settings", "clusters"), "transport_socket", "alt_stat_name")
	checkResource(t, all, xds.Listeners, "public_listener:0.0.0.0:21003", recorded(t, "more", "settings", "public_listener"), "transport_socket")
}

// TestExposedCheck checks that only the agent reaches the port for a check.
func TestExposedCheck(t *testing.T) {
	s := snapshot("web", 21000, nil, defaultAllow)
	s.AgentAddress = "10.0.0.9"
	s.Registration.Proxy.Expose.Paths = []api.ExposePath{
		{Path: "/health", ListenerPort: 21500, LocalPathPort: 81, Protocol: "http", ParsedFromCheck: true}, {Path: "/open", ListenerPort: 9000, LocalPathPort: 8080},
	}
	all := translate(t, s)
	for name, want := range map[string][]any{
		"exposed_path_health:0.0.0.0:21500": {
			map[string]any{"source_type": "SAME_IP_OR_LOOPBACK"},
			map[string]any{"source_prefix_ranges": []any{map[string]any{"address_prefix": "10.0.0.9", "prefix_len": 32.0}}},
		},
		"exposed_path_open:0.0.0.0:9000": {nil},
	} {
		r := all[xds.Listeners][name]
		if r == nil {
			t.Fatalf("no listener %s", name)
		}
		m, err := r.Body.UnmarshalNew()
		if err != nil {
			t.Fatal(err)
		}
		var got []any
		for _, c := range messageFields(t, m, nil).(map[string]any)["filter_chains"].([]any) {
			got = append(got, c.(map[string]any)["filter_chain_match"])
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("conditions of %s (- want, + got):\n%s", name, diff)
		}
	}
	if all[xds.Clusters]["exposed_cluster_81"] == nil {
		t.Errorf("clusters %v, want one for the port of the check", all[xds.Clusters])
	}
}

func TestTransparentProxy(t *testing.T) {
	u := upstream(t, entries{}, discochain.Overrides{}, nil)
	u.LocalBindPort, u.VirtualAddresses = 0, []string{"240.0.0.3"}
	s := snapshot("web", 21003, nil, defaultAllow, u)
	s.Registration.Proxy.Mode = api.ProxyModeTransparent
	s.Virtual = &proxycfg.VirtualAddresses{Destinations: map[string]*entry.Destination{"api": {Addresses: []string{"x.example.com", "10.1.1.1"}, Port: 443}}}
	all := translate(t, s)
	checkResource(t, all, xds.Clusters, originalDestination, recorded(t, "more", "transparent proxy", "original-destination"))
	want := recorded(t, "more", "transparent proxy", "listener").(map[string]any)
	// The recorded service has another name. The order of the filter chains has no effect, and ctl waits for a server
	// name only at the port that needs it.
	chains := want["filter_chains"].([]any)
	want["filter_chains"] = []any{chains[2], chains[0], chains[1]}
	want["listener_filters"].([]any)[1].(map[string]any)["filter_disabled"] = map[string]any{
		"not_match": map[string]any{"destination_port_range": map[string]any{"start": 443, "end": 444}},
	}
	text, _ := json.Marshal(want)
	_ = json.Unmarshal([]byte(strings.ReplaceAll(string(text), "dst.default", "api.default")), &want)
	checkResource(t, all, xds.Listeners, "outbound_listener:127.0.0.1:15001", want)
	for _, name := range []string{"destination.x-example-com.api.default.dc1.internal.TD.consul", "destination.10-1-1-1.api.default.dc1.internal.TD.consul"} {
		if all[xds.Clusters][name] == nil || all[xds.Endpoints][name] == nil {
			t.Errorf("no cluster %s with endpoints", name)
		}
	}
}

func TestIngressGateway(t *testing.T) {
	e := entries{}
	e.put(t, "proxy-defaults", "global", `{"Config":{"protocol":"http"}}`)
	u := upstream(t, e, discochain.Overrides{}, nil)
	s := snapshot("", 8443, nil, nil)
	s.Registration.Kind, s.Registration.Service = api.KindIngressGateway, "gw"
	s.Gateway = &proxycfg.Gateway{
		Entry:     &entry.IngressGateway{},
		Listeners: []*proxycfg.GatewayListener{{Port: 8888, Protocol: "http", Upstreams: []*proxycfg.Upstream{u}}},
	}
	all := translate(t, s)
	checkAllResources(t, all, xds.Listeners, recorded(t, "more", "ingress gateway", "listeners"))
	checkAllResources(t, all, xds.Routes, recorded(t, "more", "ingress gateway", "routes"))
	if len(all[xds.Clusters]) != 1 {
		t.Errorf("%d clusters, want that of the service", len(all[xds.Clusters]))
	}

	s.Gateway.Listeners[0].TLS = true
	s.Gateway.Entry = &entry.IngressGateway{TLS: entry.GatewayTLS{Enabled: true, SDS: &entry.SDS{ClusterName: "x"}}}
	var x Translator
	if all, problems := x.Translate(s); len(all[xds.Listeners]) != 0 || len(problems) != 1 {
		t.Errorf("listeners %v, problems %v: a port must not open without its certificate", all[xds.Listeners], problems)
	}
}

func TestTerminatingGateway(t *testing.T) {
	s := snapshot("", 8443, nil, nil)
	s.Registration.Kind, s.Registration.Service = api.KindTerminatingGateway, "gw"
	s.Gateway = &proxycfg.Gateway{Entry: &entry.TerminatingGateway{}, Services: []*proxycfg.GatewayService{{
		Link: entry.LinkedService{Name: "nomesh"}, Leaf: s.Leaf, Rules: defaultAllow,
		Endpoints: &proxycfg.Endpoints{Instances: []proxycfg.Endpoint{{Address: "db.example.com", Port: 5432, Passing: true}}},
	}}}
	all := translate(t, s)
	r := all[xds.Listeners]["default:0.0.0.0:8443"]
	if r == nil {
		t.Fatalf("listeners %v, want default:0.0.0.0:8443", all[xds.Listeners])
	}
	m, err := r.Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	chains := messageFields(t, m, []string{"transport_socket"}).(map[string]any)["filter_chains"].([]any)
	if diff := cmp.Diff([]any{recorded(t, "more", "terminating gateway, one chain a service", "chain")}, chains); diff != "" {
		t.Errorf("filter chains (- recorded, + made):\n%s", diff)
	}
}

// TestCustomResources checks that escape hatches can replace whole resources, but not the mesh's mTLS and intentions.
func TestCustomResources(t *testing.T) {
	const own = `{"name":"own","address":{"socket_address":{"address":"0.0.0.0","port_value":1}},"default_filter_chain":{"filters":[
		{"name":"tcp","typed_config":{"@type":"type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy","stat_prefix":"x","cluster":"local_app"}}]}}`
	all := translate(t, snapshot("web", 21000, map[string]any{
		"envoy_public_listener_json": own, "envoy_local_cluster_json": `{"name":"x","type":"STATIC","connect_timeout":"9s"}`,
	}, defaultAllow))
	if len(all[xds.Listeners]) != 1 || all[xds.Listeners]["own"] == nil {
		t.Fatalf("listeners %v, want the one of the setting", all[xds.Listeners])
	}
	m, err := all[xds.Listeners]["own"].Body.UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	chain := messageFields(t, m, nil).(map[string]any)["default_filter_chain"].(map[string]any)
	if first := chain["filters"].([]any)[0].(map[string]any)["name"]; first != "envoy.filters.network.rbac" || chain["transport_socket"] == nil {
		t.Errorf("filter chain %v, want the rules and certificates of the mesh", chain)
	}
	checkResource(t, all, xds.Clusters, localApp, map[string]any{"name": "local_app", "type": "STATIC", "connect_timeout": "9s"})

	var x Translator
	all, problems := x.Translate(snapshot("web", 21000, map[string]any{"envoy_public_listener_json": `{"nam":"x"}`}, defaultAllow))
	if all[xds.Listeners]["public_listener:0.0.0.0:21000"] == nil || len(problems) != 1 {
		t.Fatalf("listeners %v, problems %v, want the standard listener and one problem", all[xds.Listeners], problems)
	}
	denying := translate(t, snapshot("web", 21000, nil, &intention.Rules{}))
	if name := "public_listener:0.0.0.0:21000"; all[xds.Listeners][name].Version != denying[xds.Listeners][name].Version {
		t.Error("the listener that replaces an unusable one does not deny all connections")
	}
}

func TestUnchangedUpstreams(t *testing.T) {
	a, b := upstream(t, entries{}, discochain.Overrides{}, nil), upstream(t, entries{}, discochain.Overrides{}, nil)
	b.LocalBindPort = 9192
	s := snapshot("web", 21000, nil, defaultAllow, a, b)
	var x Translator
	first, _ := x.Translate(s)
	next := *s
	changed := *b
	changed.LocalBindPort = 9193
	next.Upstreams = []*proxycfg.Upstream{a, &changed}
	second, _ := x.Translate(&next)
	if first[xds.Listeners]["api:127.0.0.1:9191"] != second[xds.Listeners]["api:127.0.0.1:9191"] {
		t.Error("an unchanged upstream was translated again")
	}
	if second[xds.Listeners]["api:127.0.0.1:9193"] == nil || second[xds.Listeners]["api:127.0.0.1:9192"] != nil {
		t.Errorf("listeners %v, want the new port of the changed upstream", second[xds.Listeners])
	}
}

func TestInvalidResourceKeepsItsLastVersion(t *testing.T) {
	s := snapshot("web", 21000, map[string]any{"protocol": "http"}, defaultAllow)
	var x Translator
	first, _ := x.Translate(s)
	next := *s
	next.Rules = &intention.Rules{Allow: true, Intentions: []intention.Intention{
		intentionFrom("a", "", &entry.Permission{Action: "deny", HTTP: &entry.PermissionHTTP{Header: []entry.HeaderMatch{{Exact: "no name"}}}}),
	}}
	second, problems := x.Translate(&next)
	const name = "public_listener:0.0.0.0:21000"
	if len(problems) != 1 || second[xds.Listeners][name] == nil || second[xds.Listeners][name] != first[xds.Listeners][name] {
		t.Errorf("problems %v, listener %v, want one problem and the old listener", problems, second[xds.Listeners][name])
	}
}
