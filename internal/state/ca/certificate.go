package ca

import (
	"bytes"
	"crypto/sha1" // the hash identifies a root and proves nothing
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// DecodeCertificate returns the DER bytes of the certificate in a PEM text, which must contain only
// this certificate. It does not parse them.
func DecodeCertificate(text string) ([]byte, error) {
	block, rest := pem.Decode([]byte(text))
	switch {
	case block == nil:
		return nil, failure.New(failure.Invalid, "no PEM block found")
	case block.Type != "CERTIFICATE":
		return nil, failure.Newf(failure.Invalid, "PEM block type is %.60q, expected CERTIFICATE", block.Type)
	case len(bytes.TrimSpace(rest)) > 0:
		return nil, failure.New(failure.Invalid, "unexpected data after the certificate")
	}
	return block.Bytes, nil
}

// EncodeCertificate returns a certificate as PEM.
func EncodeCertificate(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// Fingerprint returns a root's ID: the SHA-1 of its certificate.
func Fingerprint(der []byte) string {
	sum := sha1.Sum(der)
	return KeyID(sum[:])
}

// KeyID returns b in lower-case hexadecimal, separated by colons.
func KeyID(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	return strings.ReplaceAll(strings.TrimSpace(fmt.Sprintf("% x", b)), " ", ":")
}

// certificate is the structure of an X.509 certificate down to its extensions.
//
// The state machine needs one field of it and does not use crypto/x509, which imports the network and rejects more
// certificates with each version of Go: two servers of one cluster could then apply the same entry differently.
//
// Source: RFC 5280, section 4.1.
type certificate struct {
	Content struct {
		Version            int `asn1:"optional,explicit,default:0,tag:0"`
		Serial             asn1.RawValue
		SignatureAlgorithm asn1.RawValue
		Issuer             asn1.RawValue
		Validity           asn1.RawValue
		Subject            asn1.RawValue
		PublicKey          asn1.RawValue
		IssuerUniqueID     asn1.BitString `asn1:"optional,tag:1"`
		SubjectUniqueID    asn1.BitString `asn1:"optional,tag:2"`
		Extensions         []extension    `asn1:"omitempty,optional,explicit,tag:3"`
	}
	SignatureAlgorithm asn1.RawValue
	Signature          asn1.BitString
}

type extension struct {
	ID       asn1.ObjectIdentifier
	Critical bool `asn1:"optional"`
	Value    []byte
}

// authorityKeyIdentifier is the extension that names the key a certificate was signed
// with. Source: RFC 5280, section 4.2.1.1.
var authorityKeyIdentifier = asn1.ObjectIdentifier{2, 5, 29, 35}

// issuerKeyID returns the ID of the key that signed a PEM certificate, formatted by KeyID; "" if the certificate does
// not name it.
func issuerKeyID(certPEM string) (string, error) {
	der, err := DecodeCertificate(certPEM)
	if err != nil {
		return "", err
	}
	var c certificate
	if _, err := asn1.Unmarshal(der, &c); err != nil {
		return "", failure.Newf(failure.Invalid, "read the certificate: %w", err)
	}
	for _, e := range c.Content.Extensions {
		if !e.ID.Equal(authorityKeyIdentifier) {
			continue
		}
		var aki struct {
			KeyID []byte `asn1:"optional,tag:0"`
		}
		if _, err := asn1.Unmarshal(e.Value, &aki); err != nil {
			return "", failure.Newf(failure.Invalid, "read the certificate's authority key identifier: %w", err)
		}
		return KeyID(aki.KeyID), nil
	}
	return "", nil
}
