package catalogapi_test

import (
	"encoding/json"
	"net/http"
	"testing"
)

// TestAddressesForOtherDatacenters reads nodes and services of dc1 for agents of dc1 and dc2.
func TestAddressesForOtherDatacenters(t *testing.T) {
	a, _ := newWritableSetup(t)
	mux := newMux(t, a)
	mustRegister(t, mux,
		`{"Node":"both","Address":"10.0.0.1","TaggedAddresses":{"lan":"10.0.0.1","wan":"192.0.2.1"},
			"Service":{"Service":"web","Port":80,"Address":"10.0.0.9","TaggedAddresses":{"wan":{"Address":"192.0.2.9","Port":81}}}}`,
		`{"Node":"families","Address":"10.0.0.2","TaggedAddresses":{"wan":"192.0.2.2","wan_ipv4":"192.0.2.4","wan_ipv6":"2001:db8::2"},
			"Service":{"Service":"db","Port":70,"TaggedAddresses":{"wan":{"Address":"192.0.2.8","Port":0}}}}`,
		`{"Node":"neither","Address":"10.0.0.3","Service":{"Service":"app","Port":60}}`,
	)
	type row struct {
		Address, ServiceAddress string
		ServicePort             int
	}
	type part struct {
		Address string
		Port    int
	}
	for _, c := range []struct {
		name          string
		node, service string // names
		from          string
		wantNode      string
		want          part
	}{
		{"from inside", "both", "web", "dc1", "10.0.0.1", part{"10.0.0.9", 80}},
		{"without translation", "both", "web", "", "10.0.0.1", part{"10.0.0.9", 80}},
		{"from outside", "both", "web", "dc2", "192.0.2.1", part{"192.0.2.9", 81}},
		{"IPv6 first, and the port of the service", "families", "db", "dc2", "2001:db8::2", part{"192.0.2.8", 70}},
		{"no other address", "neither", "app", "dc2", "10.0.0.3", part{"", 60}},
	} {
		t.Run(c.name, func(t *testing.T) {
			get := func(path string, out any) {
				t.Helper()
				w := doRequest(mux, http.MethodGet, path+"?translate-outside="+c.from, "")
				if err := json.Unmarshal(w.Body.Bytes(), out); err != nil || w.Code != http.StatusOK {
					t.Fatalf("%s: %d %s: %v", path, w.Code, w.Body, err)
				}
			}
			check := func(path string, node string, service part) {
				t.Helper()
				if node != c.wantNode || service != c.want {
					t.Errorf("%s: node at %q, service at %v, want %q and %v", path, node, service, c.wantNode, c.want)
				}
			}
			var flat []row
			get("/v1/catalog/service/"+c.service, &flat)
			check("catalog/service", flat[0].Address, part{flat[0].ServiceAddress, flat[0].ServicePort})
			var health []struct{ Node, Service part }
			get("/v1/health/service/"+c.service, &health)
			check("health/service", health[0].Node.Address, health[0].Service)
			var node struct {
				Node     part
				Services map[string]part
			}
			get("/v1/catalog/node/"+c.node, &node)
			check("catalog/node", node.Node.Address, node.Services[c.service])
			var nodes []struct{ Node, Address string }
			get("/v1/catalog/nodes", &nodes)
			for _, n := range nodes {
				if n.Node == c.node {
					check("catalog/nodes", n.Address, c.want)
				}
			}
		})
	}
}
