package proxy_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// withPeer is a snapshot change that adds a peer cluster with the given trust domain.
func withPeer(name, trustDomain string, a testCA, exported bool) func(*proxycfg.Snapshot) {
	r := roots(a)
	r.TrustDomain = trustDomain
	p := &proxycfg.Peer{Name: name, Datacenter: "dc1", Roots: r, Exported: exported}
	return func(s *proxycfg.Snapshot) { s.Peers = &proxycfg.Peers{ByName: map[string]*proxycfg.Peer{name: p}} }
}

// TestClusterPeering connects web in cluster west to db in cluster east. Each has its own CA.
func TestClusterPeering(t *testing.T) {
	t.Parallel()
	other := strings.Replace(domain, "1111", "9999", 1)
	east, west, db := newCA(t), newCAForDomain(t, other), newApplication(t)
	dbProxy := startSidecar(t, east, "db", db.port(), withPeer("west", other, west, true))
	port := freePort(t)
	u := upstream(port, []proxycfg.Endpoint{instance(dbProxy.port)})
	u.Chain.Targets["0"].Peer, u.Chain.Targets["0"].Datacenter = "east", ""
	web := startSidecar(t, west, "web", freePort(t), withPeer("east", domain, east, false), withUpstreams(u), func(s *proxycfg.Snapshot) {
		s.Roots = roots(west)
		s.Roots.TrustDomain = other
		s.Leaf = west.leaf(strings.Replace(serviceURI("web"), domain, other, 1))
	})
	dbProxy.waitForLog("proxy is listening", 1)
	works := func() {
		t.Helper()
		c := connect(t, port)
		sendText(t, c, nil, "hello")
		expectText(t, db.next(), "hello")
	}
	works()
	dbProxy.updateSnapshot(withIntentions(false, "web")) // an intention for the local cluster's web
	expectClosed(t, connect(t, port), true)
	fromWest := &intention.Rules{Intentions: []intention.Intention{{SourceName: "web", SourcePeer: "west", DestinationName: "db", Action: api.IntentionAllow}}}
	dbProxy.updateSnapshot(func(s *proxycfg.Snapshot) { s.Rules = fromWest })
	works()

	open := connect(t, port)
	sendText(t, open, nil, "hello")
	expectText(t, db.next(), "hello")
	dbProxy.updateSnapshot(withPeer("west", other, west, false))
	expectClosed(t, open, true)
	expectClosed(t, connect(t, port), true)
	dbProxy.waitForLog("the service is not exported to peer west", 1)

	// A peer cannot impersonate a local service.
	web.updateSnapshot(func(s *proxycfg.Snapshot) { s.Leaf = west.leaf(serviceURI("web")) })
	dbProxy.updateSnapshot(withIntentions(true))
	expectClosed(t, connect(t, port), true)
}

// TestPeerHostnameResolvingToLoopback has a peer whose gateway's hostname resolves to the proxy's host.
func TestPeerHostnameResolvingToLoopback(t *testing.T) {
	t.Parallel()
	a, inner := newCA(t), newApplication(t)
	u := upstream(freePort(t), []proxycfg.Endpoint{instance(inner.port())})
	u.Endpoints["0"].Instances[0].Address = "localhost"
	u.Chain.Targets["0"].Peer = "west"
	web := startSidecar(t, a, "web", freePort(t), withPeer("west", "other.consul", a, false), withUpstreams(u))
	expectClosed(t, connect(t, u.LocalBindPort), true)
	web.waitForLog("only reachable from its own host", 1)
	if n := len(inner.accepted); n != 0 {
		t.Errorf("%d connections reached a port of this machine", n)
	}
}
