package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MeshService holds the fields of a registration that the rules of the service mesh apply to. The rules are the same
// for agents and for the catalog.
type MeshService[C any] struct {
	Kind       string
	Port       int
	SocketPath string
	Native     bool
	// IsSidecar marks a proxy that needs no port, because its agent selects one.
	IsSidecar bool
	// Sidecar is nil if there is no Connect.SidecarService.
	Sidecar *MeshSidecar

	// The other fields are from Proxy.
	DestinationServiceName string
	DestinationServiceID   string
	LocalServiceAddress    string
	LocalServicePort       int
	LocalServiceSocketPath string
	Upstreams              []Upstream[C]
	ExposePaths            []ExposePath
}

// MeshSidecar describes the Connect.SidecarService of a MeshService.
type MeshSidecar struct {
	ID         string
	HasSidecar bool
}

type violations []string

func (v *violations) addIf(broken bool, format string, args ...any) {
	if broken {
		*v = append(*v, fmt.Sprintf(format, args...))
	}
}

// Violations returns Consul's message for each rule that s violates.
func (s *MeshService[C]) Violations() []string {
	var v violations
	noPort := s.Port == 0 && s.SocketPath == ""
	switch s.Kind {
	case KindConnectProxy:
		v.addIf(noPort && !s.IsSidecar, "Port or SocketPath must be set for a %s", s.Kind)
		v.addIf(s.DestinationServiceName == "", "Proxy.DestinationServiceName must be non-empty for Connect proxy services")
		v.addIf(s.DestinationServiceName == "*", "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services")
		v.addIf(s.Native, "A Proxy cannot also be Connect Native, only typical services")
		checkUpstreams(&v, s.Upstreams)
		v.checkExposePaths(s.ExposePaths)
	case KindMeshGateway, KindTerminatingGateway, KindIngressGateway, KindAPIGateway:
		needsPort := s.Kind == KindMeshGateway || s.Kind == KindTerminatingGateway
		v.addIf(needsPort && s.Port == 0, "Port must be non-zero for a %s", s.Kind)
		v.addIf(s.Sidecar != nil, "A %s cannot have a sidecar service defined", s.Kind)
		const invalid = "The Proxy.%s configuration is invalid for a %s"
		v.addIf(s.DestinationServiceName != "", invalid, "DestinationServiceName", s.Kind)
		v.addIf(s.DestinationServiceID != "", invalid, "DestinationServiceID", s.Kind)
		v.addIf(s.LocalServiceAddress != "", invalid, "LocalServiceAddress", s.Kind)
		v.addIf(s.LocalServicePort != 0, invalid, "LocalServicePort", s.Kind)
		v.addIf(s.LocalServiceSocketPath != "", invalid, "LocalServiceSocketPath", s.Kind)
		v.addIf(len(s.Upstreams) > 0, invalid, "Upstreams", s.Kind)
	}
	if s.Sidecar != nil {
		v.addIf(s.Sidecar.ID != "", "A SidecarService cannot specify an ID as this is managed by the agent")
		v.addIf(s.Sidecar.HasSidecar, "A SidecarService cannot have a nested SidecarService")
	}
	v.addIf(s.Native && noPort, "Port or SocketPath must be set for a Connect native service.")
	return v
}

// checkUpstreams adds at most one violation for each upstream.
func checkUpstreams[C any](v *violations, upstreams []Upstream[C]) {
	destinations, addresses := map[string]bool{}, map[string]bool{}
	for _, u := range upstreams {
		if problem := upstreamProblem(&u); problem != "" {
			*v = append(*v, problem)
			continue
		}
		destination := fmt.Sprintf("type=%q, name=%q, partition=%q, namespace=%q, peer=%q, datacenter=%q", u.DestinationType,
			u.DestinationName, u.DestinationPartition, u.DestinationNamespace, u.DestinationPeer, u.Datacenter)
		if destinations[destination] {
			*v = append(*v, "upstreams cannot contain duplicates of ["+destination+"]")
			continue
		}
		destinations[destination] = true
		address := u.LocalBindSocketPath
		if address == "" {
			address = cmp.Or(u.LocalBindAddress, "127.0.0.1") + ":" + strconv.Itoa(u.LocalBindPort)
		}
		v.addIf(addresses[address] && !u.CentrallyConfigured,
			"upstreams cannot contain duplicates by local bind address and port or unix path; %q is specified twice", address)
		addresses[address] = true
	}
}

// upstreamProblem returns the first rule that u violates by itself, or "".
func upstreamProblem[C any](u *Upstream[C]) string {
	hasPort, hasSocket := u.LocalBindPort != 0, u.LocalBindSocketPath != ""
	switch otherPartition := u.DestinationPartition != "" && u.DestinationPartition != "default"; {
	case otherPartition && u.DestinationPeer != "":
		return "upstreams must target peers in the same partition as the service"
	case otherPartition && u.Datacenter != "":
		return "upstreams cannot target another datacenter in non default partition"
	case !slices.Contains([]string{"", UpstreamTypeService, UpstreamTypePreparedQuery}, u.DestinationType):
		return fmt.Sprintf("unknown upstream destination type: %q", u.DestinationType)
	case u.DestinationName == "":
		return "upstream destination name cannot be empty"
	case u.DestinationName == "*" && !u.CentrallyConfigured:
		return "upstream destination name cannot be a wildcard"
	case u.DestinationPeer != "" && u.Datacenter != "":
		return "upstream cannot specify both destination peer and datacenter"
	case u.CentrallyConfigured:
		return ""
	case !hasPort && !hasSocket:
		return "upstream local bind port or local socket path must be defined and nonzero"
	case hasPort && hasSocket:
		return "only one of upstream local bind port or local socket path can be defined and nonzero"
	}
	return ""
}

func (v *violations) checkExposePaths(paths []ExposePath) {
	ports := map[int]bool{}
	for _, p := range paths {
		v.addIf(p.Path == "", "expose.paths: empty path exposed")
		v.addIf(ports[p.ListenerPort], "expose.paths: duplicate listener ports exposed")
		v.addIf(p.ListenerPort < 1 || p.ListenerPort > 65535, "expose.paths: invalid listener port: %d", p.ListenerPort)
		protocol := strings.ToLower(p.Protocol)
		v.addIf(!slices.Contains([]string{"", "http", "http2"}, protocol),
			"protocol '%s' not supported for path: %s, must be in: [http http2]", protocol, p.Path)
		ports[p.ListenerPort] = true
	}
}
