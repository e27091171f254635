// Package proxydefaults computes a proxy's effective settings: its registration, merged with its service's
// service-defaults and the proxy-defaults config entries.
//
// Merge is a pure function. Agents use it for the proxies that they register, and servers for reads with
// merge-central-config.
//
// Source: the public documentation of proxy configuration and of both kinds of entries.
package proxydefaults

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Source returns configuration entries: nil if there is none. A discochain.Source is one.
type Source interface {
	Entry(kind, name string) entry.Entry
}

// proxySettings is the configuration of a proxy in the format of the public API.
type proxySettings struct {
	EnvoyExtensions        []entry.EnvoyExtension `json:",omitempty"`
	DestinationServiceName string                 `json:",omitempty"`
	DestinationServiceID   string                 `json:",omitempty"`
	LocalServiceAddress    string                 `json:",omitempty"`
	LocalServicePort       int                    `json:",omitempty"`
	LocalServiceSocketPath string                 `json:",omitempty"`
	Mode                   string
	Config                 opaqueConfig `json:",omitempty"`
	Upstreams              []*upstream  `json:",omitempty"`
	MeshGateway            api.MeshGateway
	Expose                 api.Expose
	TransparentProxy       *api.TransparentProxy `json:",omitempty"`
	AccessLogs             *api.AccessLogs       `json:",omitempty"`
}

type upstream api.Upstream[opaqueConfig]

// opaqueConfig contains settings of any name. Values of the registration are not interpreted.
type opaqueConfig map[string]json.RawMessage

func setIfNonZero[T comparable](c opaqueConfig, name string, value T) {
	var zero T
	if value == zero {
		return
	}
	if text, err := json.Marshal(value); err == nil {
		c[name] = text
	}
}

// defaults contains the entries that apply to a proxy. Missing entries are empty.
type defaults struct {
	proxy   *entry.ProxyDefaults
	service *entry.ServiceDefaults
	source  Source
}

func defaultsFor(service string, source Source) defaults {
	d := defaults{proxy: &entry.ProxyDefaults{}, service: serviceDefaultsOrEmpty(source, service), source: source}
	if e, ok := source.Entry(entry.KindProxyDefaults, entry.GlobalName).(*entry.ProxyDefaults); ok {
		d.proxy = e
	}
	return d
}

func serviceDefaultsOrEmpty(source Source, service string) *entry.ServiceDefaults {
	if e, ok := source.Entry(entry.KindServiceDefaults, service).(*entry.ServiceDefaults); ok {
		return e
	}
	return &entry.ServiceDefaults{}
}

// Merge returns the effective settings of a proxy. registered is the JSON of the settings in its registration, and the
// result has the same format. service is the service that the proxy represents; a gateway has its own name. Upstreams
// that an earlier Merge has added are computed again.
func Merge(registered []byte, service string, source Source) ([]byte, error) {
	var p proxySettings
	if len(registered) > 0 {
		if err := json.Unmarshal(registered, &p); err != nil {
			return nil, err
		}
	}
	d := defaultsFor(service, source)
	p.Mode = cmp.Or(p.Mode, d.service.Mode, d.proxy.Mode)
	p.MeshGateway.Mode = cmp.Or(p.MeshGateway.Mode, d.service.MeshGateway.Mode, d.proxy.MeshGateway.Mode)
	p.Config = d.mergeConfig(p.Config)
	d.mergeExpose(&p.Expose)
	if p.TransparentProxy == nil {
		p.TransparentProxy = &api.TransparentProxy{}
	}
	svc, global := d.service.TransparentProxy, d.proxy.TransparentProxy
	p.TransparentProxy = nilIfZero(&api.TransparentProxy{
		OutboundListenerPort: cmp.Or(p.TransparentProxy.OutboundListenerPort, svc.OutboundListenerPort, global.OutboundListenerPort),
		DialedDirectly:       p.TransparentProxy.DialedDirectly || svc.DialedDirectly || global.DialedDirectly,
	})
	if p.AccessLogs == nil {
		p.AccessLogs = nilIfZero(&d.proxy.AccessLogs)
	}
	p.EnvoyExtensions = d.mergeExtensions(p.EnvoyExtensions)
	p.Upstreams = d.mergeUpstreams(&p)
	return json.Marshal(&p)
}

// mergeExtensions returns a proxy's Envoy extensions. Extensions in the registration replace the config entries'
// extensions, except required ones.
func (d *defaults) mergeExtensions(registered []entry.EnvoyExtension) []entry.EnvoyExtension {
	all := registered
	for _, x := range slices.Concat(d.proxy.EnvoyExtensions, d.service.EnvoyExtensions) {
		same := func(ext entry.EnvoyExtension) bool { return reflect.DeepEqual(ext, x) }
		if len(registered) == 0 || x.Required && !slices.ContainsFunc(registered, same) {
			all = append(all, x)
		}
	}
	return all
}

// nilIfZero returns nil for a pointer to a zero value.
func nilIfZero[T comparable](value *T) *T {
	var zero T
	if *value == zero {
		return nil
	}
	return value
}

// mergeConfig merges the opaque config. The registration takes precedence over service-defaults, and those over
// proxy-defaults.
func (d *defaults) mergeConfig(registered opaqueConfig) opaqueConfig {
	merged := opaqueConfig{}
	for name, value := range d.proxy.Config {
		if text, err := json.Marshal(value); err == nil {
			merged[name] = text
		}
	}
	setIfNonZero(merged, "protocol", d.service.Protocol)
	setIfNonZero(merged, "max_inbound_connections", d.service.MaxInboundConnections)
	setIfNonZero(merged, "local_connect_timeout_ms", d.service.LocalConnectTimeoutMs)
	setIfNonZero(merged, "local_request_timeout_ms", d.service.LocalRequestTimeoutMs)
	setIfNonZero(merged, "balance_inbound_connections", d.service.BalanceInboundConnections)
	maps.Copy(merged, registered)
	return merged
}

func (d *defaults) mergeExpose(e *api.Expose) {
	for _, from := range []api.Expose{d.service.Expose, d.proxy.Expose} {
		e.Checks = e.Checks || from.Checks
		if len(e.Paths) == 0 {
			e.Paths = from.Paths
		}
	}
}

// mergeUpstreams returns the upstreams of a proxy with all settings. A transparent proxy also has those that only the
// entries name, and "*" for all others.
func (d *defaults) mergeUpstreams(p *proxySettings) (list []*upstream) {
	named := map[string]bool{}
	for _, u := range p.Upstreams {
		if u.CentrallyConfigured {
			continue
		}
		if u.DestinationType = cmp.Or(u.DestinationType, api.UpstreamTypeService); u.DestinationType == api.UpstreamTypeService {
			named[strings.ToLower(u.DestinationName+"@"+u.DestinationPeer)] = true
			d.mergeUpstream(u, p)
		}
		list = append(list, u)
	}
	if p.Mode != api.ProxyModeTransparent {
		return list
	}
	settings := cmp.Or(d.service.UpstreamConfig, &entry.UpstreamSettings{})
	add := func(name, peer string) {
		u := &upstream{DestinationType: api.UpstreamTypeService, DestinationName: name, DestinationPeer: peer, CentrallyConfigured: true}
		d.mergeUpstream(u, p)
		list = append(list, u)
	}
	for _, o := range settings.Overrides {
		if !named[strings.ToLower(o.Name+"@"+o.Peer)] {
			add(o.Name, o.Peer)
		}
	}
	if settings.Defaults != nil || p.MeshGateway.Mode != "" {
		add(entry.Wildcard, "")
	}
	return list
}

// mergeUpstream applies the defaults to an upstream.
func (d *defaults) mergeUpstream(u *upstream, p *proxySettings) {
	merged := opaqueConfig{}
	setIfNonZero(merged, "protocol", d.upstreamProtocol(u))
	gateway := ""
	for _, from := range d.upstreamDefaultsAndOverrides(u) {
		setIfNonZero(merged, "protocol", from.Protocol)
		setIfNonZero(merged, "connect_timeout_ms", from.ConnectTimeoutMs)
		setIfNonZero(merged, "limits", from.Limits)
		setIfNonZero(merged, "passive_health_check", from.PassiveHealthCheck)
		setIfNonZero(merged, "envoy_listener_json", from.EnvoyListenerJSON)
		setIfNonZero(merged, "envoy_cluster_json", from.EnvoyClusterJSON)
		setIfNonZero(merged, "balance_outbound_connections", from.BalanceOutboundConnections)
		gateway = cmp.Or(from.MeshGateway.Mode, gateway)
	}
	maps.Copy(merged, u.Config)
	u.Config = merged
	u.MeshGateway.Mode = cmp.Or(u.MeshGateway.Mode, gateway, p.MeshGateway.Mode)
	if u.CentrallyConfigured { // Consul repeats the mode in the opaque config
		setIfNonZero(merged, "mesh_gateway", u.MeshGateway)
	}
}

// upstreamProtocol returns the protocol of an upstream's destination service, or "" for the default.
func (d *defaults) upstreamProtocol(u *upstream) string {
	if u.DestinationName == entry.Wildcard {
		return ""
	}
	if u.DestinationPeer == "" {
		if protocol := serviceDefaultsOrEmpty(d.source, u.DestinationName).Protocol; protocol != "" {
			return protocol
		}
	}
	protocol, _ := d.proxy.Config["protocol"].(string)
	return protocol
}

// upstreamDefaultsAndOverrides returns the settings in the downstream's service-defaults that apply to an upstream, the
// most specific last.
func (d *defaults) upstreamDefaultsAndOverrides(u *upstream) (list []*entry.Upstream) {
	if d.service.UpstreamConfig == nil {
		return nil
	}
	if all := d.service.UpstreamConfig.Defaults; all != nil {
		list = append(list, all)
	}
	for _, o := range d.service.UpstreamConfig.Overrides {
		if strings.EqualFold(o.Name, u.DestinationName) && strings.EqualFold(o.Peer, u.DestinationPeer) {
			list = append(list, o)
		}
	}
	return list
}
