package dnsserver

import (
	"slices"
	"testing"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

func TestNamedPorts(t *testing.T) {
	t.Parallel()
	lookup := newTestCatalog()
	node := lookup.nodes["/n1"]
	ports := []catalog.NamedPort{
		{Name: "web", Port: 80, Default: true}, {Name: "Admin", Port: 81}, {Name: "query", Port: 82}, {Name: "_x", Port: 83},
	}
	shop := newService(cache.Instance{Node: node, Port: 80, Ports: ports, Tags: []string{"v1"}}, cache.Instance{Node: node, Port: 90})
	lookup.services["/shop"], lookup.services["dc2/shop"] = shop, shop
	s := testServer(t, lookup, nil)
	for name, want := range map[string][]uint16{
		"shop.service.consul.":                     {80, 90},
		"shop.service.web.port.consul.":            {80},
		"shop.service.ADMIN.port.consul.":          {81},
		"v1.shop.service.admin.port.dc2.consul.":   {81},
		"shop.service.admin.port.dc2.dc.consul.":   {81},
		"_shop._tcp.service.admin.port.consul.":    {81},
		"_shop._tcp.admin.port.consul.":            {81},
		"shop.service.query.port.consul.":          {82},
		"shop.service._x.port.consul.":             {83},
		"shop.service.other.port.consul.":          nil,
		"v2.shop.service.admin.port.consul.":       nil,
		"shop.service.admin.port.web.port.consul.": nil,
		"n1.node.admin.port.consul.":               nil,
	} {
		resp := runQuery(t, s, newQuery(name, dns.TypeSRV), overTCP)
		var got []uint16
		for _, rr := range resp.Answer {
			got = append(got, rr.(*dns.SRV).Port)
		}
		if slices.Sort(got); !slices.Equal(got, want) || (resp.Rcode == dns.RcodeNameError) != (want == nil) {
			t.Errorf("SRV %s: got ports %v and code %d, want %v", name, got, resp.Rcode, want)
		}
	}
}
