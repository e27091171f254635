package dnsserver

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
	"github.com/ctl-sh/ctl/internal/api"
)

// addressFamily is the set of address families that a query requests.
type addressFamily uint8

const (
	anyFamily addressFamily = iota
	onlyIPv4
	onlyIPv6
)

func familyForQueryType(qtype uint16) addressFamily {
	switch qtype {
	case dns.TypeA:
		return onlyIPv4
	case dns.TypeAAAA:
		return onlyIPv6
	}
	return anyFamily
}

func (f addressFamily) includes(ip netip.Addr) bool {
	return ip.IsValid() && (f == anyFamily || ip.Is4() == (f == onlyIPv4))
}

// selectTaggedAddress picks the address for a family from a and its tagged addresses; wan prefers the WAN addresses.
func selectTaggedAddress(a cache.Address, tagged map[string]cache.Address, f addressFamily, wan bool) cache.Address {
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

// needsWANAddress reports whether a response about dc must contain WAN addresses.
func (x *exchange) needsWANAddress(dc string) bool {
	return x.server.cfg.TranslateWAN && dc != "" && dc != x.server.cfg.Datacenter
}

func (x *exchange) answerNode(s parsedName) error {
	n, err := x.server.cfg.Lookup.Node(x.ctx, s.dc, s.name, x.opts)
	if err != nil {
		return err
	}
	if n == nil {
		return errNXDomain
	}
	m := &x.msg
	meta := &m.Additional
	switch x.req.Type {
	case dns.TypeA, dns.TypeAAAA:
		if !x.settings.NodeMetaTXT {
			meta = nil
		}
	case dns.TypeANY, dns.TypeTXT:
		meta = &m.Answer
	default:
		return nil
	}
	if x.req.Type != dns.TypeTXT {
		f := familyForQueryType(x.req.Type)
		if a := selectTaggedAddress(n.Address, n.Tagged, f, x.needsWANAddress(s.dc)); f.includes(a.IP) {
			m.Answer = append(m.Answer, addressRecord(m.Question, a.IP, x.settings.nodeTTL))
		} else if !a.IP.IsValid() && !a.IsZero() {
			if err := x.addCNAMEAndResolve(m.Question, a.Text, f, x.settings.nodeTTL, &m.Answer, 0, 0); err != nil {
				return err
			}
		}
	}
	if meta != nil {
		x.addMetaTXT(meta, n, m.Question, 0)
	}
	if maxCount := x.maxAnswers(x.req.Type); meta == &m.Answer && len(m.Answer) > maxCount {
		m.Answer, m.Incomplete = m.Answer[:maxCount], true
	}
	return nil
}

// answerHexAddressName answers a query for a name that contains a hex-encoded IP address.
func (x *exchange) answerHexAddressName(s parsedName) error {
	ip, ok := parseHexAddress(s.name)
	if !ok {
		return errNXDomain
	}
	ip = ip.Unmap()
	r := addressRecord(x.msg.Question, ip, x.settings.nodeTTL)
	if isAddressQuery(x.req.Type) && familyForQueryType(x.req.Type).includes(ip) {
		x.msg.Answer = append(x.msg.Answer, r)
	} else {
		x.msg.Additional = append(x.msg.Additional, r)
	}
	return nil
}

// answerVirtualIP answers a query for a service's virtual IP. Without one there are no records.
func (x *exchange) answerVirtualIP(s parsedName) error {
	ip, err := x.server.cfg.Lookup.Virtual(x.ctx, s.dc, s.name, x.opts)
	if err == nil && ip.IsValid() && isAddressQuery(x.req.Type) && familyForQueryType(x.req.Type).includes(ip) {
		x.msg.Answer = append(x.msg.Answer, addressRecord(x.msg.Question, ip, x.settings.nodeTTL))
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

// addMetaTXT adds a node's metadata as TXT records of owner.
func (x *exchange) addMetaTXT(section *[]dnswire.Record, n *cache.Node, owner dnswire.Name, answerIndex int32) {
	for _, p := range n.Meta {
		x.txtBuf = x.txtBuf[:0]
		if !isValueOnlyMetaKey(p.Key) {
			x.txtBuf = append(appendEscapedKey(x.txtBuf, p.Key), '=')
		}
		x.txtBuf = append(x.txtBuf, p.Value...)
		*section = append(*section, dnswire.Record{
			Owner: owner, Target: dnswire.Root, Type: dns.TypeTXT, TTL: x.settings.nodeTTL, AnswerIndex: answerIndex, Text: x.msg.AddText(x.txtBuf),
		})
	}
}

// isValueOnlyMetaKey reports whether a metadata pair is returned without its key.
func isValueOnlyMetaKey(key string) bool {
	const prefix = "rfc1035-"
	return len(key) >= len(prefix) && strings.EqualFold(key[:len(prefix)], prefix)
}

// appendEscapedKey appends an attribute key with the escapes of RFC 1464: a backquote before =, before backquotes, and
// before leading and trailing spaces.
func appendEscapedKey(to []byte, key string) []byte {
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

// addNameServers adds up to three non-critical servers of the local datacenter as the zone's name servers.
func (x *exchange) addNameServers(section *[]dnswire.Record) error {
	svc, err := x.server.cfg.Lookup.Service(x.ctx, "", api.ConsulService, x.opts)
	if err != nil || svc == nil {
		return err
	}
	x.order = x.order[:0]
	for i := range svc.Instances {
		if in := &svc.Instances[i]; in.Health != cache.Critical && isValidHostLabel(in.Node.Name) {
			x.order = append(x.order, int32(i))
		}
	}
	const maxCount = 3
	m := &x.msg
	for i := range min(len(x.order), maxCount) {
		in := &svc.Instances[x.shuffleNextInstance(i)]
		target, ok := m.AddName(in.Node.Name, x.getOrAddNameSuffix("node", x.server.cfg.Datacenter))
		if !ok || slices.ContainsFunc(*section, func(r dnswire.Record) bool { return r.Type == dns.TypeNS && m.SameLabels(r.Target, target) }) {
			continue
		}
		*section = append(*section, dnswire.Record{Owner: m.Zone, Target: target, Type: dns.TypeNS, TTL: x.settings.nodeTTL})
		a := in.Address
		if !a.IP.IsValid() {
			a = in.Node.Address
		}
		if a.IP.IsValid() {
			r := addressRecord(target, a.IP, x.settings.nodeTTL)
			r.AnswerIndex = int32(max(len(m.Answer)-1, 0))
			m.Additional = append(m.Additional, r)
		}
	}
	return nil
}

// isValidHostLabel reports whether a node's name is valid as a single label of a host name.
func isValidHostLabel(name string) bool {
	for i := range len(name) {
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return name != ""
}

// shuffleNextInstance swaps a random remaining instance to pos and returns it, so that a response shuffles only as many
// instances as it can contain. Sorted instances are returned in order.
func (x *exchange) shuffleNextInstance(pos int) int32 {
	if x.sorted {
		return x.order[pos]
	}
	other := pos + int(x.random.Uint32N(uint32(len(x.order)-pos)))
	x.order[pos], x.order[other] = x.order[other], x.order[pos]
	return x.order[pos]
}
