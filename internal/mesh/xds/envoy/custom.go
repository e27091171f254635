package envoy

import (
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// decodeEscapeHatch decodes a setting that holds a whole resource as JSON, such as envoy_local_cluster_json, into m. It
// returns false if the setting is missing or invalid.
func (t *translation) decodeEscapeHatch(s opaqueConfig, name string, m xds.Message) bool {
	text := s.getString(name)
	if text == "" {
		return false
	}
	err := protojson.Unmarshal([]byte(text), m)
	if err == nil {
		err = m.ValidateAll()
	}
	if err != nil && name == publicListenerJSON {
		t.addProblem("denying all inbound traffic because %s is invalid: %w", name, err)
	} else if err != nil {
		t.addProblem("ignoring invalid %s: %w", name, err)
	}
	return err == nil
}

// enforceMTLSAndIntentions adds the mesh's mTLS and intentions to a custom public listener's filter chains. No setting
// can disable them.
func (t *translation) enforceMTLSAndIntentions(l *listener.Listener, standard *listener.FilterChain) {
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
			m.HttpFilters = append(t.buildJWTAndRBACFilters(t.Rules, t.Peers), m.GetHttpFilters()...)
			setRequestNormalization(m, t.Rules.Normalization)
			f.ConfigType = &listener.Filter_TypedConfig{TypedConfig: MustMarshalAny(m)}
		}
		if !requests {
			c.Filters = append([]*listener.Filter{t.networkRBACFilter(t.Rules, t.Peers)}, c.GetFilters()...)
		}
	}
}

// reportIgnoredSettings records the settings of the proxy that are accepted but not translated.
func (t *translation) reportIgnoredSettings() {
	p := &t.Registration.Proxy
	for _, x := range p.EnvoyExtensions {
		t.addProblem("ignoring unsupported Envoy extension %s", x.Name)
	}
	if p.AccessLogs != nil && p.AccessLogs.Enabled {
		t.addProblem("AccessLogs is not supported, so the proxy will not write access logs")
	}
}
