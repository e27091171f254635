package agentconn

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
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
	if hint := c.ignoredContextHint(err); hint != "" {
		f.Hint = strings.TrimSpace(f.Hint + "\n" + hint)
	}
	return f
}

// ignoredContextHint suggests --context if an explicit address caused the selected context to be ignored, and that
// context has the token or TLS settings that the failed request was missing. Otherwise it returns "".
func (c *Conn) ignoredContextHint(err error) string {
	context := c.settings.context
	if context.ignoreReason == "" {
		return ""
	}
	var missing []string
	switch text := err.Error(); {
	case isTLSError(text) || strings.Contains(text, textPlainOnTLS):
		missing = []string{"ca-file", "ca-path", "client-cert", "tls-server-name"}
	case c.tokenSource == "" && strings.Contains(text, failure.TextPermissionDenied):
		missing = []string{"token", "token-file", "token-command"}
	}
	settings := context.Settings()
	if !slices.ContainsFunc(missing, func(name string) bool { return settings[name] != "" }) {
		return ""
	}
	flags := "-context " + context.name
	if c.settings.originOf("http-addr") != fromFlag { // --context would override an address from the environment
		flags += " -http-addr " + c.Address()
	}
	return fmt.Sprintf("Context %q was ignored because %s. If this agent is in the same cluster, add `%s` to use "+
		"the context's token and TLS settings.", context.name, context.ignoreReason, flags)
}

// isTLSError reports whether text describes a failed TLS handshake.
func isTLSError(text string) bool {
	return strings.Contains(text, "x509:") || strings.Contains(text, "tls:")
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
		return "The agent expects HTTPS on this port. Use https:// in the address, or set CTL_HTTP_SSL=true (this also works " +
			"for unix:// addresses)."
	}
	if strings.Contains(text, failure.TextACLDisabled) {
		return "ACLs are not enabled in this cluster. To enable them on a running ctl cluster, run `ctl acl init`."
	}
	switch kind {
	case failure.OutcomeUnknown:
		return "The change may already have been applied, or may be applied later. Check the current state before you retry. " +
			"KV writes that use -cas and -modify-index are safe to retry."
	case failure.NoLeader:
		hint := "The cluster currently has no leader. Nothing was changed. Check the servers with `ctl members` and `ctl " +
			"operator raft list-peers -stale`, then try again."
		if c.settings.flags.Lookup("stale") != nil && !c.options.AllowStale && c.tracker != nil && !c.tracker.wrote.Load() {
			hint += " To read possibly outdated data from any server, add -stale."
		}
		return hint
	case failure.NoServer:
		return "The agent cannot reach any server in the datacenter. Nothing was changed. Run `ctl doctor` to find the cause, " +
			"or `ctl members` to list the known servers (add -wan for other datacenters). If the agent has not joined " +
			"a cluster yet, run `ctl join ADDRESS`."
	case failure.NoPath:
		return "This datacenter is not part of the WAN federation. Run `ctl catalog datacenters` to list the known datacenters."
	case failure.PermissionDenied:
		if !strings.Contains(text, failure.TextPermissionDenied) && !strings.Contains(text, failure.TextACLNotFound) {
			return "" // not about the ACL token: a peering token that was already used, or a blocked endpoint
		}
		if c.tokenSource == "" {
			return "No token was sent. Provide one with --token-file, --token-command, CTL_HTTP_TOKEN_FILE or a context."
		}
		return "The token came from " + c.tokenSource + "."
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
		return "The agent expects HTTP on this port, not HTTPS. Use http:// in the address, or unset CTL_HTTP_SSL and CONSUL_HTTP_SSL."
	case isTLSError(text):
		return c.tlsErrorHint(err)
	default:
		return "Check that an agent is running at this address, or start a development agent with `ctl agent -dev`. To use a " +
			"different address, set --http-addr, CTL_HTTP_ADDR or a context. Run `ctl config explain` to see where " +
			"each setting comes from."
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
			return "The agent's certificate is not signed by a CA that this host trusts. Specify the cluster's CA certificate " +
				"with --ca-file or CTL_CACERT."
		}
		return "The agent's certificate is not signed by any CA in " + trusted + "."
	case errors.As(err, &host):
		return "The agent's certificate is not valid for this hostname. Set --tls-server-name or CTL_TLS_SERVER_NAME to one " +
			"of the names in the certificate. Run `ctl tls inspect` to list them."
	case strings.Contains(text, "tls: certificate required"):
		return "The agent requires a client certificate. Specify one with --client-cert and --client-key, or with " +
			"CTL_CLIENT_CERT and CTL_CLIENT_KEY. To create one, run `ctl tls cert create -cli`."
	case strings.Contains(text, "remote error: tls:"):
		return "The agent rejected " + describeFile("client-cert", "the client certificate") + ". It may have expired, or be signed by a CA that the agent " +
			"does not trust. Check the agent log for the reason, and examine the certificate with `ctl tls inspect`."
	case strings.Contains(text, "expired or is not yet valid"):
		return "The agent's certificate has expired or is not yet valid. Replace it, or check the clocks on both hosts."
	}
	return "The TLS handshake failed. Check --ca-file, --client-cert, --client-key and --tls-server-name."
}
