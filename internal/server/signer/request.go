package signer

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"net"

	tlsissue "github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Request is a validated CSR. It contains everything that is copied from the client's request to the certificate.
type Request struct {
	Identity spiffe.ID
	Key      crypto.PublicKey
	// DNSNames and Addresses are additional names of an agent; always empty for a service.
	DNSNames  []string
	Addresses []net.IP
	// Node is the node name of an agent, and becomes the common name of the subject. It never comes from the CSR:
	// the caller sets it after it has authorized the request for that node.
	Node string
}

// Limits on a request.
const (
	maxRequestBytes = 16 << 10
	maxAgentNames   = 64
)

var (
	oidSubjectAltName   = asn1.ObjectIdentifier{2, 5, 29, 17}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
)

// Tags of the names in the SAN extension. Source: RFC 5280, section 4.2.1.6.
const (
	tagDNS = 2
	tagURI = 6
	tagIP  = 7
)

// ParseRequest parses a CSR in PEM format and validates its content. It must be signed by its own key, which must be EC
// (P-256, P-384, P-521) or RSA (2048 to 4096 bits), and its SANs must contain exactly one URI, the identity of a
// service or an agent. A service may have no other name. An agent may have host names and addresses, but no wildcard
// and no name that identifies a server. Requests for a CA certificate (CA:TRUE) are rejected. The subject and all other
// fields are ignored. It fails with BadRequest and the reason.
func ParseRequest(text []byte) (*Request, error) {
	r, err := parseRequest(text)
	if err != nil {
		return nil, failure.Newf(failure.BadRequest, "certificate signing request: %w", err)
	}
	return r, nil
}

func badRequestf(format string, args ...any) error {
	return failure.Newf(failure.BadRequest, format, args...)
}

func parseRequest(text []byte) (*Request, error) {
	csr, err := parseAndVerifyCSR(text)
	if err != nil {
		return nil, err
	}
	r := &Request{Key: csr.PublicKey}
	return r, r.parseSANs(csr)
}

func checkKeyTypeAndSize(key crypto.PublicKey) error {
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		switch k.Curve {
		case elliptic.P256(), elliptic.P384(), elliptic.P521():
			return nil
		}
		return badRequestf("unsupported curve %s; use P-256, P-384 or P-521", k.Curve.Params().Name)
	case *rsa.PublicKey:
		if n := k.N.BitLen(); n < 2048 || n > 4096 {
			return badRequestf("unsupported RSA key size of %d bits; use 2048 to 4096 bits", n)
		}
		return nil
	}
	return badRequestf("key type must be EC or RSA")
}

// parseSANs sets the identity and the other names from the extensions. The library's lists omit
// unknown kinds of names and, if an extension occurs twice, all but the last one; therefore the
// extension is parsed here.
func (r *Request) parseSANs(csr *x509.CertificateRequest) error {
	var names []byte
	for _, e := range csr.Extensions {
		switch {
		case e.Id.Equal(oidBasicConstraints):
			if err := checkNotCA(e.Value); err != nil {
				return err
			}
		case e.Id.Equal(oidSubjectAltName) && names != nil:
			return badRequestf("duplicate subject alternative name extension")
		case e.Id.Equal(oidSubjectAltName):
			names = e.Value
		}
	}
	var uris []string
	err := forEachSAN(names, func(tag int, value []byte) error {
		switch tag {
		case tagURI:
			uris = append(uris, string(value))
		case tagDNS:
			r.DNSNames = append(r.DNSNames, string(value))
		case tagIP:
			if len(value) != net.IPv4len && len(value) != net.IPv6len {
				return badRequestf("IP SAN has an invalid length of %d bytes", len(value))
			}
			r.Addresses = append(r.Addresses, bytes.Clone(value))
		default:
			return badRequestf("unsupported SAN type %d", tag)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(uris) != 1 {
		return badRequestf("found %d URI SANs, expected exactly one with the identity", len(uris))
	}
	if r.Identity, err = spiffe.Parse(uris[0]); err != nil {
		return err
	}
	return r.checkSANs()
}

func forEachSAN(list []byte, yield func(tag int, value []byte) error) error {
	if list == nil {
		return nil
	}
	var seq asn1.RawValue
	rest, err := asn1.Unmarshal(list, &seq)
	if err != nil || len(rest) > 0 || !seq.IsCompound || seq.Tag != asn1.TagSequence || seq.Class != asn1.ClassUniversal {
		return badRequestf("cannot parse the subject alternative names")
	}
	for rest := seq.Bytes; len(rest) > 0; {
		var name asn1.RawValue
		if rest, err = asn1.Unmarshal(rest, &name); err != nil || name.Class != asn1.ClassContextSpecific {
			return badRequestf("cannot parse the subject alternative names")
		}
		if err := yield(name.Tag, name.Bytes); err != nil {
			return err
		}
	}
	return nil
}

func checkNotCA(basicConstraints []byte) error {
	var c struct {
		IsCA       bool `asn1:"optional"`
		MaxPathLen int  `asn1:"optional,default:-1"`
	}
	rest, err := asn1.Unmarshal(basicConstraints, &c)
	if err != nil || len(rest) > 0 {
		return badRequestf("cannot parse the basic constraints")
	}
	if c.IsCA {
		return badRequestf("requests for CA certificates (CA:TRUE) are not allowed")
	}
	return nil
}

// checkSANs rejects names that are not allowed for the kind of identity.
func (r *Request) checkSANs() error {
	switch r.Identity.Kind {
	case spiffe.Service:
		if n := len(r.DNSNames) + len(r.Addresses); n > 0 {
			return badRequestf("found %d DNS or IP SANs, but a service certificate can contain only its identity", n)
		}
		return nil
	case spiffe.Agent:
	default:
		return badRequestf("identity %q is not a service or an agent", r.Identity)
	}
	if n := len(r.DNSNames) + len(r.Addresses); n > maxAgentNames {
		return badRequestf("too many DNS and IP SANs (%d, limit %d)", n, maxAgentNames)
	}
	for _, name := range r.DNSNames {
		if err := tlsissue.ValidateClientHostname(name); err != nil {
			return badRequestf("invalid DNS SAN: %w", err)
		}
	}
	return nil
}
