// Package formats validates the filter expressions, URLs and certificates in config entries.
//
// Package entry cannot: the required packages import networking code, which the state machine must not use.
package formats

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// Validate fails if a subset filter, URL or certificate is invalid, or if a certificate does not match its key, with the
// messages that clients expect. It also fails if the entry requests a protection that no proxy enforces.
func Validate(e entry.Entry) error {
	switch e := e.(type) {
	case *entry.ServiceResolver:
		for _, name := range slices.Sorted(maps.Keys(e.Subsets)) {
			matcher := e.Subsets[name].Filter
			if matcher == "" {
				continue
			}
			if err := filter.CheckSyntax(matcher); err != nil {
				return fmt.Errorf("Filter for subset %q is not a valid expression: %w", name, err) //nolint:staticcheck // Consul's text
			}
		}
	case *entry.InlineCertificate:
		if block, _ := pem.Decode([]byte(e.Certificate)); block != nil {
			if _, err := x509.ParseCertificate(block.Bytes); err != nil {
				return fmt.Errorf("failed to parse certificate: %w", err)
			}
		}
		pair, err := tls.X509KeyPair([]byte(e.Certificate), []byte(e.PrivateKey))
		if err != nil {
			return err
		}
		for _, host := range append([]string{pair.Leaf.Subject.CommonName}, pair.Leaf.DNSNames...) {
			if host != "" && !entry.IsValidHost(host) {
				return fmt.Errorf("host %q must be a valid DNS hostname", host)
			}
		}
	case *entry.JWTProvider:
		if keys := e.JSONWebKeySet; keys != nil && keys.Remote != nil {
			if _, err := url.ParseRequestURI(keys.Remote.URI); err != nil {
				return fmt.Errorf("Remote JWKS URI is invalid: %w, uri: %s", err, keys.Remote.URI) //nolint:staticcheck // Consul's text
			}
		}
	}
	return entry.CheckEnforced(e)
}
