package envoy

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// BenchmarkChangedInstance measures a change to one of a proxy's 5,000 upstreams, which have 3 instances each.
func BenchmarkChangedInstance(b *testing.B) {
	all := make([]*proxycfg.Upstream, 5000)
	for i := range all {
		name := fmt.Sprintf("api%d", i)
		chain, err := discochain.Compile(entries{}, discochain.Request{Service: name, Datacenter: "dc1", TrustDomain: "TD.consul"})
		if err != nil {
			b.Fatal(err)
		}
		endpoints := map[string]*proxycfg.Endpoints{name + ".default.default.dc1": {Instances: []proxycfg.Endpoint{
			{Address: "10.0.0.1", Port: 21000}, {Address: "10.0.0.2", Port: 21000}, {Address: "10.0.0.3", Port: 21000},
		}}}
		all[i] = &proxycfg.Upstream{
			UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: name, LocalBindPort: 10000 + i}, Chain: chain, Endpoints: endpoints,
		}
	}
	s := snapshot("web", 21000, nil, defaultAllow, all...)
	var x Translator
	if _, problems := x.Translate(s); len(problems) > 0 {
		b.Fatal(problems)
	}
	port := 21000
	for b.Loop() {
		port++
		changed, next := *all[0], *s
		changed.Endpoints = map[string]*proxycfg.Endpoints{"api0.default.default.dc1": {Instances: []proxycfg.Endpoint{{Address: "10.0.0.1", Port: port}}}}
		next.Upstreams = slices.Clone(all)
		next.Upstreams[0] = &changed
		x.Translate(&next)
	}
}

// BenchmarkNewCertificate measures a new certificate for a proxy with one upstream: everything is translated again.
func BenchmarkNewCertificate(b *testing.B) {
	chain, err := discochain.Compile(entries{}, discochain.Request{Service: "api", Datacenter: "dc1", TrustDomain: "TD.consul"})
	if err != nil {
		b.Fatal(err)
	}
	s := snapshot("web", 21000, map[string]any{"protocol": "http"}, defaultAllow, &proxycfg.Upstream{
		UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: "api", LocalBindPort: 9191}, Chain: chain,
	})
	var x Translator
	for b.Loop() {
		next, leaf := *s, *s.Leaf
		next.Leaf = &leaf
		x.Translate(&next)
	}
}
