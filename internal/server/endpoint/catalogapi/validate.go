package catalogapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The rules in this file apply to new writes only. They are not part of catalog.Registration.Normalize, because the log
// contains services that were accepted without them. The messages are Consul's.

// maxViolations is the number of violations that an error lists.
const maxViolations = 20

// connectBody is the Connect field of a service. A SidecarService is only validated, because only agents register
// sidecars.
type connectBody struct {
	Native         bool
	SidecarService *sidecarBody
}

type sidecarBody struct {
	ID      string
	Connect struct{ SidecarService *struct{} }
}

// UnmarshalJSON implements json.Unmarshaler. Unknown fields are ignored.
func (c *connectBody) UnmarshalJSON(b []byte) error {
	type Connect connectBody
	snake := struct {
		*Connect
		Sidecar *sidecarBody `json:"sidecar_service"`
	}{Connect: (*Connect)(c)}
	err := json.Unmarshal(b, &snake)
	c.SidecarService = cmp.Or(c.SidecarService, snake.Sidecar)
	return err
}

// ValidateService fails with failure.Invalid if s, which is to be registered on a node, has invalid metadata or violates
// the rules of the service mesh.
func ValidateService(node string, s *catalog.Service) error { return validateService(node, s, nil) }

func validateService(node string, s *catalog.Service, sidecar *sidecarBody) error {
	if violations := meshViolations(s, sidecar); len(violations) > 0 {
		return failure.New(failure.Invalid, failure.FormatErrorList(violations[:min(len(violations), maxViolations)]...))
	}
	if err := api.ValidateServiceMeta(s.Kind, s.Meta); err != nil {
		id := cmp.Or(s.ID, s.Service)
		return failure.Newf(failure.Invalid, "Invalid Service Meta for node %s and serviceID %s: %w", node, id, err)
	}
	return nil
}

type violations []string

func (v *violations) addIf(broken bool, format string, args ...any) {
	if broken {
		*v = append(*v, fmt.Sprintf(format, args...))
	}
}

func meshViolations(s *catalog.Service, sidecar *sidecarBody) (v violations) {
	noPort := s.Port == 0 && s.SocketPath == ""
	switch s.Kind {
	case api.KindConnectProxy:
		p := decodeStoredProxy(s.Proxy)
		v.addIf(noPort, "Port or SocketPath must be set for a %s", s.Kind)
		v.addIf(s.Destination == "", "Proxy.DestinationServiceName must be non-empty for Connect proxy services")
		v.addIf(s.Destination == "*", "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services")
		v.addIf(s.ConnectNative, "A Proxy cannot also be Connect Native, only typical services")
		v.checkUpstreams(p.Upstreams)
		v.checkExposePaths(p.Expose.Paths)
	case api.KindMeshGateway, api.KindTerminatingGateway, api.KindIngressGateway, api.KindAPIGateway:
		p := decodeStoredProxy(s.Proxy)
		needsPort := s.Kind == api.KindMeshGateway || s.Kind == api.KindTerminatingGateway
		v.addIf(needsPort && s.Port == 0, "Port must be non-zero for a %s", s.Kind)
		v.addIf(sidecar != nil, "A %s cannot have a sidecar service defined", s.Kind)
		const invalid = "The Proxy.%s configuration is invalid for a %s"
		v.addIf(p.DestinationServiceName != "", invalid, "DestinationServiceName", s.Kind)
		v.addIf(p.DestinationServiceID != "", invalid, "DestinationServiceID", s.Kind)
		v.addIf(p.LocalServiceAddress != "", invalid, "LocalServiceAddress", s.Kind)
		v.addIf(p.LocalServicePort != 0, invalid, "LocalServicePort", s.Kind)
		v.addIf(p.LocalServiceSocketPath != "", invalid, "LocalServiceSocketPath", s.Kind)
		v.addIf(len(p.Upstreams) > 0, invalid, "Upstreams", s.Kind)
	}
	if sidecar != nil {
		v.addIf(sidecar.ID != "", "A SidecarService cannot specify an ID as this is managed by the agent")
		v.addIf(sidecar.Connect.SidecarService != nil, "A SidecarService cannot have a nested SidecarService")
	}
	v.addIf(s.ConnectNative && noPort, "Port or SocketPath must be set for a Connect native service.")
	return v
}

// checkUpstreams adds at most one violation for each upstream.
func (v *violations) checkUpstreams(upstreams []upstream) {
	destinations, addresses := map[[2]string]bool{}, map[string]bool{}
	for _, u := range upstreams {
		if problem := upstreamProblem(&u); problem != "" {
			*v = append(*v, problem)
			continue
		}
		destination := fmt.Sprintf("type=%q, name=%q, partition=%q, namespace=%q, peer=%q, datacenter=%q", u.DestinationType,
			u.DestinationName, u.DestinationPartition, u.DestinationNamespace, u.DestinationPeer, u.Datacenter)
		key := [2]string{destination, u.DestinationPort}
		if destinations[key] {
			*v = append(*v, "upstreams cannot contain duplicates of ["+destination+"]")
			continue
		}
		destinations[key] = true
		address := u.LocalBindSocketPath
		if address == "" {
			address = net.JoinHostPort(cmp.Or(u.LocalBindAddress, "127.0.0.1"), strconv.Itoa(u.LocalBindPort))
		}
		v.addIf(addresses[address] && !u.CentrallyConfigured,
			"upstreams cannot contain duplicates by local bind address and port or unix path; %q is specified twice", address)
		addresses[address] = true
	}
}

// upstreamProblem returns the first rule that u violates by itself, or "".
func upstreamProblem(u *upstream) string {
	hasPort, hasSocket := u.LocalBindPort != 0, u.LocalBindSocketPath != ""
	switch {
	case u.DestinationPeer != "" && u.DestinationPartition != "" && u.DestinationPartition != "default":
		return "upstreams must target peers in the same partition as the service"
	case !slices.Contains([]string{"", api.UpstreamTypeService, api.UpstreamTypePreparedQuery}, u.DestinationType):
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

func (v *violations) checkExposePaths(paths []exposePath) {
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
