package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// deriveCADefaults sets the values that depend on other settings.
func (c *Config) deriveCADefaults() {
	s := &c.Connect.CAConfig
	if !c.isExplicitlySet("connect.ca_config.private_key_bits") {
		s.PrivateKeyBits = validPrivateKeyBits(s.PrivateKeyType)[0]
	}
	s.ClusterID = strings.ToLower(s.ClusterID)
}

// validPrivateKeyBits returns the valid sizes for a key of that type, the default first.
func validPrivateKeyBits(keyType string) []int {
	if keyType == "rsa" {
		return []int{2048, 4096}
	}
	return []int{256, 224, 384, 521}
}

// clusterIDPattern matches valid trust domain IDs. Source: SPIFFE-ID, section 2.1.
var clusterIDPattern = lazyregexp.New(`^[a-z0-9._-]{1,248}$`)

// validateAndFixCAConfig validates the CA settings. The same rules apply to changes through the API; package ca defines
// them. An invalid value is replaced, with a warning, because Consul's agent also starts with it.
func (v validator) validateAndFixCAConfig() {
	c, s := v.c.Connect, &v.c.Connect.CAConfig
	const keyPrefix = "connect.ca_config."
	switch c.CAProvider {
	case "consul", "":
	case "vault", "aws-pca":
		if !v.c.Server || !c.Enabled {
			v.addWarning("connect.ca_provider", "ignored because this agent does not run the CA")
			break
		}
		v.addProblem([]string{"connect.ca_provider"}, `use "consul", the built-in CA`, "CA provider %q is not supported", c.CAProvider)
	default:
		v.addProblem([]string{"connect.ca_provider"}, `use "consul"`, "unknown CA provider: %s", c.CAProvider)
	}
	if s.ClusterID != "" && !clusterIDPattern().MatchString(s.ClusterID) {
		v.addWarning(keyPrefix+"cluster_id", "ignoring %q because it is not valid in a trust domain; use only letters, digits, - and _", s.ClusterID)
		s.ClusterID = ""
	}
	v.validateAndFixCertTTLs(s)
	if s.PrivateKeyType != "ec" && s.PrivateKeyType != "rsa" {
		v.warnAndUseDefault(keyPrefix+"private_key_type", "unknown key type %q (must be ec or rsa)", s.PrivateKeyType)
	}
	if sizes := validPrivateKeyBits(s.PrivateKeyType); !slices.Contains(sizes, s.PrivateKeyBits) {
		if v.c.isExplicitlySet(keyPrefix + "private_key_bits") {
			v.addWarning(keyPrefix+"private_key_bits", "%s key size must be one of %v bits, got %d; using %d", s.PrivateKeyType, sizes, s.PrivateKeyBits, sizes[0])
		}
		s.PrivateKeyBits = sizes[0]
	}
	if s.CSRMaxPerSecond < 0 {
		v.warnAndUseDefault(keyPrefix+"csr_max_per_second", "must be 0 (no limit) or greater, got %v", s.CSRMaxPerSecond)
	}
	if s.CSRMaxConcurrent < 0 {
		v.warnAndUseDefault(keyPrefix+"csr_max_concurrent", "must be 0 (no limit) or greater, got %d", s.CSRMaxConcurrent)
	}
	if strings.TrimSpace(s.PrivateKey) != "" {
		v.warnUnusableRootCert(s)
	} else if strings.TrimSpace(s.RootCert) != "" && v.c.Server && c.Enabled {
		v.addProblem([]string{keyPrefix + "root_cert"}, "set private_key, or remove root_cert", "private_key is missing")
	}
}

// warnUnusableRootCert warns about a root certificate that the CA cannot use. The servers reject it only when they
// create the first root, which may be long after this agent starts.
func (v validator) warnUnusableRootCert(s *CAConfig) {
	const consequence = "; a new cluster cannot initialize its CA until this is fixed"
	if _, err := certgen.ParseKey([]byte(s.PrivateKey)); err != nil {
		v.addWarning("connect.ca_config.private_key", "%s"+consequence, err.Error())
		return
	}
	if strings.TrimSpace(s.RootCert) == "" {
		return
	}
	a, err := certgen.LoadCA("root_cert", []byte(s.RootCert), "private_key", []byte(s.PrivateKey))
	switch {
	case err != nil:
	case a.Cert.CheckSignatureFrom(a.Cert) != nil:
		err = errors.New("root_cert is not a self-signed root certificate")
	case time.Now().After(a.Cert.NotAfter):
		err = fmt.Errorf("root_cert expired at %s", a.Cert.NotAfter.UTC().Format(time.RFC3339))
	}
	if err != nil {
		v.addWarning("connect.ca_config.root_cert", "%s"+consequence, err.Error())
	}
}

// validateAndFixCertTTLs ensures that each certificate is valid for as long as the certificates it signs.
func (v validator) validateAndFixCertTTLs(s *CAConfig) {
	const keyPrefix = "connect.ca_config."
	if s.LeafCertTTL < time.Hour || s.LeafCertTTL > 8760*time.Hour {
		v.warnAndUseDefault(keyPrefix+"leaf_cert_ttl", "must be between 1h and 8760h, got %s", s.LeafCertTTL)
	}
	atLeast := func(name string, ttl *time.Duration, minimum time.Duration, reason string) {
		if *ttl >= minimum {
			return
		}
		if v.c.isExplicitlySet(keyPrefix + name) {
			v.addWarning(keyPrefix+name, "%s is shorter than %s; using %s", *ttl, reason, minimum)
		}
		*ttl = minimum
	}
	atLeast("intermediate_cert_ttl", &s.IntermediateCertTTL, 3*s.LeafCertTTL, "three times leaf_cert_ttl")
	atLeast("root_cert_ttl", &s.RootCertTTL, s.IntermediateCertTTL, "intermediate_cert_ttl")
}
