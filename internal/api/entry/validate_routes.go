package entry

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

var listenerNameRegexp = lazyregexp.New(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)

func (e *APIGateway) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if len(e.Listeners) == 0 {
		return errors.New("api gateway must have at least one listener")
	}
	if t := e.TLS; t != nil {
		if err := validateTLSVersionsAndCiphers(t.TLSMinVersion, t.TLSMaxVersion, t.CipherSuites); err != nil {
			return err
		}
	}
	names, ports := map[string]bool{}, map[int]*APIListener{}
	for i := range e.Listeners {
		l := &e.Listeners[i]
		l.Protocol = strings.ToLower(l.Protocol)
		if !listenerNameRegexp().MatchString(l.Name) {
			return fmt.Errorf("listener name %q is invalid, must be at least 1 character and contain only letters, numbers, or dashes", l.Name)
		}
		if names[l.Name] {
			return fmt.Errorf("found multiple listeners with the name %q", l.Name)
		}
		names[l.Name] = true
		if other := ports[l.Port]; other != nil && (other.Protocol != l.Protocol || other.Hostname != l.Hostname) {
			return fmt.Errorf("listeners %q and %q cannot be merged", other.Name, l.Name)
		}
		ports[l.Port] = l
	}
	for i := range e.Listeners {
		if err := e.Listeners[i].normalizeAndValidate(); err != nil {
			return err
		}
	}
	return nil
}

func (l *APIListener) normalizeAndValidate() error {
	switch {
	case l.Protocol != "tcp" && l.Protocol != "http":
		return fmt.Errorf("unsupported listener protocol %q, must be one of 'tcp', or 'http'", l.Protocol)
	case l.Protocol == "tcp" && l.Hostname != "":
		return errors.New("hostname specification is not supported when using TCP")
	case l.Port < 1 || l.Port > 65535:
		return fmt.Errorf("listener port %d not in the range 1-65535", l.Port)
	case strings.Contains(strings.TrimPrefix(l.Hostname, "*."), Wildcard):
		return fmt.Errorf("host %q is not valid, a wildcard specifier is only allowed as the left-most label", l.Hostname)
	}
	for i := range l.TLS.Certificates {
		c := &l.TLS.Certificates[i]
		if c.Kind == "" {
			c.Kind = KindInlineCertificate
		}
		if c.Kind != KindInlineCertificate && c.Kind != KindFileSystemCertificate {
			return fmt.Errorf("unsupported certificate kind: %q, must be 'inline-certificate' or 'file-system-certificate'", c.Kind)
		}
		if c.Name == "" {
			return errors.New("certificate reference must have a name")
		}
	}
	return validateTLSVersionsAndCiphers(l.TLS.MinVersion, l.TLS.MaxVersion, l.TLS.CipherSuites)
}

func normalizeAndValidateParents(parents []Reference) error {
	seen := map[Reference]bool{}
	for i := range parents {
		p := &parents[i]
		if p.Kind == "" {
			p.Kind = KindAPIGateway
		}
		if p.Kind != KindAPIGateway {
			return fmt.Errorf("unsupported parent kind: %q, must be 'api-gateway'", p.Kind)
		}
		if seen[*p] {
			return errors.New("route parents must be unique")
		}
		seen[*p] = true
	}
	return nil
}

func (e *HTTPRoute) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	for _, h := range e.Hostnames {
		if strings.Contains(h, Wildcard) {
			return fmt.Errorf("host %q must not be a wildcard", h)
		}
		if !IsValidHost(h) {
			return fmt.Errorf("host %q must be a valid DNS hostname", h)
		}
	}
	if err := normalizeAndValidateParents(e.Parents); err != nil {
		return err
	}
	for i, r := range e.Rules {
		for j := range r.Services {
			r.Services[j].Weight = max(1, r.Services[j].Weight)
		}
		for j := range r.Matches {
			if err := r.Matches[j].normalizeAndValidate(); err != nil {
				return fmt.Errorf("Rule[%d], Match[%d], %w", i, j, err) //nolint:staticcheck // Consul's text
			}
		}
	}
	return nil
}

func (m *HTTPRouteMatch) normalizeAndValidate() error {
	m.Method = strings.ToUpper(m.Method)
	if m.Method != "" && !slices.Contains(httpMethods, m.Method) {
		return fmt.Errorf("Method contains an invalid method %q", m.Method) //nolint:staticcheck // Consul's text
	}
	if err := validateValueMatches("Query", m.Query, "present", "exact", "regex"); err != nil {
		return err
	}
	if err := validateValueMatches("Headers", m.Headers, "present", "exact", "prefix", "suffix", "regex"); err != nil {
		return err
	}
	if m.Path.Match == "" {
		m.Path.Match = "prefix"
		if m.Path.Value == "" {
			m.Path.Value = "/"
		}
	}
	switch m.Path.Match {
	case "exact", "prefix":
		if !strings.HasPrefix(m.Path.Value, "/") {
			return fmt.Errorf("Path, %s type match doesn't start with '/': %q", m.Path.Match, m.Path.Value) //nolint:staticcheck // Consul's text
		}
	case "regex":
	default:
		return errors.New("Path, match type should be one of exact, prefix, or regex") //nolint:staticcheck // Consul's text
	}
	return nil
}

func validateValueMatches(field string, matches []ValueMatch, allowedTypes ...string) error {
	for i, m := range matches {
		if m.Name == "" {
			return fmt.Errorf("%s[%d], missing required Name field", field, i)
		}
		if !slices.Contains(allowedTypes, m.Match) {
			last := len(allowedTypes) - 1
			return fmt.Errorf("%s[%d], match type should be one of %s, or %s", field, i, strings.Join(allowedTypes[:last], ", "), allowedTypes[last])
		}
	}
	return nil
}

func (e *TCPRoute) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if len(e.Services) > 1 {
		return errors.New("tcp-route currently only supports one service")
	}
	return normalizeAndValidateParents(e.Parents)
}
