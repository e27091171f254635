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

// ExplainError rewords a handshake error as a statement about the peer, with advice for the operator. It returns
// unknown errors unchanged.
func ExplainError(err error) error {
	text := describeHandshakeError(err)
	if text == "" {
		return err
	}
	return &explainedError{text, err}
}

type explainedError struct {
	text string
	err  error
}

func (e *explainedError) Error() string { return e.text }
func (e *explainedError) Unwrap() error { return e.err }

func describeHandshakeError(err error) string {
	var (
		known     *explainedError
		unknownCA x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
		host      x509.HostnameError
		record    tls.RecordHeaderError
	)
	switch {
	case errors.As(err, &known):
		return known.text
	case errors.As(err, &unknownCA) && unknownCA.Cert != nil:
		return fmt.Sprintf("its certificate (%s) is signed by an authority that this agent does not trust (%s): see ca_file", unknownCA.Cert.Subject, unknownCA.Cert.Issuer)
	case errors.As(err, &invalid):
		return describeInvalidCert(invalid)
	case errors.As(err, &host) && host.Certificate != nil:
		return fmt.Sprintf("its certificate is for %s, not for %s", formatCertNames(host.Certificate), host.Host)
	case errors.As(err, &record):
		return "it does not use TLS on this port"
	}
	switch text := err.Error(); {
	case strings.Contains(text, "client didn't provide a certificate"):
		return "it presents no certificate, and verify_incoming requires one"
	case strings.Contains(text, "failed to verify certificate: x509: "):
		return describeVerifyFailure(text)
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

func describeInvalidCert(e x509.CertificateInvalidError) string {
	who := "its certificate"
	if e.Cert != nil {
		who = fmt.Sprintf("its certificate (%s)", e.Cert.Subject)
	}
	switch e.Reason {
	case x509.Expired:
		if e.Cert != nil && strings.Contains(e.Detail, "before") {
			return fmt.Sprintf("%s is not yet valid: it becomes valid on %s; compare the clocks", who, formatTimestamp(e.Cert.NotBefore))
		}
		if e.Cert != nil {
			return fmt.Sprintf("%s expired on %s", who, formatTimestamp(e.Cert.NotAfter))
		}
	case x509.IncompatibleUsage:
		return who + " may not be used for this side of a connection (extended key usage)"
	default: // Go's message is clear enough
	}
	return fmt.Sprintf("%s cannot be used: %s", who, e.Error())
}

// describeVerifyFailure explains a failed verification for which only the standard library's message is available, as
// in handshakes on the HTTPS port. It returns "" for unknown messages.
func describeVerifyFailure(text string) string {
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

// formatCertNames lists a certificate's SANs, for messages.
func formatCertNames(c *x509.Certificate) string {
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

// FailureLog logs failed TLS connections with the peer and the reason. It is rate limited, because any host can cause
// them.
type FailureLog struct {
	log     *slog.Logger
	limit   *rate.Limiter
	dropped atomic.Int64
}

// NewFailureLog returns a FailureLog that writes to log.
func NewFailureLog(log *slog.Logger) *FailureLog {
	return &FailureLog{log: log, limit: rate.NewLimiter(2, 20)}
}

// LogAddr logs a failed connection from or to an address.
func (j *FailureLog) LogAddr(msg string, peer net.Addr, err error) {
	j.logRateLimited(msg, peer.String(), err)
}

// Log is like LogAddr, with the address as a string.
func (j *FailureLog) Log(msg, peer string, err error) { j.logRateLimited(msg, peer, err) }

func (j *FailureLog) logRateLimited(msg, peer string, err error) {
	if !j.limit.Allow() {
		j.dropped.Add(1)
		return
	}
	args := []any{"peer", peer, "error", ExplainError(err)}
	if n := j.dropped.Swap(0); n > 0 {
		args = append(args, "more_before", n)
	}
	j.log.Warn(msg, args...)
}
