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
func (d *ServiceDefinition) meshViolations() Violations {
	p := cmp.Or(d.Proxy, &Proxy{})
	m := api.MeshService[json.RawMessage]{
		Kind:                   d.Kind,
		Port:                   d.Port,
		SocketPath:             d.SocketPath,
		Native:                 d.Connect != nil && d.Connect.Native,
		IsSidecar:              d.parent != "",
		DestinationServiceName: p.DestinationServiceName,
		DestinationServiceID:   p.DestinationServiceID,
		LocalServiceAddress:    p.LocalServiceAddress,
		LocalServicePort:       p.LocalServicePort,
		LocalServiceSocketPath: p.LocalServiceSocketPath,
	}
	if d.Connect != nil && d.Connect.SidecarService != nil {
		s := d.Connect.SidecarService
		m.Sidecar = &api.MeshSidecar{ID: s.ID, HasSidecar: s.Connect != nil && s.Connect.SidecarService != nil}
	}
	for _, u := range p.Upstreams {
		m.Upstreams = append(m.Upstreams, api.Upstream[json.RawMessage](u))
	}
	for _, path := range p.Expose.Paths {
		m.ExposePaths = append(m.ExposePaths, api.ExposePath(path))
	}
	return m.Violations()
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
