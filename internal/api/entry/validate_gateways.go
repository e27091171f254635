package entry

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// tlsVersions lists the TLS versions in ascending order.
var tlsVersions = []string{"TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2", "TLSv1_3"}

// cipherSuites contains the names of the cipher suites that Envoy supports.
var cipherSuites = []string{
	"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
	"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
	"TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
	"TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_128_CBC_SHA",
	"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
	"TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
	"TLS_RSA_WITH_AES_256_GCM_SHA384", "TLS_RSA_WITH_AES_256_CBC_SHA",
}

func validateTLSVersionsAndCiphers(minVersion, maxVersion string, suites []string) error {
	for _, v := range []string{minVersion, maxVersion} {
		if v != "" && !slices.Contains(tlsVersions, v) {
			return fmt.Errorf("no matching TLS version found for %s, please specify one of [%s]", v, strings.Join(tlsVersions, ", "))
		}
	}
	lowest, highest := slices.Index(tlsVersions, minVersion), slices.Index(tlsVersions, maxVersion)
	if lowest > 0 && highest > 0 && highest < lowest {
		return fmt.Errorf("configuring max version %s less than the configured min version %s is invalid", maxVersion, minVersion)
	}
	if len(suites) > 0 && minVersion == "TLSv1_3" {
		return fmt.Errorf("configuring CipherSuites is only applicable to connections negotiated with TLS 1.2 or earlier, TLSMinVersion is set to %s", minVersion)
	}
	unknown := slices.DeleteFunc(slices.Clone(suites), func(s string) bool { return slices.Contains(cipherSuites, s) })
	if len(unknown) > 0 {
		return fmt.Errorf("no matching Envoy TLS cipher suite found for %s", strings.Join(unknown, ","))
	}
	return nil
}

func (e *Mesh) normalizeAndValidate() error {
	if e.TLS == nil {
		return nil
	}
	if d := e.TLS.Incoming; d != nil {
		if err := validateTLSVersionsAndCiphers(d.TLSMinVersion, d.TLSMaxVersion, d.CipherSuites); err != nil {
			return fmt.Errorf("error in incoming TLS configuration: %w", err)
		}
	}
	if d := e.TLS.Outgoing; d != nil {
		if err := validateTLSVersionsAndCiphers(d.TLSMinVersion, d.TLSMaxVersion, d.CipherSuites); err != nil {
			return fmt.Errorf("error in outgoing TLS configuration: %w", err)
		}
	}
	return nil
}

func (e *ExportedServices) normalizeAndValidate() error {
	if e.Name != ExportedServiceName {
		return fmt.Errorf("exported-services Name must be %q", ExportedServiceName)
	}
	for i, s := range e.Services {
		e.Services[i].Namespace = ""
		if s.Name == "" {
			return fmt.Errorf("Services[%d]: service name cannot be empty", i) //nolint:staticcheck // Consul's text
		}
		if len(s.Consumers) == 0 {
			return fmt.Errorf("Services[%d]: must have at least one consumer", i) //nolint:staticcheck // Consul's text
		}
		for j, c := range s.Consumers {
			if c.SamenessGroup != "" {
				return fmt.Errorf("Services[%d].Consumers[%d]: sameness-groups are an enterprise-only feature", i, j)
			}
			if c.Peer != "" && c.Partition != "" {
				return fmt.Errorf("Services[%d].Consumers[%d]: must define at most one of Peer, Partition, or SamenessGroup", i, j)
			}
			if c.Partition == Wildcard {
				return fmt.Errorf("Services[%d].Consumers[%d]: exporting to all partitions (wildcard) is not supported", i, j)
			}
			if c.Peer == Wildcard {
				return fmt.Errorf("Services[%d].Consumers[%d]: exporting to all peers (wildcard) is not supported", i, j)
			}
		}
	}
	return nil
}

func (*SamenessGroup) normalizeAndValidate() error {
	return errors.New("sameness-groups are an enterprise-only feature")
}

func (e *TerminatingGateway) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, s := range e.Services {
		switch {
		case s.Name == "":
			return errors.New("Service name cannot be blank.") //nolint:revive,staticcheck // Consul's text
		case seen[s.Name]:
			return fmt.Errorf("Service %q was specified more than once within a namespace", s.Name) //nolint:staticcheck // Consul's text
		case (s.CertFile != "" || s.KeyFile != "") && (s.CertFile == "" || s.KeyFile == "" || s.CAFile == ""):
			return fmt.Errorf("Service %q must have a CertFile, CAFile, and KeyFile specified for TLS origination", s.Name) //nolint:staticcheck // Consul's text
		}
		seen[s.Name] = true
	}
	return nil
}

func (e *IngressGateway) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if err := validateTLSVersionsAndCiphers(e.TLS.TLSMinVersion, e.TLS.TLSMaxVersion, e.TLS.CipherSuites); err != nil {
		return err
	}
	ports := map[int]bool{}
	for i := range e.Listeners {
		l := &e.Listeners[i]
		if ports[l.Port] {
			return fmt.Errorf("port %d declared on two listeners", l.Port)
		}
		ports[l.Port] = true
		if err := l.normalizeAndValidate(&e.TLS); err != nil {
			return err
		}
	}
	return nil
}

func (l *IngressListener) normalizeAndValidate(gateway *GatewayTLS) error {
	l.Protocol = strings.ToLower(l.Protocol)
	if l.Protocol == "" {
		l.Protocol = "tcp"
	}
	if !slices.Contains([]string{"tcp", "http", "http2", "grpc"}, l.Protocol) {
		return fmt.Errorf("protocol must be 'tcp', 'http', 'http2', or 'grpc'. '%s' is an unsupported protocol", l.Protocol)
	}
	at := fmt.Sprintf("(listener on port %d)", l.Port)
	cluster, err := l.validateSDS(gateway)
	switch {
	case len(l.Services) == 0:
		return fmt.Errorf("No service declared for listener with port %d", l.Port) //nolint:staticcheck // Consul's text
	case len(l.Services) > 1 && l.Protocol == "tcp":
		return fmt.Errorf("Multiple services per listener are only supported for L7 protocols, 'http', 'grpc' and 'http2' %s", at) //nolint:staticcheck // Consul's text
	case err != nil:
		return fmt.Errorf("%w %s", err, at)
	}
	if l.TLS != nil {
		if err := validateTLSVersionsAndCiphers(l.TLS.TLSMinVersion, l.TLS.TLSMaxVersion, l.TLS.CipherSuites); err != nil {
			return err
		}
	}
	names, hosts := map[string]bool{}, map[string]bool{}
	for _, s := range l.Services {
		if err := s.validate(l.Protocol, l.Port); err != nil {
			return err
		}
		if err := s.validateSDS(cluster); err != nil {
			return fmt.Errorf("%w (service %q on listener on port %d)", err, s.Name, l.Port)
		}
		if names[s.Name] {
			return fmt.Errorf("Service %s cannot be added multiple times %s", s.Name, at) //nolint:staticcheck // Consul's text
		}
		names[s.Name] = true
		for _, h := range s.Hosts {
			if !IsValidHost(h) {
				return fmt.Errorf("Host %q must be a valid DNS hostname", h) //nolint:staticcheck // Consul's text
			}
			if hosts[h] {
				return fmt.Errorf("Hosts must be unique within a specific listener %s", at) //nolint:staticcheck // Consul's text
			}
			hosts[h] = true
			if h == Wildcard && gateway.Enabled {
				return errors.New("Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS records to add as a DNSSAN") //nolint:staticcheck // Consul's text
			}
		}
	}
	return nil
}

// validateSDS validates a listener's SDS settings and returns the cluster from which Envoy gets its services'
// certificates.
func (l *IngressListener) validateSDS(gateway *GatewayTLS) (cluster string, err error) {
	sds, from := SDS{}, "listener"
	if l.TLS != nil && l.TLS.SDS != nil {
		sds = *l.TLS.SDS
	}
	if g := gateway.SDS; g != nil && sds.ClusterName == "" {
		sds.ClusterName = g.ClusterName
		if sds.CertResource == "" {
			sds.CertResource, from = g.CertResource, "gateway"
		}
	}
	switch {
	case sds.ClusterName != "" && sds.CertResource == "":
		return "", fmt.Errorf("TLS.SDS.CertResource is required if ClusterName is set for %s", from)
	case sds.ClusterName == "" && sds.CertResource != "":
		return "", errors.New("TLS.SDS.ClusterName is required if CertResource is set")
	}
	return sds.ClusterName, nil
}

// validateSDS validates a service's SDS settings. cluster is the default for SDS.ClusterName.
func (s *IngressService) validateSDS(cluster string) error {
	switch {
	case s.TLS == nil || s.TLS.SDS == nil || s.TLS.SDS.CertResource == "":
		return nil
	case len(s.Hosts) == 0:
		return errors.New("A service specifying TLS.SDS.CertResource must have at least one item in Hosts") //nolint:staticcheck // Consul's text
	case s.TLS.SDS.ClusterName == "" && cluster == "":
		return errors.New("TLS.SDS.ClusterName is required if CertResource is set")
	}
	return nil
}

func (s *IngressService) validate(protocol string, port int) error {
	at := fmt.Sprintf("(listener on port %d)", port)
	tcp := protocol == "tcp"
	switch {
	case tcp && !s.RequestHeaders.isEmpty():
		return fmt.Errorf("request headers only valid for http, http2 and grpc protocols (service %q on listener on port %d)", s.Name, port)
	case tcp && !s.ResponseHeaders.isEmpty():
		return fmt.Errorf("response headers only valid for http, http2 and grpc protocols (service %q on listener on port %d)", s.Name, port)
	case s.Name == Wildcard && tcp:
		return fmt.Errorf("Wildcard service name is only valid for protocol = 'http' %s", at) //nolint:staticcheck // Consul's text
	case tcp && len(s.Hosts) > 0:
		return fmt.Errorf("Associating hosts to a service is not supported for the %s protocol %s", protocol, at) //nolint:staticcheck // Consul's text
	case s.Name == "":
		return fmt.Errorf("Service name cannot be blank %s", at) //nolint:staticcheck // Consul's text
	case s.Name == Wildcard && len(s.Hosts) > 0:
		return fmt.Errorf("Associating hosts to a wildcard service is not supported %s", at) //nolint:staticcheck // Consul's text
	}
	for _, h := range s.Hosts {
		if strings.Contains(strings.TrimPrefix(h, "*."), Wildcard) && h != Wildcard {
			return fmt.Errorf("Host %q is not valid, a wildcard specifier is only allowed as the leftmost label", h) //nolint:staticcheck // Consul's text
		}
	}
	return nil
}

func (c *HeaderChanges) isEmpty() bool {
	return c == nil || len(c.Add) == 0 && len(c.Set) == 0 && len(c.Remove) == 0
}
