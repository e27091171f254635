package local

import (
	"cmp"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// A proxy with Expose.Checks forwards a dedicated port to each HTTP and gRPC check of its service, so that a service
// that only accepts connections from its proxy can be checked. The agent selects the ports. Source: the public
// documentation of the proxy configuration, "expose".

// exposedService identifies the service whose checks a proxy exposes. The proxy receives these checks and decides their
// results, and its registration was authorized for the name. So a service with the same ID and another name, which may
// be registered at any time, is not exposed.
type exposedService struct{ id, name string }

// exposedPorts allocates the ports for this node's exposed checks.
type exposedPorts struct {
	ports PortRange
	log   *slog.Logger
	// addresses maps a service to the address of the proxy that exposes its checks.
	addresses map[exposedService]string
	taken     map[int]bool
}

func newExposedPorts(ports PortRange, log *slog.Logger) *exposedPorts {
	return &exposedPorts{ports: ports, log: log, addresses: map[exposedService]string{}, taken: map[int]bool{}}
}

// assignPort sets the port at which a proxy exposes a check. It keeps a port that the check already has. Without a
// proxy or a free port, it removes the port from the check.
func (e *exposedPorts) assignPort(c *checkState) {
	address, exposed := e.addresses[exposedService{id: c.row.ServiceID, name: c.row.ServiceName}]
	if !exposed || c.def == nil || !c.def.IsExposable() {
		e.releasePort(c)
		return
	}
	port := cmp.Or(c.row.ExposedPort, e.lowestFreePort())
	if port == 0 {
		e.log.Warn("no free port between ports.expose_min_port and ports.expose_max_port; the check will bypass the proxy and "+
			"connect to the service directly",
			logging.KeyCheck, c.row.CheckID, logging.KeyService, c.row.ServiceID)
		return
	}
	e.taken[port] = true
	c.setExposedPort(port, net.JoinHostPort(address, strconv.Itoa(port)))
}

// releasePort frees a check's port for reuse.
func (e *exposedPorts) releasePort(c *checkState) {
	delete(e.taken, c.row.ExposedPort)
	c.setExposedPort(0, "")
}

// lowestFreePort returns the lowest free port, or 0 if there is none.
func (e *exposedPorts) lowestFreePort() int {
	for port := e.ports.Min; port > 0 && port <= e.ports.Max; port++ {
		if !e.taken[port] {
			return port
		}
	}
	return 0
}

func (c *checkState) setExposedPort(port int, address string) {
	if c.row.ExposedPort != port {
		row := *c.row
		row.ExposedPort, c.row = port, &row
	}
	c.exposedAt = address
}

// runnerDefinition returns the definition that the runner receives: with the proxy's port, if the check has one, and
// with the client's token, if it is an alias.
func (c *checkState) runnerDefinition() *checks.Definition {
	if c.def.AliasNode == "" || !c.usesClientToken() {
		return c.def.WithProxyAddress(c.exposedAt)
	}
	d := *c.def
	d.Token = c.token
	return &d
}

// ExposedChecks returns what a proxy must forward so that the checks of its service reach it, sorted by port. It is
// empty for a proxy without Expose.Checks.
func ExposedChecks(s *State, proxy string) []ExposePath {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	service := r.services[proxy].serviceWithExposedChecks()
	var list []ExposePath
	for _, c := range r.checksByService[service.id] {
		if c.row.ServiceName == service.name && c.row.ExposedPort > 0 {
			path, port, http2 := c.def.ExposedTarget()
			reg := ExposePath{ListenerPort: c.row.ExposedPort, Path: path, LocalPathPort: port, Protocol: "http", ParsedFromCheck: true}
			if http2 {
				reg.Protocol = "http2"
			}
			list = append(list, reg)
		}
	}
	slices.SortFunc(list, func(a, b ExposePath) int { return cmp.Compare(a.ListenerPort, b.ListenerPort) })
	return list
}

// serviceWithExposedChecks returns the service whose checks the instance exposes, or the zero value. i may be nil.
func (i *instance) serviceWithExposedChecks() exposedService {
	if i == nil || i.row.Kind != api.KindConnectProxy || i.row.Proxy == nil || !i.row.Proxy.Expose.Checks {
		return exposedService{}
	}
	return exposedService{id: i.row.Proxy.DestinationServiceID, name: i.destinationService()}
}

// updateExposedCheckPorts assigns or releases the ports of the services' checks after a change to a proxy that exposes
// them or did before. IDs may be "". If several proxies expose a service's checks, the one with the lowest ID is used.
func (r *registry) updateExposedCheckPorts(services ...exposedService) {
	for _, service := range services {
		if service.id == "" {
			continue
		}
		delete(r.exposure.addresses, service)
		first := ""
		for id, i := range r.proxies {
			if i.serviceWithExposedChecks() == service && (first == "" || id < first) {
				first = id
				r.exposure.addresses[service] = cmp.Or(i.row.Address, loopback)
			}
		}
		for _, id := range slices.Sorted(maps.Keys(r.checksByService[service.id])) {
			c := r.checks[id]
			before := *c
			r.exposure.assignPort(c)
			if c.row != before.row {
				r.sync.Change(checkKey(id))
			}
			if c.exposedAt != before.exposedAt {
				r.runner.Start(id, c.runnerDefinition(), r)
			}
		}
	}
}
