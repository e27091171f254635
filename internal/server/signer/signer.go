// Package signer creates keys and certificates for package ca: roots, cross-signed certificates that one root signs for
// the next, and leaves.
//
// It has no state and no clock: the caller passes the time and the serial number. It does not validate its input:
// requests have been checked by ParseRequest, and settings by ca.Settings.Check. The profiles:
//
//	root          self-signed, CA:TRUE, URI spiffe://<trust domain>, key usage
//	              digital signature, certificate and CRL signing
//	cross         the same subject, key and URI, signed by the previous root
//	intermediate  like a root, but signed by the primary datacenter's root; it
//	              signs the leaves of a secondary datacenter
//	leaf          empty subject, the identity as a critical URI SAN, CA:FALSE, key usage
//	              digital signature, key and data encipherment, key agreement, for
//	              TLS clients and servers; an agent's also has host names and addresses
//
// Source: the public documentation of Consul's CA, RFC 5280 and the SPIFFE X.509-SVID standard.
package signer

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// backdate is subtracted from a certificate's NotBefore, for hosts whose clock is slightly behind.
const backdate = time.Minute

// NewKey creates a private key of the given type and size, and returns it with its PEM form.
func NewKey(keyType string, bits int) (crypto.Signer, string, error) {
	if keyType == ca.KeyRSA {
		key, err := rsa.GenerateKey(rand.Reader, bits)
		if err != nil {
			return nil, "", fmt.Errorf("create an RSA key: %w", err)
		}
		return key, encodePEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)), nil
	}
	curve := map[int]elliptic.Curve{224: elliptic.P224(), 256: elliptic.P256(), 384: elliptic.P384(), 521: elliptic.P521()}[bits]
	if keyType != ca.KeyEC || curve == nil {
		return nil, "", failure.Newf(failure.Invalid, "key type %q does not support %d bits", keyType, bits)
	}
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		return nil, "", fmt.Errorf("create an EC key: %w", err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, "", fmt.Errorf("encode an EC key: %w", err)
	}
	return key, encodePEM("EC PRIVATE KEY", der), nil
}

func encodePEM(blockType string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}))
}

// ParseKey parses a private key in PEM format: PKCS #8, or the older formats of EC and RSA keys. It
// fails as Invalid, and the error never contains a part of the key.
func ParseKey(text string) (crypto.Signer, error) {
	block, _ := pem.Decode([]byte(text))
	for rest := []byte(text); block != nil && block.Type == "EC PARAMETERS"; {
		_, rest = pem.Decode(rest)
		block, _ = pem.Decode(rest)
	}
	if block == nil {
		return nil, failure.New(failure.Invalid, "the private key is not in PEM format")
	}
	var key any
	var err error
	switch block.Type {
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(block.Bytes)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	default:
		return nil, failure.Newf(failure.Invalid, "the private key has the unsupported PEM block type %.60q; use an "+
			"unencrypted EC, RSA or PKCS #8 key", block.Type)
	}
	if err != nil {
		return nil, failure.New(failure.Invalid, "cannot parse the private key")
	}
	switch k := key.(type) {
	case *ecdsa.PrivateKey:
		return k, nil
	case *rsa.PrivateKey:
		return k, nil
	}
	return nil, failure.New(failure.Invalid, "the private key must be an EC or RSA key")
}

// ParseCertificate parses one PEM certificate without trailing data. It fails with Invalid.
func ParseCertificate(text string) (*x509.Certificate, error) {
	der, err := ca.DecodeCertificate(text)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, failure.Wrap(failure.Invalid, err)
	}
	return cert, nil
}

func keyTypeAndBits(key crypto.PublicKey) (keyType string, bits int) {
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		return ca.KeyEC, k.Curve.Params().BitSize
	case *rsa.PublicKey:
		return ca.KeyRSA, k.N.BitLen()
	}
	return "", 0
}

// subjectKeyID returns the identifier of a public key.
func subjectKeyID(key crypto.PublicKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a public key: %w", err)
	}
	sum := sha256.Sum256(der)
	return sum[:], nil
}

// caKeyUsage is the key usage of a root.
const caKeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign | x509.KeyUsageCRLSign

// rootName is the common name of every root.
const rootName = "Consul CA Primary Cert"

// NewRoot creates a self-signed root of the cluster that is valid for ttl.
func NewRoot(clusterID string, key crypto.Signer, serial uint64, now time.Time, ttl time.Duration) (*ca.Root, error) {
	template, err := newCATemplate("pri", spiffe.TrustDomainFor(clusterID), key.Public(), serial)
	if err != nil {
		return nil, err
	}
	template.NotBefore, template.NotAfter = now.Add(-backdate), now.Add(ttl)
	template.AuthorityKeyId = template.SubjectKeyId
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the root certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse the new root: %w", err)
	}
	return rootFromCertificate(cert), nil
}

// newCATemplate returns a CA certificate template without a validity period. namePrefix starts its common name.
func newCATemplate(namePrefix, trustDomain string, key crypto.PublicKey, serial uint64) (*x509.Certificate, error) {
	id, err := subjectKeyID(key)
	if err != nil {
		return nil, err
	}
	var random [4]byte
	_, _ = rand.Read(random[:]) // never fails, since Go 1.24
	short := strings.ReplaceAll(strings.TrimSuffix(trustDomain, ".consul"), "-", "")
	return &x509.Certificate{
		SerialNumber:          new(big.Int).SetUint64(serial),
		Subject:               pkix.Name{CommonName: fmt.Sprintf("%s-%x.consul.ca.%.8s.consul", namePrefix, random, short)},
		URIs:                  []*url.URL{spiffe.ID{Kind: spiffe.TrustDomain, TrustDomain: trustDomain}.URI()},
		BasicConstraintsValid: true,
		IsCA:                  true,
		KeyUsage:              caKeyUsage,
		SubjectKeyId:          id,
	}, nil
}

// rootFromCertificate returns the row for a root certificate.
func rootFromCertificate(cert *x509.Certificate) *ca.Root {
	keyType, bits := keyTypeAndBits(cert.PublicKey)
	return &ca.Root{
		ID: ca.Fingerprint(cert.Raw), Name: rootName, Serial: cert.SerialNumber.Uint64(), SigningKeyID: ca.KeyID(cert.SubjectKeyId),
		NotBefore: cert.NotBefore.Unix(), NotAfter: cert.NotAfter.Unix(), Cert: ca.EncodeCertificate(cert.Raw),
		KeyType: keyType, KeyBits: bits,
	}
}

// ImportRoot validates an operator-supplied root, certificate and key as PEM, and returns its row. The rules are those
// of ParseRoot; it must also match the key, and be valid now. It fails with Invalid.
func ImportRoot(certText, keyText, domain string, now time.Time) (*ca.Root, error) {
	cert, err := ParseCertificate(certText)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "RootCert: %w", err)
	}
	if _, err := ParseKey(keyText); err != nil {
		return nil, failure.Newf(failure.Invalid, "PrivateKey: %w", err)
	}
	if !IsKeyOf(keyText, certText) {
		err = failure.New(failure.Invalid, "certificate does not match PrivateKey")
	} else if err = validateRootCert(cert, domain); err == nil {
		err = CheckValidity(cert, now)
	}
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "RootCert: %w", err)
	}
	return rootFromCertificate(cert), nil
}

// IsKeyOf reports whether keyText is the private key of the certificate. Both are in PEM format; the result is false if
// either is malformed.
func IsKeyOf(keyText, certText string) bool {
	key, keyErr := ParseKey(keyText)
	cert, certErr := ParseCertificate(certText)
	if keyErr != nil || certErr != nil {
		return false
	}
	public, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(key.Public())
}

// ParseRoot validates a root from another datacenter in the trust domain, and returns its row. It must be a CA that is
// allowed to sign certificates, and contain no trust domain other than domain. Its validity period is not checked. It
// fails with Invalid.
func ParseRoot(certText, domain string) (*ca.Root, error) {
	cert, err := ParseCertificate(certText)
	if err != nil {
		return nil, err
	}
	if err := validateRootCert(cert, domain); err != nil {
		return nil, err
	}
	return rootFromCertificate(cert), nil
}

// CheckValidity fails with Invalid if the certificate is not yet valid or has expired.
func CheckValidity(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.Before(cert.NotBefore):
		return failure.Newf(failure.Invalid, "certificate is not valid before %s", cert.NotBefore.UTC().Format(time.RFC3339))
	case now.After(cert.NotAfter):
		return failure.Newf(failure.Invalid, "certificate expired at %s", cert.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

func validateRootCert(cert *x509.Certificate, trustDomain string) error {
	keyType, _ := keyTypeAndBits(cert.PublicKey)
	certDomain, err := TrustDomainOf(cert)
	switch {
	case keyType == "":
		return failure.New(failure.Invalid, "key type must be EC or RSA")
	case !cert.BasicConstraintsValid || !cert.IsCA:
		return failure.New(failure.Invalid, "not a CA certificate (CA:TRUE is missing)")
	case cert.KeyUsage&x509.KeyUsageCertSign == 0:
		return failure.New(failure.Invalid, "key usage does not allow signing certificates")
	case cert.CheckSignatureFrom(cert) != nil:
		return failure.New(failure.Invalid, "not a self-signed root certificate")
	case len(cert.SubjectKeyId) == 0:
		return failure.New(failure.Invalid, "missing subject key identifier")
	case err != nil:
		return err
	case trustDomain != "" && certDomain != "" && certDomain != trustDomain:
		return failure.Newf(failure.Invalid, "trust domain %q does not match this cluster's trust domain %q", certDomain, trustDomain)
	}
	return nil
}

// TrustDomainOf returns the trust domain in a root certificate, or "" if there is none.
func TrustDomainOf(cert *x509.Certificate) (string, error) {
	if len(cert.URIs) == 0 {
		return "", nil
	}
	id, err := spiffe.Parse(cert.URIs[0].String())
	if err != nil || len(cert.URIs) > 1 || id.Kind != spiffe.TrustDomain {
		return "", failure.New(failure.Invalid, "certificate must have exactly one URI SAN that identifies a trust domain")
	}
	return id.TrustDomain, nil
}

// Signer signs certificates with a root or, in a secondary datacenter, with an intermediate. It may be
// used concurrently.
type Signer struct {
	Root *ca.Root
	cert *x509.Certificate
	key  crypto.Signer
}

// NewSigner returns a Signer for root and the private key that belongs to root.SigningKeyID.
func NewSigner(root *ca.Root, key string) (*Signer, error) {
	cert, err := ParseCertificate(cmp.Or(root.Signing, root.Cert))
	if err != nil {
		return nil, fmt.Errorf("root %s: %w", root.ID, err)
	}
	k, err := ParseKey(key)
	if err != nil {
		return nil, fmt.Errorf("root %s: %w", root.ID, err)
	}
	return &Signer{Root: root, cert: cert, key: k}, nil
}

// NotAfter returns the expiration time of the signing certificate.
func (s *Signer) NotAfter() time.Time { return s.cert.NotAfter }

// CrossSign cross-signs another root, so that clients that trust only this root can verify the other's leaves. The
// result, in PEM format, is valid while both roots are.
func (s *Signer) CrossSign(other *ca.Root, serial uint64, now time.Time) (string, error) {
	cert, err := ParseCertificate(other.Cert)
	if err != nil {
		return "", fmt.Errorf("root %s: %w", other.ID, err)
	}
	end := cert.NotAfter
	if s.cert.NotAfter.Before(end) {
		end = s.cert.NotAfter
	}
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetUint64(serial), Subject: cert.Subject, RawSubject: cert.RawSubject, URIs: cert.URIs,
		BasicConstraintsValid: true, IsCA: true, KeyUsage: caKeyUsage,
		NotBefore: now.Add(-backdate), NotAfter: end, SubjectKeyId: cert.SubjectKeyId,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, s.cert, cert.PublicKey, s.key)
	if err != nil {
		return "", fmt.Errorf("sign root %[2]s with root %[1]s: %[3]w", s.Root.ID, other.ID, err)
	}
	return ca.EncodeCertificate(der), nil
}

// clampedNotAfter returns the expiration time of a certificate that is signed now: after ttl, but no later than the
// signing certificate's. It fails with Unavailable if the signing certificate has expired or is premature (see
// IsPremature): the holder would keep an unusable chain after the CA has replaced its certificate.
func (s *Signer) clampedNotAfter(now time.Time, ttl time.Duration) (time.Time, error) {
	end := now.Add(ttl)
	if IsPremature(s.cert.NotBefore, now) {
		return end, failure.Newf(failure.Unavailable, "the CA signing certificate is not valid before %s; check the servers for clock skew",
			s.cert.NotBefore.UTC().Format(time.RFC3339))
	}
	if s.cert.NotAfter.Before(end) {
		end = s.cert.NotAfter
	}
	if now.Before(end) {
		return end, nil
	}
	at := s.cert.NotAfter.UTC().Format(time.RFC3339)
	if s.Root.Signing != "" {
		return end, failure.Newf(failure.Unavailable, "the intermediate certificate expired at %s and will be renewed when "+
			"the primary datacenter is reachable", at)
	}
	return end, failure.Newf(failure.Unavailable, "the root certificate expired at %s; run `ctl connect ca rotate "+
		"-force-without-cross-signing` to replace it", at)
}

// Leaf is a signed leaf certificate.
type Leaf struct {
	// PEM is the certificate, followed by the root's chain.
	PEM string
	// Serial is the serial number, in hexadecimal with colons.
	Serial              string
	NotBefore, NotAfter time.Time
}

// SignLeaf signs a request. The certificate expires no later than the root. It fails as Unavailable if
// the root has expired.
func (s *Signer) SignLeaf(r *Request, serial uint64, now time.Time, ttl time.Duration) (*Leaf, error) {
	id, err := subjectKeyID(r.Key)
	if err != nil {
		return nil, err
	}
	end, err := s.clampedNotAfter(now, ttl)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          new(big.Int).SetUint64(serial),
		Subject:               pkix.Name{CommonName: r.Node},
		URIs:                  []*url.URL{r.Identity.URI()},
		DNSNames:              r.DNSNames,
		IPAddresses:           r.Addresses,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment | x509.KeyUsageDataEncipherment | x509.KeyUsageKeyAgreement,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		NotBefore:             now.Add(-backdate),
		NotAfter:              end,
		SubjectKeyId:          id,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, s.cert, r.Key, s.key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %s: %w", r.Identity, err)
	}
	text := ca.EncodeCertificate(der) + strings.Join(s.Root.Chain(), "")
	return &Leaf{
		PEM: text, Serial: ca.KeyID(template.SerialNumber.Bytes()),
		NotBefore: template.NotBefore.UTC().Truncate(time.Second), NotAfter: template.NotAfter.UTC().Truncate(time.Second),
	}, nil
}

// NewRequest creates a certificate signing request, in PEM format, with the content of r, signed by
// key.
func NewRequest(r Request, key crypto.Signer) (string, error) {
	template := &x509.CertificateRequest{URIs: []*url.URL{r.Identity.URI()}, DNSNames: r.DNSNames, IPAddresses: r.Addresses}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		return "", fmt.Errorf("create a certificate signing request for %s: %w", r.Identity, err)
	}
	return encodePEM("CERTIFICATE REQUEST", der), nil
}

// PrematureCheckInterval is the interval at which holders of a leaf call IsPremature.
const PrematureCheckInterval = 5 * time.Minute

// IsPremature reports whether a certificate that is valid from notBefore must be replaced because it was signed while a
// clock ran ahead. One that becomes valid within an hour is kept: if the signer's clock is still ahead, its successors
// would never become valid.
func IsPremature(notBefore, now time.Time) bool { return notBefore.Sub(now) > time.Hour }
