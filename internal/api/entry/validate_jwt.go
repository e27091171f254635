package entry

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
)

// defaultClockSkew is the default of JWTProvider.ClockSkewSeconds.
const defaultClockSkew = 30

func (e *JWTProvider) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if e.ClockSkewSeconds == 0 {
		e.ClockSkewSeconds = defaultClockSkew
	}
	if e.JSONWebKeySet == nil {
		return errors.New("JSONWebKeySet is required")
	}
	if err := e.JSONWebKeySet.validate(); err != nil {
		return err
	}
	var errs errorList
	for _, l := range e.Locations {
		errs.add(l.validate())
	}
	if len(errs) > 0 {
		return errs
	}
	if e.Forwarding != nil && e.Forwarding.HeaderName == "" {
		return errors.New("Header name required for forwarding config") //nolint:staticcheck // Consul's text
	}
	return nil
}

func (l *JWTLocation) validate() error {
	switch {
	case countTrue(l.Header != nil, l.QueryParam != nil, l.Cookie != nil) != 1:
		return errors.New("must set exactly one of: JWT location header, query param or cookie")
	case l.Header != nil && l.Header.Name == "":
		return errors.New("JWT location header name must be specified")
	case l.QueryParam != nil && l.QueryParam.Name == "":
		return errors.New("JWT location query param name must be specified")
	case l.Cookie != nil && l.Cookie.Name == "":
		return errors.New("JWT location cookie name must be specified")
	}
	return nil
}

func (s *JSONWebKeySet) validate() error {
	switch {
	case (s.Local == nil) == (s.Remote == nil):
		return errors.New("must specify exactly one of Local or Remote JSON Web key set")
	case s.Remote != nil:
		return s.Remote.validate()
	case (s.Local.JWKS == "") == (s.Local.Filename == ""):
		return errors.New("must specify exactly one of String or filename for local keyset")
	default:
		if _, err := base64.StdEncoding.DecodeString(s.Local.JWKS); err != nil {
			return errors.New("JWKS must be valid base64 encoded string")
		}
		return nil
	}
}

func (r *RemoteJWKS) validate() error {
	if r.URI == "" {
		return errors.New("Remote JWKS URI is required") //nolint:staticcheck // Consul's text
	}
	if p := r.RetryPolicy; p != nil && p.RetryPolicyBackOff != nil {
		if b := p.RetryPolicyBackOff; b.MaxInterval != 0 && b.MaxInterval < b.BaseInterval {
			return errors.New("retry policy backoff's MaxInterval should be greater or equal to BaseInterval")
		}
	}
	c := r.JWKSCluster
	if c == nil {
		return nil
	}
	if !slices.Contains([]string{"", "STRICT_DNS", "STATIC", "LOGICAL_DNS", "EDS", "ORIGINAL_DST"}, c.DiscoveryType) {
		return fmt.Errorf("unsupported jwks cluster discovery type: %q", c.DiscoveryType)
	}
	t := c.TLSCertificates
	if t == nil {
		return nil
	}
	if (t.CaCertificateProviderInstance == nil) == (t.TrustedCA == nil) {
		return errors.New("must specify exactly one of: CaCertificateProviderInstance or TrustedCA for JKWS' TLSCertificates")
	}
	if a := t.TrustedCA; a != nil && countTrue(a.Filename != "", a.EnvironmentVariable != "", a.InlineString != "", len(a.InlineBytes) > 0) != 1 {
		return errors.New("must specify exactly one of: Filename, EnvironmentVariable, InlineString or InlineBytes for JWKS' TrustedCA")
	}
	return nil
}

func (e *InlineCertificate) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if key, _ := pem.Decode([]byte(e.PrivateKey)); key == nil {
		return errors.New("failed to parse private key PEM")
	}
	if certificate, _ := pem.Decode([]byte(e.Certificate)); certificate == nil {
		return errors.New("failed to parse certificate PEM")
	}
	return nil
}

func (e *FileSystemCertificate) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if e.Certificate == "" || e.PrivateKey == "" {
		return errors.New("Certificate and PrivateKey are required and must be file paths") //nolint:staticcheck // field names
	}
	return nil
}
