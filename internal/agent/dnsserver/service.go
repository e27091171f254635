package dnsserver

import (
	"encoding/hex"
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
)

// Maximum number of records in a response, by transport.
const (
	maxPlainUDPAnswers = 8
	maxTCPAnswers      = 4096
	maxSRVAnswers      = 1024
)

// recordKey identifies equal records.
type recordKey struct {
	what what
	ip   netip.Addr
	port uint16
	text string // a name, or empty
}

// The kinds of keys in a message.
type what uint8

const (
	anInstance what = iota
	aTarget
	aHost
	theMeta
)

// service answers a query for the instances of a service.
func (x *exchange) service(s subject) error {
	svc, err := x.instances(s)
	if err != nil {
		return err
	}
	if x.choose(svc, s.tag); len(x.order) == 0 {
		return errUnknown
	}
	return x.chosen(svc, s, x.rules.serviceTTL(s.name))
}

// query answers a query for the result of a prepared query.
func (x *exchange) query(s subject) error {
	found, err := x.server.cfg.Lookup.Query(x.ctx, s.dc, s.name, x.source(), x.opts)
	if err != nil {
		return err
	}
	x.req.SubnetScope = true
	if found == nil || len(found.Service.Instances) == 0 {
		return errUnknown
	}
	x.order, x.sorted = x.order[:0], true
	for i := range found.Service.Instances {
		x.order = append(x.order, int32(i)) //nolint:gosec // the number of instances fits
	}
	ttl := x.rules.serviceTTL(strings.ToLower(found.Name))
	if found.TTL >= 0 {
		ttl = seconds(found.TTL)
	}
	return x.chosen(found.Service, subject{kind: kindService, name: found.Name, dc: found.Datacenter}, ttl)
}

// source returns the address of the client or, if a resolver sent the query for it, that of its subnet.
func (x *exchange) source() netip.Addr {
	const header = 4 // family, prefix lengths of the source and the scope
	if len(x.req.Subnet) <= header {
		return x.client
	}
	var raw [16]byte
	size := 4
	if x.req.Subnet[1] == 2 {
		size = 16
	}
	copy(raw[:], x.req.Subnet[header:])
	ip, _ := netip.AddrFromSlice(raw[:size])
	return ip
}

// chosen answers a query with the instances in x.order.
func (x *exchange) chosen(svc *cache.Service, s subject, ttl uint32) error {
	if x.req.Type == dns.TypeSRV {
		return x.srv(svc, s, ttl)
	}
	f := familyOf(x.req.Type)
	if err := x.addresses(svc, s, f, ttl); err != nil {
		return err
	}
	if m := &x.msg; !asksAddress(x.req.Type) && len(m.Answer) > 0 && m.Answer[0].Type != dns.TypeCNAME {
		m.Answer, m.Incomplete = m.Answer[:0], false // a service has no records of this type
	}
	if len(x.msg.Answer) == 0 {
		x.msg.Authority = append(x.msg.Authority, x.soa())
	}
	return nil
}

// asksAddress reports whether queries of this type for a service are answered with addresses. This
// includes TXT, as in Consul.
func asksAddress(qtype uint16) bool {
	switch qtype {
	case dns.TypeA, dns.TypeAAAA, dns.TypeANY, dns.TypeTXT:
		return true
	}
	return false
}

func (x *exchange) instances(s subject) (*cache.Service, error) {
	if s.kind == kindConnect {
		return x.server.cfg.Lookup.Connect(x.ctx, s.dc, s.name, x.opts)
	}
	if s.kind == kindIngress {
		return x.server.cfg.Lookup.Ingress(x.ctx, s.dc, s.name, x.opts)
	}
	return x.server.cfg.Lookup.Service(x.ctx, s.dc, s.name, x.opts)
}

// choose stores the instances for the response in x.order, from which they are drawn.
func (x *exchange) choose(svc *cache.Service, tag string) {
	x.order = x.order[:0]
	if svc == nil {
		return
	}
	worst := cache.Warning
	if x.rules.OnlyPassing {
		worst = cache.Passing
	}
	for i := range svc.Instances {
		if in := &svc.Instances[i]; in.Health <= worst && (tag == "" || in.HasTag(tag)) {
			x.order = append(x.order, int32(i)) //nolint:gosec // the number of instances fits
		}
	}
}

// endpoint is the address of an instance for one query.
type endpoint struct {
	cache.Address
	port   int
	isNode bool // the node's own address, as registered
}

// name identifies an address that several instances share.
func (c endpoint) name(in *cache.Instance) string {
	if c.isNode {
		return in.Node.Name
	}
	return c.Text
}

// at returns the address of an instance.
func (x *exchange) at(in *cache.Instance, f family, wan bool) endpoint {
	c := endpoint{Address: translate(in.Address, in.Tagged, f, wan), port: in.Port}
	if wan && c.Port != 0 {
		c.port = c.Port
	}
	if c.IsZero() || !c.IP.IsValid() && x.isAsked(c.Text) {
		c.Address = translate(in.Node.Address, in.Node.Tagged, f, wan)
		c.isNode = c.Text == in.Node.Address.Text
	}
	return c
}

// isAsked reports whether a host name is the name in the query.
func (x *exchange) isAsked(host string) bool {
	wire, rest := x.req.Name, strings.TrimSuffix(host, ".")
	for len(wire) > 1 {
		n := int(wire[0])
		if len(rest) < n || !strings.EqualFold(rest[:n], string(wire[1:1+n])) {
			return false
		}
		wire, rest = wire[1+n:], strings.TrimPrefix(rest[n:], ".")
	}
	return rest == ""
}

// most returns the maximum number of answers in the message. If there are more, it was truncated.
// For a client that accepts large packets only their size limits the number; one answer more than
// can fit is sufficient to detect truncation.
func (x *exchange) most(qtype uint16) int {
	const smallest = 16 // minimum size of an A record
	switch {
	case x.via == overTCP && qtype == dns.TypeSRV:
		return maxSRVAnswers
	case x.via == overTCP:
		return maxTCPAnswers
	case x.req.EDNS && x.req.UDPSize > plainUDPBytes:
		return x.limit()/smallest + 1
	case x.rules.UDPAnswerLimit > 0:
		return min(maxPlainUDPAnswers, x.rules.UDPAnswerLimit)
	}
	return maxPlainUDPAnswers
}

// addresses adds the addresses of the chosen instances or, if they have only host names, the first
// of these.
func (x *exchange) addresses(svc *cache.Service, s subject, f family, ttl uint32) error {
	m, wan := &x.msg, x.wan(s.dc)
	most := x.most(x.req.Type)
	wanted := most
	if limit := x.rules.ARecordLimit; limit > 0 {
		wanted = min(wanted, limit)
	}
	host := ""
	x.forget()
	for place := range x.order {
		a := x.at(&svc.Instances[x.draw(place)], f, wan)
		if !a.IP.IsValid() {
			if host == "" {
				host = a.Text
			}
			continue
		}
		if !f.fits(a.IP) || x.again(recordKey{ip: a.IP}) {
			continue
		}
		if len(m.Answer) == wanted {
			m.Incomplete = wanted == most
			return nil
		}
		m.Answer = append(m.Answer, addressRecord(m.Question, a.IP, ttl))
	}
	if len(m.Answer) > 0 || host == "" {
		return nil
	}
	return x.cname(m.Question, host, f, ttl, &m.Answer, 0, 0)
}

// forget resets the message. A map that was once large is replaced, because clearing it is slow.
func (x *exchange) forget() {
	const large = 256
	if len(x.seen) > large {
		x.seen = map[recordKey]struct{}{}
	}
	clear(x.seen)
}

// again reports whether the record has already been added.
func (x *exchange) again(k recordKey) bool {
	if _, there := x.seen[k]; there {
		return true
	}
	x.seen[k] = struct{}{}
	return false
}

// srv adds a record for each chosen instance, the addresses of the targets and the metadata of the
// nodes.
func (x *exchange) srv(svc *cache.Service, s subject, ttl uint32) error {
	m, wan := &x.msg, x.wan(s.dc)
	dc := s.dc
	if dc == "" {
		dc = x.server.cfg.Datacenter
	}
	most := x.most(dns.TypeSRV)
	x.forget()
	for place := range x.order {
		in := &svc.Instances[x.draw(place)]
		a := x.at(in, anyFamily, wan)
		k := recordKey{ip: a.IP, port: uint16(a.port)} //nolint:gosec // ports are validated at registration
		if !a.IP.IsValid() || a.isNode {
			k.text = a.name(in)
		}
		if a.IsZero() || x.again(k) {
			continue
		}
		if len(m.Answer) == most {
			m.Incomplete = true
			break
		}
		of := int32(len(m.Answer)) //nolint:gosec // at most 4096
		target, known, err := x.target(in, a, dc, ttl, of)
		if err != nil {
			return err
		}
		m.Answer = append(m.Answer, dnswire.Record{
			Owner: m.Question, Target: target, Type: dns.TypeSRV, TTL: ttl,
			Port: k.port, Weight: uint16(min(max(in.Weight, 0), 65535)), //nolint:gosec // within limits
		})
		if !known && a.IP.IsValid() {
			r := addressRecord(target, a.IP, ttl)
			r.Of = of
			m.Additional = append(m.Additional, r)
		}
		if x.rules.NodeMetaTXT && len(in.Node.Meta) > 0 {
			x.nodeMeta(in.Node, a, target, dc, of)
		}
	}
	return nil
}

// nodeMeta adds the metadata of a node, once for all its instances.
func (x *exchange) nodeMeta(n *cache.Node, a endpoint, target dnswire.Name, dc string, of int32) {
	if x.again(recordKey{what: theMeta, text: n.Name}) {
		return
	}
	if !a.isNode {
		var ok bool
		if target, ok = x.msg.AddName(n.Name, x.place("node", dc)); !ok {
			return
		}
	}
	x.meta(&x.msg.Additional, n, target, of)
}

// target returns the name for an SRV record. It reports whether the additional section already
// contains the addresses of that name.
func (x *exchange) target(in *cache.Instance, a endpoint, dc string, ttl uint32, of int32) (target dnswire.Name, known bool, err error) {
	m := &x.msg
	if !a.IP.IsValid() {
		target, ok := m.AddName(a.Text, dnswire.Root)
		if !ok {
			return dnswire.Root, true, errUnknown
		}
		if x.again(recordKey{what: aHost, text: a.Text}) {
			return target, true, nil
		}
		return target, true, x.resolve(target, a.Text, anyFamily, ttl, &m.Additional, 0, of)
	}
	if a.isNode {
		if target, ok := m.AddName(in.Node.Name, x.place("node", dc)); ok {
			return target, x.again(recordKey{what: aTarget, ip: a.IP, text: in.Node.Name}), nil
		}
	}
	var digits [33]byte
	raw := a.IP.AsSlice()
	digits[0] = byte(2 * len(raw))
	hex.Encode(digits[1:], raw)
	if strings.HasSuffix(dc, cache.PeerSuffix) {
		dc = "" // as in Consul; the datacenter of an address does not matter
	}
	target = m.AddLabels(digits[:1+2*len(raw)], x.place("addr", dc))
	return target, x.again(recordKey{what: aTarget, ip: a.IP}), nil
}

// maxDepth limits chains of CNAMEs in the own zones.
const maxDepth = 3

// cname adds a CNAME from owner to host, and the records of host.
func (x *exchange) cname(owner dnswire.Name, host string, f family, ttl uint32, to *[]dnswire.Record, depth int, of int32) error {
	target, ok := x.msg.AddName(host, dnswire.Root)
	if !ok {
		return errUnknown
	}
	*to = append(*to, dnswire.Record{Owner: owner, Target: target, Type: dns.TypeCNAME, TTL: ttl, Of: of})
	return x.resolve(target, host, f, ttl, to, depth, of)
}

// resolve adds the addresses of a host name, with the name owner: of a name in the own zones from
// the catalog, of others from recursors.
func (x *exchange) resolve(owner dnswire.Name, host string, f family, ttl uint32, to *[]dnswire.Record, depth int, of int32) error {
	wire, ok := dnswire.AppendLabels(nil, strings.ToLower(host))
	if !ok {
		return nil
	}
	wire = append(wire, 0)
	z := x.server.zoneOf(wire)
	if z == nil {
		return x.resolveElsewhere(owner, host, ttl, to, of)
	}
	s, ok := parseSubject(dnswire.SplitLabels(nil, wire[:len(wire)-len(z.wire)]), false)
	if !ok || depth >= maxDepth {
		return nil
	}
	next, err := x.resolveOwn(owner, s, f, ttl, to, of)
	if err != nil || next == "" {
		return err
	}
	return x.cname(owner, next, f, ttl, to, depth+1, of)
}

// resolveOwn adds the addresses of a name in the own zones. If the name refers to another host
// name, it returns that name.
func (x *exchange) resolveOwn(owner dnswire.Name, s subject, f family, ttl uint32, to *[]dnswire.Record, of int32) (next string, err error) {
	add := func(a cache.Address) {
		if f.fits(a.IP) {
			r := addressRecord(owner, a.IP, ttl)
			r.Of = of
			*to = append(*to, r)
		} else if !a.IP.IsValid() {
			next = a.Text
		}
	}
	switch s.kind {
	case kindAddr:
		if ip, ok := hexAddress(s.name); ok {
			add(cache.Address{IP: ip.Unmap()})
		}
	case kindNode:
		n, err := x.server.cfg.Lookup.Node(x.ctx, s.dc, s.name, x.opts)
		if err != nil || n == nil {
			return "", err
		}
		add(translate(n.Address, n.Tagged, f, x.wan(s.dc)))
	case kindService, kindConnect:
		svc, err := x.instances(s)
		if err != nil {
			return "", err
		}
		order := x.order // the instances of the service that led here
		x.order = nil
		x.choose(svc, s.tag)
		for place := range min(len(x.order), x.most(dns.TypeA)) {
			add(x.at(&svc.Instances[x.draw(place)], f, x.wan(s.dc)).Address)
		}
		x.order = order
	default: // other kinds have no address
	}
	return next, nil
}
