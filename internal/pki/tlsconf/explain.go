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
		return fmt.Sprintf("the remote certificate (%s) is signed by a CA that this agent does not trust (%s); check ca_file", unknownCA.Cert.Subject, unknownCA.Cert.Issuer)
	case errors.As(err, &invalid):
		return describeInvalidCert(invalid)
	case errors.As(err, &host) && host.Certificate != nil:
		return fmt.Sprintf("the remote certificate is valid for %s, not %s", formatCertNames(host.Certificate), host.Host)
	case errors.As(err, &record):
		return "the remote side is not using TLS on this port"
	}
	switch text := err.Error(); {
	case strings.Contains(text, "client didn't provide a certificate"):
		return "the client did not present a certificate, but verify_incoming requires one"
	case strings.Contains(text, "failed to verify certificate: x509: "):
		return describeVerifyFailure(text)
	case strings.Contains(text, "remote error: tls: certificate required"):
		return "the remote side requires a client certificate, but this agent has none; set cert_file and key_file"
	case strings.Contains(text, "remote error: tls: unknown certificate authority"):
		return "the remote side does not trust the CA that signed this agent's certificate"
	case strings.Contains(text, "remote error: tls: expired certificate"):
		return "the remote side rejected this agent's certificate as expired or not yet valid"
	case strings.Contains(text, "remote error: tls: bad certificate"):
		return "the remote side rejected this agent's certificate; check its log for the reason"
	case strings.Contains(text, "remote error: tls: no application protocol"), strings.Contains(text, "unsupported application protocols"):
		return "the two sides could not agree on an application protocol (ALPN) on this port"
	case strings.Contains(text, "remote error: tls: protocol version not supported"), strings.Contains(text, "client offered only unsupported versions"):
		return "the two sides have no TLS version in common; check tls_min_version"
	case errors.Is(err, os.ErrDeadlineExceeded), strings.Contains(text, "i/o timeout"):
		return "the TLS handshake timed out"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return "the remote side closed the connection during the TLS handshake; it may be shutting down or not using TLS on this port"
	}
	return ""
}

func describeInvalidCert(e x509.CertificateInvalidError) string {
	who := "the remote certificate"
	if e.Cert != nil {
		who = fmt.Sprintf("the remote certificate (%s)", e.Cert.Subject)
	}
	switch e.Reason {
	case x509.Expired:
		if e.Cert != nil && strings.Contains(e.Detail, "before") {
			return fmt.Sprintf("%s is not valid until %s; check that the clocks are in sync", who, formatTimestamp(e.Cert.NotBefore))
		}
		if e.Cert != nil {
			return fmt.Sprintf("%s expired on %s", who, formatTimestamp(e.Cert.NotAfter))
		}
	case x509.IncompatibleUsage:
		return who + " lacks the extended key usage required for its side of the connection"
	default: // Go's message is clear enough
	}
	return fmt.Sprintf("%s is invalid: %s", who, e.Error())
}

// describeVerifyFailure explains a failed verification for which only the standard library's message is available, as
// in handshakes on the HTTPS port. It returns "" for unknown messages.
func describeVerifyFailure(text string) string {
	_, after, expired := strings.Cut(text, " is after ")
	_, before, early := strings.Cut(text, " is before ")
	switch {
	case strings.Contains(text, "signed by unknown authority"):
		return "the remote certificate is signed by a CA that this agent does not trust; check ca_file"
	case expired:
		return "the remote certificate expired on " + after
	case early:
		return "the remote certificate is not valid until " + before + "; check that the clocks are in sync"
	case strings.Contains(text, "incompatible key usage"):
		return "the remote certificate lacks the extended key usage required for its side of the connection"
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
		return "no names"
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
