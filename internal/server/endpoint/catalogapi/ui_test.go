package catalogapi_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
)

func newUISetup(t *testing.T) *setup {
	t.Helper()
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"a","Service":{"Service":"web","Tags":["b","a"],"Meta":{"external-source":"k8s"}},
			"Checks":[{"CheckID":"disk","Status":"warning"},{"CheckID":"web","ServiceID":"web","Status":"passing"}]}`,
		`{"Node":"n1","Address":"a","Service":{"Service":"web","ID":"web2","Tags":["a"]}}`,
		`{"Node":"n1","Address":"a","Service":{"Service":"proxy","Kind":"connect-proxy","Port":1,
			"Proxy":{"DestinationServiceName":"web","Mode":"transparent"}},"Check":{"CheckID":"proxy","ServiceID":"proxy"}}`,
		`{"Node":"n2","Address":"a"}`)
	a.AllImported = func(_ store.WatchSet, _ *store.Txn, peer string) ([]catalog.Health, uint64, error) {
		if peer != "" && peer != "p" {
			return nil, 1, nil
		}
		in := catalog.Instance{Node: &catalog.Node{Node: "far", PeerName: "p"}, Service: &catalog.Service{ID: "db", Service: "db"}}
		return []catalog.Health{{Instance: in}}, 1, nil
	}
	return a
}

func TestUIRoutes(t *testing.T) {
	const all = `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }`
	const onlyWeb = `node "n1" { policy = "read" } service "web" { policy = "read" }`
	for _, c := range []struct {
		path, rules   string
		status        int
		want, without string
	}{
		{"services", all, 200, `{"Name":"web","Datacenter":"dc1","Tags":["a","b"],"Nodes":["n1"],"ExternalSources":["k8s"],` +
			`"InstanceCount":2,"ChecksPassing":1,"ChecksWarning":1,"ChecksCritical":1,"GatewayConfig":{},"TransparentProxy":true,` +
			`"ConnectNative":false,"ConnectedWithProxy":true,"ConnectedWithGateway":false}`, "n2"},
		{"services", all, 200, `"PeerName":"p"`, "n2"},
		{"services?peer=p", all, 200, `"Name":"db"`, "web"},
		{"services?peer=q", all, 200, `[]`, "Name"},
		{"services?filter=Service.ID==web2", all, 200, `"InstanceCount":1`, "proxy"},
		{"services?filter=Name==web", all, 500, `Selector "Name" is not valid`, "n1"},
		{"services", onlyWeb, 200, `"ChecksCritical":0`, "db"},
		{"services", `service "web" { policy = "read" }`, 200, `[]`, "web"},
		{"nodes", all, 200, `{"ID":"","Node":"n2","Address":"a","TaggedAddresses":null,"Meta":null,"Services":[],"Checks":[]},` +
			`{"ID":"","Node":"far","PeerName":"p"`, "Datacenter"},
		{"nodes?filter=Checks.Status==warning", all, 200, `"Node":"n1"`, "n2"},
		{"nodes", onlyWeb, 200, `"CheckID":"disk"`, "proxy"},
		{"nodes", onlyWeb, 200, `"ID":"web2"`, "far"},
		{"nodes?filter=Services.ID==proxy", onlyWeb, 200, `[]`, "n1"},
		{"node/N1", onlyWeb, 200, `"CheckID":"web"`, "proxy"},
		{"node/n2", onlyWeb, 404, ``, "n2"},
		{"node/none", all, 404, ``, "none"},
		{"node/far?peer=p", all, 200, `"Service":"db"`, "web"},
		{"node/far?peer=p", onlyWeb, 404, ``, "far"},
		{"node/n1?peer=p", all, 404, ``, "n1"},
		{"node/", all, 400, `Missing node name`, "n1"},
	} {
		a := newUISetup(t)
		a.Authz = &rulestest.Policy{Rules: c.rules}
		w := doRequest(newMux(t, a), http.MethodGet, "/v1/internal/ui/"+c.path, "")
		if got := w.Body.String(); w.Code != c.status || !strings.Contains(got, c.want) || strings.Contains(got, c.without) {
			t.Errorf("%s with %s:\ngot  %d %s\nwant %d %s, without %s", c.path, c.rules, w.Code, got, c.status, c.want, c.without)
		}
	}
}

func TestUIRoutesBlockUntilCheckChanges(t *testing.T) {
	for _, path := range []string{"services", "nodes", "node/n1"} {
		synctest.Test(t, func(t *testing.T) {
			mux, target, done := newMux(t, newUISetup(t)), "/v1/internal/ui/"+path, make(chan string, 1)
			index := doRequest(mux, http.MethodGet, target, "").Header().Get("X-Consul-Index")
			go func() {
				done <- doRequest(mux, http.MethodGet, target+"?index="+index, "").Header().Get("X-Consul-Index")
			}()
			synctest.Wait()
			if len(done) > 0 {
				t.Fatalf("%s?index=%s did not block", target, index)
			}
			mustRegister(t, mux, `{"Node":"n1","Address":"a","Check":{"CheckID":"disk"}}`)
			synctest.Wait()
			if len(done) == 0 || <-done != "15" {
				t.Errorf("%s did not return index 15 after the change", target)
			}
		})
	}
}
