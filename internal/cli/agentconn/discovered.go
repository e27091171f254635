package agentconn

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// This file handles addresses that a command discovers from the cluster. Any client host can choose those in gossip and
// the catalog, and any user of a host can listen on a free port. So the operator's token and password are sent only to
// addresses that the operator gave, except in [Conn.ServerEndpoint].

// Node identifies a node's agent at an address discovered from the cluster.
type Node struct {
	Name, Address string
	// Datacenter is "" for the datacenter of the agent that the operator gave.
	Datacenter string
}

// NodeEndpoint returns an endpoint for a node's agent. Its requests never carry the command's token. Each carries a
// credential that is valid only for that request on that node, issued by a server through via, an agent that the
// operator gave. A request without a credential is anonymous. Client must have been called.
func (c *Conn) NodeEndpoint(via Endpoint, node Node) (Endpoint, error) {
	a, err := c.newAgentPool([]string{node.Address})
	if err != nil {
		return Endpoint{}, err
	}
	t := &credentialTransport{
		anonymous: roundTripper{agents: a, readOnlyErr: c.ReadOnlyError(), tracker: c.tracker},
		via:       via,
		node:      node,
		hasToken:  c.Token() != "",
	}
	return newNoRedirectEndpoint(a, t), nil
}

// ServerEndpoint returns an endpoint for the agent at address, whose host the caller found in the Raft configuration.
// The command's token, if any, is sent only over HTTPS to a verified server certificate. Client must have been called.
func (c *Conn) ServerEndpoint(address string) (Endpoint, error) {
	a, err := c.newAgentPool([]string{address})
	if err != nil {
		return Endpoint{}, err
	}
	token := c.Token()
	if token != "" {
		transport, ok := a.list[0].transport.(*http.Transport)
		if !ok || a.list[0].base.Scheme != "https" {
			return Endpoint{}, fmt.Errorf("cannot send the token to %s because it does not use HTTPS", address)
		}
		transport.TLSClientConfig.VerifyConnection = requireServerRoleCert
	}
	return newNoRedirectEndpoint(a, &roundTripper{agents: a, token: token, readOnlyErr: c.ReadOnlyError(), tracker: c.tracker}), nil
}

// newNoRedirectEndpoint returns an endpoint that does not follow redirects, which would let the remote side choose the
// request for which it gets a credential.
func newNoRedirectEndpoint(a *agentPool, t http.RoundTripper) Endpoint {
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return Endpoint{Address: a.list[0].address, URL: a.baseURL(), HTTP: &http.Client{Transport: t, CheckRedirect: noRedirect}}
}

// requireServerRoleCert fails unless the peer has a verified certificate with a name server.DATACENTER.DOMAIN.
func requireServerRoleCert(s tls.ConnectionState) error {
	if len(s.VerifiedChains) == 0 {
		return errors.New("cannot send the token to an agent with an unverified certificate")
	}
	leaf := s.VerifiedChains[0][0]
	// With auto_encrypt, a client agent chooses the DNS names in its certificate, but not this URI.
	client := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool { return strings.HasPrefix(u.Path, "/agent/client/") })
	if client || !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.HasPrefix(name, "server.") }) {
		return errors.New("cannot send the token to an agent that does not present a server certificate")
	}
	return nil
}

// credentialTransport adds a credential to each request.
type credentialTransport struct {
	anonymous roundTripper
	via       Endpoint
	node      Node
	hasToken  bool
}

// RoundTrip implements http.RoundTripper.
func (t *credentialTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if !t.hasToken {
		return t.anonymous.RoundTrip(req)
	}
	next := t.anonymous
	var issueErr error // not fatal yet: the request may need no token
	next.token, issueErr = t.via.API().IssueCredential(
		req.Context(), t.node.Name, req.Method, req.URL.RequestURI(), client.Options{Datacenter: t.node.Datacenter})
	resp, err := next.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusForbidden {
		return resp, err
	}
	text := client.ReadErrorText(resp)
	const advice = "; your token is only sent to addresses that you specify explicitly"
	switch {
	case IsNotFound(issueErr):
		text = "the servers cannot issue credentials for other agents (they run Consul or an older version of ctl)" + advice
	case issueErr != nil:
		return nil, fmt.Errorf("get a credential for node %s: %w", t.node.Name, issueErr)
	case next.token != "" && strings.Contains(text, failure.TextACLNotFound):
		text = "the agent does not accept server-issued credentials (it runs Consul or an older version of ctl)" + advice
	}
	resp.Body, resp.ContentLength = io.NopCloser(strings.NewReader(text)), int64(len(text))
	return resp, nil
}
