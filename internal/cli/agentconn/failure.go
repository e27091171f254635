package agentconn

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
)

// Failure describes an error of a command, in addition to its text.
type Failure struct {
	Kind   failure.Kind
	Status int // HTTP status of the agent's response; zero if there is none

	// The following fields are empty if the error is not about a request.

	Address     string // agent address
	AddressFrom string // source of the address
	Context     string // context in use
	Hint        string // suggestion for the next step
}

// DescribeFailure describes an error of a request. c may be nil.
func (c *Conn) DescribeFailure(err error) Failure {
	f := Failure{Kind: c.errorKind(err), Status: client.StatusCode(err)}
	_, isUnreachable := errors.AsType[*unreachableError](err)
	if c == nil || c.agents == nil || f.Status == 0 && !isUnreachable && f.Kind != failure.OutcomeUnknown {
		return f
	}
	f.Address, f.AddressFrom = c.agents.currentAddress(), c.settings.describeSource("http-addr")
	_, f.Context = c.Context()
	f.Hint = c.errorHint(f.Kind, err)
	return f
}

// errorKind returns the kind of an error. Errors that are not about a request are Internal.
func (c *Conn) errorKind(err error) failure.Kind {
	if _, ok := errors.AsType[*failure.Error](err); ok {
		return failure.KindOf(err)
	}
	if _, ok := errors.AsType[*unreachableError](err); ok {
		return failure.Unavailable
	}
	if statusErr, ok := errors.AsType[api.StatusError](err); ok && c != nil && c.tracker != nil {
		return c.tracker.lookupFailureKind(statusErr)
	}
	return failure.KindOf(err)
}

// errorHint returns a suggestion for the next step, or "" if the message is sufficient.
func (c *Conn) errorHint(kind failure.Kind, err error) string {
	text := err.Error()
	if strings.Contains(text, textPlainOnTLS) {
		return "The agent uses HTTPS on this port: use https:// in the address, or set CTL_HTTP_SSL=true, which also applies to unix://."
	}
	if strings.Contains(text, failure.TextACLDisabled) {
		return "This cluster has no access control. In a running cluster of ctl, `ctl acl init` introduces it."
	}
	switch kind {
	case failure.OutcomeUnknown:
		return "The change may have been applied, or may still be applied. Read the data before you try again; for keys, a write with -cas and -modify-index is safe to repeat."
	case failure.NoLeader:
		hint := "The cluster has no leader at the moment; nothing was changed. List the servers with `ctl members` and `ctl operator raft list-peers -stale`, then try again."
		if c.settings.flags.Lookup("stale") != nil && !c.options.AllowStale && c.tracker != nil && !c.tracker.wrote.Load() {
			hint += " To read the last state of any server, which may be outdated, add -stale."
		}
		return hint
	case failure.NoServer:
		return "The agent reaches no server of the datacenter; nothing was changed. `ctl doctor` shows the reason, and `ctl members` the servers that it knows (with -wan for other datacenters). If it has not joined a cluster yet, run `ctl join ADDRESS`."
	case failure.NoPath:
		return "No datacenter with this name is joined. `ctl catalog datacenters` lists those that are."
	case failure.PermissionDenied:
		if !strings.Contains(text, failure.TextPermissionDenied) && !strings.Contains(text, failure.TextACLNotFound) {
			return "" // not about the ACL token: a peering token that was already used, or a blocked endpoint
		}
		if c.tokenSource == "" {
			return "No token was sent. Give one with --token-file, --token-command, CTL_HTTP_TOKEN_FILE or a context."
		}
		return "The token was taken from " + c.tokenSource + "."
	case failure.Unavailable:
		if client.StatusCode(err) != 0 {
			return "Nothing was changed. Try again, or use another agent with --http-addr."
		}
	default:
		return ""
	}
	switch {
	case strings.Contains(text, "server gave HTTP response to HTTPS client"),
		strings.Contains(text, "does not look like a TLS handshake"):
		return "The agent uses HTTP on this port, not HTTPS: use http:// in the address, or unset CTL_HTTP_SSL and CONSUL_HTTP_SSL."
	case strings.Contains(text, "x509:") || strings.Contains(text, "tls:"):
		return c.tlsErrorHint(err)
	default:
		return "Check that an agent is running there (`ctl agent -dev` starts one for development), or give another address with --http-addr, CTL_HTTP_ADDR or a context (`ctl config explain` shows the source of each setting)."
	}
}

// textPlainOnTLS is the response of an HTTPS port to a plain-text request.
const textPlainOnTLS = "Client sent an HTTP request to an HTTPS server"

// tlsErrorHint returns a hint on which setting to check after a failed TLS handshake.
func (c *Conn) tlsErrorHint(err error) string {
	describeFile := func(setting, fallback string) string {
		if file := c.settings.getString(setting); file != "" {
			return fmt.Sprintf("%s (from %s)", file, c.settings.describeSource(setting))
		}
		return fallback
	}
	var host x509.HostnameError
	var unknownCA x509.UnknownAuthorityError
	text := err.Error()
	switch {
	case errors.As(err, &unknownCA):
		trusted := describeFile("ca-file", describeFile("ca-path", ""))
		if trusted == "" {
			return "The agent's certificate was not issued by an authority that this machine trusts. Give the cluster's authority with --ca-file or CTL_CACERT."
		}
		return "The agent's certificate was not issued by an authority in " + trusted + "."
	case errors.As(err, &host):
		return "The agent's certificate is not valid for the name in the address. Give a name from the certificate with --tls-server-name or CTL_TLS_SERVER_NAME; `ctl tls inspect` lists them."
	case strings.Contains(text, "tls: certificate required"):
		return "The agent requires a client certificate. Give one with --client-cert and --client-key, or CTL_CLIENT_CERT and CTL_CLIENT_KEY; `ctl tls cert create -cli` creates one."
	case strings.Contains(text, "remote error: tls:"):
		return "The agent rejected " + describeFile("client-cert", "this command's certificate") + ": it may be expired, or issued by an authority that the agent does not trust. The agent's log has the reason; `ctl tls inspect` shows the certificate."
	case strings.Contains(text, "expired or is not yet valid"):
		return "The agent's certificate has expired or is not valid yet: replace it, or check the clocks of both machines."
	}
	return "The TLS handshake failed: check --ca-file, --client-cert, --client-key and --tls-server-name."
}
