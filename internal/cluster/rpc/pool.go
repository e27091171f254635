package rpc

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// Transport settings of clients and servers. Fixed windows above 64 KiB disable gRPC's bandwidth estimation, whose
// pings cost more than they gain in a local network. The stream window fits the largest value, the connection window
// several large responses at once.
const (
	streamWindow     = 1 << 20
	connWindow       = 8 << 20
	bufferBytes      = 32 << 10
	keepaliveTime    = 10 * time.Second // gRPC's minimum for clients
	keepaliveTimeout = 5 * time.Second
)

// Dialer opens a connection to addr, host:port. It fails when ctx is done.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// PoolMetrics holds the counters of a pool. Nil counters are ignored.
type PoolMetrics struct {
	Calls  Counter // started calls
	Failed Counter // calls that failed on either side
}

// PoolConfig configures a [Pool].
type PoolConfig struct {
	// Dial opens connections; nil means TCP without TLS.
	Dial Dialer
	// DialDatacenter returns the Dialer for the servers of another datacenter; nil uses Dial.
	DialDatacenter func(datacenter string) Dialer
	// Identity is the identity that this agent sends at the start of each connection; nil
	// sends none.
	Identity Identity
	// OtherCluster, if set, is called when the server at addr rejects a connection because it
	// belongs to another cluster. It must not block.
	OtherCluster func(addr string)
	// Members returns the size of the cluster, which determines how often a server is dialed; see [RedialDelay]. It
	// must not block. Nil means a small cluster, and is right for servers.
	Members func() int
	Metrics PoolMetrics
	// ConnsPerServer is the number of HTTP/2 connections to one address; zero means 1.
	ConnsPerServer int
	// MaxResponseBytes bounds one response; zero means 256 MiB, because lists have no other limit.
	MaxResponseBytes int
	// MaxRequestBytes bounds one request before it is sent. It should equal the limit of the
	// servers; zero means their default.
	MaxRequestBytes int
	// DialTimeout bounds one attempt to connect; zero means 5 s.
	DialTimeout time.Duration
	// KeepaliveInterval is how long a connection may be idle before it is probed; the minimum and default is 10 s.
	// KeepaliveTimeout is how long the response to a probe may take; the default is 5 s.
	KeepaliveInterval, KeepaliveTimeout time.Duration
}

func (c PoolConfig) withDefaults() PoolConfig {
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	if c.Members == nil {
		c.Members = func() int { return 1 }
	}
	if c.ConnsPerServer == 0 {
		c.ConnsPerServer = 1
	}
	if c.MaxResponseBytes == 0 {
		c.MaxResponseBytes = 256 << 20
	}
	if c.MaxRequestBytes == 0 {
		c.MaxRequestBytes = DefaultServerConfig().MaxRequestBytes
	}
	if c.DialTimeout == 0 {
		c.DialTimeout = 5 * time.Second
	}
	c.Metrics.Calls = counterOrNop(c.Metrics.Calls)
	c.Metrics.Failed = counterOrNop(c.Metrics.Failed)
	c.KeepaliveInterval = max(c.KeepaliveInterval, keepaliveTime)
	if c.KeepaliveTimeout == 0 {
		c.KeepaliveTimeout = keepaliveTimeout
	}
	return c
}

// Pool holds the connections to other servers. It opens them when they are first used. It is safe for concurrent use.
// Close it after the last call.
type Pool struct {
	cfg           PoolConfig
	options       []grpc.DialOption
	priorityUntil atomic.Int64 // see redialLimiter

	mu        sync.RWMutex
	closed    bool
	servers   map[string]*serverConns
	remoteDCs map[string]*Pool // by datacenter; see ForDatacenter
}

// serverConns are the connections to one address, used round-robin.
type serverConns struct {
	next  atomic.Uint32
	conns []*connection
}

// NewPool returns a pool without connections.
func NewPool(cfg PoolConfig) *Pool {
	cfg = cfg.withDefaults()
	return &Pool{cfg: cfg, options: dialOptions(cfg), servers: make(map[string]*serverConns)}
}

// WithIdentity returns a pool without connections that identifies itself as self instead of this agent. The caller
// closes it.
func (p *Pool) WithIdentity(self identity.Peer) *Pool {
	cfg := p.cfg
	cfg.Identity = fixedIdentity(self)
	return NewPool(cfg)
}

// Clone returns a pool with the configuration of p and without connections. The caller closes it.
func (p *Pool) Clone() *Pool { return NewPool(p.cfg) }

// ForDatacenter returns the pool of connections to the servers of another datacenter. It is created by the first call
// and closed with p. A server of a different datacenter rejects its connections, so that a request never reaches the
// wrong data after an address has been reused.
func (p *Pool) ForDatacenter(name string) *Pool {
	p.mu.Lock()
	defer p.mu.Unlock()
	other := p.remoteDCs[name]
	if other != nil {
		return other
	}
	cfg := p.cfg
	if cfg.DialDatacenter != nil {
		cfg.Dial = cfg.DialDatacenter(name)
	}
	if cfg.Identity != nil {
		cfg.Identity = remoteDCIdentity{cfg.Identity, name}
	}
	other = NewPool(cfg)
	other.closed = p.closed
	if p.remoteDCs == nil {
		p.remoteDCs = map[string]*Pool{}
	}
	p.remoteDCs[name] = other
	return other
}

// remoteDCIdentity is an agent's identity on connections to another datacenter.
type remoteDCIdentity struct {
	Identity
	datacenter string // the other one
}

// LocalPeer implements Identity.
func (v remoteDCIdentity) LocalPeer() identity.Peer {
	p := v.Identity.LocalPeer()
	p.Datacenter = v.datacenter
	return p
}

// fixedIdentity is the Identity of an agent that only opens connections.
type fixedIdentity identity.Peer

// LocalPeer implements Identity.
func (f fixedIdentity) LocalPeer() identity.Peer { return identity.Peer(f) }

// AdmitPeer implements Identity.
func (fixedIdentity) AdmitPeer(identity.Peer, bool) error { return nil }

// AdmitLegacyPeer implements Identity.
func (fixedIdentity) AdmitLegacyPeer(bool) error { return nil }

// dial opens a connection for gRPC.
func (p *Pool) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := dialWithHello(ctx, p.cfg.Dial, p.cfg.Identity, firstByteGRPC, "", addr)
	if rejected, ok := errors.AsType[*RejectedError](err); ok && rejected.OtherCluster && p.cfg.OtherCluster != nil {
		p.cfg.OtherCluster(addr)
	}
	return conn, err
}

func dialOptions(cfg PoolConfig) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(newCodec()),
			grpc.MaxCallRecvMsgSize(cfg.MaxResponseBytes),
			grpc.MaxCallSendMsgSize(cfg.MaxRequestBytes),
		),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithReadBufferSize(bufferBytes),
		grpc.WithWriteBufferSize(bufferBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: cfg.KeepaliveInterval, Timeout: cfg.KeepaliveTimeout, PermitWithoutStream: true,
		}),
		// Reconnect to a restarted server quickly. gRPC's default backoff grows to two minutes.
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.3, MaxDelay: time.Second},
			MinConnectTimeout: cfg.DialTimeout,
		}),
		grpc.WithDisableRetry(), // package routing decides about retries
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableHealthCheck(),
	}
}

// connFor returns a connection to addr, which may not be established yet.
func (p *Pool) connFor(addr string) (*connection, error) {
	p.mu.RLock()
	s := p.servers[addr]
	p.mu.RUnlock()
	if s == nil {
		var err error
		if s, err = p.getOrCreateConns(addr); err != nil {
			return nil, err
		}
	}
	if len(s.conns) == 1 {
		return s.conns[0], nil
	}
	return s.conns[int(s.next.Add(1))%len(s.conns)], nil
}

func (p *Pool) getOrCreateConns(addr string) (*serverConns, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, failure.New(failure.Unavailable, "RPC to "+addr+": this agent is shutting down")
	}
	if s := p.servers[addr]; s != nil {
		return s, nil
	}
	s := &serverConns{}
	for range p.cfg.ConnsPerServer {
		limiter := &redialLimiter{dial: p.dial, members: p.cfg.Members, priorityUntil: &p.priorityUntil}
		options := append(slices.Clip(p.options), grpc.WithContextDialer(limiter.dialUnlessDelayed))
		cc, err := grpc.NewClient("passthrough:///"+addr, options...)
		if err != nil {
			return nil, errors.Join(failure.Newf(failure.Unavailable, "connect to %s: %w", addr, err), s.close())
		}
		s.conns = append(s.conns, &connection{ClientConn: cc, largeRequestBytes: semaphore.NewWeighted(maxPoolBytes)})
	}
	p.servers[addr] = s
	return s, nil
}

func (s *serverConns) close() error {
	var errs []error
	for _, cc := range s.conns {
		errs = append(errs, cc.Close())
	}
	return errors.Join(errs...)
}

// Ready reports whether a connection to addr is established. If not, it starts to open one, unless
// the last attempt was a moment ago. It does not block.
func (p *Pool) Ready(addr string) bool {
	cc, err := p.connFor(addr)
	if err != nil {
		return false
	}
	cc.Connect()
	return cc.GetState() == connectivity.Ready
}

// AwaitReady blocks until a connection to addr is established or closed, and opens one if necessary. It returns false
// if ctx is done first, or the pool was closed before.
func (p *Pool) AwaitReady(ctx context.Context, addr string) bool {
	cc, err := p.connFor(addr)
	if err != nil {
		return false
	}
	for {
		state := cc.GetState()
		if state == connectivity.Ready || state == connectivity.Shutdown {
			return true
		}
		if state == connectivity.Idle {
			cc.Connect()
		}
		if !cc.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// CloseAddress closes the connections to addr; calls in progress on them fail. The next call opens a new
// connection.
func (p *Pool) CloseAddress(addr string) {
	p.mu.Lock()
	s := p.servers[addr]
	delete(p.servers, addr)
	p.mu.Unlock()
	if s != nil {
		_ = s.close() // fails only if it was closed before
	}
}

// RetainOnly closes the connections to all addresses that are not in addrs, because the servers have
// left.
func (p *Pool) RetainOnly(addrs []string) {
	p.mu.Lock()
	var removed []*serverConns
	for addr, s := range p.servers {
		if !slices.Contains(addrs, addr) {
			removed = append(removed, s)
			delete(p.servers, addr)
		}
	}
	p.mu.Unlock()
	for _, s := range removed {
		_ = s.close() // fails only if it was closed before
	}
}

// Close closes all connections; later calls fail with failure.Unavailable.
func (p *Pool) Close() error {
	p.mu.Lock()
	p.closed = true
	servers, others := p.servers, p.remoteDCs
	p.servers = make(map[string]*serverConns)
	p.mu.Unlock()
	var errs []error
	for _, other := range others {
		errs = append(errs, other.Close())
	}
	for _, s := range servers {
		errs = append(errs, s.close())
	}
	return errors.Join(errs...)
}
