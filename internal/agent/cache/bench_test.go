package cache

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// discardWriter is a ResponseWriter without a connection.
type discardWriter struct{ h http.Header }

func (d *discardWriter) Header() http.Header         { return d.h }
func (d *discardWriter) WriteHeader(int)             {}
func (d *discardWriter) Write(b []byte) (int, error) { return len(b), nil }

// BenchmarkHundredInstances reads a service with a hundred instances, with two checks each, through a client agent.
// "forwarded" is the cost without the cache, including the server's but not the network's.
func BenchmarkHundredInstances(b *testing.B) {
	p := newAgentPair(b, nil)
	end := p.runCache()
	defer end()
	for i := range 100 {
		p.registerAll(fmt.Sprintf(`{"Node":"n%d","Address":"10.0.0.%d","Service":{"Service":"web","Tags":["v1"],"Port":80},"Checks":[{"CheckID":"serfHealth","Status":"passing"},{"CheckID":"tcp","ServiceID":"web","Status":"passing"}]}`, i, i))
	}
	for _, c := range []struct{ name, target, encoding string }{
		{"cached", "?cached", "identity"},
		{"cached and passing", "?cached&passing", "identity"},
		{"cached, compressed", "?cached", "gzip"},
		{"blocking", "?index=1", "identity"},
		{"forwarded", "", "identity"},
		{"forwarded, compressed", "", "gzip"},
	} {
		b.Run(c.name, func(b *testing.B) {
			r := httptest.NewRequest(http.MethodGet, onWeb+c.target, nil)
			r.Header.Set("Accept-Encoding", c.encoding)
			w := &discardWriter{}
			b.ReportAllocs()
			for b.Loop() {
				w.h = http.Header{}
				p.client.ServeHTTP(w, r)
			}
			if w.h.Get("X-Consul-Index") != "110" {
				b.Fatalf("got %v", w.h)
			}
		})
	}
}

// BenchmarkLoad loads a service with a hundred instances, as a cache entry does after each change: the server's
// response, without the network, and its conversion.
func BenchmarkLoad(b *testing.B) {
	p := newAgentPair(b, nil)
	for i := range 100 {
		p.registerAll(fmt.Sprintf(`{"Node":"n%d","Address":"10.0.0.%d","Service":{"Service":"web","Tags":["v1"],"Port":80},"Checks":[{"CheckID":"serfHealth","Status":"passing"},{"CheckID":"tcp","ServiceID":"web","Status":"passing"}]}`, i, i))
	}
	b.ReportAllocs()
	for b.Loop() {
		if s, err := p.store.Service(b.Context(), "", "web", Options{Wait: true, Fresh: true}); err != nil || len(s.Instances) != 100 {
			b.Fatal(s, err)
		}
	}
}

// BenchmarkConvertForDNS converts a service of 2,000 instances, with and without the result for its previous version.
func BenchmarkConvertForDNS(b *testing.B) {
	rows := make([]catalog.Health, 2000)
	for i := range rows {
		rows[i].Node = &catalog.Node{
			Node:            fmt.Sprint("n", i),
			Address:         "10.0.0.1",
			TaggedAddresses: catalog.Labels{"lan": "10.0.0.1", "wan": "10.0.0.1"},
		}
		rows[i].Service = &catalog.Service{ID: "web", Service: "web", Tags: []string{"v1", "http"}}
	}
	for name, old := range map[string]*Service{"first": nil, "again": newService(rows, nil)} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				newService(rows, old)
			}
		})
	}
}
