package dnsserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Sample records durations in milliseconds. Its methods must not block.
type Sample interface{ Observe(milliseconds float64) }

// Counter counts events. Its methods must not block.
type Counter interface{ Inc() }

// Metrics are the metrics of a Server; each may be nil.
type Metrics struct {
	// Domain and Reverse record the duration of queries for the server's zones and of reverse lookups.
	Domain, Reverse Sample
	// ByType returns the counter for queries of a type, such as "A". It is only called by New.
	ByType func(qtype string) Counter
}

// Server answers queries. Create it with New and start it with Run.
type Server struct {
	cfg          Config
	limits       Limits
	zones        []zone
	settings     atomic.Pointer[compiledSettings]
	log          *slog.Logger
	typeCounters map[uint16]Counter
	otherTypes   Counter
	inFlight     inFlightQueries
	limiter      rateLimiter
	waitSlots    chan struct{}
	exchanges    sync.Pool // of *exchange, for queries that block
	dial         func(ctx context.Context, network, address string) (net.Conn, error)
	conns        *connlimit.Limiter
	connSlots    chan struct{} // one token per TCP connection
	wg           sync.WaitGroup
}

// New validates the configuration. It starts nothing. The Server owns the sockets from then on, and closes them when
// Run returns.
func New(c Config) (*Server, error) {
	s := &Server{cfg: c, limits: c.Limits.withDefaults(), log: c.Logger}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	for _, domain := range []string{c.Domain, c.AltDomain} {
		if domain == "" {
			continue
		}
		wire := encodeZone(domain)
		if len(wire) < 2 {
			return nil, fmt.Errorf("%q is not a valid DNS domain; change domain or alt_domain", domain)
		}
		s.zones = append(s.zones, zone{wire})
	}
	if len(s.zones) == 0 || c.Domain == "" || c.Lookup == nil {
		return nil, errors.New("the DNS server requires a domain and a lookup")
	}
	s.inFlight.count = map[string]int{}
	s.dial = (&net.Dialer{}).DialContext
	s.limiter.perSecond = s.limits.WaitingPerSecond
	s.waitSlots, s.connSlots = make(chan struct{}, s.limits.Waiting), make(chan struct{}, s.limits.Conns)
	s.conns = connlimit.New(s.limits.ConnsPerClient)
	s.exchanges.New = func() any { return newExchange(s) }
	s.initTypeCounters()
	s.SetSettings(c.Settings)
	return s, nil
}

// initTypeCounters creates the counters of common types.
func (s *Server) initTypeCounters() {
	if s.cfg.Metrics.ByType == nil {
		return
	}
	s.typeCounters = map[uint16]Counter{}
	for _, t := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeSRV, dns.TypeANY, dns.TypeTXT, dns.TypeSOA, dns.TypeNS, dns.TypePTR, dns.TypeCNAME, dns.TypeMX, dns.TypeHTTPS} {
		s.typeCounters[t] = s.cfg.Metrics.ByType(dns.TypeToString[t])
	}
	s.otherTypes = s.cfg.Metrics.ByType("other")
}

// SetSettings changes the settings for later queries. Recursors that are this Server itself are
// ignored with a warning, because they would cause a loop.
func (s *Server) SetSettings(settings Settings) {
	var recursors []string
	for _, at := range settings.Recursors {
		if s.isOwnListenAddress(at) {
			s.log.Warn("ignoring recursor that points to this agent", "recursor", at)
			continue
		}
		recursors = append(recursors, at)
	}
	settings.Recursors = recursors
	s.settings.Store(compileSettings(settings))
}

// isOwnListenAddress reports whether a query sent to the address would reach this server.
func (s *Server) isOwnListenAddress(address string) bool {
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	for _, pc := range s.cfg.Packets {
		local, err := netip.ParseAddrPort(pc.LocalAddr().String())
		if err != nil || local.Port() != ap.Port() {
			continue
		}
		if local.Addr().Unmap() == ap.Addr().Unmap() || local.Addr().IsUnspecified() && (ap.Addr().IsLoopback() || isLocalAddress(ap.Addr())) {
			return true
		}
	}
	return false
}

// isLocalAddress reports whether ip belongs to a network interface of this host.
func isLocalAddress(ip netip.Addr) bool {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, a := range list {
		if n, ok := a.(*net.IPNet); ok && toNetipAddr(n.IP) == ip.Unmap() {
			return true
		}
	}
	return false
}

func toNetipAddr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// findZone returns the zone that contains name, or nil. name is in wire format and lower case.
func (s *Server) findZone(name []byte) *zone {
	for at := 0; at < len(name); at += 1 + int(name[at]) {
		for i := range s.zones {
			if string(name[at:]) == string(s.zones[i].wire) {
				return &s.zones[i]
			}
		}
	}
	return nil
}

// recordMetrics records the metrics of an answered query.
func (s *Server) recordMetrics(req *dnswire.Query, inZone bool, start time.Time) {
	if s.typeCounters != nil {
		if c := s.typeCounters[req.Type]; c != nil {
			c.Inc()
		} else {
			s.otherTypes.Inc()
		}
	}
	sample := s.cfg.Metrics.Domain
	if req.Type == dns.TypePTR {
		sample = s.cfg.Metrics.Reverse
	}
	if inZone && sample != nil {
		sample.Observe(float64(time.Since(start)) / float64(time.Millisecond))
	}
}

// Run answers queries until ctx is done; then it closes all sockets and completes or drops pending queries. It fails if
// a socket fails permanently.
func (s *Server) Run(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(ctx, s.closeSockets)
	for _, pc := range s.cfg.Packets {
		for range s.limits.Workers {
			s.wg.Go(func() { cancel(s.servePackets(ctx, pc)) })
		}
	}
	for _, ln := range s.cfg.Listeners {
		s.wg.Go(func() { cancel(s.serveConns(ctx, ln)) })
	}
	ready()
	<-ctx.Done()
	if stop() {
		s.closeSockets()
	}
	s.wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func (s *Server) closeSockets() {
	for _, pc := range s.cfg.Packets {
		_ = pc.Close()
	}
	for _, ln := range s.cfg.Listeners {
		_ = ln.Close()
	}
}

// maxQueryBytes is the maximum size of a query over UDP.
const maxQueryBytes = 4096

// socketErrorDelay prevents a socket that fails repeatedly from using a whole CPU.
const socketErrorDelay = 100 * time.Millisecond

// servePackets answers the queries of a packet socket. Several goroutines share a socket; they only
// block on the socket itself.
func (s *Server) servePackets(ctx context.Context, pc net.PacketConn) error {
	socket := newSocket(pc)
	x := newExchange(s)
	buffer := make([]byte, maxQueryBytes)
	for failed := 0; ; failed++ {
		n, from, err := socket.read(buffer)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("read from DNS socket %v: %w", pc.LocalAddr(), err)
		case err != nil: // such as an ICMP error for the last response; the socket still works
			if failed > 100 {
				backoff.Sleep(ctx, socketErrorDelay)
			}
			continue
		}
		failed = 0
		resp, err := x.handleQuery(ctx, buffer[:n], overUDP, false)
		if errors.Is(err, cache.ErrNotCached) {
			if s.tryHandleAsync(ctx, append([]byte(nil), buffer[:n]...), socket, from) {
				continue
			}
			x.setRcodeAndClearRecords(dns.RcodeServerFailure)
			resp = x.msg.Pack(&x.req, plainUDPBytes)
		}
		x.countQuery(from.ip(), n+len(resp), err != nil || resp == nil)
		if resp != nil {
			_ = socket.write(resp, from) // the client may no longer exist
		}
	}
}

// tryHandleAsync handles a cache miss on a new goroutine, so that the socket's reader is not delayed. It returns false
// if there are too many such queries.
func (s *Server) tryHandleAsync(ctx context.Context, packet []byte, socket socket, from clientAddr) bool {
	if !s.limiter.allow(from.ip(), time.Now()) {
		return false
	}
	select {
	case s.waitSlots <- struct{}{}:
	default:
		return false
	}
	s.wg.Go(func() {
		defer func() { <-s.waitSlots }()
		if resp, x := s.handleBlocking(ctx, packet, overUDP, from.ip()); x != nil {
			if resp != nil {
				_ = socket.write(resp, from)
			}
			s.exchanges.Put(x)
		}
	})
	return true
}

// handleBlocking handles a query that may need requests to servers or recursors. The result belongs to the exchange,
// which the caller must return to the pool.
func (s *Server) handleBlocking(ctx context.Context, packet []byte, via transport, client netip.Addr) ([]byte, *exchange) {
	ctx, cancel := context.WithTimeout(ctx, s.limits.Timeout)
	defer cancel()
	x, _ := s.exchanges.Get().(*exchange)
	x.client = client
	resp, err := x.handleQuery(ctx, packet, via, true)
	if err != nil { // a Lookup that violates its contract
		x.setRcodeAndClearRecords(dns.RcodeServerFailure)
		resp = x.msg.Pack(&x.req, x.maxResponseBytes())
	}
	x.countQuery(client, len(packet)+len(resp), false)
	return resp, x
}

// serveConns accepts TCP connections and answers their queries.
func (s *Server) serveConns(ctx context.Context, ln net.Listener) error {
	for {
		conn, err := ln.Accept()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept DNS connections on %v: %w", ln.Addr(), err)
		case err != nil:
			s.log.Warn("failed to accept DNS connection", logging.KeyError, err)
			backoff.Sleep(ctx, socketErrorDelay)
			continue
		}
		if !s.tryServeConn(ctx, conn) {
			_ = conn.Close()
		}
	}
}

// tryServeConn starts serving a connection, unless there are too many.
func (s *Server) tryServeConn(ctx context.Context, conn net.Conn) bool {
	release, ok := s.conns.Acquire(conn.RemoteAddr())
	if !ok {
		return false
	}
	select {
	case s.connSlots <- struct{}{}:
	default:
		release()
		return false
	}
	s.wg.Go(func() {
		defer func() { <-s.connSlots }()
		defer release()
		defer conn.Close() // all responses have been written
		defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
		s.serveConn(ctx, conn)
	})
	return true
}

// serveConn answers a connection's queries sequentially.
func (s *Server) serveConn(ctx context.Context, conn net.Conn) {
	ip := remoteIP(conn)
	for ctx.Err() == nil {
		_ = conn.SetReadDeadline(time.Now().Add(s.limits.Idle))
		packet, err := readTCPMessage(conn)
		if err != nil {
			return
		}
		resp, x := s.handleTCPQuery(ctx, packet, ip)
		if resp == nil {
			return
		}
		_ = conn.SetWriteDeadline(time.Now().Add(s.limits.Idle))
		framed := append([]byte{byte(len(resp) >> 8), byte(len(resp))}, resp...)
		s.exchanges.Put(x)
		if _, err := conn.Write(framed); err != nil {
			return
		}
	}
}

// handleTCPQuery answers from the cache if possible; otherwise the query counts toward the client's rate limit.
func (s *Server) handleTCPQuery(ctx context.Context, packet []byte, ip netip.Addr) ([]byte, *exchange) {
	x, _ := s.exchanges.Get().(*exchange)
	resp, err := x.handleQuery(ctx, packet, overTCP, false)
	if err != nil {
		if s.limiter.allow(ip, time.Now()) {
			s.exchanges.Put(x)
			return s.handleBlocking(ctx, packet, overTCP, ip)
		}
		x.setRcodeAndClearRecords(dns.RcodeServerFailure)
		resp = x.msg.Pack(&x.req, x.maxResponseBytes())
	}
	x.countQuery(ip, len(packet)+len(resp), err != nil || resp == nil)
	return resp, x
}

// HandleQuery returns the wire-format response to a client's query, or nil if there is none. It behaves as over TCP,
// with the same rate limit. It may be called before Run.
func (s *Server) HandleQuery(ctx context.Context, packet []byte, client netip.Addr) []byte {
	resp, x := s.handleTCPQuery(ctx, packet, client)
	defer s.exchanges.Put(x)
	return slices.Clone(resp)
}

func remoteIP(conn net.Conn) netip.Addr {
	ap, _ := netip.ParseAddrPort(strings.TrimSpace(conn.RemoteAddr().String()))
	return ap.Addr().Unmap()
}
