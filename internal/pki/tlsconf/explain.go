package tlsconf

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/time/rate"
)

// Explain returns the error of a handshake as a statement about the peer, with advice for the
// operator. It returns unknown errors unchanged.
func Explain(err error) error {
	text := explanation(err)
	if text == "" {
		return err
	}
	return &explained{text, err}
}

type explained struct {
	text string
	err  error
}

func (e *explained) Error() string { return e.text }
func (e *explained) Unwrap() error { return e.err }

func explanation(err error) string {
	var (
		known     *explained
		authority x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
		host      x509.HostnameError
		record    tls.RecordHeaderError
	)
	switch {
	case errors.As(err, &known):
		return known.text
	case errors.As(err, &authority) && authority.Cert != nil:
		return fmt.Sprintf("its certificate (%s) is signed by an authority that this agent does not trust (%s): see ca_file", authority.Cert.Subject, authority.Cert.Issuer)
	case errors.As(err, &invalid):
		return invalidText(invalid)
	case errors.As(err, &host) && host.Certificate != nil:
		return fmt.Sprintf("its certificate is for %s, not for %s", names(host.Certificate), host.Host)
	case errors.As(err, &record):
		return "it does not use TLS on this port"
	}
	switch text := err.Error(); {
	case strings.Contains(text, "client didn't provide a certificate"):
		return "it presents no certificate, and verify_incoming requires one"
	case strings.Contains(text, "failed to verify certificate: x509: "):
		return verifyText(text)
	case strings.Contains(text, "remote error: tls: certificate required"):
		return "it requires a certificate from this agent, which has none: set cert_file and key_file"
	case strings.Contains(text, "remote error: tls: unknown certificate authority"):
		return "it refuses this agent's certificate: it does not trust the authority that signed it"
	case strings.Contains(text, "remote error: tls: expired certificate"):
		return "it refuses this agent's certificate as expired or not yet valid"
	case strings.Contains(text, "remote error: tls: bad certificate"):
		return "it refuses this agent's certificate: its log contains the reason"
	case strings.Contains(text, "remote error: tls: no application protocol"), strings.Contains(text, "unsupported application protocols"):
		return "the two sides do not use the same protocol over TLS on this port"
	case strings.Contains(text, "remote error: tls: protocol version not supported"), strings.Contains(text, "client offered only unsupported versions"):
		return "the two sides have no TLS version in common: see tls_min_version"
	case errors.Is(err, os.ErrDeadlineExceeded), strings.Contains(text, "i/o timeout"):
		return "the TLS handshake timed out"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return "it closed the connection during the TLS handshake: it may not use TLS on this port, or be stopping"
	}
	return ""
}

func invalidText(e x509.CertificateInvalidError) string {
	who := "its certificate"
	if e.Cert != nil {
		who = fmt.Sprintf("its certificate (%s)", e.Cert.Subject)
	}
	switch e.Reason {
	case x509.Expired:
		if e.Cert != nil && strings.Contains(e.Detail, "before") {
			return fmt.Sprintf("%s is not yet valid: it becomes valid on %s; compare the clocks", who, day(e.Cert.NotBefore))
		}
		if e.Cert != nil {
			return fmt.Sprintf("%s expired on %s", who, day(e.Cert.NotAfter))
		}
	case x509.IncompatibleUsage:
		return who + " may not be used for this side of a connection (extended key usage)"
	default: // Go's text is clear enough
	}
	return fmt.Sprintf("%s cannot be used: %s", who, e.Error())
}

// verifyText explains a failed verification of which only the library's text is known, as in
// handshakes on the HTTPS port. It returns "" for unknown texts.
func verifyText(text string) string {
	_, after, expired := strings.Cut(text, " is after ")
	_, before, early := strings.Cut(text, " is before ")
	switch {
	case strings.Contains(text, "signed by unknown authority"):
		return "its certificate is signed by an authority that this agent does not trust: see ca_file"
	case expired:
		return "its certificate expired on " + after
	case early:
		return "its certificate is not yet valid: it becomes valid on " + before + "; compare the clocks"
	case strings.Contains(text, "incompatible key usage"):
		return "its certificate may not be used for this side of a connection (extended key usage)"
	}
	return ""
}

// names returns the names and identities in a certificate, for texts.
func names(c *x509.Certificate) string {
	all := c.DNSNames
	for _, ip := range c.IPAddresses {
		all = append(all, ip.String())
	}
	for _, u := range c.URIs {
		all = append(all, u.String())
	}
	if len(all) == 0 {
		return "no name at all"
	}
	return strings.Join(all, ", ")
}

// Journal logs refused connections with the peer and the reason. It limits the number of lines,
// because any host can cause them.
type Journal struct {
	log     *slog.Logger
	limit   *rate.Limiter
	dropped atomic.Int64
}

// NewJournal returns a Journal that writes to log.
func NewJournal(log *slog.Logger) *Journal {
	return &Journal{log: log, limit: rate.NewLimiter(2, 20)}
}

// Refused logs a failed connection from or to an address.
func (j *Journal) Refused(what string, peer net.Addr, err error) { j.refused(what, peer.String(), err) }

// RefusedBy is like Refused, with the address as text.
func (j *Journal) RefusedBy(what, peer string, err error) { j.refused(what, peer, err) }

func (j *Journal) refused(what, peer string, err error) {
	if !j.limit.Allow() {
		j.dropped.Add(1)
		return
	}
	args := []any{"peer", peer, "error", Explain(err)}
	if n := j.dropped.Swap(0); n > 0 {
		args = append(args, "more_before", n)
	}
	j.log.Warn(what, args...)
}
