// Package proxy is the built-in service mesh proxy. It carries TCP connections between services over mTLS.
//
// A sidecar listens on a separate port for each upstream and connects from there to that service's proxies. In the
// other direction, it accepts connections from other proxies and forwards them to the application. A mesh gateway
// forwards connections between proxies without being able to decrypt them. An ingress gateway is the proxy for clients
// outside the mesh, and a terminating gateway for services outside it.
//
// All settings come from proxycfg snapshots, which remain in effect while the agent is unreachable. Invariants: a
// connection reaches the application only after its certificate and the intentions have been checked; a new intention
// that denies a connection closes it immediately; certificate rotation never closes one. The package does not inspect
// the data it forwards, except on ports for exposed HTTP paths.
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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// DefaultDrainTimeout is the default for Config.DrainTimeout.
const DefaultDrainTimeout = 5 * time.Second

// Config describes a Proxy. State is required.
type Config struct {
	// State comes from a proxycfg.Watcher, which the caller runs.
	State *watchable.Value[proxycfg.State]
	// RequestService is Watcher.RequestService. Without it, a transparent proxy reaches only the upstreams in its
	// registration.
	RequestService func(service string)
	// OnListenersClosed is called when a stopped proxy has closed its listeners, before it drains connections. From
	// then on, another proxy can bind the ports.
	OnListenersClosed func()
	// DrainTimeout is how long open connections can continue after the proxy is stopped. A longer one delays restarts,
	// a shorter one interrupts more requests. 0 means DefaultDrainTimeout.
	DrainTimeout time.Duration
	Logger       *slog.Logger
}

// Proxy runs the listeners and connections of one registered proxy. A process may run many.
type Proxy struct {
	c Config
	// identity is built from the latest snapshot.
	identity atomic.Pointer[tlsIdentity]
	// dialCtx is canceled to abort pending dials.
	dialCtx     context.Context
	cancelDials context.CancelFunc
	// handshakes tracks the incomplete handshakes of remote clients.
	handshakes pendingHandshakes

	// The following fields are used only by Run.

	snapshot    *proxycfg.Snapshot
	ports       portSet
	inbound     *inbound
	transparent *transparentServer
	meshGateway *meshGateway
	terminating *terminatingGateway
	outbounds   map[address]*outbound
	exposed     map[address]*exposedServer
	// closedPorts maps an ingress gateway's closed ports to the reason.
	closedPorts map[int]string
	// warnedRegistration is the last registration that warnAboutEnvoySettings has seen.
	warnedRegistration *proxycfg.Registration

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
	if c.RequestService == nil {
		c.RequestService = func(string) {}
	}
	if c.OnListenersClosed == nil {
		c.OnListenersClosed = func() {}
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = DefaultDrainTimeout
	}
	p := &Proxy{
		c:          c,
		handshakes: pendingHandshakes{limit: maxHandshakes, log: c.Logger},
		ports:      portSet{log: c.Logger},
		outbounds:  map[address]*outbound{},
		exposed:    map[address]*exposedServer{},
		sessions:   map[*session]struct{}{},
	}
	p.dialCtx, p.cancelDials = context.WithCancel(context.Background())
	p.inbound, p.transparent, p.meshGateway, p.terminating = &inbound{p: p}, &transparentServer{p: p}, &meshGateway{p: p}, &terminatingGateway{p: p}
	return p
}

// Run serves connections until ctx is done, then drains them for up to Config.DrainTimeout. It logs errors and keeps
// running. It must be called at most once.
func (p *Proxy) Run(ctx context.Context) error {
	defer p.cancelDials()
	for ctx.Err() == nil {
		state, changed := p.c.State.Watch()
		p.applySnapshot(ctx, state.Snapshot)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	p.ports.reconcile(ctx, nil)
	p.c.OnListenersClosed()
	done := make(chan struct{})
	go func() { p.running.Wait(); close(done) }()
	drained := time.NewTimer(p.c.DrainTimeout)
	defer drained.Stop()
	select {
	case <-done:
		return nil
	case <-drained.C:
	}
	p.cancelDials()
	p.abortSessions(func(*session) bool { return true })
	<-done
	return nil
}

// SupportsKind reports whether the built-in proxy can serve a registration of this kind.
func SupportsKind(kind string) bool {
	switch kind {
	case api.KindConnectProxy, api.KindMeshGateway, api.KindIngressGateway, api.KindTerminatingGateway:
		return true
	default:
		return false
	}
}

// applySnapshot updates the listeners and intentions. With a nil snapshot, the proxy accepts no connections and closes
// the inbound ones.
func (p *Proxy) applySnapshot(ctx context.Context, s *proxycfg.Snapshot) {
	if s == p.snapshot {
		return
	}
	p.snapshot = s
	problem := ""
	switch {
	case s == nil:
		problem = "no valid configuration"
	case !SupportsKind(s.Registration.Kind):
		problem = "the built-in proxy does not support service kind " + s.Registration.Kind + "; use `ctl connect envoy -proxy-id` instead"
	case s.Registration.Kind != api.KindConnectProxy && s.Gateway == nil:
		problem = "the gateway configuration has not been loaded yet"
	}
	if problem != "" {
		p.ports.reconcile(ctx, nil)
		p.c.Logger.Warn("proxy is not accepting connections", logging.KeyReason, problem)
		// New intentions could no longer close inbound connections. Outbound ones are checked by the upstream's proxy.
		p.abortSessions(func(s *session) bool { return s.in != nil })
		return
	}
	p.warnAboutEnvoySettings(s.Registration)
	cfg := parseSettings(s.Registration, p.c.Logger)
	switch s.Registration.Kind {
	case api.KindMeshGateway:
		p.meshGateway.applySnapshot(s)
		p.updateListeners(ctx, p.mapListenAddressesTo(s.Registration, p.meshGateway))
	case api.KindTerminatingGateway:
		p.terminating.applySnapshot(cfg, s)
		p.updateListeners(ctx, p.mapListenAddressesTo(s.Registration, p.terminating))
	case api.KindIngressGateway:
		p.identity.Store(p.identity.Load().rebuiltIfChanged(s, p.inbound.authorizeClient))
		p.updateListeners(ctx, p.buildIngressHandlers(cfg, s))
	default:
		p.identity.Store(p.identity.Load().rebuiltIfChanged(s, p.inbound.authorizeClient))
		p.inbound.applySnapshot(cfg, s)
		p.updateListeners(ctx, p.buildSidecarHandlers(cfg, s))
	}
}

// mapListenAddressesTo maps each listen address of a mesh or terminating gateway to the same handler.
func (p *Proxy) mapListenAddressesTo(r *proxycfg.Registration, handler connHandler) map[address]connHandler {
	all, invalid := r.ListenAddresses()
	if len(invalid) > 0 {
		p.c.Logger.Error("ignoring invalid settings in proxy.config", "proxy", r.ID, "settings", strings.Join(invalid, ", "))
	}
	wanted := map[address]connHandler{}
	for _, a := range all {
		wanted[tcpAddress(a.Host, a.Port)] = handler
	}
	return wanted
}

// buildSidecarHandlers returns a sidecar's handlers by listen address.
func (p *Proxy) buildSidecarHandlers(cfg settings, s *proxycfg.Snapshot) map[address]connHandler {
	wanted, names := map[address]connHandler{}, map[address]string{}
	free := func(a address, name string) bool {
		if other, exists := names[a]; exists {
			p.c.Logger.Error("two proxy listeners use the same address; change one of them", logging.KeyAddress, a.addr, "first", other, "second", name)
			return false
		}
		names[a] = name
		return true
	}
	if cfg.address.addr != "" && free(cfg.address, p.inbound.String()) {
		wanted[cfg.address] = p.inbound
	}
	for a, paths := range exposedPathsByListener(s, cfg) {
		if free(a, exposedName) {
			e := getOrCreate(p.exposed, a, func() *exposedServer { return &exposedServer{log: p.c.Logger, requestTimeout: requestTimeout} })
			e.paths.Store(&paths)
			wanted[a] = e
		}
	}
	if a, ok := transparentListenAddress(s.Registration); ok && free(a, p.transparent.String()) {
		p.transparent.applySnapshot(s, cfg.handshakeTimeout)
		wanted[a] = p.transparent
	}
	for _, u := range s.Upstreams {
		if a, ok := upstreamListenAddress(u); ok && free(a, u.DestinationName) {
			o := getOrCreate(p.outbounds, a, func() *outbound { return &outbound{p: p} })
			o.setUpstream(u, cfg.handshakeTimeout)
			wanted[a] = o
		}
	}
	deleteUnwanted(p.exposed, wanted)
	deleteUnwanted(p.outbounds, wanted)
	return wanted
}

// updateListeners opens the wanted listeners and closes all others.
func (p *Proxy) updateListeners(ctx context.Context, wanted map[address]connHandler) {
	p.ports.reconcile(ctx, wanted)
	p.c.Logger.Debug("applied new proxy configuration")
}

// getOrCreate reuses the server for an address, so that its listener stays open when settings change.
func getOrCreate[T any](all map[address]T, a address, create func() T) T {
	v, exists := all[a]
	if !exists {
		v = create()
		all[a] = v
	}
	return v
}

func deleteUnwanted[T any](all map[address]T, wanted map[address]connHandler) {
	for a := range all {
		if _, used := wanted[a]; !used {
			delete(all, a)
		}
	}
}

// session is an accepted connection and the connection that the proxy dialed for it.
type session struct {
	// client is the downstream service, and in accepted it. Both are zero for the local application, and until the
	// intentions have been checked. They are guarded by Proxy.mu.
	client serviceIdentity
	in     *inbound
	// accepted and dialed are guarded by Proxy.mu. dialed is nil until a dial succeeds.
	accepted, dialed net.Conn
	closed           bool
}

func (p *Proxy) addSession(c net.Conn) *session {
	s := &session{accepted: c}
	p.running.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sessions[s] = struct{}{}
	return s
}

// removeSession removes a session whose connections are closed.
func (p *Proxy) removeSession(s *session) {
	p.mu.Lock()
	delete(p.sessions, s)
	p.mu.Unlock()
	p.running.Done()
}

// attachDialedConn records the connection dialed for a session. It returns false if the session has been reset
// meanwhile.
func (p *Proxy) attachDialedConn(s *session, c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.dialed = c
	return !s.closed
}

// abortSessions resets the sessions for which match returns true.
func (p *Proxy) abortSessions(match func(*session) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.sessions {
		if s.closed || !match(s) {
			continue
		}
		s.closed = true
		relay.Reset(s.accepted)
		if s.dialed != nil {
			relay.Reset(s.dialed)
		}
	}
}
