package dnsserver

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// defaultSettings returns the settings of an empty configuration.
func defaultSettings() Settings {
	return Settings{
		AllowStale: true, MaxStale: 87600 * time.Hour, UDPAnswerLimit: 3, NodeMetaTXT: true,
		SOA: SOA{Refresh: 3600, Retry: 600, Expire: 86400}, RecursorTimeout: 2 * time.Second,
	}
}

// fakeLookup is an in-memory catalog. Keys are dc/name; dc is empty for the local datacenter.
type fakeLookup struct {
	services, connect map[string]*cache.Service
	nodes             map[string]*cache.Node
	owners            map[string]cache.Owner
	queries           map[string]*cache.QueryResult
	err               error
	notHere           bool // fail without Wait
}

func (f *fakeLookup) lookupError(dc string, o cache.Options) error {
	switch {
	case f.notHere && !o.Wait:
		return cache.ErrNotCached
	case f.err != nil:
		return f.err
	case dc != "" && dc != "dc1" && dc != "dc2" && !strings.HasSuffix(dc, cache.PeerSuffix):
		return failure.New(failure.NoPath, failure.TextNoPath)
	}
	return nil
}

func dcKey(dc, name string) string {
	if dc == "dc1" {
		dc = ""
	}
	return dc + "/" + name
}

func (f *fakeLookup) Service(_ context.Context, dc, name string, o cache.Options) (*cache.Service, error) {
	return f.services[dcKey(dc, name)], f.lookupError(dc, o)
}

func (f *fakeLookup) Connect(_ context.Context, dc, name string, o cache.Options) (*cache.Service, error) {
	return f.connect[dcKey(dc, name)], f.lookupError(dc, o)
}

func (f *fakeLookup) Ingress(_ context.Context, dc, name string, o cache.Options) (*cache.Service, error) {
	if name != "web" {
		return nil, f.lookupError(dc, o)
	}
	return f.connect[dcKey(dc, name)], f.lookupError(dc, o)
}

func (f *fakeLookup) Virtual(_ context.Context, dc, name string, o cache.Options) (ip netip.Addr, err error) {
	if name == "web" {
		ip = netip.MustParseAddr("240.0.0.1")
	}
	return ip, f.lookupError(dc, o)
}

func (f *fakeLookup) Node(_ context.Context, dc, name string, o cache.Options) (*cache.Node, error) {
	return f.nodes[dcKey(dc, name)], f.lookupError(dc, o)
}

func (f *fakeLookup) Owner(_ context.Context, ip netip.Addr, o cache.Options) (cache.Owner, error) {
	return f.owners[ip.String()], f.lookupError("", o)
}

func (f *fakeLookup) Query(_ context.Context, dc, name string, from netip.Addr, o cache.Options) (*cache.QueryResult, error) {
	if from.IsValid() {
		name += " from " + from.String()
	}
	return f.queries[dcKey(dc, name)], f.lookupError(dc, o)
}

func parseAddress(text string) cache.Address {
	ip, _ := netip.ParseAddr(text)
	return cache.Address{Text: text, IP: ip}
}

func taggedAddresses(pairs ...string) map[string]cache.Address {
	m := map[string]cache.Address{}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = parseAddress(pairs[i+1])
	}
	return m
}

func newService(list ...cache.Instance) *cache.Service { return &cache.Service{Instances: list} }

// newTestCatalog returns the data that most tests use.
func newTestCatalog() *fakeLookup {
	n1 := &cache.Node{Name: "n1", Address: parseAddress("10.0.0.1"), Tagged: taggedAddresses("lan", "10.0.0.1", "lan_ipv4", "10.0.0.1", "wan", "198.51.100.1", "wan_ipv4", "198.51.100.1")}
	n2 := &cache.Node{Name: "n2", Address: parseAddress("10.0.0.2"), Meta: []cache.Pair{{Key: "a=b", Value: "c"}, {Key: "rfc1035-x", Value: "only value"}}}
	n6 := &cache.Node{Name: "n6", Address: parseAddress("fd00::6")}
	dual := &cache.Node{Name: "dual", Address: parseAddress("10.0.0.7"), Tagged: taggedAddresses("lan_ipv4", "10.0.0.7", "lan_ipv6", "fd00::7")}
	named := &cache.Node{Name: "named", Address: parseAddress("n1.node.consul")}
	outside := &cache.Node{Name: "outside", Address: parseAddress("www.example.com")}
	return &fakeLookup{
		nodes: map[string]*cache.Node{"/n1": n1, "/n2": n2, "/n6": n6, "/dual": dual, "/named": named, "/outside": outside, "/a.b": {Name: "a.b", Address: parseAddress("10.0.0.9")}, "dc2/n1": n1, "east.peer/n1": n1},
		services: map[string]*cache.Service{
			"/consul":       newService(cache.Instance{Node: n1, Port: 8300}, cache.Instance{Node: &cache.Node{Name: "bad_name", Address: parseAddress("10.0.0.8")}}),
			"/web":          newService(cache.Instance{Node: n1, Service: "web", Port: 80, Weight: 1, Tags: []string{"v1", "blue.green"}}),
			"/own":          newService(cache.Instance{Node: n1, Service: "own", Port: 8080, Weight: 5, Address: parseAddress("10.1.0.1")}),
			"/meta":         newService(cache.Instance{Node: n2, Port: 1, Weight: 1}, cache.Instance{Node: n2, ID: "2", Port: 2, Weight: 1}),
			"/sick":         newService(cache.Instance{Node: n1, Port: 1, Health: cache.Critical}, cache.Instance{Node: n2, Port: 1, Health: cache.Warning, Weight: 3}),
			"/dead":         newService(cache.Instance{Node: n1, Health: cache.Critical}),
			"/six":          newService(cache.Instance{Node: n6, Port: 6, Weight: 1}),
			"/dual":         newService(cache.Instance{Node: dual, Port: 7, Weight: 1}),
			"/alias":        newService(cache.Instance{Node: n2, Port: 1, Weight: 1, Address: parseAddress("n1.node.consul")}),
			"/self":         newService(cache.Instance{Node: n1, Port: 1, Weight: 1, Address: parseAddress("Self.service.consul")}),
			"/far":          newService(cache.Instance{Node: n1, Port: 1, Weight: 1, Address: parseAddress("www.example.com")}),
			"/loop":         newService(cache.Instance{Node: n1, Port: 1, Weight: 1, Address: parseAddress("pool.service.consul")}),
			"/pool":         newService(cache.Instance{Node: n1, Port: 1, Weight: 1, Address: parseAddress("loop.service.consul")}),
			"dc2/web":       newService(cache.Instance{Node: n1, Port: 80, Weight: 1}),
			"east.peer/web": newService(cache.Instance{Node: n1, Port: 80, Weight: 1}),
			"east.peer/api": newService(cache.Instance{Node: n1, Address: parseAddress("10.0.0.7"), Port: 81, Weight: 1}),
			"/ttl-long":     newService(cache.Instance{Node: n1}),
		},
		connect: map[string]*cache.Service{"/web": newService(cache.Instance{Node: n2, Port: 21000, Weight: 1})},
		owners:  map[string]cache.Owner{"10.0.0.1": {Node: "n1"}, "10.1.0.1": {Service: "own"}, "fd00::6": {Node: "n6"}},
	}
}

func testServer(t testing.TB, l Lookup, change func(*Config)) *Server {
	t.Helper()
	c := Config{Domain: "consul.", AltDomain: "other.test.", Datacenter: "dc1", Settings: defaultSettings(), Lookup: l}
	c.Settings.RecursorTimeout = testTimeout
	if change != nil {
		change(&c)
	}
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func newQuery(name string, qtype uint16) *dns.Msg {
	m := new(dns.Msg)
	m.Id = 4711
	m.Question = []dns.Question{{Name: name, Qtype: qtype, Qclass: dns.ClassINET}}
	return m
}

// runQuery encodes a query and decodes the response.
func runQuery(t testing.TB, s *Server, q *dns.Msg, via transport) *dns.Msg {
	t.Helper()
	raw, err := q.Pack()
	if err != nil {
		t.Fatal(err)
	}
	out, err := newExchange(s).handleQuery(t.Context(), raw, via, true)
	if err != nil {
		t.Fatal(err)
	}
	m := new(dns.Msg)
	if err := m.Unpack(out); err != nil {
		t.Fatalf("cannot read the response: %v\n%x", err, out)
	}
	return m
}

// formatSections formats a response as text: the code unless it is success, then one line per record,
// with 0 as the serial of SOA.
func formatSections(m *dns.Msg) []string {
	var lines []string
	if m.Rcode != dns.RcodeSuccess {
		lines = append(lines, dns.RcodeToString[m.Rcode])
	}
	for _, s := range []struct {
		mark string
		list []dns.RR
	}{{"", m.Answer}, {"ns ", m.Ns}, {"+ ", m.Extra}} {
		var part []string
		for _, rr := range s.list {
			if soa, ok := rr.(*dns.SOA); ok {
				soa.Serial = 0
			}
			if rr.Header().Rrtype != dns.TypeOPT {
				part = append(part, s.mark+strings.Join(strings.Fields(rr.String()), " "))
			}
		}
		slices.Sort(part)
		lines = append(lines, part...)
	}
	return lines
}

const soaLine = "ns consul. 0 IN SOA ns.consul. hostmaster.consul. 0 3600 600 86400 0"

func TestAnswers(t *testing.T) {
	nx := []string{"NXDOMAIN", soaLine}
	lines := func(l ...string) []string { return l }
	for _, c := range []struct {
		name, question, qtype string
		change                func(*Config)
		want                  []string
	}{
		{name: "node", question: "n1.node.consul.", qtype: "A", want: lines("n1.node.consul. 0 IN A 10.0.0.1")},
		{name: "node in the own datacenter, named", question: "n1.node.dc1.consul.", qtype: "A", want: lines("n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "node in .dc form", question: "n1.node.dc2.dc.consul.", qtype: "A", want: lines("n1.node.dc2.dc.consul. 0 IN A 10.0.0.1")},
		{name: "node in a datacenter nobody knows", question: "n1.node.dc9.consul.", qtype: "A", want: nx},
		{name: "node of a peer", question: "n1.node.x.peer.consul.", qtype: "A", want: nx},
		{name: "node with a dot", question: "a.b.node.consul.", qtype: "A", want: lines("a.b.node.consul. 0 IN A 10.0.0.9")},
		{name: "unknown node", question: "n9.node.consul.", qtype: "A", want: nx},
		{name: "case is kept", question: "N1.NoDe.ConSul.", qtype: "A", want: lines("N1.NoDe.ConSul. 0 IN A 10.0.0.1")},
		{name: "case is kept without compression", question: "N1.NoDe.ConSul.", qtype: "A", change: func(c *Config) { c.Settings.DisableCompression = true }, want: lines("N1.NoDe.ConSul. 0 IN A 10.0.0.1")},
		{name: "second domain", question: "n1.node.other.test.", qtype: "A", want: lines("n1.node.other.test. 0 IN A 10.0.0.1")},
		{name: "node TTL", question: "n1.node.consul.", qtype: "A", change: func(c *Config) { c.Settings.NodeTTL = 7*time.Second + time.Millisecond }, want: lines("n1.node.consul. 7 IN A 10.0.0.1")},
		{name: "node metadata", question: "n2.node.consul.", qtype: "A", want: lines("n2.node.consul. 0 IN A 10.0.0.2", "+ n2.node.consul. 0 IN TXT \"a`=b=c\"", `+ n2.node.consul. 0 IN TXT "only value"`)},
		{name: "node metadata off", question: "n2.node.consul.", qtype: "A", change: func(c *Config) { c.Settings.NodeMetaTXT = false }, want: lines("n2.node.consul. 0 IN A 10.0.0.2")},
		{name: "TXT of a node, metadata off", question: "n2.node.consul.", qtype: "TXT", change: func(c *Config) { c.Settings.NodeMetaTXT = false }, want: lines("n2.node.consul. 0 IN TXT \"a`=b=c\"", `n2.node.consul. 0 IN TXT "only value"`)},
		{name: "ANY of a node", question: "n2.node.consul.", qtype: "ANY", want: lines("n2.node.consul. 0 IN A 10.0.0.2", "n2.node.consul. 0 IN TXT \"a`=b=c\"", `n2.node.consul. 0 IN TXT "only value"`)},
		{name: "SRV of a node", question: "n1.node.consul.", qtype: "SRV"},
		{name: "AAAA of an IPv4 node", question: "n1.node.consul.", qtype: "AAAA"},
		{name: "AAAA of an IPv6 node", question: "n6.node.consul.", qtype: "AAAA", want: lines("n6.node.consul. 0 IN AAAA fd00::6")},
		{name: "AAAA of a node with both", question: "dual.node.consul.", qtype: "AAAA", want: lines("dual.node.consul. 0 IN AAAA fd00::7")},
		{name: "A of a node with both", question: "dual.node.consul.", qtype: "A", want: lines("dual.node.consul. 0 IN A 10.0.0.7")},
		{name: "ANY of a node with both", question: "dual.node.consul.", qtype: "ANY", want: lines("dual.node.consul. 0 IN AAAA fd00::7")},
		{name: "WAN address", question: "n1.node.dc2.consul.", qtype: "A", change: func(c *Config) { c.TranslateWAN = true }, want: lines("n1.node.dc2.consul. 0 IN A 198.51.100.1")},
		{name: "no WAN address at home", question: "n1.node.consul.", qtype: "A", change: func(c *Config) { c.TranslateWAN = true }, want: lines("n1.node.consul. 0 IN A 10.0.0.1")},
		{name: "node that is another name", question: "named.node.consul.", qtype: "A", want: lines("n1.node.consul. 0 IN A 10.0.0.1", "named.node.consul. 0 IN CNAME n1.node.consul.")},
		{name: "node that is a name elsewhere", question: "outside.node.consul.", qtype: "A", want: lines("outside.node.consul. 0 IN CNAME www.example.com.")},

		{name: "service", question: "web.service.consul.", qtype: "A", want: lines("web.service.consul. 0 IN A 10.0.0.1")},
		{name: "service elsewhere", question: "web.service.dc2.consul.", qtype: "A", want: lines("web.service.dc2.consul. 0 IN A 10.0.0.1")},
		{name: "unknown service", question: "nope.service.consul.", qtype: "A", want: nx},
		{name: "address of its own", question: "own.service.consul.", qtype: "A", want: lines("own.service.consul. 0 IN A 10.1.0.1")},
		{name: "tag", question: "V1.web.service.consul.", qtype: "A", want: lines("V1.web.service.consul. 0 IN A 10.0.0.1")},
		{name: "tag with a dot", question: "blue.green.web.service.consul.", qtype: "A", want: lines("blue.green.web.service.consul. 0 IN A 10.0.0.1")},
		{name: "tag nobody has", question: "v2.web.service.consul.", qtype: "A", want: nx},
		{name: "critical instances are left out", question: "sick.service.consul.", qtype: "A", want: lines("sick.service.consul. 0 IN A 10.0.0.2")},
		{name: "only passing", question: "sick.service.consul.", qtype: "A", change: func(c *Config) { c.Settings.OnlyPassing = true }, want: nx},
		{name: "all critical", question: "dead.service.consul.", qtype: "A", want: nx},
		{name: "other family", question: "six.service.consul.", qtype: "A", want: lines(soaLine)},
		{name: "IPv6", question: "six.service.consul.", qtype: "AAAA", want: lines("six.service.consul. 0 IN AAAA fd00::6")},
		{name: "TXT of a service is its address", question: "web.service.consul.", qtype: "TXT", want: lines("web.service.consul. 0 IN A 10.0.0.1")},
		{name: "MX of a service", question: "web.service.consul.", qtype: "MX", want: lines(soaLine)},
		{name: "CNAME of a service with an address", question: "own.service.consul.", qtype: "CNAME", want: lines(soaLine)},
		{name: "HTTPS of a service that is a name elsewhere", question: "far.service.consul.", qtype: "HTTPS", want: lines("far.service.consul. 0 IN CNAME www.example.com.")},
		{name: "MX of an unknown service", question: "nope.service.consul.", qtype: "MX", want: nx},
		{name: "ANY with both families", question: "dual.service.consul.", qtype: "ANY", want: lines("dual.service.consul. 0 IN AAAA fd00::7")},
		{name: "service TTL", question: "ttl-long.service.consul.", qtype: "A", change: func(c *Config) {
			c.Settings.ServiceTTL = map[string]time.Duration{"*": time.Second, "ttl-*": 2 * time.Second, "ttl": time.Minute}
		}, want: lines("ttl-long.service.consul. 2 IN A 10.0.0.1")},
		{name: "service that is another name", question: "alias.service.consul.", qtype: "A", want: lines("alias.service.consul. 0 IN CNAME n1.node.consul.", "n1.node.consul. 0 IN A 10.0.0.1")},
		{name: "service that is its own name", question: "self.service.consul.", qtype: "A", want: lines("self.service.consul. 0 IN A 10.0.0.1")},
		{name: "service that is a name elsewhere", question: "far.service.consul.", qtype: "A", want: lines("far.service.consul. 0 IN CNAME www.example.com.")},
		{name: "mesh", question: "web.connect.consul.", qtype: "A", want: lines("web.connect.consul. 0 IN A 10.0.0.2")},
		{name: "virtual", question: "web.virtual.consul.", qtype: "A", want: lines("web.virtual.consul. 0 IN A 240.0.0.1")},
		{name: "virtual, other family", question: "web.virtual.consul.", qtype: "AAAA"},
		{name: "virtual, unknown", question: "nope.virtual.consul.", qtype: "A"},
		{name: "ingress", question: "web.ingress.consul.", qtype: "A", want: lines("web.ingress.consul. 0 IN A 10.0.0.2")},
		{name: "ingress, unknown", question: "nope.ingress.consul.", qtype: "A", want: nx},
		{name: "prepared query", question: "q.query.consul.", qtype: "A", want: nx},

		{name: "SRV of a node's address", question: "web.service.consul.", qtype: "SRV", want: lines("web.service.consul. 0 IN SRV 1 1 80 n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "SRV of an own address", question: "own.service.consul.", qtype: "SRV", want: lines("own.service.consul. 0 IN SRV 1 5 8080 0a010001.addr.dc1.consul.", "+ 0a010001.addr.dc1.consul. 0 IN A 10.1.0.1")},
		{name: "SRV of both families", question: "dual.service.consul.", qtype: "SRV", want: lines("dual.service.consul. 0 IN SRV 1 1 7 fd000000000000000000000000000007.addr.dc1.consul.", "+ fd000000000000000000000000000007.addr.dc1.consul. 0 IN AAAA fd00::7")},
		{name: "SRV of two on a node", question: "meta.service.consul.", qtype: "SRV", want: lines("meta.service.consul. 0 IN SRV 1 1 1 n2.node.dc1.consul.", "meta.service.consul. 0 IN SRV 1 1 2 n2.node.dc1.consul.",
			"+ n2.node.dc1.consul. 0 IN A 10.0.0.2", "+ n2.node.dc1.consul. 0 IN TXT \"a`=b=c\"", `+ n2.node.dc1.consul. 0 IN TXT "only value"`)},
		{name: "SRV weight while warning", question: "sick.service.consul.", qtype: "SRV", change: func(c *Config) { c.Settings.NodeMetaTXT = false }, want: lines("sick.service.consul. 0 IN SRV 1 3 1 n2.node.dc1.consul.", "+ n2.node.dc1.consul. 0 IN A 10.0.0.2")},
		{name: "SRV elsewhere", question: "web.service.dc2.consul.", qtype: "SRV", want: lines("web.service.dc2.consul. 0 IN SRV 1 1 80 n1.node.dc2.consul.", "+ n1.node.dc2.consul. 0 IN A 10.0.0.1")},
		{name: "node of a peer", question: "n1.node.east.peer.consul.", qtype: "A", want: lines("n1.node.east.peer.consul. 0 IN A 10.0.0.1")},
		{name: "service of a peer", question: "web.service.East.peer.consul.", qtype: "A", want: lines("web.service.East.peer.consul. 0 IN A 10.0.0.1")},
		{name: "service that a peer does not export", question: "db.service.east.peer.consul.", qtype: "A", want: nx},
		{name: "peer and datacenter", question: "web.service.east.peer.dc2.dc.consul.", qtype: "A", want: nx},
		{name: "SRV of a peer", question: "web.service.east.peer.consul.", qtype: "SRV", want: lines("web.service.east.peer.consul. 0 IN SRV 1 1 80 n1.node.east.peer.consul.", "+ n1.node.east.peer.consul. 0 IN A 10.0.0.1")},
		{name: "SRV of a peer with an address of its own", question: "api.service.east.peer.consul.", qtype: "SRV", want: lines("api.service.east.peer.consul. 0 IN SRV 1 1 81 0a000007.addr.consul.", "+ 0a000007.addr.consul. 0 IN A 10.0.0.7")},
		{name: "SRV of a WAN address", question: "web.service.dc2.consul.", qtype: "SRV", change: func(c *Config) { c.TranslateWAN = true }, want: lines("web.service.dc2.consul. 0 IN SRV 1 1 80 c6336401.addr.dc2.consul.", "+ c6336401.addr.dc2.consul. 0 IN A 198.51.100.1")},
		{name: "SRV of another name", question: "alias.service.consul.", qtype: "SRV", change: func(c *Config) { c.Settings.NodeMetaTXT = false }, want: lines("alias.service.consul. 0 IN SRV 1 1 1 n1.node.consul.", "+ n1.node.consul. 0 IN A 10.0.0.1")},
		{name: "RFC 2782", question: "_web._tcp.service.consul.", qtype: "SRV", want: lines("_web._tcp.service.consul. 0 IN SRV 1 1 80 n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "RFC 2782 with a tag", question: "_web._v1.service.consul.", qtype: "A", want: lines("_web._v1.service.consul. 0 IN A 10.0.0.1")},
		{name: "RFC 2782 with a protocol that is no tag", question: "_web._udp.service.consul.", qtype: "SRV", want: nx},
		{name: "RFC 2782 without service", question: "_web._tcp.consul.", qtype: "SRV", want: lines("_web._tcp.consul. 0 IN SRV 1 1 80 n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "RFC 2782 without service, no SRV", question: "_web._tcp.consul.", qtype: "A", want: nx},

		{name: "address", question: "0a000001.addr.dc1.consul.", qtype: "A", want: lines("0a000001.addr.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "address of the other family", question: "0a000001.addr.consul.", qtype: "AAAA", want: lines("+ 0a000001.addr.consul. 0 IN A 10.0.0.1")},
		{name: "MX of an address", question: "0a000001.addr.consul.", qtype: "MX", want: lines("+ 0a000001.addr.consul. 0 IN A 10.0.0.1")},
		{name: "IPv6 address", question: "fd000000000000000000000000000006.addr.consul.", qtype: "AAAA", want: lines("fd000000000000000000000000000006.addr.consul. 0 IN AAAA fd00::6")},
		{name: "no address", question: "0a0000.addr.consul.", qtype: "A", want: nx},
		{name: "no digits", question: "0a00000g.addr.consul.", qtype: "A", want: nx},

		{name: "reverse of a node", question: "1.0.0.10.in-addr.arpa.", qtype: "PTR", want: lines("1.0.0.10.in-addr.arpa. 0 IN PTR n1.node.dc1.consul.")},
		{name: "reverse of a service", question: "1.0.1.10.in-addr.arpa.", qtype: "PTR", want: lines("1.0.1.10.in-addr.arpa. 0 IN PTR own.service.dc1.consul.")},
		{name: "reverse of IPv6", question: "6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa.", qtype: "PTR", want: lines("6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa. 0 IN PTR n6.node.dc1.consul.")},
		{name: "reverse of nobody", question: "9.0.0.10.in-addr.arpa.", qtype: "PTR", want: nx},
		{name: "reverse of no address", question: "x.in-addr.arpa.", qtype: "PTR", want: nx},

		{name: "SOA", question: "whatever.consul.", qtype: "SOA", want: lines("consul. 0 IN SOA ns.consul. hostmaster.consul. 0 3600 600 86400 0", "ns consul. 0 IN NS n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "NS", question: "consul.", qtype: "NS", want: lines("consul. 0 IN NS n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 IN A 10.0.0.1")},
		{name: "SOA times", question: "x.consul.", qtype: "A", change: func(c *Config) { c.Settings.SOA = SOA{1, 2, 3, 4} }, want: lines("NXDOMAIN", "ns consul. 4 IN SOA ns.consul. hostmaster.consul. 0 1 2 3 4")},
		{name: "AXFR", question: "consul.", qtype: "AXFR", want: lines("NOTIMP")},
		{name: "apex", question: "consul.", qtype: "A", want: nx},
		{name: "kind alone", question: "service.consul.", qtype: "A", want: nx},
		{name: "too many labels", question: "web.service.a.b.c.consul.", qtype: "A", want: nx},
		{name: "other zone", question: "example.com.", qtype: "A", want: lines("REFUSED")},
		{name: "zone that only ends alike", question: "n1.node.myconsul.", qtype: "A", want: lines("REFUSED")},
		{name: "the root", question: ".", qtype: "NS", want: lines("REFUSED")},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := runQuery(t, testServer(t, newTestCatalog(), c.change), newQuery(c.question, dns.StringToType[c.qtype]), overTCP)
			if d := cmp.Diff(formatSections(m), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
			if m.Authoritative != (m.Rcode != dns.RcodeRefused) || m.RecursionAvailable || !m.Response || m.Id != 4711 {
				t.Errorf("header %+v", m.MsgHdr)
			}
			if d := cmp.Diff(m.Question, newQuery(c.question, dns.StringToType[c.qtype]).Question); d != "" {
				t.Errorf("question, got - want +:\n%s", d)
			}
		})
	}
}

func TestLookupErrorIsServerFailure(t *testing.T) {
	l := newTestCatalog()
	l.err = failure.New(failure.NoLeader, failure.TextNoLeader)
	for _, q := range []string{"n1.node.consul.", "web.service.consul.", "1.0.0.10.in-addr.arpa."} {
		if m := runQuery(t, testServer(t, l, nil), newQuery(q, dns.TypeA), overUDP); m.Rcode != dns.RcodeServerFailure || len(m.Ns) > 0 {
			t.Errorf("%s: %v", q, formatSections(m))
		}
	}
}

func TestCNAMELoopTerminates(t *testing.T) {
	m := runQuery(t, testServer(t, newTestCatalog(), nil), newQuery("loop.service.consul.", dns.TypeA), overUDP)
	if len(m.Answer) == 0 || len(m.Answer) > maxCNAMEDepth+1 {
		t.Errorf("answer %v", formatSections(m))
	}
}

func TestPreparedQueries(t *testing.T) {
	l := newTestCatalog()
	n1, n2 := l.nodes["/n1"], l.nodes["/n2"]
	l.queries = map[string]*cache.QueryResult{
		"/db.main":             {Name: "Web", Datacenter: "dc1", TTL: 7 * time.Second, Service: newService(cache.Instance{Node: n2, Port: 5, Weight: 1}, cache.Instance{Node: n1, Port: 5, Weight: 1})},
		"/far":                 {Name: "web", Datacenter: "dc2", TTL: -1, Service: newService(cache.Instance{Node: n1, Port: 5, Weight: 1, Health: cache.Critical})},
		"/empty":               {Name: "web", Datacenter: "dc1", TTL: -1, Service: newService()},
		"/near from 192.0.2.0": {Name: "web", Datacenter: "dc1", Service: newService(cache.Instance{Node: n1, Port: 5, Weight: 1})},
	}
	s := testServer(t, l, func(c *Config) {
		c.Settings.NodeMetaTXT = false
		c.Settings.ServiceTTL = map[string]time.Duration{"web": 3 * time.Second}
	})
	for _, c := range []struct {
		question string
		qtype    uint16
		want     string
	}{
		{"db.main.query.consul.", dns.TypeA, "db.main.query.consul. 7 IN A 10.0.0.2; db.main.query.consul. 7 IN A 10.0.0.1"},
		{"db.main.query.dc1.consul.", dns.TypeSRV, "db.main.query.dc1.consul. 7 IN SRV 1 1 5 n2.node.dc1.consul.; db.main.query.dc1.consul. 7 IN SRV 1 1 5 n1.node.dc1.consul."},
		{"_far._tcp.query.consul.", dns.TypeSRV, "_far._tcp.query.consul. 3 IN SRV 1 1 5 n1.node.dc2.consul."}, // its check is ignored
		{"empty.query.consul.", dns.TypeA, "NXDOMAIN"},
		{"no.query.consul.", dns.TypeA, "NXDOMAIN"},
		{"near.query.consul.", dns.TypeA, "near.query.consul. 0 IN A 10.0.0.1"},
	} {
		q := newQuery(c.question, c.qtype)
		if c.question == "near.query.consul." {
			q.SetEdns0(1232, false)
			q.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: net.IP{192, 0, 2, 0}}}
		}
		m := runQuery(t, s, q, overUDP)
		var got []string
		if m.Rcode != dns.RcodeSuccess {
			got = append(got, dns.RcodeToString[m.Rcode])
		}
		for _, rr := range m.Answer {
			got = append(got, strings.Join(strings.Fields(rr.String()), " "))
		}
		if text := strings.Join(got, "; "); text != c.want {
			t.Errorf("%s:\n  got  %s\n  want %s", c.question, text, c.want)
		}
		if o := m.IsEdns0(); o != nil {
			if subnet := o.Option[0].(*dns.EDNS0_SUBNET); subnet.SourceScope != 24 {
				t.Errorf("scope %d: the answer depends on the subnet", subnet.SourceScope)
			}
		}
	}
}
