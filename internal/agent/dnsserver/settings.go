package dnsserver

import (
	"cmp"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// Config contains the dependencies and settings of a Server. Domain, Datacenter and Lookup are
// required.
type Config struct {
	// Packets and Listeners are the sockets for queries; the Server closes them.
	Packets   []net.PacketConn
	Listeners []net.Listener
	// Domain and AltDomain are the zones; AltDomain may be empty.
	Domain, AltDomain string
	// Datacenter is the local datacenter.
	Datacenter string
	// TranslateWAN returns the WAN addresses of objects in other datacenters.
	TranslateWAN bool
	// Settings are the initial settings.
	Settings Settings
	Lookup   Lookup
	Metrics  Metrics
	Logger   *slog.Logger
	// Count, if set, is called for every query with the client's IP address and the service that it looks up, or "". It
	// must not block.
	Count func(client, service string, u api.Usage)
	// Limits restrict the work of the server.
	Limits Limits
}

// Limits are the limits of a Server. Zero values use the defaults.
type Limits struct {
	// Workers is the number of goroutines that read a packet socket. Default 4.
	Workers int
	// Waiting is the maximum number of queries that are blocked on a server or a recursor; further ones get SERVFAIL.
	// Default 512.
	Waiting int
	// WaitingPerSecond is the maximum number of cache misses per second and client address, with a burst of the same
	// size. Cache hits are not limited, because counting would cost more than answering. Default 1000.
	WaitingPerSecond int
	// Conns is the maximum number of TCP connections, ConnsPerClient that per client address.
	// Default 1024 and 128.
	Conns, ConnsPerClient int
	// Idle is the maximum time between queries on a TCP connection, Timeout the maximum time for a
	// query. Default 10s each.
	Idle, Timeout time.Duration
}

func (l Limits) withDefaults() Limits {
	l.Workers = cmp.Or(l.Workers, 4)
	l.Waiting = cmp.Or(l.Waiting, 512)
	l.WaitingPerSecond = cmp.Or(l.WaitingPerSecond, 1000)
	l.Conns = cmp.Or(l.Conns, 1024)
	l.ConnsPerClient = cmp.Or(l.ConnsPerClient, 128)
	l.Idle = cmp.Or(l.Idle, 10*time.Second)
	l.Timeout = cmp.Or(l.Timeout, 10*time.Second)
	return l
}

// Settings are the reloadable settings of a Server: dns_config and recursors. They have the same meaning as the
// configuration settings of the same names.
type Settings struct {
	AllowStale         bool
	MaxStale           time.Duration
	NodeTTL            time.Duration
	ServiceTTL         map[string]time.Duration
	EnableTruncate     bool
	OnlyPassing        bool
	DisableCompression bool
	UDPAnswerLimit     int
	ARecordLimit       int
	NodeMetaTXT        bool
	SOA                SOA
	// Recursors are addresses of the form host:port.
	Recursors       []string
	RandomRecursors bool
	RecursorTimeout time.Duration
}

// SOA holds the timers of the SOA record, in seconds.
type SOA struct{ Refresh, Retry, Expire, MinTTL uint32 }

// compiledSettings holds Settings in a form for fast access. It is immutable.
type compiledSettings struct {
	Settings
	exact    map[string]uint32
	prefixes []prefixTTL // longest first
	nodeTTL  uint32
}

type prefixTTL struct {
	prefix string
	ttl    uint32
}

func compileSettings(s Settings) *compiledSettings {
	r := &compiledSettings{Settings: s, exact: map[string]uint32{}, nodeTTL: ttlSeconds(s.NodeTTL)}
	for name, ttl := range s.ServiceTTL {
		name = strings.ToLower(name)
		if prefix, ok := strings.CutSuffix(name, "*"); ok {
			r.prefixes = append(r.prefixes, prefixTTL{prefix, ttlSeconds(ttl)})
		} else {
			r.exact[name] = ttlSeconds(ttl)
		}
	}
	slices.SortFunc(r.prefixes, func(a, b prefixTTL) int {
		return cmp.Or(cmp.Compare(len(b.prefix), len(a.prefix)), cmp.Compare(a.prefix, b.prefix))
	})
	return r
}

func ttlSeconds(d time.Duration) uint32 {
	return uint32(min(max(d/time.Second, 0), 1<<31-1)) // RFC 2181, section 8
}

// serviceTTL returns the TTL of responses about a service.
func (r *compiledSettings) serviceTTL(name string) uint32 {
	if ttl, ok := r.exact[name]; ok {
		return ttl
	}
	for _, p := range r.prefixes {
		if strings.HasPrefix(name, p.prefix) {
			return p.ttl
		}
	}
	return 0
}
