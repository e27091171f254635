package tlsconf

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// A certBundle holds the parsed files of one protocol.
type certBundle struct {
	cert   *tls.Certificate // nil if there is none; Leaf is set
	source string           // certificate file, for messages
	roots  []*x509.Certificate
	digest [sha256.Size]byte
}

// loader reads the files of one protocol.
type loader struct {
	name string // configuration block, such as tls.internal_rpc
	now  time.Time
}

// load reads all files of s.
func (l loader) load(s Settings) (m certBundle, warnings []string, err error) {
	h := sha256.New()
	add := func(data []byte) []byte {
		fmt.Fprintf(h, "%d:", len(data))
		h.Write(data)
		return data
	}
	if s.CAFile != "" {
		data, err := l.readFile("ca_file", s.CAFile)
		if err != nil {
			return m, nil, err
		}
		if m.roots, err = l.parseCACerts("ca_file", s.CAFile, add(data)); err != nil {
			return m, nil, err
		}
	}
	if s.CAPath != "" {
		files, err := listCAFiles(s.CAPath)
		switch {
		case len(files) == 0 && s.CAFile != "" && (err == nil || errors.Is(err, fs.ErrNotExist)):
			warnings = append(warnings, fmt.Sprintf("%s.ca_path: no files found in %s; using only ca_file", l.name, s.CAPath))
		case err != nil:
			return m, nil, fmt.Errorf("%s.ca_path: %w", l.name, err)
		case len(files) == 0:
			return m, nil, fmt.Errorf("%s.ca_path: no files found in %s; add the CA certificates in PEM format", l.name, s.CAPath)
		}
		for _, file := range files {
			data, err := l.readFile("ca_path", file)
			if err != nil {
				return m, nil, err
			}
			more, err := l.parseCACerts("ca_path", file, add(data))
			if err != nil {
				return m, nil, err
			}
			m.roots = append(m.roots, more...)
		}
	}
	for _, c := range m.roots {
		if c.BasicConstraintsValid && !c.IsCA {
			warnings = append(warnings, fmt.Sprintf("%s: %q is not a CA certificate; only this certificate itself is trusted", l.name, c.Subject))
		}
		if l.now.After(c.NotAfter) {
			warnings = append(warnings, fmt.Sprintf("%s: CA certificate %q expired on %s; certificates signed by it will be rejected", l.name, c.Subject, formatTimestamp(c.NotAfter)))
		}
	}
	if s.HasCertificate() {
		var certPEM, keyPEM []byte
		if m.cert, certPEM, keyPEM, err = l.loadKeyPair(s.CertFile, s.KeyFile); err != nil {
			return m, nil, err
		}
		add(certPEM)
		add(keyPEM)
		m.source = s.CertFile
	}
	h.Sum(m.digest[:0])
	return m, warnings, nil
}

func (l loader) readFile(settingName, file string) ([]byte, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, l.wrapReadError(settingName, err)
	}
	return data, nil
}

func (l loader) wrapReadError(settingName string, err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%s.%s: %w; make the file readable by the user that runs the agent", l.name, settingName, err)
	}
	return fmt.Errorf("%s.%s: %w", l.name, settingName, err)
}

// listCAFiles returns the files in a CA directory and its subdirectories. It skips hidden files, which some systems
// create to replace the whole directory, and links to directories.
func listCAFiles(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var files []string
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		switch {
		case err != nil:
			return files, err
		case strings.HasPrefix(e.Name(), "."):
		case e.IsDir():
			nested, err := listCAFiles(path)
			if files = append(files, nested...); err != nil {
				return files, err
			}
		case !info.IsDir():
			files = append(files, path)
		}
	}
	return files, nil
}

// parseCACerts parses the CA certificates in a file, which must contain at least one.
func (l loader) parseCACerts(settingName, file string, data []byte) ([]*x509.Certificate, error) {
	certs, err := parsePEMCerts(data)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s.%s: %s: %w", l.name, settingName, file, err)
	case len(certs) == 0:
		return nil, fmt.Errorf("%s.%s: %s does not contain a PEM certificate%s", l.name, settingName, file, describeNonCertContent(data))
	}
	return certs, nil
}

// describeNonCertContent describes what a file contains instead of a certificate.
func describeNonCertContent(data []byte) string {
	block, _ := pem.Decode(data)
	switch {
	case len(strings.TrimSpace(string(data))) == 0:
		return ": the file is empty"
	case block == nil:
		return "; if it is in DER format, convert it with openssl x509 -inform der"
	case strings.HasSuffix(block.Type, "PRIVATE KEY"):
		return ": found a private key instead; check whether the certificate and key settings are swapped"
	}
	return fmt.Sprintf(": found a %s instead", strings.ToLower(block.Type))
}

func parsePEMCerts(data []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d is corrupt: %w", len(certs)+1, err)
		}
		certs = append(certs, c)
	}
	return certs, nil
}

// loadKeyPair reads a certificate with its intermediate certificates, and its key.
func (l loader) loadKeyPair(certFile, keyFile string) (_ *tls.Certificate, certPEM, keyPEM []byte, err error) {
	switch {
	case certFile == "":
		return nil, nil, nil, fmt.Errorf("%s.key_file is set, but %s.cert_file is not; both are required", l.name, l.name)
	case keyFile == "":
		return nil, nil, nil, fmt.Errorf("%s.cert_file is set, but %s.key_file is not; both are required", l.name, l.name)
	}
	if certPEM, err = l.readFile("cert_file", certFile); err != nil {
		return nil, nil, nil, err
	}
	if keyPEM, err = l.readFile("key_file", keyFile); err != nil {
		return nil, nil, nil, err
	}
	chain, err := parsePEMCerts(certPEM)
	switch {
	case err != nil:
		return nil, nil, nil, fmt.Errorf("%s.cert_file: %s: %w", l.name, certFile, err)
	case len(chain) == 0:
		return nil, nil, nil, fmt.Errorf("%s.cert_file: %s does not contain a PEM certificate%s", l.name, certFile, describeNonCertContent(certPEM))
	}
	key, err := certgen.ParseKey(keyPEM)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("%s.key_file: %s: %w", l.name, keyFile, err)
	}
	if !certgen.KeyMatchesCert(key, chain[0]) {
		return nil, nil, nil, fmt.Errorf("%s.key_file: %s does not match the certificate in %s (%s); use the key that was "+
			"created with the certificate",
			l.name, keyFile, certFile, chain[0].Subject)
	}
	if err := checkValidityPeriod(chain[0], l.now); err != nil {
		return nil, nil, nil, fmt.Errorf("%s.cert_file: %s: the certificate %w; replace it with a valid certificate", l.name, certFile, err)
	}
	pair := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, certPEM, keyPEM, nil
}

// checkValidityPeriod fails if a certificate has expired or is not yet valid.
func checkValidityPeriod(c *x509.Certificate, now time.Time) error {
	switch {
	case now.After(c.NotAfter):
		return fmt.Errorf("expired on %s", formatTimestamp(c.NotAfter))
	case now.Before(c.NotBefore):
		return fmt.Errorf("is not valid until %s", formatTimestamp(c.NotBefore))
	}
	return nil
}

func formatTimestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
