package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// discoveryTimeout is how long the first connection to a service waits for its instances.
const discoveryTimeout = 10 * time.Second

// transparentServer accepts the application's connections that the kernel has redirected. Those to a service's virtual
// address go to that service, all others to their original destination.
type transparentServer struct {
	p *Proxy

	mu       sync.Mutex
	snapshot *proxycfg.Snapshot
	// services holds the upstreams that are reached by virtual address, by name.
	services map[string]*outbound
	changed  watchable.Value[*proxycfg.Snapshot]
	// direct holds both flows of each session that goes directly to its original destination.
	direct sync.Map // of flow
}

// flow identifies a TCP connection by its addresses as the client sees them.
type flow struct{ from, to string }

// errRedirectLoop rejects a connection that the proxy dialed itself, which would otherwise loop forever.
var errRedirectLoop = errors.New("redirect loop: the proxy's own connection was redirected back to the proxy, and the " +
	"destination is not an allowed upstream")

// transparentListenAddress returns where a transparent proxy accepts connections, if r is one.
func transparentListenAddress(r *proxycfg.Registration) (address, bool) {
	if r.Proxy.Mode != api.ProxyModeTransparent {
		return address{}, false
	}
	return tcpAddress("127.0.0.1", r.Proxy.OutboundPort()), true
}

// applySnapshot updates the virtual addresses and the upstreams.
func (t *transparentServer) applySnapshot(s *proxycfg.Snapshot, handshakeTimeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	services := map[string]*outbound{}
	for _, u := range s.Upstreams {
		if len(u.VirtualAddresses) == 0 {
			continue
		}
		o := t.services[u.DestinationName]
		if o == nil {
			o = &outbound{p: t.p}
		}
		o.setUpstream(u, handshakeTimeout)
		services[u.DestinationName] = o
	}
	t.snapshot, t.services = s, services
	t.changed.Set(s)
}

// String returns the name of the port for log lines.
func (*transparentServer) String() string { return "all destinations" }

// serve implements connHandler.
func (t *transparentServer) serve(ctx context.Context, l net.Listener) error {
	return t.p.acceptLoop(ctx, l, func(c net.Conn) {
		s := t.p.addSession(c)
		go func() {
			if err := t.handleConn(s); err != nil {
				t.p.c.Logger.Debug("closed redirected connection", logging.KeyError, err)
				relay.Reset(c)
				t.p.removeSession(s)
			}
		}()
	})
}

// handleConn forwards a redirected connection.
func (t *transparentServer) handleConn(s *session) error {
	to, err := originalDestination(s.accepted)
	if err != nil {
		return err
	}
	if to.String() == s.accepted.LocalAddr().String() {
		return errors.New("the connection was not redirected") // dialing its destination would loop back here
	}
	o, err := t.awaitUpstream(to.Addr())
	if err != nil {
		return err
	}
	if o != nil {
		if !o.handleConn(s) {
			return errors.New("no service instance is accepting connections")
		}
		return nil
	}
	return t.forwardOutsideMesh(s, to.String())
}

// forwardOutsideMesh forwards a connection to a destination outside the mesh.
func (t *transparentServer) forwardOutsideMesh(s *session, to string) error {
	// If the kernel also redirects the dialed connection, it has the same flow as an accepted one. Either side can be
	// first.
	accepted := flow{s.accepted.RemoteAddr().String(), to}
	if _, isLoop := t.direct.LoadOrStore(accepted, nil); isLoop {
		return errRedirectLoop
	}
	c, err := (&net.Dialer{Timeout: defaultConnectTimeout}).DialContext(t.p.dialCtx, "tcp", to)
	if err != nil {
		t.direct.Delete(accepted)
		return err
	}
	opened := flow{c.LocalAddr().String(), to}
	if _, isLoop := t.direct.LoadOrStore(opened, nil); isLoop {
		err = errRedirectLoop
	} else if !t.p.attachDialedConn(s, c) {
		t.direct.Delete(opened)
		err = context.Canceled
	}
	if err != nil {
		t.direct.Delete(accepted)
		relay.Reset(c)
		return err
	}
	relay.Join(relay.Plain(s.accepted), relay.Plain(c), func(error) {
		t.direct.Delete(accepted)
		t.direct.Delete(opened)
		t.p.removeSession(s)
	})
	return nil
}

// awaitUpstream returns the upstream for an address, or nil if connections go there directly. It waits for the
// service's instances on first use.
func (t *transparentServer) awaitUpstream(to netip.Addr) (*outbound, error) {
	deadline := time.NewTimer(discoveryTimeout)
	defer deadline.Stop()
	for {
		_, changed := t.changed.Watch()
		t.mu.Lock()
		service := ""
		if t.snapshot.Virtual != nil {
			service = t.snapshot.Virtual.Services[to]
		}
		o := t.services[service]
		onlyMesh := t.snapshot.Mesh != nil && t.snapshot.Mesh.TransparentProxy.MeshDestinationsOnly
		t.mu.Unlock()
		switch {
		case o != nil && o.endpointsFetched():
			return o, nil
		case service == "" && onlyMesh:
			return nil, errors.New("the destination is outside the mesh and MeshDestinationsOnly is set")
		case service == "":
			return nil, nil
		}
		t.p.c.RequestService(service)
		select {
		case <-changed:
		case <-t.p.dialCtx.Done():
			return nil, context.Canceled
		case <-deadline.C:
			return nil, errors.New("timed out discovering instances of " + service)
		}
	}
}
