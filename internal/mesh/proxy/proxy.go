// Package proxy is the built-in proxy of the mesh: it carries TCP connections between services with mutual TLS.
//
// For each service that its application calls, a proxy has a port of its own, from which it connects to the proxies of that
// service. In the other direction it accepts connections of other proxies and passes them to the application. A mesh gateway
// passes connections between proxies, without the keys to decrypt them. An ingress gateway is the proxy of clients outside the
// mesh, and a terminating gateway that of services outside it.
//
// All settings come from the snapshots of package proxycfg, which remain in force while no agent can be reached. Rules: a
// connection reaches the application only after its certificate and the intentions have been checked; a new intention
// that denies a connection closes it at once; new certificates never close one. The package does not read the data that it
// passes, except on ports for single HTTP paths.
//
// Source: the public documentation of proxy registrations.
package proxy

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// DefaultDrain is the default of Config.Drain.
const DefaultDrain = 5 * time.Second

// Config describes a Proxy. State is required.
type Config struct {
	// State is that of a proxycfg.Watcher, which the caller runs.
	State *watchable.Value[proxycfg.State]
	// Need is Watcher.Need. Without it, a transparent proxy only reaches services that its registration names.
	Need func(service string)
	// Closed is called when a stopped proxy has closed its ports, before it waits for open connections. From then on, another
	// proxy can have the ports.
	Closed func()
	// Drain is how long open connections may continue after the proxy has been stopped. More delays restarts, less
	// interrupts more requests. 0 is DefaultDrain.
	Drain  time.Duration
	Logger *slog.Logger
}

// Proxy runs the listeners and connections of one registered proxy. A process may run many.
type Proxy struct {
	c Config
	// identity is that of the newest snapshot.
	identity atomic.Pointer[identity]
	// stopped ends when attempts to connect must end.
	stopped context.Context
	stop    context.CancelFunc
	// handshakes are those of clients outside this machine.
	handshakes handshakes

	// The next fields are only used by Run.

	snapshot    *proxycfg.Snapshot
	ports       ports
	inbound     *inbound
	transparent *transparent
	passing     *passing
	terminating *terminating
	outbounds   map[address]*outbound
	exposed     map[address]*exposed
	// closedPorts contains the reasons why ports of an ingress gateway are closed, by port.
	closedPorts map[int]string
	// checked is the last registration that warnAboutEnvoySettings has seen.
	checked *proxycfg.Registration

	mu       sync.Mutex
	sessions map[*session]struct{}
	// running counts the sessions. New ones begin only while ports are open.
	running sync.WaitGroup
}

// New returns a proxy.
func New(c Config) *Proxy {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Need == nil {
		c.Need = func(string) {}
	}
	if c.Closed == nil {
		c.Closed = func() {}
	}
	if c.Drain == 0 {
		c.Drain = DefaultDrain
	}
	p := &Proxy{
		c:          c,
		handshakes: handshakes{limit: maxHandshakes, log: c.Logger},
		ports:      ports{log: c.Logger},
		outbounds:  map[address]*outbound{},
		exposed:    map[address]*exposed{},
		sessions:   map[*session]struct{}{},
	}
	p.stopped, p.stop = context.WithCancel(context.Background())
	p.inbound, p.transparent, p.passing, p.terminating = &inbound{p: p}, &transparent{p: p}, &passing{p: p}, &terminating{p: p}
	return p
}

// Run serves connections until ctx ends, and then waits for open ones for the time of Config.Drain. It continues after all
// errors, which it logs. It may be called once.
func (p *Proxy) Run(ctx context.Context) error {
	defer p.stop()
	for ctx.Err() == nil {
		state, changed := p.c.State.Watch()
		p.apply(ctx, state.Snapshot)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	p.ports.set(ctx, nil)
	p.c.Closed()
	ended := make(chan struct{})
	go func() { p.running.Wait(); close(ended) }()
	drained := time.NewTimer(p.c.Drain)
	defer drained.Stop()
	select {
	case <-ended:
		return nil
	case <-drained.C:
	}
	p.stop()
	p.resetWhere(func(*session) bool { return true })
	<-ended
	return nil
}

// Supports reports whether the built-in proxy can be that of a registration of this kind.
func Supports(kind string) bool {
	switch kind {
	case proxycfg.Sidecar, proxycfg.MeshGateway, proxycfg.IngressGateway, proxycfg.TerminatingGateway:
		return true
	default:
		return false
	}
}

// apply changes the listeners and rules to those of a snapshot. Without one, the proxy accepts no connections,
// and closes those from other services.
func (p *Proxy) apply(ctx context.Context, s *proxycfg.Snapshot) {
	if s == p.snapshot {
		return
	}
	p.snapshot = s
	problem := ""
	switch {
	case s == nil:
		problem = "it has no valid configuration"
	case !Supports(s.Registration.Kind):
		problem = "the built-in proxy does not support the kind " + s.Registration.Kind + "; ctl connect envoy -proxy-id does"
	case s.Registration.Kind != proxycfg.Sidecar && s.Gateway == nil:
		problem = "the configuration of the gateway has not been read yet"
	}
	if problem != "" {
		p.c.Logger.Warn("the proxy accepts no connections", logging.KeyReason, problem)
		p.ports.set(ctx, nil)
		// No new intention could close them any more. Those to other services are checked by their proxies.
		p.resetWhere(func(s *session) bool { return s.in != nil })
		return
	}
	p.warnAboutEnvoySettings(s.Registration)
	in := settingsOf(s.Registration, p.c.Logger)
	switch s.Registration.Kind {
	case proxycfg.MeshGateway:
		p.passing.set(s)
		p.use(ctx, p.gatewayPorts(s.Registration, p.passing))
	case proxycfg.TerminatingGateway:
		p.terminating.set(in, s)
		p.use(ctx, p.gatewayPorts(s.Registration, p.terminating))
	case proxycfg.IngressGateway:
		p.identity.Store(p.identity.Load().renewed(s, p.inbound.check))
		p.use(ctx, p.ingress(in, s))
	default:
		p.identity.Store(p.identity.Load().renewed(s, p.inbound.check))
		p.inbound.set(in, s)
		p.use(ctx, p.sidecar(in, s))
	}
}

// gatewayPorts returns the ports of a mesh or terminating gateway, which all lead to the same server.
func (p *Proxy) gatewayPorts(r *proxycfg.Registration, to server) map[address]server {
	all, invalid := r.ListenAddresses()
	if len(invalid) > 0 {
		p.c.Logger.Error("settings in proxy.config are invalid; ignoring them", "proxy", r.ID, "settings", strings.Join(invalid, ", "))
	}
	wanted := map[address]server{}
	for _, a := range all {
		wanted[tcp(a.Host, a.Port)] = to
	}
	return wanted
}

// sidecar returns the ports of a sidecar.
func (p *Proxy) sidecar(in settings, s *proxycfg.Snapshot) map[address]server {
	wanted, names := map[address]server{}, map[address]string{}
	free := func(a address, name string) bool {
		if other, exists := names[a]; exists {
			p.c.Logger.Error("two parts of the proxy have the same address; change one of them", logging.KeyAddress, a.text, "first", other, "second", name)
			return false
		}
		names[a] = name
		return true
	}
	if in.address.text != "" && free(in.address, p.inbound.String()) {
		wanted[in.address] = p.inbound
	}
	for a, paths := range exposedPaths(s, in) {
		if free(a, exposedName) {
			e := keep(p.exposed, a, func() *exposed { return &exposed{log: p.c.Logger, requestTimeout: requestTimeout} })
			e.paths.Store(&paths)
			wanted[a] = e
		}
	}
	if a, ok := transparentAddress(s.Registration); ok && free(a, p.transparent.String()) {
		p.transparent.set(s, in.handshakeTimeout)
		wanted[a] = p.transparent
	}
	for _, u := range s.Upstreams {
		if a, ok := upstreamAddress(u); ok && free(a, u.DestinationName) {
			o := keep(p.outbounds, a, func() *outbound { return &outbound{p: p} })
			o.set(u, in.handshakeTimeout)
			wanted[a] = o
		}
	}
	forget(p.exposed, wanted)
	forget(p.outbounds, wanted)
	return wanted
}

// use opens the wanted ports, and closes all others.
func (p *Proxy) use(ctx context.Context, wanted map[address]server) {
	p.ports.set(ctx, wanted)
	p.c.Logger.Debug("the proxy uses a new configuration")
}

// keep returns the server for an address, and creates it if there is none, so that a listener with changed settings stays
// open.
func keep[T any](all map[address]T, a address, create func() T) T {
	v, exists := all[a]
	if !exists {
		v = create()
		all[a] = v
	}
	return v
}

// forget removes the servers of addresses that are no longer wanted.
func forget[T any](all map[address]T, wanted map[address]server) {
	for a := range all {
		if _, used := wanted[a]; !used {
			delete(all, a)
		}
	}
}

// session is an accepted connection, with the one that the proxy opened for it.
type session struct {
	// client is the service that connected, and in accepted it. Both are empty for the own application, and until the intentions
	// have been checked. They are guarded by Proxy.mu.
	client caller
	in     *inbound
	// accepted and opened are guarded by Proxy.mu. opened is nil until it exists.
	accepted, opened net.Conn
	closed           bool
}

// begin registers an accepted connection.
func (p *Proxy) begin(c net.Conn) *session {
	s := &session{accepted: c}
	p.running.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sessions[s] = struct{}{}
	return s
}

// end forgets a session whose connections are closed.
func (p *Proxy) end(s *session) {
	p.mu.Lock()
	delete(p.sessions, s)
	p.mu.Unlock()
	p.running.Done()
}

// open adds the connection that was opened for a session. It fails if the session has been reset in the meantime.
func (p *Proxy) open(s *session, c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.opened = c
	return !s.closed
}

// resetWhere resets the sessions for which which returns true.
func (p *Proxy) resetWhere(which func(*session) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.sessions {
		if s.closed || !which(s) {
			continue
		}
		s.closed = true
		relay.Reset(s.accepted)
		if s.opened != nil {
			relay.Reset(s.opened)
		}
	}
}
