package envoy

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// TestChangesLeadToTheSameResources changes random upstreams. The resources must be those of a new Translator.
func TestChangesLeadToTheSameResources(t *testing.T) {
	for _, mode := range []string{"", api.ProxyModeTransparent} {
		t.Run("mode "+mode, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 1))
			services := []string{"a", "b", "c"}
			chains := map[string]*discochain.Chain{}
			for _, name := range services {
				var err error
				if chains[name], err = discochain.Compile(entries{}, discochain.Request{Service: name, Datacenter: "dc1", TrustDomain: "TD.consul"}); err != nil {
					t.Fatal(err)
				}
			}
			addr := func(port, bound int, name string) *proxycfg.Upstream {
				host := "10.0.0.1"
				if port%10 == 0 {
					host = "host.example" // its cluster contains the instances
				}
				return &proxycfg.Upstream{
					UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: name, LocalBindPort: bound},
					Chain:            chains[name],
					Endpoints: map[string]*proxycfg.Endpoints{
						name + ".default.default.dc1": {Instances: []proxycfg.Endpoint{{Address: host, Port: port}}},
					},
					VirtualAddresses: []string{fmt.Sprintf("240.0.0.%d", 1+port%3)},
				}
			}
			s := snapshot("web", 21000, nil, defaultAllow, addr(1, 9000, "a"), addr(1, 9001, "b"), addr(1, 9002, "c"), addr(1, 9003, "a"))
			s.Registration.Proxy.Mode = mode
			var x Translator
			x.Translate(s)
			for n := range 500 {
				next := *s
				next.Upstreams = slices.Clone(s.Upstreams)
				for range 1 + random.IntN(2) {
					i := random.IntN(4)
					name := next.Upstreams[i].DestinationName
					if random.IntN(10) == 0 {
						name = services[random.IntN(3)]
					}
					next.Upstreams[i] = addr(100+random.IntN(100), 9000+i, name)
				}
				if u := *next.Upstreams[3]; u.DestinationName == next.Upstreams[0].DestinationName {
					u.Endpoints = next.Upstreams[0].Endpoints // a Watcher has one set of instances for a service
					next.Upstreams[3] = &u
				}
				s = &next
				got, problems := x.Translate(s)
				var fresh Translator
				want, _ := fresh.Translate(s)
				if len(problems) > 0 {
					t.Fatal(problems)
				}
				for _, typ := range []xds.Type{xds.Clusters, xds.Endpoints, xds.Listeners, xds.Routes} {
					if len(got[typ]) != len(want[typ]) {
						t.Fatalf("change %d: got %d resources of the type %s, a new Translator has %d", n, len(got[typ]), typ, len(want[typ]))
					}
					for name, r := range want[typ] {
						if x := got.Find(typ, name); x == nil || x.Version != r.Version {
							t.Fatalf("change %d: got %s %s as %v, want that of a new Translator: %v", n, typ, name, x, r)
						}
					}
				}
			}
		})
	}
}

// TestOldSnapshotsAreReleased changes each upstream of a proxy. Its resources must not keep the snapshots from which
// they were made.
func TestOldSnapshotsAreReleased(t *testing.T) {
	chain, err := discochain.Compile(entries{}, discochain.Request{Service: "api", Datacenter: "dc1", TrustDomain: "TD.consul"})
	if err != nil {
		t.Fatal(err)
	}
	addr := func(port, bound int) *proxycfg.Upstream {
		return &proxycfg.Upstream{
			UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: "api", LocalBindPort: bound}, Chain: chain,
			Endpoints: map[string]*proxycfg.Endpoints{"api.default.default.dc1": {Instances: []proxycfg.Endpoint{{Address: "10.0.0.1", Port: port}}}},
		}
	}
	s := snapshot("web", 21000, nil, defaultAllow, addr(1, 9000), addr(1, 9001), addr(1, 9002))
	var x Translator
	x.Translate(s)
	old := []weak.Pointer[proxycfg.Snapshot]{weak.Make(s)}
	for i := range s.Upstreams {
		next := *s
		next.Upstreams = slices.Clone(s.Upstreams)
		next.Upstreams[i] = addr(2, 9000+i)
		s = &next
		x.Translate(s)
		old = append(old, weak.Make(s))
	}
	runtime.GC()
	for i, p := range old[:len(old)-1] {
		if p.Value() != nil {
			t.Errorf("the snapshot %d of %d is still in memory", i+1, len(old))
		}
	}
	runtime.KeepAlive(&x)
}
