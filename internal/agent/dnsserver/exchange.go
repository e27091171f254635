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
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Lookup finds nodes and services by name. If there are none, it returns nil without an error; an unknown datacenter is
// NoPath. If the options do not allow blocking and the data is not cached, it fails with cache.ErrNotCached.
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
	server   *Server
	ctx      context.Context // valid for one query
	req      dnswire.Query
	via      transport
	client   netip.Addr // only valid if the query may block
	opts     cache.Options
	settings *compiledSettings

	msg              dnswire.Message
	lowerName        [dnswire.MaxNameBytes + 1]byte // the question name in lower case
	labels           [][]byte                       // its labels, without the zone
	zone             *zone
	order            []int32
	sorted           bool // order is already sorted, and must not be shuffled
	seen             map[recordKey]struct{}
	random           *rand.Rand
	txtBuf           []byte // data of a TXT record
	recursorResponse []byte // relayed to the client as is
	suffixes         []cachedSuffix

	service         string     // the service that the query looks up, if any
	countedClient   netip.Addr // the last client that was counted
	countedClientIP string     // the same as text
}

// zone is a domain for which the server is authoritative.
type zone struct {
	wire []byte // wire format in lower case, with the root
}

func newExchange(s *Server) *exchange {
	return &exchange{server: s, random: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), seen: map[recordKey]struct{}{}}
}

// errNXDomain means that the name does not exist.
var errNXDomain = errors.New("no such name")

// handleQuery returns the response to packet, or nil if there must be none. It is valid until the next call. mayBlock
// allows requests to other agents and recursors; without it, a query that needs them fails with cache.ErrNotCached.
func (x *exchange) handleQuery(ctx context.Context, packet []byte, via transport, mayBlock bool) ([]byte, error) {
	x.service = ""
	req, ok := dnswire.ParseQuery(packet)
	if !ok {
		return nil, nil
	}
	x.ctx, x.req, x.via, x.settings = ctx, req, via, x.server.settings.Load()
	x.opts = cache.Options{Wait: mayBlock, Fresh: !x.settings.AllowStale, MaxStale: x.settings.MaxStale}
	x.msg.Reset()
	x.recursorResponse, x.zone, x.suffixes, x.sorted = nil, nil, x.suffixes[:0], false
	x.msg.Rcode, x.msg.RecursionAvailable = req.Rcode, len(x.settings.Recursors) > 0
	x.msg.Uncompressed, x.msg.ReportIncomplete = x.settings.DisableCompression, x.settings.EnableTruncate
	if req.Rcode == dns.RcodeSuccess {
		start := time.Now()
		serial := uint32(start.Unix()) // serial numbers wrap, RFC 1982
		x.msg.SOA = dnswire.SOA{Serial: serial, Refresh: x.settings.SOA.Refresh, Retry: x.settings.SOA.Retry, Expire: x.settings.SOA.Expire, MinTTL: x.settings.SOA.MinTTL}
		if err := x.routeQuery(); errors.Is(err, cache.ErrNotCached) {
			return nil, err
		}
		x.server.recordMetrics(&x.req, x.zone != nil, start)
	}
	if x.recursorResponse != nil {
		return x.recursorResponse, nil
	}
	return x.msg.Pack(&x.req, x.maxResponseBytes()), nil
}

// countQuery counts the query that x has handled, whose packets have the given total size.
func (x *exchange) countQuery(client netip.Addr, bytes int, rejected bool) {
	if x.server.cfg.Count == nil {
		return
	}
	if client != x.countedClient { // most queries come from one local resolver, so this rarely allocates
		x.countedClient, x.countedClientIP = client, ""
		if client.IsValid() {
			x.countedClientIP = client.String()
		}
	}
	u := api.Usage{Reads: 1, Bytes: uint64(bytes)}
	if rejected {
		u.Reads, u.Rejections = 0, 1
	}
	x.server.cfg.Count(x.countedClientIP, x.service, u)
}

// Sizes of messages: RFC 1035 section 4.2.1; the largest UDP payload less the
// longest headers; RFC 1035 section 4.2.2.
const (
	plainUDPBytes = 512
	maxUDPBytes   = 65467
	maxTCPBytes   = 65535
)

func (x *exchange) maxResponseBytes() int {
	switch {
	case x.via == overTCP:
		return maxTCPBytes
	case !x.req.EDNS:
		return plainUDPBytes
	}
	return min(max(int(x.req.UDPSize), plainUDPBytes), maxUDPBytes)
}

// routeQuery dispatches a query to its handler and converts errors to the response code. The only error it returns is
// cache.ErrNotCached.
func (x *exchange) routeQuery() error {
	n := copy(x.lowerName[:], x.req.Name)
	folded := x.lowerName[:n]
	dnswire.LowerASCII(folded)
	x.labels = dnswire.SplitLabels(x.labels[:0], folded)
	x.zone = x.server.findZone(folded)
	var err error
	switch arpa := x.zone == nil && len(x.labels) > 0 && string(x.labels[len(x.labels)-1]) == "arpa"; {
	case x.zone == nil && !arpa:
		return x.forwardToRecursors()
	case arpa:
		x.zone = &x.server.zones[0]
		x.addQuestionName(0)
		if err = x.answerReverse(); errors.Is(err, errNXDomain) && len(x.settings.Recursors) > 0 {
			return x.forwardToRecursors()
		}
	default:
		x.labels = dnswire.SplitLabels(x.labels[:0], folded[:n-len(x.zone.wire)])
		x.addQuestionName(len(x.zone.wire))
		err = x.answerInZone()
	}
	switch {
	case err == nil, errors.Is(err, cache.ErrNotCached):
		return err
	case errors.Is(err, errNXDomain), failure.Is(err, failure.NoPath):
		x.setRcodeAndClearRecords(dns.RcodeNameError)
		x.msg.Authority = append(x.msg.Authority, x.soaRecord())
	default:
		x.server.log.Debug("failed to answer DNS query", "error", err)
		x.setRcodeAndClearRecords(dns.RcodeServerFailure)
	}
	return nil
}

// setRcodeAndClearRecords sets the response code and discards the records added so far.
func (x *exchange) setRcodeAndClearRecords(rcode int) {
	x.msg.Rcode = rcode
	x.msg.ClearRecords()
}

// addQuestionName adds the zone and the question name to the message's names. zoneBytes is the number of trailing bytes
// that belong to the zone; 0 if the name is in none of the server's zones.
func (x *exchange) addQuestionName(zoneBytes int) {
	m := &x.msg
	m.Authoritative = true
	m.Zone = m.AddLabels(x.zone.wire[:len(x.zone.wire)-1], dnswire.Root)
	raw := x.req.Name
	switch {
	case zoneBytes == len(raw):
		m.Question = m.Zone
	case zoneBytes > 0 && !m.Uncompressed:
		m.Question = m.AddLabels(raw[:len(raw)-zoneBytes], m.Zone)
	default:
		m.Question = m.AddLabels(raw[:len(raw)-1], dnswire.Root)
	}
}

// answerInZone answers a query for one of the server's zones.
func (x *exchange) answerInZone() error {
	switch x.req.Type {
	case dns.TypeAXFR, dns.TypeIXFR:
		x.setRcodeAndClearRecords(dns.RcodeNotImplemented)
		return nil
	case dns.TypeSOA:
		x.msg.Answer = append(x.msg.Answer, x.soaRecord())
		return x.addNameServers(&x.msg.Authority)
	case dns.TypeNS:
		return x.addNameServers(&x.msg.Answer)
	}
	s, ok := parseName(x.labels, x.req.Type == dns.TypeSRV)
	if !ok {
		return errNXDomain
	}
	switch s.kind {
	case kindNode:
		return x.answerNode(s)
	case kindAddr:
		return x.answerHexAddressName(s)
	case kindService, kindConnect, kindIngress:
		return x.answerService(s)
	case kindQuery:
		return x.answerPreparedQuery(s)
	case kindVirtual:
		return x.answerVirtualIP(s)
	default:
		return errNXDomain
	}
}

func (x *exchange) soaRecord() dnswire.Record {
	return dnswire.Record{Owner: x.msg.Zone, Type: dns.TypeSOA, TTL: x.settings.SOA.MinTTL}
}

// answerReverse answers a reverse DNS lookup.
func (x *exchange) answerReverse() error {
	if x.req.Type == dns.TypeSOA {
		x.msg.Authority = append(x.msg.Authority, x.soaRecord())
	}
	ip, ok := parseReverseAddress(x.labels[:len(x.labels)-1])
	if !ok {
		return errNXDomain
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
		return errNXDomain
	}
	target, ok := x.msg.AddName(name, x.getOrAddNameSuffix(kind, x.server.cfg.Datacenter))
	if !ok {
		return errNXDomain
	}
	x.msg.Answer = append(x.msg.Answer, dnswire.Record{Owner: x.msg.Question, Target: target, Type: dns.TypePTR})
	return nil
}

// cachedSuffix is the name suffix for one lookup kind in one datacenter.
type cachedSuffix struct {
	kind, dc string
	ref      dnswire.Name
}

func (x *exchange) getOrAddNameSuffix(kind, dc string) dnswire.Name {
	for _, p := range x.suffixes {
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
	x.suffixes = append(x.suffixes, cachedSuffix{kind, dc, ref})
	return ref
}
