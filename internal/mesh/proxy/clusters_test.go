package proxy_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// knows is a change that adds another cluster with a trust domain.
func knows(name, trustDomain string, a authority, exported bool) func(*proxycfg.Snapshot) {
	r := roots(a)
	r.TrustDomain = trustDomain
	p := &proxycfg.Peer{Name: name, Datacenter: "dc1", Roots: r, Exported: exported}
	return func(s *proxycfg.Snapshot) { s.Peers = &proxycfg.Peers{ByName: map[string]*proxycfg.Peer{name: p}} }
}

// TestOtherClusters connects web of the cluster west to db of east. Each has an authority of its own.
func TestOtherClusters(t *testing.T) {
	t.Parallel()
	other := strings.Replace(domain, "1111", "9999", 1)
	east, west, db := newAuthority(t), authorityOf(t, other), newApplication(t)
	dbProxy := startSidecar(t, east, "db", db.port(), knows("west", other, west, true))
	port := freePort(t)
	u := upstream(port, []proxycfg.Endpoint{instance(dbProxy.port)})
	u.Chain.Targets["0"].Peer, u.Chain.Targets["0"].Datacenter = "east", ""
	web := startSidecar(t, west, "web", freePort(t), knows("east", domain, east, false), calls(u), func(s *proxycfg.Snapshot) {
		s.Roots = roots(west)
		s.Roots.TrustDomain = other
		s.Leaf = west.leaf(strings.Replace(uri("web"), domain, other, 1))
	})
	dbProxy.logged("the proxy accepts connections", 1)
	works := func() {
		t.Helper()
		c := connect(t, port)
		exchange(t, c, nil, "hello")
		expect(t, db.next(), "hello")
	}
	works()
	dbProxy.change(allow(false, "web")) // an intention for web of this cluster
	expectEnd(t, connect(t, port), true)
	fromWest := &intention.Rules{Intentions: []intention.Intention{{SourceName: "web", SourcePeer: "west", DestinationName: "db", Action: intention.Allow}}}
	dbProxy.change(func(s *proxycfg.Snapshot) { s.Rules = fromWest })
	works()

	open := connect(t, port)
	exchange(t, open, nil, "hello")
	expect(t, db.next(), "hello")
	dbProxy.change(knows("west", other, west, false))
	expectEnd(t, open, true)
	expectEnd(t, connect(t, port), true)
	dbProxy.logged("the service is not exported to the cluster west", 1)

	// Another cluster cannot pretend to be a service of this one.
	web.change(func(s *proxycfg.Snapshot) { s.Leaf = west.leaf(uri("web")) })
	dbProxy.change(allow(true))
	expectEnd(t, connect(t, port), true)
}

// TestNamesOfOtherClusters has a cluster whose gateway has a host name that leads to the machine of the proxy.
func TestNamesOfOtherClusters(t *testing.T) {
	t.Parallel()
	a, inner := newAuthority(t), newApplication(t)
	u := upstream(freePort(t), []proxycfg.Endpoint{instance(inner.port())})
	u.Endpoints["0"].Instances[0].Address = "localhost"
	u.Chain.Targets["0"].Peer = "west"
	web := startSidecar(t, a, "web", freePort(t), knows("west", "other.consul", a, false), calls(u))
	expectEnd(t, connect(t, u.LocalBindPort), true)
	web.logged("only valid on its own machine", 1)
	if n := len(inner.accepted); n != 0 {
		t.Errorf("%d connections reached a port of this machine", n)
	}
}
