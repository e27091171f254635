package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/mesh/proxy/relay"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// discoveryTime is how long the first connection to a service waits for its instances.
const discoveryTime = 10 * time.Second

// transparent accepts the connections of the application that the kernel has redirected, whatever their destination is.
// Those to the virtual address of a service go to that service, and all others to their destination.
type transparent struct {
	p *Proxy

	mu       sync.Mutex
	snapshot *proxycfg.Snapshot
	// services contains the upstreams without a port of their own, by name.
	services map[string]*outbound
	changed  watchable.Value[*proxycfg.Snapshot]
	// direct contains both connections of each session that goes to its destination directly.
	direct sync.Map // of flow
}

// flow identifies a TCP connection by the addresses that its client knows.
type flow struct{ from, to string }

// errOwn refuses a connection that the proxy opened itself. Otherwise the proxy would open the next one, without an end.
var errOwn = errors.New("the kernel redirects the proxy's own connections to this destination, which is not a service that may be called")

// transparentAddress returns where a transparent proxy accepts connections, if r is one.
func transparentAddress(r *proxycfg.Registration) (address, bool) {
	if r.Proxy.Mode != proxydefaults.ModeTransparent {
		return address{}, false
	}
	return tcp("127.0.0.1", r.Proxy.OutboundPort()), true
}

// set changes the virtual addresses and the upstreams.
func (t *transparent) set(s *proxycfg.Snapshot, handshakeTimeout time.Duration) {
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
		o.set(u, handshakeTimeout)
		services[u.DestinationName] = o
	}
	t.snapshot, t.services = s, services
	t.changed.Set(s)
}

// String returns the name of the port for log lines.
func (*transparent) String() string { return "all destinations" }

// serve implements server.
func (t *transparent) serve(ctx context.Context, l net.Listener) error {
	return t.p.accept(ctx, l, func(c net.Conn) {
		s := t.p.begin(c)
		go func() {
			if err := t.connect(s); err != nil {
				t.p.c.Logger.Debug("closed a redirected connection", logging.KeyError, err)
				relay.Reset(c)
				t.p.end(s)
			}
		}()
	})
}

// connect passes a redirected connection on.
func (t *transparent) connect(s *session) error {
	to, err := originalDestination(s.accepted)
	if err != nil {
		return err
	}
	if to.String() == s.accepted.LocalAddr().String() {
		return errors.New("it was not redirected") // a connection to its destination would return here
	}
	o, err := t.upstream(to.Addr())
	if err != nil {
		return err
	}
	if o != nil {
		if !o.connect(s) {
			return errors.New("no instance of the service accepts connections")
		}
		return nil
	}
	return t.pass(s, to.String())
}

// pass passes a connection to a destination outside the mesh.
func (t *transparent) pass(s *session, to string) error {
	// If the kernel redirects the opened connection, too, it has the same flow as an accepted one. Either side can be first.
	accepted := flow{s.accepted.RemoteAddr().String(), to}
	if _, own := t.direct.LoadOrStore(accepted, nil); own {
		return errOwn
	}
	c, err := (&net.Dialer{Timeout: defaultConnectTimeout}).DialContext(t.p.stopped, "tcp", to)
	if err != nil {
		t.direct.Delete(accepted)
		return err
	}
	opened := flow{c.LocalAddr().String(), to}
	if _, own := t.direct.LoadOrStore(opened, nil); own {
		err = errOwn
	} else if !t.p.open(s, c) {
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
		t.p.end(s)
	})
	return nil
}

// upstream returns the upstream for an address, or nil if connections go there directly. It waits for a service that the
// application calls for the first time.
func (t *transparent) upstream(to netip.Addr) (*outbound, error) {
	limit := time.NewTimer(discoveryTime)
	defer limit.Stop()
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
		case o != nil && o.found():
			return o, nil
		case service == "" && onlyMesh:
			return nil, errors.New("the destination is outside the mesh, and MeshDestinationsOnly is set")
		case service == "":
			return nil, nil
		}
		t.p.c.Need(service)
		select {
		case <-changed:
		case <-t.p.stopped.Done():
			return nil, context.Canceled
		case <-limit.C:
			return nil, errors.New("the instances of " + service + " are not known")
		}
	}
}
