package envoy

import (
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// custom decodes a setting with the JSON of a whole resource, such as envoy_local_cluster_json, into m. It returns false if
// there is none, or if it is invalid.
func (t *translation) custom(s settings, name string, m xds.Message) bool {
	text := s.text(name)
	if text == "" {
		return false
	}
	err := protojson.Unmarshal([]byte(text), m)
	if err == nil {
		err = m.ValidateAll()
	}
	if err != nil && name == publicListenerJSON {
		t.problem("all inbound traffic is denied, because %s cannot be used: %w", name, err)
	} else if err != nil {
		t.problem("%s is not used: %w", name, err)
	}
	return err == nil
}

// protect gives the filter chains of a custom public listener the certificates and the rules of the mesh, which no setting
// can disable.
func (t *translation) protect(l *listener.Listener, standard *listener.FilterChain) {
	chains := l.GetFilterChains()
	if c := l.GetDefaultFilterChain(); c != nil {
		chains = append(chains, c)
	}
	for _, c := range chains {
		c.TransportSocket = standard.GetTransportSocket()
		requests := false
		for _, f := range c.GetFilters() {
			m := &hcm.HttpConnectionManager{}
			if f.GetTypedConfig().UnmarshalTo(m) != nil {
				continue
			}
			requests = true
			m.HttpFilters = append(t.requestRules(t.Rules), m.GetHttpFilters()...)
			normalize(m, t.Rules.Normalization)
			f.ConfigType = &listener.Filter_TypedConfig{TypedConfig: Packed(m)}
		}
		if !requests {
			c.Filters = append([]*listener.Filter{t.connectionRules(t.Rules)}, c.GetFilters()...)
		}
	}
}

// reportIgnoredSettings records the settings of the proxy that are accepted but not translated.
func (t *translation) reportIgnoredSettings() {
	p := &t.Registration.Proxy
	for _, x := range p.EnvoyExtensions {
		t.problem("the Envoy extension %s is not applied", x.Name)
	}
	if p.AccessLogs != nil && p.AccessLogs.Enabled {
		t.problem("AccessLogs is not applied: the proxy writes no access logs")
	}
}
