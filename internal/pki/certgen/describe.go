package certgen

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"time"
)

// Description is a human-readable summary of a certificate.
type Description struct {
	Subject     string
	Issuer      string
	Serial      string // lower-case hex, bytes separated by colons, as in openssl
	Fingerprint string // SHA-256, in the same form
	DNSNames    []string
	IPAddresses []string
	URIs        []string
	NotBefore   time.Time
	NotAfter    time.Time
	Key         string // such as "ECDSA P-256"
	Signature   string // such as "ECDSA-SHA256"
	CA          bool
	// Usages are "server" and "client": the allowed roles in a TLS handshake.
	Usages []string
	// Roles describes what the certificate allows in a cluster, one sentence each.
	Roles []string
}

// Describe returns the description of a certificate.
func Describe(c *x509.Certificate) Description {
	sum := sha256.Sum256(c.Raw)
	d := Description{
		Subject: c.Subject.String(), Issuer: c.Issuer.String(), Serial: formatColonHex(c.SerialNumber.Bytes()), Fingerprint: formatColonHex(sum[:]),
		DNSNames: append([]string{}, c.DNSNames...), IPAddresses: []string{}, URIs: []string{},
		NotBefore: c.NotBefore.UTC(), NotAfter: c.NotAfter.UTC(), Key: describePublicKey(c), Signature: c.SignatureAlgorithm.String(),
		CA: c.IsCA, Usages: []string{}, Roles: []string{},
	}
	for _, ip := range c.IPAddresses {
		d.IPAddresses = append(d.IPAddresses, ip.String())
	}
	for _, u := range c.URIs {
		d.URIs = append(d.URIs, u.String())
	}
	if !c.IsCA {
		for _, u := range []struct {
			usage x509.ExtKeyUsage
			name  string
		}{{x509.ExtKeyUsageServerAuth, "server"}, {x509.ExtKeyUsageClientAuth, "client"}} {
			if allowsExtKeyUsage(c, u.usage) {
				d.Usages = append(d.Usages, u.name)
			}
		}
	}
	d.Roles = describeRoles(c)
	return d
}

// allowsExtKeyUsage reports whether a certificate allows a usage. Without extended usages it allows all: RFC
// 5280, 4.2.1.12.
func allowsExtKeyUsage(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	if len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0 {
		return true
	}
	for _, u := range c.ExtKeyUsage {
		if u == usage || u == x509.ExtKeyUsageAny {
			return true
		}
	}
	return false
}

func describeRoles(c *x509.Certificate) []string {
	if c.IsCA {
		return []string{"CA: its private key can sign any certificate for this cluster"}
	}
	all := []string{}
	for _, u := range c.URIs {
		if u.Scheme == "spiffe" {
			all = append(all, describeSPIFFERole(u.Path))
		}
	}
	for _, name := range c.DNSNames {
		role, place, _ := strings.Cut(name, ".")
		dc, domain, ok := strings.Cut(place, ".")
		if !ok || domain == "" {
			continue
		}
		switch Role(role) {
		case Server:
			if allowsExtKeyUsage(c, x509.ExtKeyUsageServerAuth) && allowsExtKeyUsage(c, x509.ExtKeyUsageClientAuth) {
				all = append(all, fmt.Sprintf("server in datacenter %s: can participate in Raft and serve agent requests (domain %s)", dc, domain))
			} else {
				all = append(all, fmt.Sprintf("has a server name for datacenter %s, but lacks the serverAuth or clientAuth "+
					"key usage that servers require", dc))
			}
		case Client:
			all = append(all, fmt.Sprintf("client agent in datacenter %s: can send requests to servers, but cannot act as a server", dc))
			if node := ClientNodeName(c, dc, domain); node != "" {
				all = append(all, fmt.Sprintf("node %s: can receive remote operations for this node", node))
			}
		case CLI:
			all = append(all, fmt.Sprintf("CLI in datacenter %s: can send requests to agents over HTTPS", dc))
		}
	}
	if len(all) == 0 {
		all = append(all, "no agent role: only accepted where any certificate signed by the CA is trusted (verify_server_hostname disabled)")
	}
	return all
}

func describeSPIFFERole(path string) string {
	segments := strings.Split(strings.TrimPrefix(path, "/"), "/")
	switch {
	case len(segments) == 6 && segments[0] == "agent" && segments[1] == "client":
		return fmt.Sprintf("client agent %s in datacenter %s, issued by the cluster CA", segments[5], segments[3])
	case len(segments) == 4 && segments[0] == "agent" && segments[1] == "server":
		return fmt.Sprintf("server in datacenter %s, issued by the cluster CA", segments[3])
	case len(segments) == 6 && segments[0] == "ns" && segments[4] == "svc":
		return fmt.Sprintf("service %s in datacenter %s: can connect to services, but not to agents", segments[5], segments[3])
	}
	return "SPIFFE identity " + path + " (not an agent)"
}

func describePublicKey(c *x509.Certificate) string {
	switch k := c.PublicKey.(type) {
	case *ecdsa.PublicKey:
		return "ECDSA " + k.Curve.Params().Name
	case *rsa.PublicKey:
		return fmt.Sprintf("RSA %d", k.N.BitLen())
	case ed25519.PublicKey:
		return "Ed25519"
	}
	return c.PublicKeyAlgorithm.String()
}

func formatColonHex(b []byte) string {
	parts := make([]string, len(b))
	for i, x := range b {
		parts[i] = fmt.Sprintf("%02x", x)
	}
	return strings.Join(parts, ":")
}
