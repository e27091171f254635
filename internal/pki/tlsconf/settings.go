package tlsconf

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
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

// handshakeParams are the parsed settings that do not change while an agent runs.
type handshakeParams struct {
	minVersion uint16
	suites     []uint16
}

func (s Settings) parseHandshakeParams(blockName string) (r handshakeParams, err error) {
	if r.minVersion, err = ParseVersion(s.MinVersion); err != nil {
		return r, fmt.Errorf("%s.tls_min_version: %w", blockName, err)
	}
	if r.suites, err = ParseCipherSuites(s.CipherSuites); err != nil {
		return r, fmt.Errorf("%s.tls_cipher_suites: %w", blockName, err)
	}
	return r, nil
}

// HasCertificate reports whether a certificate or key file is set.
func (s Settings) HasCertificate() bool { return s.CertFile != "" || s.KeyFile != "" }

// hasCA reports whether a CA file or directory is set.
func (s Settings) hasCA() bool { return s.CAFile != "" || s.CAPath != "" }
