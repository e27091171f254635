package local

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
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
	if d.Proxy != nil {
		violations = d.Proxy.configViolations()
	}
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
	if strings.HasSuffix(sidecar.Kind, "-gateway") {
		violations = append(violations, fmt.Sprintf("A SidecarService must be a %s and cannot have Kind %q", api.KindConnectProxy, sidecar.Kind))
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

// configViolations returns a violation for each Config that is not an object: clients could not decode the service.
func (p *Proxy) configViolations() (violations Violations) {
	check := func(field string, config json.RawMessage) {
		if len(config) > 0 && config[0] != '{' && string(config) != "null" {
			violations = append(violations, field+" must be an object, such as {\"protocol\": \"http\"}")
		}
	}
	check("Proxy.Config", p.Config)
	for i, u := range p.Upstreams {
		check(fmt.Sprintf("Proxy.Upstreams[%d].Config", i), u.Config)
	}
	return violations
}

func upstreamViolations(upstreams []Upstream) (violations Violations) {
	destinations, addresses := map[string]bool{}, map[string]bool{}
	for _, u := range upstreams {
		switch {
		case u.DestinationName == "":
			violations = append(violations, "upstream destination name cannot be empty")
		case u.DestinationName == "*":
			violations = append(violations, "upstream destination name cannot be a wildcard")
		case !slices.Contains([]string{api.UpstreamTypeService, api.UpstreamTypePreparedQuery}, u.DestinationType):
			violations = append(violations, fmt.Sprintf("unknown upstream destination type: %q", u.DestinationType))
		}
		if u.LocalBindPort == 0 && u.LocalBindSocketPath == "" {
			violations = append(violations, "upstream local bind port or local socket path must be defined and nonzero")
			continue
		}
		address := u.LocalBindSocketPath
		if address == "" {
			address = fmt.Sprintf("%s:%d", cmp.Or(u.LocalBindAddress, loopback), u.LocalBindPort)
		}
		if addresses[address] {
			violations = append(violations, fmt.Sprintf("upstreams cannot contain duplicates by local bind address and port or unix path; %q is specified twice", address))
		}
		addresses[address] = true
		destination := fmt.Sprintf("type=%q, name=%q, partition=%q, namespace=%q, peer=%q, datacenter=%q",
			u.DestinationType, u.DestinationName, u.DestinationPartition, u.DestinationNamespace, u.DestinationPeer, u.Datacenter)
		if destinations[destination] {
			violations = append(violations, "upstreams cannot contain duplicates of ["+destination+"]")
		}
		destinations[destination] = true
	}
	return violations
}
