// Package formats validates the filter expressions and certificates in config entries.
//
// Package entry cannot: the required packages import networking code, which the state machine must not use.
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

// Validate fails if a subset filter is not a valid expression, or if a certificate is invalid or does not match its
// key, with the messages that clients expect. It also fails if the entry requests a protection that no proxy enforces.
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
		_, err := tls.X509KeyPair([]byte(e.Certificate), []byte(e.PrivateKey))
		return err
	}
	return entry.CheckEnforced(e)
}
