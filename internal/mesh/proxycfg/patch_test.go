package proxycfg_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// TestChangesLeadToTheSameSnapshot changes random instances and chains. The upstreams must match a new Watcher's, and
// unchanged ones must be shared with the previous snapshot.
func TestChangesLeadToTheSameSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 1))
		f := newPopulatedFake(t)
		services := []string{"a", "b", "c", "d"}
		targets := map[string]string{}
		var upstreams []string
		for i, name := range append(services, "a") { // a is an upstream at two ports
			upstreams = append(upstreams, fmt.Sprintf(`{"DestinationName":%q,"LocalBindPort":%d}`, name, 9000+i))
			targets[name] = name
			f.set("/v1/discovery-chain/"+name, chain(name))
			f.set("/v1/health/connect/"+name, sidecars(name, "10.0.0.1"))
		}
		f.set(registrationPath, registration(upstreams...))
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
		defer w.stop()
		last := w.snapshot()
		for n := range 200 {
			name, to := services[random.IntN(len(services))], services[random.IntN(len(services))]
			if random.IntN(3) == 0 {
				targets[name] = to
				f.set("/v1/discovery-chain/"+name, chain(to))
			} else {
				f.set("/v1/health/connect/"+name, sidecars(name, fmt.Sprintf("10.0.1.%d", n)))
			}
			s := w.snapshot()
			var watched []string
			for _, path := range f.blockedPaths() {
				if service, ok := strings.CutPrefix(path, "/v1/health/connect/"); ok {
					watched = append(watched, service)
				}
			}
			if want := slices.Compact(slices.Sorted(maps.Values(targets))); !slices.Equal(watched, want) {
				t.Fatalf("change %d: follows the instances of %q, want %q", n, watched, want)
			}
			fresh := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
			want := fresh.snapshot()
			fresh.stop()
			if d := cmp.Diff(s.Upstreams, want.Upstreams); d != "" {
				t.Fatalf("change %d of %s: got -, want those of a new Watcher +:\n%s", n, name, d)
			}
			for i, u := range s.Upstreams {
				if u != last.Upstreams[i] && cmp.Equal(u, last.Upstreams[i]) {
					t.Fatalf("change %d of %s: the upstream %s is not shared", n, name, u.DestinationName)
				}
			}
			last = s
		}
	})
}
