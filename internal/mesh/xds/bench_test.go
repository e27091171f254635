package xds

import (
	"strconv"
	"testing"
	"time"
)

// BenchmarkChangedResource measures the next message to a client with 5,000 clusters, of which one has a changed
// instance.
func BenchmarkChangedResource(b *testing.B) {
	d, now := newStreamState(true), time.Now()
	all := Resources{}
	names := make([]string, 5000)
	for i := range names {
		names[i] = "cluster-" + strconv.Itoa(i)
		all.Add(Clusters, &Resource{Name: names[i], Version: "1"})
		all.Add(Endpoints, &Resource{Name: names[i], Version: "1"})
	}
	d.updateSubscriptions(&request{typ: Clusters})
	d.updateSubscriptions(&request{typ: Listeners})
	d.updateSubscriptions(&request{typ: Endpoints, subscribe: names})
	for r, _ := d.nextResponse(all, now); r != nil; r, _ = d.nextResponse(all, now) {
		d.updateSubscriptions(&request{typ: r.typ, nonce: r.nonce})
	}
	for n := 2; b.Loop(); n++ {
		changed := &Resource{Name: names[n%len(names)], Version: strconv.Itoa(n)}
		all = all.Replace(Endpoints, map[string]*Resource{changed.Name: changed})
		if r, _ := d.nextResponse(all, now); r == nil || len(r.resources) != 1 {
			b.Fatalf("got the message %v, want one with the changed resource", r)
		}
		if r, _ := d.nextResponse(all, now); r != nil {
			b.Fatalf("got a further message %v", r)
		}
	}
}
