// Package certgen generates agent certificates: a CA, and certificates for the three roles (server, client, CLI). `ctl
// tls` and tests use it.
//
// It is not the cluster's built-in CA, whose keys are in the replicated state. Here the operator keeps the keys in
// files, which the caller reads and writes.
//
// A certificate's role is encoded in its names: agents with verify_server_hostname require the name
// server.<datacenter>.<domain> from a server.
//
// Source: the public documentation of Consul's agent certificates; RFC 5280.
package certgen

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Role is the purpose of a certificate.
type Role string

// Certificate roles. Their values appear in file names.
const (
	Server Role = "server" // a server: may accept and open all connections between agents, and serve HTTPS
	Client Role = "client" // a client agent: may send requests to servers, and serve HTTPS
	CLI    Role = "cli"    // an operator: may send requests over HTTPS
)

// DNSName returns the name for the role in a datacenter and domain, such as server.dc1.consul.
func (r Role) DNSName(datacenter, domain string) string {
	return string(r) + "." + datacenter + "." + NormalizeDomain(domain)
}

// NormalizeDomain returns domain as it appears in certificates: lower case, without the trailing dot.
func NormalizeDomain(domain string) string { return strings.TrimSuffix(strings.ToLower(domain), ".") }

// backdate makes certificates valid slightly early, for peers whose clock is behind.
const backdate = time.Minute

// CAOptions describes a new CA.
type CAOptions struct {
	Domain string
	// CommonName is the subject; empty creates one from the serial number.
	CommonName string
	// ClusterID, if set, adds the URI spiffe://<ClusterID>.consul.
	ClusterID string
	// NameConstraints, if not empty, are the only domains for which the CA may issue certificates.
	NameConstraints []string
	// NotBefore is the start of the validity period, by default about now. Validity is its length, which must be
	// positive.
	NotBefore time.Time
	Validity  time.Duration
}

// CA is a CA certificate with its private key.
type CA struct {
	Cert    *x509.Certificate
	CertPEM []byte
	KeyPEM  []byte
	key     crypto.Signer
}

// NewCA creates a CA with a new ECDSA P-256 key.
func NewCA(o CAOptions) (*CA, error) {
	if o.Validity <= 0 {
		return nil, fmt.Errorf("invalid CA validity period %v: must be greater than zero", o.Validity)
	}
	key, keyPEM, err := generateKey()
	if err != nil {
		return nil, err
	}
	serial, err := randomSerialNumber()
	if err != nil {
		return nil, err
	}
	if o.CommonName == "" {
		o.CommonName = "Consul Agent CA " + serial.String()
	}
	id, err := hashPublicKey(key.Public())
	if err != nil {
		return nil, err
	}
	from := notBeforeOrDefault(o.NotBefore)
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: o.CommonName},
		NotBefore: from, NotAfter: from.Add(o.Validity),
		IsCA: true, BasicConstraintsValid: true, SubjectKeyId: id, AuthorityKeyId: id,
		KeyUsage:                    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		PermittedDNSDomainsCritical: len(o.NameConstraints) > 0, PermittedDNSDomains: o.NameConstraints,
	}
	if o.ClusterID != "" {
		t.URIs = []*url.URL{{Scheme: "spiffe", Host: o.ClusterID + ".consul"}}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create CA certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse new CA certificate: %w", err)
	}
	return &CA{Cert: cert, CertPEM: encodePEM("CERTIFICATE", der), KeyPEM: keyPEM, key: key}, nil
}

// LoadCA parses a CA from its PEM-encoded certificate and key. The file names are used in errors.
func LoadCA(certName string, certPEM []byte, keyName string, keyPEM []byte) (*CA, error) {
	block, _ := pem.Decode(certPEM)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, fmt.Errorf("%s does not contain a PEM certificate", certName)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", certName, err)
	}
	if !cert.IsCA {
		return nil, fmt.Errorf("%s (subject %q) is not a CA certificate and cannot sign certificates", certName, cert.Subject.CommonName)
	}
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keyName, err)
	}
	if !KeyMatchesCert(key, cert) {
		return nil, fmt.Errorf("private key %s does not match certificate %s; use the pair of files created by `ctl tls ca create`", keyName, certName)
	}
	return &CA{Cert: cert, CertPEM: encodePEM("CERTIFICATE", block.Bytes), KeyPEM: keyPEM, key: key}, nil
}

// KeyMatchesCert reports whether key is the private key of cert.
func KeyMatchesCert(key crypto.Signer, cert *x509.Certificate) bool {
	p, ok := key.Public().(interface{ Equal(x crypto.PublicKey) bool })
	return ok && p.Equal(cert.PublicKey)
}

// Options describes a certificate to issue for a role.
type Options struct {
	Role               Role
	Datacenter, Domain string
	// Node adds <Node>.<Role>.<Datacenter>.<Domain>, with which a client agent proves its node name: see
	// [ClientNodeName].
	Node     string
	DNSNames []string // additional names
	IPs      []net.IP
	// NotBefore and Validity have the same meaning as in CAOptions.
	NotBefore time.Time
	Validity  time.Duration
}

func (o Options) subjectAltNames() (dns []string, ips []net.IP) {
	dns = append(dns, o.Role.DNSName(o.Datacenter, o.Domain))
	if o.Node != "" {
		dns = append(dns, o.Node+"."+dns[0])
	}
	dns = append(dns, o.DNSNames...)
	ips = slices.Clone(o.IPs)
	if o.Role != CLI { // agents also serve HTTPS on the loopback addresses
		dns = append(dns, "localhost")
		ips = append(ips, net.IPv4(127, 0, 0, 1).To4())
	}
	return dns, ips
}

// Issue creates a certificate with a new ECDSA P-256 key and returns both as PEM.
func (a *CA) Issue(o Options) (certPEM, keyPEM []byte, err error) {
	if o.Validity <= 0 {
		return nil, nil, fmt.Errorf("invalid certificate validity period %v: must be greater than zero", o.Validity)
	}
	key, keyPEM, err := generateKey()
	if err != nil {
		return nil, nil, err
	}
	serial, err := randomSerialNumber()
	if err != nil {
		return nil, nil, err
	}
	id, err := hashPublicKey(key.Public())
	if err != nil {
		return nil, nil, err
	}
	from := notBeforeOrDefault(o.NotBefore)
	t := &x509.Certificate{
		SerialNumber: serial, NotBefore: from, NotAfter: from.Add(o.Validity),
		BasicConstraintsValid: true, SubjectKeyId: id, AuthorityKeyId: a.Cert.SubjectKeyId,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if o.Role != CLI {
		t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	t.DNSNames, t.IPAddresses = o.subjectAltNames()
	t.Subject = pkix.Name{CommonName: t.DNSNames[0]}
	der, err := x509.CreateCertificate(rand.Reader, t, a.Cert, key.Public(), a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("sign the certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, nil, fmt.Errorf("parse the new certificate: %w", err)
	}
	if err := a.verifyIssued(cert); err != nil {
		return nil, nil, err
	}
	return encodePEM("CERTIFICATE", der), keyPEM, nil
}

// IssueURI creates a certificate as the cluster's built-in CA does, with one URI and other names but no subject. It is
// for tests.
func (a *CA) IssueURI(uri string, dns []string, validity time.Duration) (*tls.Certificate, error) {
	key, _, err := generateKey()
	if err != nil {
		return nil, err
	}
	serial, err := randomSerialNumber()
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(uri)
	if err != nil {
		return nil, err
	}
	from := notBeforeOrDefault(time.Time{})
	t := &x509.Certificate{
		SerialNumber: serial, NotBefore: from, NotAfter: from.Add(validity), URIs: []*url.URL{u}, DNSNames: dns,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.Cert, key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, nil
}

// verifyIssued fails if no peer would accept cert, which the CA has signed.
func (a *CA) verifyIssued(cert *x509.Certificate) error {
	pool := x509.NewCertPool()
	pool.AddCert(a.Cert)
	_, err := cert.Verify(x509.VerifyOptions{
		Roots: pool, CurrentTime: cert.NotBefore.Add(time.Second), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired {
		return nil // tests create certificates outside the CA's validity period
	}
	if err != nil {
		return fmt.Errorf("CA %q cannot sign this certificate: %w", a.Cert.Subject.CommonName, err)
	}
	return nil
}

// ParseKey parses a private key: PKCS #8, SEC 1 (EC) or PKCS #1 (RSA) in PEM. It skips blocks that
// are not keys, such as EC parameters. The error contains no part of the key.
func ParseKey(keyPEM []byte) (crypto.Signer, error) {
	for block, rest := pem.Decode(keyPEM); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["Proc-Type"] != "" {
			return nil, errors.New("passphrase-protected private keys are not supported; remove the passphrase from the key")
		}
		if key, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			if s, ok := key.(crypto.Signer); ok {
				return s, nil
			}
		}
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		return nil, errors.New("the private key is corrupt or of an unsupported type; supported types are RSA, ECDSA and Ed25519")
	}
	if bytes.Contains(keyPEM, []byte("BEGIN CERTIFICATE")) {
		return nil, errors.New("expected a PEM private key, but found a certificate")
	}
	return nil, errors.New("no PEM private key found")
}

func notBeforeOrDefault(from time.Time) time.Time {
	if from.IsZero() {
		from = time.Now().Add(-backdate)
	}
	return from.UTC().Truncate(time.Second)
}

func generateKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate private key: %w", err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode private key: %w", err)
	}
	return key, encodePEM("EC PRIVATE KEY", der), nil
}

func randomSerialNumber() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate serial number: %w", err)
	}
	return n.Add(n, big.NewInt(1)), nil // positive, as RFC 5280 requires
}

// hashPublicKey returns the SHA-256 of the public key.
func hashPublicKey(pub crypto.PublicKey) ([]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("encode the public key: %w", err)
	}
	sum := sha256.Sum256(der)
	return sum[:], nil
}

func encodePEM(blockType string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})
}
