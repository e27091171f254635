package local

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// The types in this file that are defined as a type of package api only add the decoding rules of definitions, see
// checks.Decode. Those rules must not apply to config entries or to the proxy settings in the catalog.

// Proxy is the configuration of a proxy. Source: the public documentation of service definitions,
// "proxy".
type Proxy struct {
	EnvoyExtensions        []EnvoyExtension `json:",omitempty"`
	DestinationServiceName string           `json:",omitempty"`
	DestinationServiceID   string           `json:",omitempty"`
	LocalServiceAddress    string           `json:",omitempty"`
	LocalServicePort       int              `json:",omitempty"`
	LocalServiceSocketPath string           `json:",omitempty"`
	Mode                   string
	Config                 json.RawMessage `json:",omitempty"`
	Upstreams              []Upstream      `json:",omitempty"`
	MeshGateway            api.MeshGateway
	Expose                 Expose
	TransparentProxy       *TransparentProxy `json:",omitempty"`
	AccessLogs             *AccessLogs       `json:",omitempty"`
}

// UnmarshalJSON implements json.Unmarshaler.
func (p *Proxy) UnmarshalJSON(b []byte) error {
	type plain Proxy
	return checks.Decode(b, (*plain)(p))
}

// EnvoyExtension changes the configuration of an Envoy proxy.
type EnvoyExtension struct {
	Name          string
	Required      bool
	Arguments     map[string]json.RawMessage
	ConsulVersion string
	EnvoyVersion  string
}

// UnmarshalJSON implements json.Unmarshaler.
func (e *EnvoyExtension) UnmarshalJSON(b []byte) error {
	type plain EnvoyExtension
	return checks.Decode(b, (*plain)(e))
}

// Upstream is a service that a proxy connects to.
type Upstream api.Upstream[json.RawMessage]

// UnmarshalJSON implements json.Unmarshaler. The default type of an upstream is a service.
func (u *Upstream) UnmarshalJSON(b []byte) error {
	type plain Upstream
	err := checks.Decode(b, (*plain)(u))
	if u.DestinationType == "" {
		u.DestinationType = api.UpstreamTypeService
	}
	return err
}

// Expose lists the paths that clients can request without going through the mesh.
type Expose struct {
	Checks bool         `json:",omitempty"`
	Paths  []ExposePath `json:",omitempty"`
}

// ExposePath is one path of an Expose.
type ExposePath api.ExposePath

// UnmarshalJSON implements json.Unmarshaler.
func (e *ExposePath) UnmarshalJSON(b []byte) error {
	type plain ExposePath
	return checks.Decode(b, (*plain)(e))
}

// TransparentProxy configures how traffic to other addresses reaches the proxy.
type TransparentProxy api.TransparentProxy

// UnmarshalJSON implements json.Unmarshaler.
func (t *TransparentProxy) UnmarshalJSON(b []byte) error {
	type plain TransparentProxy
	return checks.Decode(b, (*plain)(t))
}

// AccessLogs configures the proxy's access logs.
type AccessLogs api.AccessLogs

// UnmarshalJSON implements json.Unmarshaler.
func (a *AccessLogs) UnmarshalJSON(b []byte) error {
	type plain AccessLogs
	return checks.Decode(b, (*plain)(a))
}

// meshViolations returns the service mesh rules that the definition violates.
func (d *ServiceDefinition) meshViolations() (violations Violations) {
	native, noPort := d.Connect != nil && d.Connect.Native, d.Port == 0 && d.SocketPath == ""
	if d.Kind == api.KindConnectProxy {
		proxy := cmp.Or(d.Proxy, &Proxy{})
		if noPort && d.parent == "" { // State selects the port of a sidecar
			violations = append(violations, "Port or SocketPath must be set for a "+api.KindConnectProxy)
		}
		switch proxy.DestinationServiceName {
		case "":
			violations = append(violations, "Proxy.DestinationServiceName must be non-empty for Connect proxy services")
		case "*":
			violations = append(violations, "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services")
		}
		if native {
			violations = append(violations, "A Proxy cannot also be Connect Native, only typical services")
		}
		violations = append(violations, upstreamViolations(proxy.Upstreams)...)
		violations = append(violations, exposeViolations(proxy.Expose.Paths)...)
	}
	if isGatewayKind(d.Kind) {
		violations = d.gatewayViolations()
	}
	if native && noPort {
		violations = append(violations, "Port or SocketPath must be set for a Connect native service.")
	}
	if d.Connect == nil || d.Connect.SidecarService == nil {
		return violations
	}
	sidecar := d.Connect.SidecarService
	if sidecar.ID != "" {
		violations = append(violations, "A SidecarService cannot specify an ID as this is managed by the agent")
	}
	if sidecar.Connect != nil && sidecar.Connect.SidecarService != nil {
		violations = append(violations, "A SidecarService cannot have a nested SidecarService")
	}
	return violations
}

// RestrictedSettings inspects the proxy settings of the service and of its sidecar. It is not part of Validate, because
// definitions that earlier versions stored must still be loaded.
func (d *ServiceDefinition) RestrictedSettings() (r proxydefaults.Restricted) {
	if d.Proxy != nil {
		settings, err := json.Marshal(d.Proxy)
		if err != nil {
			return proxydefaults.Restricted{Unenforced: err}
		}
		r = proxydefaults.FindRestricted(settings)
	}
	if d.Connect != nil && d.Connect.SidecarService != nil {
		sidecar := d.Connect.SidecarService.RestrictedSettings()
		r.EscapeHatch, r.Unenforced = r.EscapeHatch || sidecar.EscapeHatch, cmp.Or(r.Unenforced, sidecar.Unenforced)
	}
	return r
}

// validateConfigTypes fails if a Config of the service or its sidecar is not an object: clients could not decode the
// service. It is not part of decoding, because registrations that earlier versions stored must still be loaded.
func (d *ServiceDefinition) validateConfigTypes() (err error) {
	check := func(field string, config json.RawMessage) {
		if err == nil && len(config) > 0 && config[0] != '{' && string(config) != "null" {
			err = fmt.Errorf(`%s must be an object, such as {"protocol": "http"}`, field)
		}
	}
	p := cmp.Or(d.Proxy, &Proxy{})
	check("Proxy.Config", p.Config)
	for i, u := range p.Upstreams {
		check(fmt.Sprintf("Proxy.Upstreams[%d].Config", i), u.Config)
	}
	if err == nil && d.Connect != nil && d.Connect.SidecarService != nil {
		return d.Connect.SidecarService.validateConfigTypes()
	}
	return err
}

// modeViolations returns a violation for each unknown mode. Consul checks modes only in configuration files.
func (p *Proxy) modeViolations() (violations Violations) {
	if !slices.Contains([]string{"", "direct", api.ProxyModeTransparent}, p.Mode) {
		violations = append(violations, fmt.Sprintf("invalid proxy mode %q: must be direct or transparent", p.Mode))
	}
	check := func(g api.MeshGateway) {
		if !slices.Contains([]string{"", "none", "local", "remote"}, g.Mode) {
			violations = append(violations, fmt.Sprintf("invalid mesh gateway mode %q: must be none, local or remote", g.Mode))
		}
	}
	check(p.MeshGateway)
	for _, u := range p.Upstreams {
		check(u.MeshGateway)
	}
	return violations
}

// withoutEmptyObjects returns a copy of p, which may be nil, without the optional objects that have no fields.
func (p *Proxy) withoutEmptyObjects() *Proxy {
	if p == nil {
		return nil
	}
	nilIfEmpty := func(config json.RawMessage) json.RawMessage {
		if text := strings.Trim(string(config), "{} \t\r\n"); text == "" || text == "null" {
			return nil
		}
		return config
	}
	c := *p
	c.Config, c.Upstreams = nilIfEmpty(c.Config), slices.Clone(c.Upstreams)
	for i := range c.Upstreams {
		c.Upstreams[i].Config = nilIfEmpty(c.Upstreams[i].Config)
	}
	if c.TransparentProxy != nil && *c.TransparentProxy == (TransparentProxy{}) {
		c.TransparentProxy = nil
	}
	if c.AccessLogs != nil && *c.AccessLogs == (AccessLogs{}) {
		c.AccessLogs = nil
	}
	return &c
}

// gatewayViolations returns the rules that the definition of a gateway violates.
func (d *ServiceDefinition) gatewayViolations() (violations Violations) {
	if d.Port == 0 && (d.Kind == api.KindMeshGateway || d.Kind == api.KindTerminatingGateway) {
		violations = append(violations, "Port must be non-zero for a "+d.Kind)
	}
	if d.Connect != nil && d.Connect.SidecarService != nil {
		violations = append(violations, "A "+d.Kind+" cannot have a sidecar service defined")
	}
	p := cmp.Or(d.Proxy, &Proxy{})
	for _, field := range []struct {
		name string
		set  bool
	}{
		{"DestinationServiceName", p.DestinationServiceName != ""},
		{"DestinationServiceID", p.DestinationServiceID != ""},
		{"LocalServiceAddress", p.LocalServiceAddress != ""},
		{"LocalServicePort", p.LocalServicePort != 0},
		{"LocalServiceSocketPath", p.LocalServiceSocketPath != ""},
		{"Upstreams", len(p.Upstreams) > 0},
	} {
		if field.set {
			violations = append(violations, fmt.Sprintf("The Proxy.%s configuration is invalid for a %s", field.name, d.Kind))
		}
	}
	return violations
}

// firstViolation returns the first rule that the upstream violates by itself, or "".
func (u *Upstream) firstViolation() string {
	switch otherPartition := u.DestinationPartition != "" && u.DestinationPartition != "default"; {
	case otherPartition && u.DestinationPeer != "":
		return "upstreams must target peers in the same partition as the service"
	case otherPartition && u.Datacenter != "":
		return "upstreams cannot target another datacenter in non default partition"
	case u.DestinationType != api.UpstreamTypeService && u.DestinationType != api.UpstreamTypePreparedQuery:
		return fmt.Sprintf("unknown upstream destination type: %q", u.DestinationType)
	case u.DestinationName == "":
		return "upstream destination name cannot be empty"
	case u.DestinationName == "*" && !u.CentrallyConfigured:
		return "upstream destination name cannot be a wildcard"
	case u.DestinationPeer != "" && u.Datacenter != "":
		return "upstream cannot specify both destination peer and datacenter"
	case u.LocalBindPort == 0 && u.LocalBindSocketPath == "" && !u.CentrallyConfigured:
		return "upstream local bind port or local socket path must be defined and nonzero"
	case u.LocalBindPort != 0 && u.LocalBindSocketPath != "" && !u.CentrallyConfigured:
		return "only one of upstream local bind port or local socket path can be defined and nonzero"
	}
	return ""
}

func upstreamViolations(upstreams []Upstream) (violations Violations) {
	destinations, addresses := map[string]bool{}, map[string]bool{}
	for _, u := range upstreams {
		if violation := u.firstViolation(); violation != "" {
			violations = append(violations, violation)
			continue
		}
		destination := fmt.Sprintf("type=%q, name=%q, partition=%q, namespace=%q, peer=%q, datacenter=%q",
			u.DestinationType, u.DestinationName, u.DestinationPartition, u.DestinationNamespace, u.DestinationPeer, u.Datacenter)
		if destinations[destination] {
			violations = append(violations, "upstreams cannot contain duplicates of ["+destination+"]")
			continue
		}
		destinations[destination] = true
		address := cmp.Or(u.LocalBindSocketPath, net.JoinHostPort(cmp.Or(u.LocalBindAddress, loopback), strconv.Itoa(u.LocalBindPort)))
		if addresses[address] && !u.CentrallyConfigured {
			violations = append(violations, fmt.Sprintf("upstreams cannot contain duplicates by local bind address and port or unix path; %q is specified twice", address))
		}
		addresses[address] = true
	}
	return violations
}

func exposeViolations(paths []ExposePath) (violations Violations) {
	ports := map[int]bool{}
	for _, p := range paths {
		if p.Path == "" {
			violations = append(violations, "expose.paths: empty path exposed")
		}
		if ports[p.ListenerPort] {
			violations = append(violations, "expose.paths: duplicate listener ports exposed")
		}
		ports[p.ListenerPort] = true
		if p.ListenerPort < 1 || p.ListenerPort > 65535 {
			violations = append(violations, fmt.Sprintf("expose.paths: invalid listener port: %d", p.ListenerPort))
		}
		if protocol := strings.ToLower(p.Protocol); protocol != "" && protocol != "http" && protocol != "http2" {
			violations = append(violations, fmt.Sprintf("protocol '%s' not supported for path: %s, must be in: [http http2]", protocol, p.Path))
		}
	}
	return violations
}
