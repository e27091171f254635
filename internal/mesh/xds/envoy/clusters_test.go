package envoy

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// westPeer returns the peer cluster west.
func westPeer(exported bool) *proxycfg.Peers {
	return &proxycfg.Peers{ByName: map[string]*proxycfg.Peer{"west": {
		Name: "west", Datacenter: "dc1", Roots: &proxycfg.Roots{PEM: "<roots of west>", TrustDomain: "W.consul"}, Exported: exported,
	}}}
}

// object is a part of a resource in JSON.
type object = map[string]any

func TestMeshGateway(t *testing.T) {
	s := snapshot("", 8443, nil, nil)
	s.Registration.Kind = api.KindMeshGateway
	s.Gateway = &proxycfg.Gateway{EndpointsBySNI: map[string]*proxycfg.Endpoints{
		"api.default.dc1.internal.td.consul": {Instances: instance(21000, true)},
		"db.default.dc1.internal.td.consul":  {}, // it has no proxies
		"*.dc2.internal.td.consul":           {Instances: instance(8443, false)},
		"*.dc3.internal.td.consul":           nil, // not read yet
	}}
	all := translate(t, s)
	if n := len(all[xds.Clusters]); n != 3 {
		t.Errorf("%d clusters, want 3", n)
	}
	checkResource(t, all, xds.Endpoints, "dc2.internal.td.consul", object{
		"cluster_name": "dc2.internal.td.consul", "endpoints": []any{object{"lb_endpoints": []any{object{
			"endpoint":      object{"address": object{"socket_address": object{"address": "127.0.0.1", "port_value": 8443}}},
			"health_status": "UNHEALTHY", "load_balancing_weight": 1,
		}}}},
	})
	tcp := func(statPrefix, cluster string) object {
		return object{"name": "envoy.filters.network.tcp_proxy", "typed_config": object{
			"@type": "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy", "stat_prefix": statPrefix, "cluster": cluster,
		}}
	}
	remote := func(name string) object {
		return object{
			"filter_chain_match": object{"server_names": []any{"*." + name}},
			"filters":            []any{tcp("mesh_gateway_remote."+name, name)},
		}
	}
	checkResource(t, all, xds.Listeners, "default:0.0.0.0:8443", object{
		"name": "default:0.0.0.0:8443", "traffic_direction": "INBOUND",
		"address": object{"socket_address": object{"address": "0.0.0.0", "port_value": 8443}},
		"listener_filters": []any{object{"name": "envoy.filters.listener.tls_inspector", "typed_config": object{
			"@type": "type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector",
		}}},
		"filter_chains": []any{remote("dc2.internal.td.consul"), remote("dc3.internal.td.consul")},
		"default_filter_chain": object{"filters": []any{
			object{"name": "envoy.filters.network.sni_cluster", "typed_config": object{
				"@type": "type.googleapis.com/envoy.extensions.filters.network.sni_cluster.v3.SniCluster",
			}},
			tcp("mesh_gateway_local", ""),
		}},
	})
}

// TestPeerUpstreamCertificates checks which certificates the proxies on both sides accept.
func TestPeerUpstreamCertificates(t *testing.T) {
	u := upstream(t, entries{}, discochain.Overrides{}, nil)
	const id = "api.default.default.external.west"
	u.Chain.Nodes[u.Chain.StartNode].Resolver.Target = id
	u.Chain.Targets = map[string]*discochain.Target{id: {ID: id, Service: "api", Peer: "west", ConnectTimeout: 5e9}}
	u.Endpoints[id] = &proxycfg.Endpoints{Instances: instance(8443, true)}
	for _, tt := range []struct {
		name    string
		peers   *proxycfg.Peers
		cluster []string
		rules   string // of the public listener
		trusts  bool
	}{
		{"not known yet", nil, []string{`"exact":"spiffe://west/ns/default/dc//svc/api"`}, "", false},
		{"known", westPeer(false), []string{
			`"exact":"spiffe://W.consul/ns/default/dc/dc1/svc/api"`, `"sni":"api.default.dc1.internal.W.consul"`, `"altStatName":"api.default.dc1.internal.W.consul"`, `"inlineString":"\u003croots of west\u003e"`,
		}, "", false},
		{"may call", westPeer(true), nil, `^spiffe://W\\.consul/ns/default/dc/dc1/svc/web$`, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			rules := &intention.Rules{Intentions: []intention.Intention{{SourceName: "web", SourcePeer: "west", DestinationName: "db", Action: api.IntentionAllow}}}
			s := snapshot("db", 21000, nil, rules, u)
			s.Peers = tt.peers
			all := translate(t, s)
			text := func(typ xds.Type, name string) string {
				t.Helper()
				r := all[typ][name]
				if r == nil {
					t.Fatalf("no resource %s", name)
				}
				m, err := r.Body.UnmarshalNew()
				if err != nil {
					t.Fatal(err)
				}
				b, err := protojson.Marshal(m)
				if err != nil {
					t.Fatal(err)
				}
				return strings.ReplaceAll(strings.ReplaceAll(string(b), `": `, `":`), "<", `\u003c`)
			}
			for _, want := range tt.cluster {
				if got := text(xds.Clusters, id); !strings.Contains(strings.ReplaceAll(got, ">", `\u003e`), want) {
					t.Errorf("the cluster lacks %s: %s", want, got)
				}
			}
			port := text(xds.Listeners, "public_listener:0.0.0.0:21000")
			if got := strings.Contains(port, "SPIFFECertValidatorConfig"); got != tt.trusts {
				t.Errorf("trusts the other cluster: %v, want %v: %s", got, tt.trusts, port)
			}
			if got := strings.Contains(port, "W\\\\.consul/ns"); got != tt.trusts || !strings.Contains(port, tt.rules) {
				t.Errorf("has a rule for the other cluster: %v, want %v (%s): %s", got, tt.trusts, tt.rules, port)
			}
		})
	}
}

func TestPreparedQueryFailoverCertificates(t *testing.T) {
	u := &proxycfg.Upstream{Endpoints: map[string]*proxycfg.Endpoints{"": {
		Instances:  []proxycfg.Endpoint{{Address: "10.0.0.1", Port: 21000, Service: "api", Passing: true, Weight: 1}},
		Datacenter: "dc2",
	}}}
	u.DestinationType, u.DestinationName, u.LocalBindPort = api.UpstreamTypePreparedQuery, "near", 9191
	all := translate(t, snapshot("web", 21000, nil, &intention.Rules{}, u))
	got := string(all[xds.Clusters]["near.default.dc1.query.TD.consul"].Body.GetValue())
	if !strings.Contains(got, "/dc/dc2/svc/api") || strings.Contains(got, "/dc/dc1/svc/api") {
		t.Errorf("got cluster %q, want it to require the certificate of api in dc2", got)
	}
}

// matchesPrincipal evaluates a principal as Envoy does, for a certificate with the given SANs.
func matchesPrincipal(t *testing.T, p *rbac.Principal, names []string) bool {
	t.Helper()
	one := func(p *rbac.Principal) bool { return matchesPrincipal(t, p, names) }
	switch id := p.GetIdentifier().(type) {
	case *rbac.Principal_Any:
		return true
	case *rbac.Principal_NotId:
		return !one(id.NotId)
	case *rbac.Principal_AndIds:
		return !slices.ContainsFunc(id.AndIds.GetIds(), func(p *rbac.Principal) bool { return !one(p) })
	case *rbac.Principal_Authenticated_:
		return slices.ContainsFunc(names, regexp.MustCompile(id.Authenticated.GetPrincipalName().GetSafeRegex().GetRegex()).MatchString)
	default:
		t.Fatalf("unknown condition %v", p)
		return false
	}
}

// TestPeerDownstreamCertificates checks what a peer's CA can reach with its certificates. Envoy has verified that the
// first SAN belongs to it.
func TestPeerDownstreamCertificates(t *testing.T) {
	const own, other = "spiffe://td.consul/ns/default/dc/dc1/svc/", "spiffe://W.consul/ns/default/dc/"
	peers := westPeer(true).ByName["west"]
	web := []intention.Intention{{SourceName: "web", DestinationName: "db", Action: api.IntentionAllow}}
	all := []intention.Intention{{SourceName: "*", SourcePeer: "west", DestinationName: "db", Action: api.IntentionDeny}}
	for _, tt := range []struct {
		name  string
		rules intention.Rules
		names []string
		want  bool
	}{
		{"the default allows", intention.Rules{Allow: true}, []string{other + "dc1/svc/web"}, true},
		{"the default allows, this cluster", intention.Rules{Allow: true}, []string{own + "web"}, true},
		{"the default allows, a datacenter without a peering", intention.Rules{Allow: true}, []string{other + "dc2/svc/web"}, false},
		{"the default allows, an agent", intention.Rules{Allow: true}, []string{"spiffe://W.consul/agent/client/dc/dc1/id/1"}, false},
		{"all are denied", intention.Rules{Allow: true, Intentions: all}, []string{other + "dc1/svc/web"}, false},
		{"all are denied, this cluster", intention.Rules{Allow: true, Intentions: all}, []string{own + "web"}, true},
		{"an intention allows", intention.Rules{Intentions: web}, []string{own + "web"}, true},
		{"an intention allows, another cluster", intention.Rules{Intentions: web}, []string{other + "dc1/svc/web"}, false},
		{"an intention allows, a second name", intention.Rules{Intentions: web}, []string{other + "dc1/svc/web", own + "web"}, false},
	} {
		rules := RBACRules(&tt.rules, "td.consul", false, peers)
		matches := false
		for _, p := range rules.GetPolicies() {
			matches = matches || slices.ContainsFunc(p.GetPrincipals(), func(p *rbac.Principal) bool { return matchesPrincipal(t, p, tt.names) })
		}
		if got := matches == (rules.GetAction() == rbac.RBAC_ALLOW); got != tt.want {
			t.Errorf("%s: %q is allowed: %v, want %v", tt.name, tt.names, got, tt.want)
		}
	}
}

// TestRootsOfSharedTrustDomains has two clusters with one trust domain, of which one names a further root.
func TestRootsOfSharedTrustDomains(t *testing.T) {
	pem := func(text string) string {
		return "-----BEGIN CERTIFICATE-----\n" + text + "\n-----END CERTIFICATE-----\n"
	}
	if got, want := intersectPEMBundles(pem("evil")+pem("good"), pem("good")+pem("new")), pem("good"); got != want {
		t.Errorf("common roots are %q, want %q", got, want)
	}
}
