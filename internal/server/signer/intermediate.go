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

// maxBackdate is subtracted from the start of an intermediate's validity, but at most a tenth of the
// validity. It is long, because servers whose clock is behind that of the primary datacenter would
// otherwise refuse all certificates of their own.
const maxBackdate = 24 * time.Hour

// NewIntermediateRequest creates a request for the intermediate certificate of a secondary datacenter,
// in PEM format, signed by key.
func NewIntermediateRequest(trustDomain string, key crypto.Signer) (string, error) {
	return NewRequest(Request{Identity: spiffe.ID{Kind: spiffe.TrustDomain, TrustDomain: trustDomain}}, key)
}

// ParseIntermediateRequest parses a request for an intermediate certificate and returns its public key.
// The request must be signed by its own key, whose type and size must be allowed by ParseRequest; all
// its other content is ignored. It fails as BadRequest with the reason.
func ParseIntermediateRequest(text []byte) (crypto.PublicKey, error) {
	csr, err := parseCSR(text)
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: %w", err)
	}
	return csr.PublicKey, nil
}

// parseCSR parses a signing request in PEM format, and checks its key and its signature.
func parseCSR(text []byte) (*x509.CertificateRequest, error) {
	if len(text) > maxRequestBytes {
		return nil, refused("it has %d bytes, the limit is %d", len(text), maxRequestBytes)
	}
	block, rest := pem.Decode(text)
	switch {
	case block == nil:
		return nil, refused("it is not in PEM format")
	case block.Type != "CERTIFICATE REQUEST":
		return nil, refused("it is a PEM block of type %.60q, not CERTIFICATE REQUEST", block.Type)
	case len(bytes.TrimSpace(rest)) > 0:
		return nil, refused("there is additional data after it")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, refused("it cannot be parsed: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, refused("it is not signed by its own key: %w", err)
	}
	return csr, checkPublicKey(csr.PublicKey)
}

// Intermediate signs the intermediate certificate of a datacenter, with which it signs its leaves. The
// result, in PEM format, is valid for ttl, but not longer than the root. The length of the path is not
// limited: if the datacenter becomes the primary one, the intermediate signs its root. It fails as
// Unavailable if the root has expired, and as Invalid if it does not allow intermediates.
func (s *Signer) Intermediate(key crypto.PublicKey, datacenter, trustDomain string, serial uint64, now time.Time, ttl time.Duration) (string, error) {
	if s.cert.MaxPathLen == 0 && s.cert.MaxPathLenZero {
		return "", failure.New(failure.Invalid, "the root certificate does not allow intermediate certificates (pathlen:0), which other datacenters need: set a RootCert without this limit")
	}
	end, err := s.end(now, ttl)
	if err != nil {
		return "", err
	}
	template, err := authority("sec", trustDomain, key, serial)
	if err != nil {
		return "", err
	}
	template.Subject.OrganizationalUnit = []string{datacenter}
	template.NotBefore, template.NotAfter = now.Add(-min(maxBackdate, end.Sub(now)/10)), end
	der, err := x509.CreateCertificate(rand.Reader, template, s.cert, key, s.key)
	if err != nil {
		return "", fmt.Errorf("sign the intermediate certificate of %s: %w", datacenter, err)
	}
	return ca.EncodeCertificate(der), nil
}
