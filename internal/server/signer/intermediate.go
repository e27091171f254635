package signer

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxBackdate is subtracted from an intermediate's NotBefore, but at most a tenth of its lifetime. It is long, because
// servers whose clock is behind the primary datacenter's would otherwise reject all of their own certificates.
const maxBackdate = 24 * time.Hour

// NewIntermediateRequest creates a PEM-encoded CSR, signed by key, for a secondary datacenter's intermediate
// certificate.
func NewIntermediateRequest(trustDomain string, key crypto.Signer) (string, error) {
	return NewRequest(Request{Identity: spiffe.ID{Kind: spiffe.TrustDomain, TrustDomain: trustDomain}}, key)
}

// ParseIntermediateRequest parses a CSR for an intermediate certificate and returns its public key. The CSR must be
// signed by its own key, whose type and size must be allowed by ParseRequest; all its other content is ignored. It
// fails with BadRequest and the reason.
func ParseIntermediateRequest(text []byte) (crypto.PublicKey, error) {
	csr, err := parseAndVerifyCSR(text)
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: %w", err)
	}
	return csr.PublicKey, nil
}

// parseAndVerifyCSR parses a signing request in PEM format, and checks its key and its signature.
func parseAndVerifyCSR(text []byte) (*x509.CertificateRequest, error) {
	if len(text) > maxRequestBytes {
		return nil, badRequestf("too large (%d bytes, limit %d)", len(text), maxRequestBytes)
	}
	block, rest := pem.Decode(text)
	switch {
	case block == nil:
		return nil, badRequestf("not in PEM format")
	case block.Type != "CERTIFICATE REQUEST":
		return nil, badRequestf("PEM block type is %.60q, expected CERTIFICATE REQUEST", block.Type)
	case len(bytes.TrimSpace(rest)) > 0:
		return nil, badRequestf("unexpected data after the PEM block")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, badRequestf("cannot be parsed: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, badRequestf("not signed by its own key: %w", err)
	}
	return csr, checkKeyTypeAndSize(csr.PublicKey)
}

// SignIntermediate signs the intermediate certificate with which a datacenter signs its leaves. The result, in PEM
// format, is valid for ttl, but not longer than the root. The path length is not limited: if the datacenter becomes the
// primary, the intermediate signs its root. It fails with Unavailable if the root has expired, and with Invalid if it
// does not allow intermediates.
func (s *Signer) SignIntermediate(key crypto.PublicKey, datacenter, trustDomain string, serial uint64, now time.Time, ttl time.Duration) (string, error) {
	if s.cert.MaxPathLen == 0 && s.cert.MaxPathLenZero {
		return "", failure.New(failure.Invalid, "secondary datacenters require intermediate certificates, but the root "+
			"certificate does not allow them (pathlen:0); set a RootCert without this constraint")
	}
	end, err := s.clampedNotAfter(now, ttl)
	if err != nil {
		return "", err
	}
	template, err := newCATemplate("sec", trustDomain, key, serial)
	if err != nil {
		return "", err
	}
	template.Subject.OrganizationalUnit = []string{datacenter}
	template.NotBefore, template.NotAfter = now.Add(-min(maxBackdate, end.Sub(now)/10)), end
	der, err := x509.CreateCertificate(rand.Reader, template, s.cert, key, s.key)
	if err != nil {
		return "", fmt.Errorf("sign the intermediate certificate for %s: %w", datacenter, err)
	}
	return ca.EncodeCertificate(der), nil
}
