package tls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

const dialTimeout = 10 * time.Second

type inspectOptions struct {
	out        *cli.Output
	ca         string
	cert, key  string
	serverName string
}

// Finding is the result for one file or port.
type Finding struct {
	Source       string
	Certificates []certgen.Description
	// Chain reports whether the first certificate was issued by -ca-file; empty if that was not
	// given.
	Chain string `json:",omitempty"`
	// Connection describes the handshake, for a port.
	Connection string `json:",omitempty"`
	// Problems lists everything that is wrong with the certificates.
	Problems []string
}

func newInspectCommand(f *cli.Factory) *cobra.Command {
	o := &inspectOptions{}
	cmd := &cobra.Command{
		Use:   "inspect [options] FILE|HOST:PORT...",
		Short: "Inspect and verify TLS certificates",
		Long: `Show the certificates from a file or a TLS endpoint. The output includes each
certificate's names, validity period and key, and the cluster roles it is valid
for.

With -ca-file, the command also verifies that the CA issued the first
certificate. The exit code is 1 if a certificate has expired, is not yet valid
or was issued by a different CA.

If a file contains a private key, the key is not shown. The command checks that
the key matches the certificate in the same file.`,
		Example: `ctl tls inspect dc1-server-consul-0.pem
ctl tls inspect -ca-file consul-agent-ca.pem 10.0.0.1:8300 10.0.0.1:8501`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runInspect(cmd, args) },
	}
	fl := cmd.Flags()
	fl.StringVar(&o.ca, "ca-file", "", "CA certificate `FILE` to verify the first certificate against")
	fl.StringVar(&o.cert, "client-cert", "", "client certificate `FILE` to present to the endpoint")
	fl.StringVar(&o.key, "client-key", "", "private key `FILE` for the client certificate")
	fl.StringVar(&o.serverName, "tls-server-name", "", "`NAME` that the first certificate must be valid for")
	o.out = f.Output(cmd)
	return cmd
}

func (o *inspectOptions) runInspect(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.Usagef(cmd, "specify at least one file or HOST:PORT address")
	}
	var roots *x509.CertPool
	if o.ca != "" {
		certs, _, err := readPEMFile(o.ca)
		if err != nil {
			return err
		}
		roots = x509.NewCertPool()
		for _, c := range certs {
			roots.AddCert(c)
		}
	}
	var found []Finding
	bad := false
	for _, a := range args {
		finding, err := o.inspectFileOrAddress(cmd.Context(), a, roots)
		if err != nil {
			return err
		}
		bad = bad || len(finding.Problems) > 0
		found = append(found, finding)
	}
	err := cli.ShowDocument(o.out, certView, found, buildCertRows(found), func(w io.Writer) error {
		for i, finding := range found {
			if i > 0 {
				fmt.Fprintln(w)
			}
			writeFinding(w, finding)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if bad {
		return cli.ErrReported
	}
	return nil
}

// certRow is one certificate of a finding.
type certRow struct {
	Source string
	Number int // position in its file or chain, from 1
	certgen.Description
	Problems []string // of the finding; set on its first certificate
}

func buildCertRows(found []Finding) []certRow {
	var list []certRow
	for _, f := range found {
		for i, c := range f.Certificates {
			r := certRow{Source: f.Source, Number: i + 1, Description: c, Problems: []string{}}
			if i == 0 {
				r.Problems = f.Problems
			}
			list = append(list, r)
		}
	}
	return list
}

// certView shows the certificates as a table; the text format describes them one by one.
var certView = cli.View[certRow]{
	Columns: []cli.Column[certRow]{
		{Name: "Source", Value: func(r certRow) string { return r.Source }},
		{Name: "#", Value: func(r certRow) string { return strconv.Itoa(r.Number) }},
		{Name: "Subject", Value: func(r certRow) string { return r.Subject }},
		{Name: "Not after", Value: func(r certRow) string { return r.NotAfter.Format(time.RFC3339) }},
		{Name: "Names", Value: func(r certRow) string { return strings.Join(slices.Concat(r.DNSNames, r.IPAddresses, r.URIs), ", ") }},
		{Name: "Problems", Value: func(r certRow) string { return strings.Join(r.Problems, "; ") }, Tone: func(certRow) iostreams.Tone { return iostreams.Bad }},
		{Name: "Issuer", Wide: true, Value: func(r certRow) string { return r.Issuer }},
		{Name: "Serial", Wide: true, Value: func(r certRow) string { return r.Serial }},
		{Name: "SHA-256", Wide: true, Value: func(r certRow) string { return r.Fingerprint }},
		{Name: "Key", Wide: true, Value: func(r certRow) string { return r.Key }},
		{Name: "Roles", Wide: true, Value: func(r certRow) string { return strings.Join(r.Roles, ", ") }},
	},
}

// inspectFileOrAddress inspects a file or, if there is no such file, a TLS port.
func (o *inspectOptions) inspectFileOrAddress(ctx context.Context, arg string, roots *x509.CertPool) (Finding, error) {
	out := Finding{Source: arg, Problems: []string{}}
	var certs []*x509.Certificate
	if _, err := os.Stat(arg); err == nil {
		var key []byte
		if certs, key, err = readPEMFile(arg); err != nil {
			return out, err
		}
		if key != nil {
			out.Problems = append(out.Problems, keyMismatchProblems(certs[0], key)...)
		}
	} else if host, port, splitErr := net.SplitHostPort(arg); splitErr == nil && host != "" && port != "" {
		if certs, out.Connection, err = o.fetchPresentedCertificates(ctx, arg); err != nil {
			return out, err
		}
	} else {
		return out, err
	}
	for _, c := range certs {
		out.Certificates = append(out.Certificates, certgen.Describe(c))
	}
	out.Problems = append(out.Problems, o.findCertProblems(certs, roots)...)
	if roots != nil {
		out.Chain = "verified against " + o.ca
		if err := verifyChainIgnoringExpiry(certs, roots); err != nil {
			out.Chain = err.Error()
		}
	}
	return out, nil
}

func (o *inspectOptions) findCertProblems(certs []*x509.Certificate, roots *x509.CertPool) []string {
	var all []string
	now := time.Now()
	for _, c := range certs {
		switch name := c.Subject.String(); {
		case now.After(c.NotAfter):
			all = append(all, fmt.Sprintf("%s expired %s ago, on %s", name, formatDuration(now.Sub(c.NotAfter)), c.NotAfter.UTC().Format(time.RFC3339)))
		case now.Before(c.NotBefore):
			all = append(all, fmt.Sprintf("%s is not yet valid: it becomes valid in %s, on %s", name, formatDuration(c.NotBefore.Sub(now)), c.NotBefore.UTC().Format(time.RFC3339)))
		}
	}
	if o.serverName != "" {
		if err := certs[0].VerifyHostname(o.serverName); err != nil {
			all = append(all, err.Error())
		}
	}
	if roots != nil {
		if err := verifyChainIgnoringExpiry(certs, roots); err != nil {
			all = append(all, fmt.Sprintf("not issued by %s: %v", o.ca, err))
		}
	}
	return all
}

// verifyChainIgnoringExpiry returns an error if the first certificate does not chain to roots. It ignores the validity
// period.
func verifyChainIgnoringExpiry(certs []*x509.Certificate, roots *x509.CertPool) error {
	intermediates := x509.NewCertPool()
	for _, c := range certs[1:] {
		intermediates.AddCert(c)
	}
	_, err := certs[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: certs[0].NotBefore.Add(time.Second), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err
}

// readPEMFile returns the certificates of a PEM file, at least one, and its private key in PEM form if
// it has one.
func readPEMFile(name string) (certs []*x509.Certificate, key []byte, err error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, err
	}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "CERTIFICATE":
			c, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, nil, cli.Failf("%s: certificate %d is corrupt: %w", name, len(certs)+1, err)
			}
			certs = append(certs, c)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			key = pem.EncodeToMemory(block)
		}
	}
	switch {
	case len(certs) == 0 && key != nil:
		return nil, nil, cli.Failf("%s contains a private key but no certificate", name)
	case len(certs) == 0:
		return nil, nil, cli.Failf("no PEM certificate found in %s", name)
	}
	return certs, key, nil
}

func keyMismatchProblems(cert *x509.Certificate, keyPEM []byte) []string {
	key, err := certgen.ParseKey(keyPEM)
	if err != nil {
		return []string{err.Error()}
	}
	if !certgen.KeyMatchesCert(key, cert) {
		return []string{"the private key in the file does not match the certificate"}
	}
	return nil
}

// fetchPresentedCertificates returns the certificates that a port presents.
func (o *inspectOptions) fetchPresentedCertificates(ctx context.Context, address string) ([]*x509.Certificate, string, error) {
	var state *tls.ConnectionState
	conf := &tls.Config{
		InsecureSkipVerify: true, // invalid certificates are shown, too
		ServerName:         o.serverName, MinVersion: tls.VersionTLS10,
		VerifyConnection: func(s tls.ConnectionState) error { state = &s; return nil },
	}
	if o.cert != "" || o.key != "" {
		pair, err := tls.LoadX509KeyPair(o.cert, o.key)
		if err != nil {
			return nil, "", cli.Failf("-client-cert and -client-key: %w", err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, "", err
	}
	defer raw.Close()
	conn := tls.Client(raw, conf)
	err = conn.HandshakeContext(ctx)
	var record tls.RecordHeaderError
	switch {
	case state != nil && len(state.PeerCertificates) > 0: // the port may still reject this client
		text := tls.VersionName(state.Version) + ", " + tls.CipherSuiteName(state.CipherSuite)
		return state.PeerCertificates, text, nil
	case errors.As(err, &record) || errors.Is(err, io.EOF):
		return nil, "", cli.Failf("%s does not use TLS", address)
	case err != nil:
		return nil, "", cli.Failf("TLS handshake with %s: %w", address, err)
	}
	return nil, "", cli.Failf("%s did not present a certificate", address)
}

// writeFinding writes a finding as text.
func writeFinding(w io.Writer, f Finding) {
	fmt.Fprintln(w, f.Source)
	line := func(name, text string) {
		if text != "" {
			fmt.Fprintf(w, "  %-12s %s\n", name, text)
		}
	}
	for i, c := range f.Certificates {
		if i > 0 {
			fmt.Fprintf(w, "  certificate %d in the chain\n", i+1)
		}
		line("Subject", c.Subject)
		line("Issuer", c.Issuer)
		line("Serial", c.Serial)
		line("SHA-256", c.Fingerprint)
		line("DNS names", strings.Join(c.DNSNames, ", "))
		line("Addresses", strings.Join(c.IPAddresses, ", "))
		line("URIs", strings.Join(c.URIs, ", "))
		line("Not before", c.NotBefore.Format(time.RFC3339))
		line("Not after", c.NotAfter.Format(time.RFC3339)+formatTimeLeft(c.NotAfter))
		line("Key", c.Key)
		line("Signed with", c.Signature)
		line("Usages", strings.Join(c.Usages, ", "))
		for _, r := range c.Roles {
			line("Role", r)
		}
	}
	line("Connection", f.Connection)
	line("Chain", f.Chain)
	for _, p := range f.Problems {
		line("PROBLEM", p)
	}
}

func formatTimeLeft(end time.Time) string {
	left := time.Until(end)
	if left <= 0 {
		return " (expired)"
	}
	return " (" + formatDuration(left) + " left)"
}

// formatDuration formats a duration in the largest suitable unit.
func formatDuration(d time.Duration) string {
	if d < 2*day {
		return d.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", int(d/day))
}
