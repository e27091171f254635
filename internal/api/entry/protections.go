package entry

import (
	"fmt"
	"slices"
	"strings"
)

// CheckEnforced fails if an entry requests a protection that no proxy enforces.
//
// It is separate from NormalizeAndValidate because earlier versions stored such entries: they must remain readable so
// that an operator can correct them. Proxies deny the traffic that such an entry should protect.
func CheckEnforced(e Entry) error {
	switch e := e.(type) {
	case *ServiceDefaults:
		return CheckExtensionsEnforced(e.EnvoyExtensions)
	case *ProxyDefaults:
		return CheckExtensionsEnforced(e.EnvoyExtensions)
	case *APIGateway:
		for i := range e.Listeners {
			if e.Listeners[i].RequiresJWT() {
				return fmt.Errorf("the JWT policy in Listeners[%d] %s", i, textGatewayJWT)
			}
		}
	case *HTTPRoute:
		for i := range e.Rules {
			if e.Rules[i].RequiresJWT() {
				return fmt.Errorf("the JWT filter in Rules[%d] %s", i, textGatewayJWT)
			}
		}
	case *JWTProvider:
		if keys := e.JSONWebKeySet; keys != nil && keys.Remote != nil {
			return keys.Remote.CheckEnforced()
		}
	}
	return nil
}

const textGatewayJWT = "cannot be enforced because API gateways do not verify JWTs; remove it and require the JWT in the " +
	"service's intentions instead"

// CheckExtensionsEnforced fails for the first required extension, because no extension is applied.
func CheckExtensionsEnforced(all []EnvoyExtension) error {
	i := slices.IndexFunc(all, func(x EnvoyExtension) bool { return x.Required })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("invalid EnvoyExtensions: %.100q is marked Required, but ctl does not apply Envoy extensions; remove "+
		"it, or set Required to false to run the proxy without it", all[i].Name)
}

// ProxyType returns the kind of the proxies that the extension is for, or "" if its arguments name none.
func (x *EnvoyExtension) ProxyType() string {
	for _, key := range sortedKeys(x.Arguments) {
		if normalizeFieldName(key) == "proxytype" {
			kind, _ := x.Arguments[key].(string)
			return kind
		}
	}
	return ""
}

// RequiresJWT reports whether requests to the listener must have a JWT.
func (l *APIListener) RequiresJWT() bool {
	return l.Override != nil && l.Override.JWT != nil || l.Default != nil && l.Default.JWT != nil
}

// RequiresJWT reports whether requests that match the rule must have a JWT, for any of its services.
func (r *HTTPRouteRule) RequiresJWT() bool {
	return r.Filters.JWT != nil ||
		slices.ContainsFunc(r.Services, func(s HTTPRouteService) bool { return s.Filters.JWT != nil })
}

// CheckEnforced fails if a CA is set for keys that are read without TLS.
func (r *RemoteJWKS) CheckEnforced() error {
	if r.JWKSCluster == nil || r.JWKSCluster.TLSCertificates == nil || strings.HasPrefix(strings.ToLower(r.URI), "https:") {
		return nil
	}
	return fmt.Errorf("JWKSCluster.TLSCertificates is set, but URI %.200q does not use TLS; use an https URI or remove TLSCertificates", r.URI)
}

// UsesSDS reports whether the certificate of a listener, or of one of its services, comes from an SDS server. Such a
// listener uses TLS even if TLS.Enabled is false.
func (e *IngressGateway) UsesSDS(port int) bool {
	for i := range e.Listeners {
		l := &e.Listeners[i]
		if l.Port != port {
			continue
		}
		usesSDS := func(s IngressService) bool { return s.TLS != nil && s.TLS.SDS != nil }
		if l.TLS != nil && l.TLS.SDS != nil || slices.ContainsFunc(l.Services, usesSDS) {
			return true
		}
	}
	return e.TLS.SDS != nil
}

// ineffectiveSettingWarnings describes the settings of an entry that are accepted, as in Consul, but have no effect.
func ineffectiveSettingWarnings(e Entry) (list []string) {
	warn := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	var extensions []EnvoyExtension
	switch e := e.(type) {
	case *ServiceDefaults:
		extensions = e.EnvoyExtensions
	case *ProxyDefaults:
		extensions = e.EnvoyExtensions
		if e.AccessLogs.Enabled {
			warn("AccessLogs has no effect: proxy access logs are not supported")
		}
	case *IngressGateway:
		for i := range e.Listeners {
			l := &e.Listeners[i]
			enabled := e.TLS.Enabled || l.TLS != nil && l.TLS.Enabled
			if e.UsesSDS(l.Port) {
				warn("port %d will not be opened: SDS certificates are not supported", l.Port)
			} else if !enabled && (e.TLS.hasMinVersionOrCiphers() || l.TLS.hasMinVersionOrCiphers()) {
				warn("port %d has TLS settings but does not use TLS; set TLS.Enabled to enable it", l.Port)
			}
		}
	case *APIGateway:
		for i := range e.Listeners {
			t := &e.Listeners[i].TLS
			if len(t.Certificates) == 0 && e.UsesTLS(&e.Listeners[i]) {
				warn("port %d will not be opened: it requires TLS, but has no TLS.Certificates", e.Listeners[i].Port)
			} else if len(t.Certificates) == 0 && (t.MinVersion != "" || len(t.CipherSuites) > 0) {
				warn("port %d has TLS settings but does not use TLS; set TLS.Certificates to enable it", e.Listeners[i].Port)
			}
		}
	case *TerminatingGateway:
		for _, s := range e.Services {
			if s.SNI != "" && s.CAFile == "" {
				warn("connections to %s do not use TLS even though SNI is set; set CAFile to enable TLS", s.Name)
			}
		}
	}
	for _, x := range extensions {
		if !x.Required {
			warn("Envoy extension %s has no effect: ctl does not apply Envoy extensions", x.Name)
		}
	}
	return list
}

func (t *GatewayTLS) hasMinVersionOrCiphers() bool {
	return t != nil && (t.TLSMinVersion != "" || len(t.CipherSuites) > 0)
}
