package operatorapi_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func TestUsage(t *testing.T) {
	f := newFixture(t)
	f.deps.Datacenter = "dc1"
	for _, s := range []catalog.Service{
		{Node: "n1", ID: "consul", Service: "consul"},
		{Node: "n1", ID: "redis1", Service: "redis"},
		{Node: "n2", ID: "redis2", Service: "Redis"},
		{Node: "n2", ID: "proxy", Service: "redis-proxy", Kind: api.KindConnectProxy, Destination: "redis"},
		{Node: "n2", ID: "native", Service: "web", ConnectNative: true},
		{Node: "n2", ID: "gateway", Service: "gateway", Kind: "mesh-gateway"},
	} {
		f.state.index++
		storetest.Apply(t, f.state.db, f.state.index, catalog.TypeRegister, &catalog.Registration{
			Node: catalog.Node{Node: s.Node, Address: "10.0.0.1"}, Service: &s})
	}
	w := f.do(t, "GET", "/v1/operator/usage", "")
	want := `{"Usage":{"dc1":{"Services":5,"ServiceInstances":6,"ConnectServiceInstances":{` +
		`"api-gateway":0,"connect-native":1,"connect-proxy":1,"ingress-gateway":0,"mesh-gateway":1,"terminating-gateway":0},` +
		`"BillableServiceInstances":3,"Nodes":2}},` + fmt.Sprintf(`"Index":%d,`, f.state.index) +
		`"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"leader","NotModified":false,"Backend":0,"ResultsFilteredByACLs":false}`
	if diff := cmp.Diff(w.Body.String(), want); w.Code != 200 || diff != "" {
		t.Errorf("status %d, body (-got +want):\n%s", w.Code, diff)
	}
	if got := w.Header().Get("X-Consul-Index"); got != fmt.Sprint(f.state.index) {
		t.Errorf("index %s, want that of the last registration, %d", got, f.state.index)
	}
}
