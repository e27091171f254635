package tlsconf

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Settings holds one protocol's TLS files and options: its configuration block, with unset values taken from
// tls.defaults.
type Settings struct {
	CAFile, CAPath    string
	CertFile, KeyFile string
	// MinVersion is one of Versions; empty means TLSv1_2.
	MinVersion string
	// CipherSuites are names separated by commas; empty leaves the choice to Go. They apply only to
	// TLS 1.2 and older.
	CipherSuites string
	// ECDHCurves are the names of the allowed key exchange groups, separated by commas; empty leaves the choice to Go.
	ECDHCurves string
	// VerifyIncoming requires a certificate from clients.
	VerifyIncoming bool
	// VerifyOutgoing uses TLS for connections to other agents, and verifies their certificates.
	VerifyOutgoing bool
	// VerifyServerHostname also checks the server's name in certificates, in both directions: see
	// [Store.ServerName].
	VerifyServerHostname bool
}

// Versions returns the values of MinVersion, the default first.
func Versions() []string { return []string{"TLSv1_2", "TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_3"} }

// ParseVersion returns the TLS version for a value of Versions. Empty means the default; other values are an error.
func ParseVersion(text string) (uint16, error) {
	switch text {
	case "", "TLS_AUTO", "TLSv1_2":
		return tls.VersionTLS12, nil
	case "TLSv1_0":
		return tls.VersionTLS10, nil
	case "TLSv1_1":
		return tls.VersionTLS11, nil
	case "TLSv1_3":
		return tls.VersionTLS13, nil
	}
	return 0, fmt.Errorf("unknown TLS version %q; use one of %s", text, strings.Join(Versions(), ", "))
}

// ParseCipherSuites returns the suites in a list of names. It fails for unsupported suites, and for
// those of TLS 1.3, which cannot be selected.
func ParseCipherSuites(list string) ([]uint16, error) {
	var ids []uint16
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		all := slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites())
		i := slices.IndexFunc(all, func(s *tls.CipherSuite) bool { return s.Name == name })
		switch {
		case i < 0:
			return nil, fmt.Errorf("unknown cipher suite %q; supported cipher suites are %s", name, strings.Join(selectableCipherSuiteNames(), ", "))
		case slices.Equal(all[i].SupportedVersions, []uint16{tls.VersionTLS13}):
			return nil, fmt.Errorf("%q is a TLS 1.3 cipher suite, and those are not configurable; remove it", name)
		}
		ids = append(ids, all[i].ID)
	}
	return ids, nil
}

// selectableCipherSuiteNames returns the names of the suites that can be selected.
func selectableCipherSuiteNames() []string {
	var names []string
	for _, s := range tls.CipherSuites() {
		if s.SupportedVersions[0] != tls.VersionTLS13 {
			names = append(names, s.Name)
		}
	}
	return names
}

// ParseCurves returns the key exchange groups in a list of names separated by commas. Case is ignored, and P-256 may
// also be written P256 or CurveP256.
func ParseCurves(list string) ([]tls.CurveID, error) {
	known := map[string]tls.CurveID{
		"x25519mlkem768": tls.X25519MLKEM768,
		"x25519":         tls.X25519,
		"p256":           tls.CurveP256,
		"p384":           tls.CurveP384,
		"p521":           tls.CurveP521,
	}
	var ids []tls.CurveID
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		id, ok := known[strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(name), "-", ""), "curve")]
		if !ok {
			return nil, fmt.Errorf("unknown key exchange group %q; supported groups are X25519MLKEM768, X25519, P-256, "+
				"P-384 and P-521", name)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// handshakeParams are the parsed settings that do not change while an agent runs.
type handshakeParams struct {
	minVersion uint16
	suites     []uint16
	curves     []tls.CurveID
}

func (s Settings) parseHandshakeParams(blockName string) (r handshakeParams, err error) {
	if r.minVersion, err = ParseVersion(s.MinVersion); err != nil {
		return r, fmt.Errorf("%s.tls_min_version: %w", blockName, err)
	}
	if r.suites, err = ParseCipherSuites(s.CipherSuites); err != nil {
		return r, fmt.Errorf("%s.tls_cipher_suites: %w", blockName, err)
	}
	if r.curves, err = ParseCurves(s.ECDHCurves); err != nil {
		return r, fmt.Errorf("%s.tls_ecdh_curves: %w", blockName, err)
	}
	return r, nil
}

// newTLSConfig returns a configuration with these parameters and no certificates.
func (r handshakeParams) newTLSConfig(now func() time.Time) *tls.Config {
	return &tls.Config{MinVersion: r.minVersion, CipherSuites: r.suites, CurvePreferences: r.curves, Time: now}
}

// HasCertificate reports whether a certificate or key file is set.
func (s Settings) HasCertificate() bool { return s.CertFile != "" || s.KeyFile != "" }

// hasCA reports whether a CA file or directory is set.
func (s Settings) hasCA() bool { return s.CAFile != "" || s.CAPath != "" }
