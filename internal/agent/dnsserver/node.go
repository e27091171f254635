package dnsserver

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
)

// family is the set of address families that a query requests.
type family uint8

const (
	anyFamily family = iota
	onlyIPv4
	onlyIPv6
)

func familyOf(qtype uint16) family {
	switch qtype {
	case dns.TypeA:
		return onlyIPv4
	case dns.TypeAAAA:
		return onlyIPv6
	}
	return anyFamily
}

func (f family) fits(ip netip.Addr) bool {
	return ip.IsValid() && (f == anyFamily || ip.Is4() == (f == onlyIPv4))
}

// translate returns the address for the family from an address and its tagged variants; wan prefers
// those for other datacenters.
func translate(a cache.Address, tagged map[string]cache.Address, f family, wan bool) cache.Address {
	if len(tagged) == 0 {
		return a
	}
	v4, v6 := "lan_ipv4", "lan_ipv6"
	if wan {
		v4, v6 = "wan_ipv4", "wan_ipv6"
	}
	pick := func(tag string) (cache.Address, bool) {
		t, ok := tagged[tag]
		return t, ok && !t.IsZero()
	}
	if f != onlyIPv4 {
		if t, ok := pick(v6); ok {
			return t
		}
	}
	if f == onlyIPv4 || wan && f == anyFamily {
		if t, ok := pick(v4); ok {
			return t
		}
	}
	if wan {
		if t, ok := pick("wan"); ok {
			return t
		}
	}
	return a
}

// wan reports whether a response for dc must contain the addresses for other datacenters.
func (x *exchange) wan(dc string) bool {
	return x.server.cfg.TranslateWAN && dc != "" && dc != x.server.cfg.Datacenter
}

// node answers a query for a node.
func (x *exchange) node(s subject) error {
	n, err := x.server.cfg.Lookup.Node(x.ctx, s.dc, s.name, x.opts)
	if err != nil {
		return err
	}
	if n == nil {
		return errUnknown
	}
	m := &x.msg
	meta := &m.Additional
	switch x.req.Type {
	case dns.TypeA, dns.TypeAAAA:
		if !x.rules.NodeMetaTXT {
			meta = nil
		}
	case dns.TypeANY, dns.TypeTXT:
		meta = &m.Answer
	default:
		return nil
	}
	if x.req.Type != dns.TypeTXT {
		f := familyOf(x.req.Type)
		if a := translate(n.Address, n.Tagged, f, x.wan(s.dc)); f.fits(a.IP) {
			m.Answer = append(m.Answer, addressRecord(m.Question, a.IP, x.rules.nodeTTL))
		} else if !a.IP.IsValid() && !a.IsZero() {
			if err := x.cname(m.Question, a.Text, f, x.rules.nodeTTL, &m.Answer, 0, 0); err != nil {
				return err
			}
		}
	}
	if meta != nil {
		x.meta(meta, n, m.Question, 0)
	}
	if most := x.most(x.req.Type); meta == &m.Answer && len(m.Answer) > most {
		m.Answer, m.Incomplete = m.Answer[:most], true
	}
	return nil
}

// address answers a query for a name that contains an address.
func (x *exchange) address(s subject) error {
	ip, ok := hexAddress(s.name)
	if !ok {
		return errUnknown
	}
	ip = ip.Unmap()
	r := addressRecord(x.msg.Question, ip, x.rules.nodeTTL)
	if asksAddress(x.req.Type) && familyOf(x.req.Type).fits(ip) {
		x.msg.Answer = append(x.msg.Answer, r)
	} else {
		x.msg.Additional = append(x.msg.Additional, r)
	}
	return nil
}

// virtual answers a query for the virtual address of a service. Without one there are no records.
func (x *exchange) virtual(s subject) error {
	ip, err := x.server.cfg.Lookup.Virtual(x.ctx, s.dc, s.name, x.opts)
	if err == nil && ip.IsValid() && asksAddress(x.req.Type) && familyOf(x.req.Type).fits(ip) {
		x.msg.Answer = append(x.msg.Answer, addressRecord(x.msg.Question, ip, x.rules.nodeTTL))
	}
	return err
}

func addressRecord(owner dnswire.Name, ip netip.Addr, ttl uint32) dnswire.Record {
	rtype := dns.TypeA
	if !ip.Is4() {
		rtype = dns.TypeAAAA
	}
	return dnswire.Record{Owner: owner, Target: dnswire.Root, Type: rtype, TTL: ttl, IP: ip}
}

// meta adds the metadata of a node as TXT records of owner.
func (x *exchange) meta(to *[]dnswire.Record, n *cache.Node, owner dnswire.Name, of int32) {
	for _, p := range n.Meta {
		x.text = x.text[:0]
		if !isRaw(p.Key) {
			x.text = append(appendKey(x.text, p.Key), '=')
		}
		x.text = append(x.text, p.Value...)
		*to = append(*to, dnswire.Record{
			Owner: owner, Target: dnswire.Root, Type: dns.TypeTXT, TTL: x.rules.nodeTTL, Of: of, Text: x.msg.AddText(x.text),
		})
	}
}

// isRaw reports whether a metadata pair is returned without its key.
func isRaw(key string) bool {
	const prefix = "rfc1035-"
	return len(key) >= len(prefix) && strings.EqualFold(key[:len(prefix)], prefix)
}

// appendKey writes the key of an attribute with the escapes of RFC 1464: a back-quote before =,
// before back-quotes, and before spaces at both ends.
func appendKey(to []byte, key string) []byte {
	for i := range len(key) {
		c := key[i]
		outer := strings.TrimLeft(key[:i], " \t") == "" || strings.TrimRight(key[i:], " \t") == ""
		if c == '`' || c == '=' || (c == ' ' || c == '\t') && outer {
			to = append(to, '`')
		}
		to = append(to, c)
	}
	return to
}

// nameServers adds the servers of the agent's datacenter as name servers of the zone: at most three
// that are not critical.
func (x *exchange) nameServers(to *[]dnswire.Record) error {
	svc, err := x.server.cfg.Lookup.Service(x.ctx, "", "consul", x.opts)
	if err != nil || svc == nil {
		return err
	}
	x.order = x.order[:0]
	for i := range svc.Instances {
		if in := &svc.Instances[i]; in.Health != cache.Critical && hostName(in.Node.Name) {
			x.order = append(x.order, int32(i)) //nolint:gosec // the number of instances fits
		}
	}
	const most = 3
	m := &x.msg
	for place := range min(len(x.order), most) {
		in := &svc.Instances[x.draw(place)]
		target, ok := m.AddName(in.Node.Name, x.place("node", x.server.cfg.Datacenter))
		if !ok || slices.ContainsFunc(*to, func(r dnswire.Record) bool { return r.Type == dns.TypeNS && m.SameLabels(r.Target, target) }) {
			continue
		}
		*to = append(*to, dnswire.Record{Owner: m.Zone, Target: target, Type: dns.TypeNS, TTL: x.rules.nodeTTL})
		a := in.Address
		if !a.IP.IsValid() {
			a = in.Node.Address
		}
		if a.IP.IsValid() {
			r := addressRecord(target, a.IP, x.rules.nodeTTL)
			r.Of = int32(max(len(m.Answer)-1, 0)) //nolint:gosec // at most three
			m.Additional = append(m.Additional, r)
		}
	}
	return nil
}

// hostName reports whether a node's name is valid as a single label of a host name.
func hostName(name string) bool {
	for i := range len(name) {
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return name != ""
}

// draw swaps a random one of the remaining instances to position at and returns it, so that a
// response draws only as many as it can contain. Sorted instances are returned in order.
func (x *exchange) draw(at int) int32 {
	if x.sorted {
		return x.order[at]
	}
	other := at + int(x.random.Uint32N(uint32(len(x.order)-at))) //nolint:gosec // both are positive
	x.order[at], x.order[other] = x.order[other], x.order[at]
	return x.order[at]
}
