package proxycfg_test

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// withGatewayWatcher runs test with the Watcher for a gateway named gw, of the given kind, that routes to the service
// api.
func withGatewayWatcher(t *testing.T, kind string, objects map[string]string, test func(t *testing.T, f *fakeAgent, w *runningWatcher)) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		f.set(registrationPath, `{"Kind":"`+kind+`","ID":"web-proxy","Service":"gw","Port":8443,"Datacenter":"dc1","Proxy":{}}`)
		f.set("/v1/agent/connect/ca/leaf/gw", leaf(t, 1000e9))
		for path, body := range objects {
			f.set(path, body)
		}
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
		defer w.stop()
		state := w.state()
		if state.Snapshot == nil || state.Snapshot.Gateway == nil {
			t.Fatalf("got %+v, %v, want the snapshot of a gateway", state.Snapshot, state.Err)
		}
		if state.Snapshot.Rules != nil {
			t.Error("a gateway has rules of its own")
		}
		test(t, f, w)
	})
}

func TestIngressGateway(t *testing.T) {
	const linksPath = "/v1/catalog/gateway-services/gw"
	withGatewayWatcher(t, api.KindIngressGateway, map[string]string{
		"/v1/config/ingress-gateway/gw": `{"Kind":"ingress-gateway","Name":"gw","TLS":{"Enabled":true},"Defaults":{"MaxConnections":7},"Listeners":[
			{"Port":8080,"Protocol":"http","Services":[{"Name":"*"}]},{"Port":9000,"Services":[{"Name":"api"}]}]}`,
		linksPath: `[{"Service":{"Name":"api"},"Port":8080,"Hosts":["a.example"],"FromWildcard":true},{"Service":{"Name":"api"},"Port":9000}]`,
	}, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		state := w.state()
		s := state.Snapshot
		if len(s.Gateway.Listeners) != 2 || state.Err != nil {
			t.Fatalf("got %d listeners, %v, want 2", len(s.Gateway.Listeners), state.Err)
		}
		http, tcp := s.Gateway.Listeners[0], s.Gateway.Listeners[1]
		if http.Port != 8080 || http.Protocol != "http" || !http.TLS || !slices.Equal(http.Hosts["api"], []string{"a.example"}) || tcp.Protocol != "tcp" || tcp.Hosts["api"] != nil {
			t.Errorf("got the listeners %+v and %+v", http, tcp)
		}
		for _, l := range s.Gateway.Listeners {
			if n, _ := l.Upstreams[0].MaxConnections(); n != 7 {
				t.Errorf("port %d: at most %d connections, want the default of the entry, 7", l.Port, n)
			}
			if len(l.Upstreams) != 1 || l.Upstreams[0].DestinationName != "api" || l.Upstreams[0].Err != nil || len(l.Upstreams[0].Endpoints) != 1 {
				t.Errorf("port %d: got the upstreams %+v", l.Port, l.Upstreams)
			}
		}
		if f.set(leafPath, leaf(t, 1000e9)); w.snapshot() != s {
			t.Error("got a new snapshot after a change that does not concern the gateway")
		}
		f.set(linksPath, `[{"Service":{"Name":"api"},"Port":9000}]`)
		if s := w.snapshot(); len(s.Gateway.Listeners[0].Upstreams) != 0 || s.Gateway.Listeners[1].Upstreams[0] != tcp.Upstreams[0] {
			t.Errorf("after the removal of a service: got %+v, want the other one unchanged", s.Gateway.Listeners)
		}
	})
}

func TestTerminatingGateway(t *testing.T) {
	withGatewayWatcher(t, api.KindTerminatingGateway, map[string]string{
		"/v1/config/terminating-gateway/gw": `{"Kind":"terminating-gateway","Name":"gw","Services":[{"Name":"web","SNI":"w.example","DisableAutoHostRewrite":true}]}`,
		"/v1/catalog/gateway-services/gw":   `[{"Service":{"Name":"hidden"}},{"Service":{"Name":"web"},"SNI":"w.example"}]`,
		"/v1/ctl/peers/web":                 `[{"Name":"west","Datacenter":"dc1","TrustDomain":"y.consul","Exported":true}]`,
		"/v1/discovery-chain/web":           strings.Replace(chain("web"), `{"Chain":{`, `{"Chain":{"Protocol":"http",`, 1),
		"/v1/config/service-defaults/web":   `{"Kind":"service-defaults","Name":"web","Destination":{"Addresses":["w.example"],"Port":443}}`,
		"/v1/health/service/web": `[{"Node":{"Node":"n","Address":"10.0.0.1"},"Service":{"ID":"1","Service":"web","Port":443}},` +
			strings.TrimPrefix(sidecars("web", "10.0.0.2"), "["),
	}, func(t *testing.T, _ *fakeAgent, w *runningWatcher) {
		state := w.state()
		services := state.Snapshot.Gateway.Services
		if len(services) != 1 || state.Err == nil {
			t.Fatalf("got the services %+v, %v, want the one whose certificate is known and the reason for the other", services, state.Err)
		}
		s := services[0]
		if d := cmp.Diff(s.Link, entry.LinkedService{Name: "web", SNI: "w.example", DisableAutoHostRewrite: true}); d != "" {
			t.Errorf("settings: got -, want +:\n%s", d)
		}
		if west := s.Peers.Get("west"); west == nil || !west.Exported {
			t.Errorf("got %+v, want the cluster that may call the service", west)
		}
		if s.Protocol != "http" || s.Destination == nil || s.Destination.Port != 443 {
			t.Errorf("got the protocol %q and the destination %+v, want http and port 443", s.Protocol, s.Destination)
		}
		if !strings.HasSuffix(s.Leaf.URI, "/svc/web") || !s.Rules.Allow || len(s.Endpoints.Instances) != 1 || s.Endpoints.Instances[0].Address != "10.0.0.1" {
			t.Errorf("got %+v with the instances %+v, want the one without a proxy", s, s.Endpoints)
		}
	})
}

// oneTokenAgent denies the certificate of web to all tokens but one.
type oneTokenAgent struct {
	*fakeAgent
	allowed string
}

// Do implements client.Transport.
func (a oneTokenAgent) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	if path == "/v1/agent/connect/ca/leaf/web" && q.Get("token") != a.allowed {
		return http.StatusForbidden, nil, []byte("Permission denied"), nil
	}
	return a.fakeAgent.Do(ctx, method, path, q, body)
}

func TestTerminatingGatewayTokens(t *testing.T) {
	for allowed, want := range map[string]int{"registration": 1, "proxy": 1, "other": 0} {
		withGatewayWatcher(t, api.KindTerminatingGateway, map[string]string{
			"/v1/config/terminating-gateway/gw": `{"Kind":"terminating-gateway","Name":"gw"}`,
			"/v1/catalog/gateway-services/gw":   `[{"Service":{"Name":"web"}}]`,
			"/v1/discovery-chain/web":           chain("web"),
		}, func(t *testing.T, f *fakeAgent, _ *runningWatcher) {
			w := startWatcher(t, proxycfg.Config{
				API:          client.New(oneTokenAgent{f, allowed}),
				ID:           "web-proxy",
				Token:        "proxy",
				GatewayToken: func(string, string) string { return "registration" },
			})
			defer w.stop()
			if got := len(w.state().Snapshot.Gateway.Services); got != want {
				t.Errorf("certificate readable by token %q: got %d services, want %d", allowed, got, want)
			}
		})
	}
}

func TestAPIGateway(t *testing.T) {
	const listener = `"Name":"main","Port":8443,"Protocol":"http","TLS":{"Certificates":[{"Kind":"inline-certificate","Name":"c"}]}`
	withGatewayWatcher(t, api.KindAPIGateway, map[string]string{
		"/v1/config/api-gateway/gw": `{"Kind":"api-gateway","Name":"gw","Listeners":[{` + listener + `}]}`,
		"/v1/config/bound-api-gateway/gw": `{"Kind":"bound-api-gateway","Name":"gw","Listeners":[{"Name":"main",
			"Routes":[{"Kind":"http-route","Name":"r"},{"Kind":"http-route","Name":"deleted"}],"Certificates":[{"Kind":"inline-certificate","Name":"c"}]}]}`,
		"/v1/config/http-route/r":         `{"Kind":"http-route","Name":"r","Hostnames":["a.example"],"Rules":[{"Services":[{"Name":"api","Weight":1}]},{"Services":[{"Name":"api"}]}]}`,
		"/v1/config/inline-certificate/c": `{"Kind":"inline-certificate","Name":"c","Certificate":"x"}`,
	}, func(t *testing.T, _ *fakeAgent, w *runningWatcher) {
		state := w.state()
		l := state.Snapshot.Gateway.Listeners[0]
		if state.Err != nil || l.Name != "main" || !l.TLS || len(l.Routes) != 1 || len(l.Certificates) != 1 || len(l.Upstreams) != 1 || !slices.Equal(l.Hosts["api"], []string{"a.example"}) {
			t.Errorf("got the listener %+v, %v", l, state.Err)
		}
	})
}

func TestMeshGateway(t *testing.T) {
	gateway := func(address string) string {
		return `[{"Node":{"Node":"n","Address":"10.0.0.9"},"Service":{"ID":"gw","Service":"gw","Kind":"mesh-gateway","Port":8443,"Weights":{"Passing":1},
			"TaggedAddresses":{"lan":{"Address":"10.0.0.8","Port":8443},"wan":{"Address":"` + address + `","Port":443}}},"Checks":[]}]`
	}
	const servicesPath = "/v1/catalog/services"
	withGatewayWatcher(t, api.KindMeshGateway, map[string]string{
		servicesPath:                            `{"api":["a"],"DB":[]}`,
		"/v1/catalog/datacenters":               `["dc2","dc1"]`,
		"/v1/config/service-resolver":           `[{"Kind":"service-resolver","Name":"api","Subsets":{"v1":{"Filter":"Service.Meta.v == 1"}}}]`,
		"/v1/ctl/mesh-gateways dc=dc2":          gateway("192.0.2.1"),
		"/v1/health/connect/DB":                 sidecars("DB", "10.0.0.2"),
		apiPath + " filter=Service.Meta.v == 1": sidecars("api", "10.0.0.3"),
		"/v1/config/mesh/mesh":                  `{"Kind":"mesh","Peering":{"PeerThroughMeshGateways":true}}`,
		"/v1/ctl/peering-servers":               `{"server.dc1.peering.x.consul":["10.0.0.4:8503"],"server.dc1.peering.Y.consul":["192.0.2.8:8503"],"server.dc2.internal.x.consul":["192.0.2.7:8503"]}`,
		"/v1/ctl/peers/gw":                      `[{"Name":"west","Datacenter":"dc1","TrustDomain":"y.consul","Gateways":[{"Host":"192.0.2.9","Port":443}]}]`,
	}, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		for _, tt := range []struct{ name, want string }{
			{"api.default.dc1.internal.x.consul", "10.0.0.1"},
			{"db.default.dc1.internal.x.consul", "10.0.0.2"},
			{"v1.api.default.dc1.internal.x.consul", "10.0.0.3"},
			{"any.default.dc2.internal.x.consul", "192.0.2.1"},
			{"v2.any.default.dc2.internal.x.consul", "192.0.2.1"},
			{"other.default.dc1.internal.x.consul", ""},
			{"api.default.dc1.internal.y.consul", "192.0.2.9"}, // a peer
			{"api.default.dc1.internal.z.consul", ""},
			{"server.dc1.peering.x.consul", "10.0.0.4"}, // the local servers
			{"server.dc1.peering.y.consul", "192.0.2.8"},
			{"server.dc1.peering.z.consul", ""},
		} {
			got := ""
			to, known := w.snapshot().Gateway.EndpointsForSNI(tt.name)
			if to != nil {
				got = to.Instances[0].Address
			}
			if got != tt.want || known != (tt.want != "") {
				t.Errorf("connections for %s go to %q (known: %v), want %q", tt.name, got, known, tt.want)
			}
		}
		s := w.snapshot()
		if f.set(apiPath, sidecars("api", "10.0.0.1")); w.snapshot() != s {
			t.Error("got a new snapshot without a change")
		}
		// Other gateways advertise this gateway's address as their own.
		f.set(registrationPath, `{"Kind":"mesh-gateway","ID":"web-proxy","Service":"gw","Address":"192.0.2.9","Port":443,"Datacenter":"dc1","Proxy":{},
			"TaggedAddresses":{"wan":{"Address":"192.0.2.1"},"other":{"Address":"192.0.2.8","Port":8503}}}`)
		for _, name := range []string{"api.default.dc1.internal.y.consul", "any.default.dc2.internal.x.consul", "server.dc1.peering.y.consul"} {
			if to, known := w.snapshot().Gateway.EndpointsForSNI(name); !known || to == nil || len(to.Instances) != 0 {
				t.Errorf("connections for %s go to %+v, want no gateway but this one, which is left out", name, to)
			}
		}
		f.set(servicesPath, `{"DB":[]}`)
		if _, known := w.snapshot().Gateway.EndpointsForSNI("api.default.dc1.internal.x.consul"); known {
			t.Error("the gateway knows a service that was deregistered")
		}

		// An L4-only proxy watches only the requested services.
		lazy := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy", L4Only: true})
		defer lazy.stop()
		const name = "db.default.dc1.internal.x.consul"
		if to, known := lazy.snapshot().Gateway.EndpointsForSNI(name); to != nil || !known {
			t.Errorf("before Need: got %v, %v, want a known name without instances", to, known)
		}
		lazy.RequestService(name)
		if to, _ := lazy.snapshot().Gateway.EndpointsForSNI(name); to == nil {
			t.Error("after Need: got no instances")
		}
	})
}

// TestMeshGatewayModes checks where connections to an instance in dc2 go.
func TestMeshGatewayModes(t *testing.T) {
	gateways := func(address, status string) string {
		return `[{"Node":{"Node":"n","Address":"` + address + `","TaggedAddresses":{"wan":"1.` + address + `"}},"Service":{"ID":"gw","Service":"gw","Kind":"mesh-gateway","Port":8443},
			"Checks":[{"Status":"` + status + `"}]}]`
	}
	for _, tt := range []struct {
		mode, instance, want string
	}{
		{"", "passing", "10.0.0.1:21000"},
		{"none", "passing", "10.0.0.1:21000"},
		{"local", "passing", "10.0.0.8:8443"},
		{"remote", "passing", "1.10.0.0.9:8443"},
		{"remote", "critical", ""},
		{"remote", `critical","CheckID":"serfHealth`, "lost 1.10.0.0.9:8443"},
	} {
		t.Run(tt.mode+" "+tt.instance, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPopulatedFake(t)
				f.set(apiChainPath, strings.ReplaceAll(chain("api@dc2"), `"Subset"`, `"MeshGateway":{"Mode":"`+tt.mode+`"},"Subset"`))
				f.set(apiPath+" dc=dc2", strings.ReplaceAll(sidecars("api", "10.0.0.1"), "passing", tt.instance))
				f.set("/v1/ctl/mesh-gateways", gateways("10.0.0.8", "passing"))
				f.set("/v1/ctl/mesh-gateways dc=dc2", gateways("10.0.0.9", "passing"))
				w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
				defer w.stop()
				got := ""
				for _, e := range w.snapshot().Upstreams[0].DialEndpoints("api@dc2").Instances {
					if e.Service != "api" {
						t.Errorf("the certificate must contain %q, want api", e.Service)
					}
					if e.AgentDown {
						got += "lost "
					}
					if e.Passing || e.AgentDown {
						got += e.Address + ":" + strconv.Itoa(e.Port)
					}
				}
				if got != tt.want {
					t.Errorf("connections go to %q, want %q", got, tt.want)
				}
			})
		})
	}
}
