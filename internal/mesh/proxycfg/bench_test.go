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

// BenchmarkChange runs 100 proxies with 50 upstreams each on one agent, or one proxy with 5,000, and measures the time
// from an instance change until every proxy's snapshot has it. B/proxy is the memory per proxy, including its queries'
// stacks but not the agent's share.
func BenchmarkChange(b *testing.B) {
	for _, c := range []struct{ proxies, upstreams, tokens int }{{100, 50, 1}, {100, 50, 100}, {1, 5000, 1}} {
		b.Run(fmt.Sprintf("proxies=%d/upstreams=%d/tokens=%d", c.proxies, c.upstreams, c.tokens), func(b *testing.B) {
			f := newPopulatedFake(b)
			named := make([]string, c.upstreams)
			for i := range named {
				name := "s" + strconv.Itoa(i)
				named[i] = fmt.Sprintf(`{"DestinationName":%q,"LocalBindPort":%d}`, name, 9000+i)
				f.set("/v1/discovery-chain/"+name, chain(name))
				f.set("/v1/health/connect/"+name, sidecars(name, "10.0.0.1", "10.0.0.2", "10.0.0.3"))
			}
			f.set(registrationPath, registration(named...))
			before := memoryInUse()
			client := client.New(f)
			cache, stop := startCache(client)
			defer stop()
			all := make([]*runningWatcher, c.proxies)
			for i := range all {
				all[i] = startWatcher(b, proxycfg.Config{API: client, ID: "web-proxy", Token: strconv.Itoa(i % c.tokens), Cache: cache})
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
			after := memoryInUse()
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

// memoryInUse returns the heap and stack bytes in use.
func memoryInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}
