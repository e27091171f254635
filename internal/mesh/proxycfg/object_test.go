package proxycfg_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

func TestInstances(t *testing.T) {
	const node = `"Node":{"Node":"n","Address":"10.0.0.1"}`
	for _, c := range []struct {
		name, row string
		want      proxycfg.Endpoint
	}{
		{"address of the node", `"Service":{"ID":"1","Kind":"connect-proxy","Port":2,"Proxy":{"DestinationServiceName":"api"}}`,
			proxycfg.Endpoint{Address: "10.0.0.1", Port: 2, Service: "api", Passing: true, Weight: 1, Node: "n", ID: "1"}},
		{"another letter case needs the certificate of the called service", `"Service":{"ID":"1","Kind":"connect-proxy","Proxy":{"DestinationServiceName":"API"}}`,
			proxycfg.Endpoint{Address: "10.0.0.1", Service: "api", Passing: true, Weight: 1, Node: "n", ID: "1"}},
		{"own address, without a proxy", `"Service":{"ID":"1","Service":"api","Address":"h.example","Port":2,"Weights":{"Passing":7,"Warning":3}}`,
			proxycfg.Endpoint{Address: "h.example", Port: 2, Service: "api", Passing: true, Weight: 7, Node: "n", ID: "1"}},
		{"gateway", `"Service":{"ID":"1","Service":"gw","Kind":"terminating-gateway","Port":8443}`,
			proxycfg.Endpoint{Address: "10.0.0.1", Port: 8443, Service: "api", Gateway: true, Passing: true, Weight: 1, Node: "n", ID: "1"}},
		{"warning", `"Service":{"ID":"1","Service":"api","Weights":{"Passing":7,"Warning":3}},"Checks":[{"Status":"warning"},{"Status":"passing"}]`,
			proxycfg.Endpoint{Address: "10.0.0.1", Service: "api", Passing: true, Weight: 3, Node: "n", ID: "1"}},
		{"critical", `"Service":{"ID":"1","Service":"api"},"Checks":[{"Status":"warning"},{"Status":"critical"},{"Status":"warning"}]`,
			proxycfg.Endpoint{Address: "10.0.0.1", Service: "api", Weight: 1, Node: "n", ID: "1"}},
		{"lost agent", `"Service":{"ID":"1","Service":"api"},"Checks":[{"CheckID":"serfHealth","Status":"critical"},{"Status":"passing"}]`,
			proxycfg.Endpoint{Address: "10.0.0.1", Service: "api", AgentDown: true, Weight: 1, Node: "n", ID: "1"}},
		{"lost agent and critical", `"Service":{"ID":"1","Service":"api"},"Checks":[{"CheckID":"serfHealth","Status":"critical"},{"Status":"critical"}]`,
			proxycfg.Endpoint{Address: "10.0.0.1", Service: "api", Weight: 1, Node: "n", ID: "1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
				f.set(apiPath, "[{"+node+","+c.row+"}]")
				if d := cmp.Diff(w.snapshot().Upstreams[0].Endpoints["api"].Instances, []proxycfg.Endpoint{c.want}); d != "" {
					t.Errorf("got -, want +:\n%s", d)
				}
			})
		})
	}
}

// upstreamOf returns the only upstream of a proxy with the settings.
func upstreamOf(t *testing.T, f *fakeAgent, settings string, connections bool) *proxycfg.Upstream {
	t.Helper()
	f.set(registrationPath, registration(settings))
	w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy", L4Only: connections})
	defer w.stop()
	return w.snapshot().Upstreams[0]
}

func TestChainOverrides(t *testing.T) {
	const named = `{"DestinationName":"api","Datacenter":"dc2","MeshGateway":{"Mode":%q},"Config":{"protocol":%q,"connect_timeout_ms":%d}}`
	for _, c := range []struct {
		name, settings string
		connections    bool
		path           string
	}{
		{"none", `{"DestinationName":"api"}`, false, apiChainPath},
		{"datacenter", `{"DestinationName":"api","Datacenter":"dc2"}`, false, apiChainPath + " compile-dc=dc2"},
		{"connections", `{"DestinationName":"api"}`, true, apiChainPath + ` {"OverrideMeshGateway":{},"OverrideProtocol":"tcp"}`},
		{"all", fmt.Sprintf(named, "local", "http", 1500), false,
			apiChainPath + ` compile-dc=dc2 {"OverrideMeshGateway":{"Mode":"local"},"OverrideProtocol":"http","OverrideConnectTimeout":1500000000}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPopulatedFake(t)
				delete(f.objects, apiChainPath)
				f.set(c.path, chain("api"))
				if u := upstreamOf(t, f, c.settings, c.connections); u.Chain == nil {
					t.Errorf("the chain was not read from %s: %v", c.path, u.Err)
				}
			})
		})
	}
}

func TestPeerUpstream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		f.set(apiPath+" peer=east", sidecars("api", "10.3.0.1"))
		u := upstreamOf(t, f, `{"DestinationName":"api","DestinationPeer":"east"}`, true)
		if u.Err != nil || u.Chain == nil {
			t.Fatalf("got %+v", u)
		}
		target := u.Chain.Nodes[u.Chain.StartNode].Resolver.Target
		if e := u.Endpoints[target]; u.Chain.Targets[target].Peer != "east" || e == nil || e.Instances[0].Address != "10.3.0.1" {
			t.Errorf("got the target %+v with the instances %+v", u.Chain.Targets[target], e)
		}
	})
}

func TestUpstreamDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		f.set("/v1/discovery-chain/api compile-dc=dc2", chain("api"))
		f.set(registrationPath, registration(`{"DestinationName":"api"},{"DestinationName":"api","Datacenter":"dc3"}`))
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy", UpstreamDatacenter: "dc2"})
		defer w.stop()
		if all := w.snapshot().Upstreams; all[0].Datacenter != "dc2" || all[0].Chain == nil || all[1].Datacenter != "dc3" {
			t.Errorf("got %+v and %+v, want a chain for dc2 and an upstream in dc3", all[0], all[1])
		}
	})
}

func TestPreparedQuery(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		const path = "/v1/query/near/execute dc=dc2"
		f.set(path, `{"Service":"api","Nodes":`+sidecars("api", "10.0.0.1")+`}`)
		f.set(registrationPath, registration(`{"DestinationType":"prepared_query","DestinationName":"near","Datacenter":"dc2"}`))
		u := w.snapshot().Upstreams[0]
		if u.Err != nil || u.Chain != nil || u.Endpoints[""] == nil || u.Endpoints[""].Instances[0].Address != "10.0.0.1" {
			t.Fatalf("got %+v, want the instances that the query selected", u)
		}
		f.set(path, `{"Service":"api","Datacenter":"dc3","Nodes":`+sidecars("api", "10.0.0.2")+`}`)
		time.Sleep(10 * time.Second)
		if got := w.snapshot().Upstreams[0].Endpoints[""].Instances[0].Address; got != "10.0.0.2" {
			t.Errorf("got the instance %s ten seconds after a change, want 10.0.0.2", got)
		}
		if got := w.snapshot().Upstreams[0].Endpoints[""].Datacenter; got != "dc3" {
			t.Errorf("got datacenter %q after a failover, want dc3", got)
		}
	})
}
