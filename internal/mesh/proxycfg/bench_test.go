package proxycfg_test

import (
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// BenchmarkChange runs 100 proxies with 50 upstreams each at one agent, or one with 5,000, and measures the time from a changed
// instance until all proxies have a snapshot with it. B/proxy is the memory of all proxies, with the stacks of their queries, without the
// agent's part.
func BenchmarkChange(b *testing.B) {
	for _, c := range []struct{ proxies, upstreams, tokens int }{{100, 50, 1}, {100, 50, 100}, {1, 5000, 1}} {
		b.Run(fmt.Sprintf("proxies=%d/upstreams=%d/tokens=%d", c.proxies, c.upstreams, c.tokens), func(b *testing.B) {
			f := complete(b)
			named := make([]string, c.upstreams)
			for i := range named {
				name := "s" + strconv.Itoa(i)
				named[i] = fmt.Sprintf(`{"DestinationName":%q,"LocalBindPort":%d}`, name, 9000+i)
				f.set("/v1/discovery-chain/"+name, chain(name))
				f.set("/v1/health/connect/"+name, sidecars(name, "10.0.0.1", "10.0.0.2", "10.0.0.3"))
			}
			f.set(registrationPath, registration(named...))
			before := inUse()
			client, cache := client.New(f), &proxycfg.Cache{}
			all := make([]*running, c.proxies)
			for i := range all {
				all[i] = run(b, proxycfg.Config{API: client, ID: "web-proxy", Token: strconv.Itoa(i % c.tokens), Cache: cache})
				defer all[i].stop()
			}
			await := func(address string) {
				var waiting sync.WaitGroup
				for _, w := range all {
					waiting.Go(func() {
						for {
							state, changed := w.State.Watch()
							if s := state.Snapshot; s != nil && len(s.Upstreams[0].Endpoints) == 1 && s.Upstreams[0].Endpoints["s0"].Instances[0].Address == address {
								return
							}
							<-changed
						}
					})
				}
				waiting.Wait()
			}
			await("10.0.0.1")
			after := inUse()
			b.ResetTimer()
			for i := range b.N {
				address := fmt.Sprintf("10.1.%d.%d", i>>8&255, i&255)
				f.set("/v1/health/connect/s0", sidecars("s0", address, "10.0.0.2", "10.0.0.3"))
				await(address)
			}
			b.ReportMetric(float64(after-before)/float64(c.proxies), "B/proxy")
		})
	}
}

// inUse returns the memory of the heap and of stacks.
func inUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}
