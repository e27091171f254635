package dnsserver

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Lookup finds nodes and services by name. If there are none, it returns nil without an error; an
// unknown datacenter is NoPath. If the options do not allow waiting and the data is not in memory,
// it fails with cache.ErrNotCached.
type Lookup interface {
	Service(ctx context.Context, dc, name string, o cache.Options) (*cache.Service, error)
	Connect(ctx context.Context, dc, name string, o cache.Options) (*cache.Service, error)
	Ingress(ctx context.Context, dc, name string, o cache.Options) (*cache.Service, error)
	Virtual(ctx context.Context, dc, name string, o cache.Options) (netip.Addr, error)
	Node(ctx context.Context, dc, name string, o cache.Options) (*cache.Node, error)
	Owner(ctx context.Context, ip netip.Addr, o cache.Options) (cache.Owner, error)
	Query(ctx context.Context, dc, name string, from netip.Addr, o cache.Options) (*cache.QueryResult, error)
}

// transport is the protocol of a query.
type transport uint8

const (
	overUDP transport = iota
	overTCP
)

// exchange processes one query. It is reused, by one goroutine at a time.
type exchange struct {
	server *Server
	ctx    context.Context //nolint:containedctx // valid for one query
	req    dnswire.Query
	via    transport
	client netip.Addr // only valid if the query may wait
	opts   cache.Options
	rules  *rules

	msg    dnswire.Message
	folded [dnswire.MaxNameBytes + 1]byte // name of the query in lower case
	labels [][]byte                       // its labels, without the zone
	zone   *zone
	order  []int32
	sorted bool // order is that of the response
	seen   map[recordKey]struct{}
	random *rand.Rand
	text   []byte // data of a TXT record
	relay  []byte // complete response of a recursor
	places []place
}

// zone is one of the server's own domains.
type zone struct {
	wire []byte // wire format in lower case, with the root
}

func newExchange(s *Server) *exchange {
	return &exchange{server: s, random: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), seen: map[recordKey]struct{}{}} //nolint:gosec // only spreads load
}

// errUnknown means that the name does not exist.
var errUnknown = errors.New("no such name")

// answer returns the response to packet, or nil if there must be none. It is valid until the next
// call. wait allows requests to other agents and recursors; without it, a query that needs them
// fails with cache.ErrNotCached.
func (x *exchange) answer(ctx context.Context, packet []byte, via transport, wait bool) ([]byte, error) {
	req, ok := dnswire.ParseQuery(packet)
	if !ok {
		return nil, nil
	}
	x.ctx, x.req, x.via, x.rules = ctx, req, via, x.server.rules.Load()
	x.opts = cache.Options{Wait: wait, Fresh: !x.rules.AllowStale, MaxStale: x.rules.MaxStale}
	x.msg.Reset()
	x.relay, x.zone, x.places, x.sorted = nil, nil, x.places[:0], false
	x.msg.Rcode, x.msg.RecursionAvailable = req.Rcode, len(x.rules.Recursors) > 0
	x.msg.Uncompressed, x.msg.ReportIncomplete = x.rules.DisableCompression, x.rules.EnableTruncate
	if req.Rcode == dns.RcodeSuccess {
		start := time.Now()
		serial := uint32(start.Unix()) //nolint:gosec // serial numbers wrap, RFC 1982
		x.msg.SOA = dnswire.SOA{Serial: serial, Refresh: x.rules.SOA.Refresh, Retry: x.rules.SOA.Retry, Expire: x.rules.SOA.Expire, MinTTL: x.rules.SOA.MinTTL}
		if err := x.route(); errors.Is(err, cache.ErrNotCached) {
			return nil, err
		}
		x.server.measure(&x.req, x.zone != nil, start)
	}
	if x.relay != nil {
		return x.relay, nil
	}
	return x.msg.Pack(&x.req, x.limit()), nil
}

// Sizes of messages: RFC 1035 section 4.2.1; the largest UDP payload less the
// longest headers; RFC 1035 section 4.2.2.
const (
	plainUDPBytes = 512
	maxUDPBytes   = 65467
	maxTCPBytes   = 65535
)

func (x *exchange) limit() int {
	switch {
	case x.via == overTCP:
		return maxTCPBytes
	case !x.req.EDNS:
		return plainUDPBytes
	}
	return min(max(int(x.req.UDPSize), plainUDPBytes), maxUDPBytes)
}

// route selects the handler of a query and converts errors to the response code; it only returns
// cache.ErrNotCached.
func (x *exchange) route() error {
	n := copy(x.folded[:], x.req.Name)
	folded := x.folded[:n]
	dnswire.Lower(folded)
	x.labels = dnswire.SplitLabels(x.labels[:0], folded)
	x.zone = x.server.zoneOf(folded)
	var err error
	switch arpa := x.zone == nil && len(x.labels) > 0 && string(x.labels[len(x.labels)-1]) == "arpa"; {
	case x.zone == nil && !arpa:
		return x.recurse()
	case arpa:
		x.zone = &x.server.zones[0]
		x.begin(0)
		if err = x.reverse(); errors.Is(err, errUnknown) && len(x.rules.Recursors) > 0 {
			return x.recurse()
		}
	default:
		x.labels = dnswire.SplitLabels(x.labels[:0], folded[:n-len(x.zone.wire)])
		x.begin(len(x.zone.wire))
		err = x.inZone()
	}
	switch {
	case err == nil, errors.Is(err, cache.ErrNotCached):
		return err
	case errors.Is(err, errUnknown), failure.Is(err, failure.NoPath):
		x.fail(dns.RcodeNameError)
		x.msg.Authority = append(x.msg.Authority, x.soa())
	default:
		x.server.log.Debug("could not answer a DNS query", "error", err)
		x.fail(dns.RcodeServerFailure)
	}
	return nil
}

// fail discards the records found so far.
func (x *exchange) fail(rcode int) {
	x.msg.Rcode = rcode
	x.msg.Clear()
}

// begin adds the zone and the name of the query to the message's names. The name ends with suffix
// bytes of the zone's name; 0 if it is in none of the own zones.
func (x *exchange) begin(suffix int) {
	m := &x.msg
	m.Authoritative = true
	m.Zone = m.AddLabels(x.zone.wire[:len(x.zone.wire)-1], dnswire.Root)
	raw := x.req.Name
	switch {
	case suffix == len(raw):
		m.Question = m.Zone
	case suffix > 0 && !m.Uncompressed:
		m.Question = m.AddLabels(raw[:len(raw)-suffix], m.Zone)
	default:
		m.Question = m.AddLabels(raw[:len(raw)-1], dnswire.Root)
	}
}

// inZone answers a query for one of the own zones.
func (x *exchange) inZone() error {
	switch x.req.Type {
	case dns.TypeAXFR, dns.TypeIXFR:
		x.fail(dns.RcodeNotImplemented)
		return nil
	case dns.TypeSOA:
		x.msg.Answer = append(x.msg.Answer, x.soa())
		return x.nameServers(&x.msg.Authority)
	case dns.TypeNS:
		return x.nameServers(&x.msg.Answer)
	}
	s, ok := parseSubject(x.labels, x.req.Type == dns.TypeSRV)
	if !ok {
		return errUnknown
	}
	switch s.kind {
	case kindNode:
		return x.node(s)
	case kindAddr:
		return x.address(s)
	case kindService, kindConnect, kindIngress:
		return x.service(s)
	case kindQuery:
		return x.query(s)
	case kindVirtual:
		return x.virtual(s)
	default:
		return errUnknown
	}
}

func (x *exchange) soa() dnswire.Record {
	return dnswire.Record{Owner: x.msg.Zone, Type: dns.TypeSOA, TTL: x.rules.SOA.MinTTL}
}

// reverse answers a reverse lookup.
func (x *exchange) reverse() error {
	if x.req.Type == dns.TypeSOA {
		x.msg.Authority = append(x.msg.Authority, x.soa())
	}
	ip, ok := reverseAddress(x.labels[:len(x.labels)-1])
	if !ok {
		return errUnknown
	}
	owner, err := x.server.cfg.Lookup.Owner(x.ctx, ip, x.opts)
	if err != nil {
		return err
	}
	kind, name := "node", owner.Node
	if name == "" {
		kind, name = "service", owner.Service
	}
	if name == "" {
		return errUnknown
	}
	target, ok := x.msg.AddName(name, x.place(kind, x.server.cfg.Datacenter))
	if !ok {
		return errUnknown
	}
	x.msg.Answer = append(x.msg.Answer, dnswire.Record{Owner: x.msg.Question, Target: target, Type: dns.TypePTR})
	return nil
}

// place returns the suffix of the names of one kind in one datacenter.
type place struct {
	kind, dc string
	ref      dnswire.Name
}

func (x *exchange) place(kind, dc string) dnswire.Name {
	for _, p := range x.places {
		if p.kind == kind && p.dc == dc {
			return p.ref
		}
	}
	ref := x.msg.Zone
	for _, label := range [...]string{dc, kind} {
		if next, ok := x.msg.AddName(label, ref); ok {
			ref = next
		}
	}
	x.places = append(x.places, place{kind, dc, ref})
	return ref
}
