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

// recordKey identifies duplicate records.
type recordKey struct {
	kind recordKeyKind
	ip   netip.Addr
	port uint16
	text string // a name, or empty
}

// recordKeyKind separates the namespaces of recordKey.
type recordKeyKind uint8

const (
	keyInstance recordKeyKind = iota
	keyTarget
	keyHost
	keyNodeMeta
)

// answerService answers a query for the instances of a service.
func (x *exchange) answerService(s parsedName) error {
	x.service = s.name
	svc, err := x.lookupInstances(s)
	if err != nil {
		return err
	}
	if x.selectHealthyInstances(svc, s); len(x.order) == 0 {
		return errNXDomain
	}
	return x.answerWithInstances(svc, s, x.settings.serviceTTL(s.name))
}

func (x *exchange) answerPreparedQuery(s parsedName) error {
	found, err := x.server.cfg.Lookup.Query(x.ctx, s.dc, s.name, x.clientOrSubnetAddress(), x.opts)
	if err != nil {
		return err
	}
	x.req.SubnetScope = true
	if found == nil || len(found.Service.Instances) == 0 {
		return errNXDomain
	}
	x.order, x.sorted = x.order[:0], true
	for i := range found.Service.Instances {
		x.order = append(x.order, int32(i))
	}
	ttl := x.settings.serviceTTL(strings.ToLower(found.Name))
	if found.TTL >= 0 {
		ttl = ttlSeconds(found.TTL)
	}
	return x.answerWithInstances(found.Service, parsedName{kind: kindService, name: found.Name, dc: found.Datacenter}, ttl)
}

// clientOrSubnetAddress returns the client's address or, if a resolver sent the query for it, the EDNS client subnet.
func (x *exchange) clientOrSubnetAddress() netip.Addr {
	const header = 4 // family, source prefix length, scope prefix length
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

// answerWithInstances answers a query with the instances in x.order.
func (x *exchange) answerWithInstances(svc *cache.Service, s parsedName, ttl uint32) error {
	if x.req.Type == dns.TypeSRV {
		return x.addSRVRecords(svc, s, ttl)
	}
	f := familyForQueryType(x.req.Type)
	if err := x.addAddressRecords(svc, s, f, ttl); err != nil {
		return err
	}
	if m := &x.msg; !isAddressQuery(x.req.Type) && len(m.Answer) > 0 && m.Answer[0].Type != dns.TypeCNAME {
		m.Answer, m.Incomplete = m.Answer[:0], false // a service has no records of this type
	}
	if len(x.msg.Answer) == 0 {
		x.msg.Authority = append(x.msg.Authority, x.soaRecord())
	}
	return nil
}

// isAddressQuery reports whether queries of this type for a service are answered with addresses. This
// includes TXT, as in Consul.
func isAddressQuery(qtype uint16) bool {
	switch qtype {
	case dns.TypeA, dns.TypeAAAA, dns.TypeANY, dns.TypeTXT:
		return true
	}
	return false
}

func (x *exchange) lookupInstances(s parsedName) (*cache.Service, error) {
	if s.kind == kindConnect {
		return x.server.cfg.Lookup.Connect(x.ctx, s.dc, s.name, x.opts)
	}
	if s.kind == kindIngress {
		return x.server.cfg.Lookup.Ingress(x.ctx, s.dc, s.name, x.opts)
	}
	return x.server.cfg.Lookup.Service(x.ctx, s.dc, s.name, x.opts)
}

// selectHealthyInstances stores the indexes of the healthy instances with the name's tag and port in x.order.
func (x *exchange) selectHealthyInstances(svc *cache.Service, s parsedName) {
	x.order = x.order[:0]
	if svc == nil {
		return
	}
	worst := cache.Warning
	if x.settings.OnlyPassing {
		worst = cache.Passing
	}
	for i := range svc.Instances {
		in := &svc.Instances[i]
		if in.Health <= worst && (s.tag == "" || in.HasTag(s.tag)) && (s.port == "" || in.NamedPort(s.port) != nil) {
			x.order = append(x.order, int32(i))
		}
	}
}

// endpoint is the address of an instance for one query.
type endpoint struct {
	cache.Address
	port   int
	isNode bool // the node's own address, as registered
}

// dedupName identifies an address that several instances share.
func (c endpoint) dedupName(in *cache.Instance) string {
	if c.isNode {
		return in.Node.Name
	}
	return c.Text
}

// instanceEndpoint returns the address and port of an instance.
func (x *exchange) instanceEndpoint(in *cache.Instance, f addressFamily, wan bool) endpoint {
	c := endpoint{Address: selectTaggedAddress(in.Address, in.Tagged, f, wan), port: in.Port}
	if wan && c.Port != 0 {
		c.port = c.Port
	}
	if c.IsZero() || !c.IP.IsValid() && x.isQuestionName(c.Text) {
		c.Address = selectTaggedAddress(in.Node.Address, in.Node.Tagged, f, wan)
		c.isNode = c.Text == in.Node.Address.Text
	}
	return c
}

// isQuestionName reports whether host is the name in the question.
func (x *exchange) isQuestionName(host string) bool {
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

// maxAnswers returns the maximum number of answers in the message; more make it truncated. For a client that accepts
// large packets only the packet size is a limit, and one answer more than can fit is enough to detect truncation.
func (x *exchange) maxAnswers(qtype uint16) int {
	const smallest = 16 // minimum size of an A record
	switch {
	case x.via == overTCP && qtype == dns.TypeSRV:
		return maxSRVAnswers
	case x.via == overTCP:
		return maxTCPAnswers
	case x.req.EDNS && x.req.UDPSize > plainUDPBytes:
		return x.maxResponseBytes()/smallest + 1
	case x.settings.UDPAnswerLimit > 0:
		return min(maxPlainUDPAnswers, x.settings.UDPAnswerLimit)
	}
	return maxPlainUDPAnswers
}

// addAddressRecords adds the addresses of the selected instances or, if they have only host names, a CNAME for the
// first one.
func (x *exchange) addAddressRecords(svc *cache.Service, s parsedName, f addressFamily, ttl uint32) error {
	m, wan := &x.msg, x.needsWANAddress(s.dc)
	maxCount := x.maxAnswers(x.req.Type)
	wanted := maxCount
	if limit := x.settings.ARecordLimit; limit > 0 {
		wanted = min(wanted, limit)
	}
	host := ""
	x.resetSeen()
	for i := range x.order {
		a := x.instanceEndpoint(&svc.Instances[x.shuffleNextInstance(i)], f, wan)
		if !a.IP.IsValid() {
			if host == "" {
				host = a.Text
			}
			continue
		}
		if !f.includes(a.IP) || x.checkAndMarkSeen(recordKey{ip: a.IP}) {
			continue
		}
		if len(m.Answer) == wanted {
			m.Incomplete = wanted == maxCount
			return nil
		}
		m.Answer = append(m.Answer, addressRecord(m.Question, a.IP, ttl))
	}
	if len(m.Answer) > 0 || host == "" {
		return nil
	}
	return x.addCNAMEAndResolve(m.Question, host, f, ttl, &m.Answer, 0, 0)
}

// resetSeen empties x.seen. A map that has grown large is replaced, because clearing it is slow.
func (x *exchange) resetSeen() {
	const large = 256
	if len(x.seen) > large {
		x.seen = map[recordKey]struct{}{}
	}
	clear(x.seen)
}

// checkAndMarkSeen marks k as seen and reports whether it had been seen before.
func (x *exchange) checkAndMarkSeen(k recordKey) bool {
	if _, ok := x.seen[k]; ok {
		return true
	}
	x.seen[k] = struct{}{}
	return false
}

// addSRVRecords adds an SRV record for each selected instance, the targets' addresses and the node metadata.
func (x *exchange) addSRVRecords(svc *cache.Service, s parsedName, ttl uint32) error {
	m, wan := &x.msg, x.needsWANAddress(s.dc)
	dc := s.dc
	if dc == "" {
		dc = x.server.cfg.Datacenter
	}
	maxCount := x.maxAnswers(dns.TypeSRV)
	x.resetSeen()
	for i := range x.order {
		in := &svc.Instances[x.shuffleNextInstance(i)]
		a := x.instanceEndpoint(in, anyFamily, wan)
		if p := in.NamedPort(s.port); p != nil && !p.Default { // a tagged address translates only the default port
			a.port = p.Port
		}
		k := recordKey{ip: a.IP, port: uint16(a.port)} // a port that is out of range wraps, as in Consul
		if !a.IP.IsValid() || a.isNode {
			k.text = a.dedupName(in)
		}
		if a.IsZero() || x.checkAndMarkSeen(k) {
			continue
		}
		if len(m.Answer) == maxCount {
			m.Incomplete = true
			break
		}
		answerIndex := int32(len(m.Answer))
		target, known, err := x.addSRVTarget(in, a, dc, ttl, answerIndex)
		if err != nil {
			return err
		}
		m.Answer = append(m.Answer, dnswire.Record{
			Owner: m.Question, Target: target, Type: dns.TypeSRV, TTL: ttl,
			Port: k.port, Weight: uint16(min(max(in.Weight, 0), 65535)),
		})
		if !known && a.IP.IsValid() {
			r := addressRecord(target, a.IP, ttl)
			r.AnswerIndex = answerIndex
			m.Additional = append(m.Additional, r)
		}
		if x.settings.NodeMetaTXT && len(in.Node.Meta) > 0 {
			x.addNodeMetaOnce(in.Node, a, target, dc, answerIndex)
		}
	}
	return nil
}

// addNodeMetaOnce adds the metadata of a node, once for all its instances.
func (x *exchange) addNodeMetaOnce(n *cache.Node, a endpoint, target dnswire.Name, dc string, answerIndex int32) {
	if x.checkAndMarkSeen(recordKey{kind: keyNodeMeta, text: n.Name}) {
		return
	}
	if !a.isNode {
		var ok bool
		if target, ok = x.msg.AddName(n.Name, x.getOrAddNameSuffix("node", dc)); !ok {
			return
		}
	}
	x.addMetaTXT(&x.msg.Additional, n, target, answerIndex)
}

// addSRVTarget adds and returns the target name for an SRV record. It reports whether the additional section already
// contains that name's addresses.
func (x *exchange) addSRVTarget(in *cache.Instance, a endpoint, dc string, ttl uint32, answerIndex int32) (target dnswire.Name, addressesAdded bool, err error) {
	m := &x.msg
	if !a.IP.IsValid() {
		target, ok := m.AddName(a.Text, dnswire.Root)
		if !ok {
			return dnswire.Root, true, errNXDomain
		}
		if x.checkAndMarkSeen(recordKey{kind: keyHost, text: a.Text}) {
			return target, true, nil
		}
		return target, true, x.addHostRecords(target, a.Text, anyFamily, ttl, &m.Additional, 0, answerIndex)
	}
	if a.isNode {
		if target, ok := m.AddName(in.Node.Name, x.getOrAddNameSuffix("node", dc)); ok {
			return target, x.checkAndMarkSeen(recordKey{kind: keyTarget, ip: a.IP, text: in.Node.Name}), nil
		}
	}
	var digits [33]byte
	raw := a.IP.AsSlice()
	digits[0] = byte(2 * len(raw))
	hex.Encode(digits[1:], raw)
	if strings.HasSuffix(dc, cache.PeerSuffix) {
		dc = "" // as in Consul; the datacenter of an address does not matter
	}
	target = m.AddLabels(digits[:1+2*len(raw)], x.getOrAddNameSuffix("addr", dc))
	return target, x.checkAndMarkSeen(recordKey{kind: keyTarget, ip: a.IP}), nil
}

// maxCNAMEDepth limits CNAME chains in the server's zones.
const maxCNAMEDepth = 3

// addCNAMEAndResolve adds a CNAME from owner to host, and the records of host.
func (x *exchange) addCNAMEAndResolve(owner dnswire.Name, host string, f addressFamily, ttl uint32, section *[]dnswire.Record, depth int, answerIndex int32) error {
	target, ok := x.msg.AddName(host, dnswire.Root)
	if !ok {
		return errNXDomain
	}
	*section = append(*section, dnswire.Record{Owner: owner, Target: target, Type: dns.TypeCNAME, TTL: ttl, AnswerIndex: answerIndex})
	return x.addHostRecords(target, host, f, ttl, section, depth, answerIndex)
}

// addHostRecords adds the addresses of host as records of owner. Names in the server's zones are resolved from the
// catalog, others by the recursors.
func (x *exchange) addHostRecords(owner dnswire.Name, host string, f addressFamily, ttl uint32, section *[]dnswire.Record, depth int, answerIndex int32) error {
	wire, ok := dnswire.AppendLabels(nil, strings.ToLower(host))
	if !ok {
		return nil
	}
	wire = append(wire, 0)
	z := x.server.findZone(wire)
	if z == nil {
		return x.addAddressesFromRecursors(owner, host, ttl, section, answerIndex)
	}
	s, ok := parseName(dnswire.SplitLabels(nil, wire[:len(wire)-len(z.wire)]), false)
	if !ok || depth >= maxCNAMEDepth {
		return nil
	}
	next, err := x.addInZoneAddresses(owner, s, f, ttl, section, answerIndex)
	if err != nil || next == "" {
		return err
	}
	return x.addCNAMEAndResolve(owner, next, f, ttl, section, depth+1, answerIndex)
}

// addInZoneAddresses adds the addresses of a name in the server's zones. If the name refers to another host name, it
// returns that name.
func (x *exchange) addInZoneAddresses(owner dnswire.Name, s parsedName, f addressFamily, ttl uint32, section *[]dnswire.Record, answerIndex int32) (cnameTarget string, err error) {
	add := func(a cache.Address) {
		if f.includes(a.IP) {
			r := addressRecord(owner, a.IP, ttl)
			r.AnswerIndex = answerIndex
			*section = append(*section, r)
		} else if !a.IP.IsValid() {
			cnameTarget = a.Text
		}
	}
	switch s.kind {
	case kindAddr:
		if ip, ok := parseHexAddress(s.name); ok {
			add(cache.Address{IP: ip.Unmap()})
		}
	case kindNode:
		n, err := x.server.cfg.Lookup.Node(x.ctx, s.dc, s.name, x.opts)
		if err != nil || n == nil {
			return "", err
		}
		add(selectTaggedAddress(n.Address, n.Tagged, f, x.needsWANAddress(s.dc)))
	case kindService, kindConnect:
		x.service = s.name
		svc, err := x.lookupInstances(s)
		if err != nil {
			return "", err
		}
		order := x.order // the instances of the service that led here
		x.order = nil
		x.selectHealthyInstances(svc, s)
		for i := range min(len(x.order), x.maxAnswers(dns.TypeA)) {
			add(x.instanceEndpoint(&svc.Instances[x.shuffleNextInstance(i)], f, x.needsWANAddress(s.dc)).Address)
		}
		x.order = order
	default: // other kinds have no address
	}
	return cnameTarget, nil
}
