// Package formats checks the expressions and certificates in configuration entries.
//
// Package entry cannot do it: the packages for them import the network, which the rules of the state must not use.
package formats

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// Check fails if a filter of a subset is no expression, or if a certificate is invalid or does not belong to its key. The
// texts are those that clients know. It also fails if the entry requests a protection that no proxy applies.
func Check(e entry.Entry) error {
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
		_, err := tls.X509KeyPair([]byte(e.Certificate), []byte(e.PrivateKey))
		return err
	}
	return entry.CheckEnforced(e)
}
