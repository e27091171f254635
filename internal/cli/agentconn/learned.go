package agentconn

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// This file is about addresses that a command has learned from the cluster. Any client host can choose those of
// gossip and the catalog, and any user of a host can listen on a free port. So the operator's token and password are
// sent only to the addresses that the operator gave, with the one exception of [Conn.ServerEndpoint].

// Node is the agent of a node at an address that was learned from the cluster.
type Node struct {
	Name, Address string
	// Datacenter is "" for that of the agent that the operator gave.
	Datacenter string
}

// NodeEndpoint returns the agent of a node. Its requests never have the token of the command. Each has a credential
// that is valid only for this request on this node, and that a server issues through via, an agent that the operator
// gave. A request for which there is no credential is anonymous. Client must have been called.
func (c *Conn) NodeEndpoint(via Endpoint, node Node) (Endpoint, error) {
	a, err := c.agentsAt([]string{node.Address})
	if err != nil {
		return Endpoint{}, err
	}
	t := &credentialTransport{
		anonymous: roundTripper{agents: a, refuse: c.Refusal(), kinds: c.kinds},
		via:       via,
		node:      node,
		hasToken:  c.TokenInUse() != "",
	}
	return learnedEndpoint(a, t), nil
}

// ServerEndpoint returns the agent at address, whose host the caller has found in the Raft configuration. If the
// command has a token, it is sent, but only over HTTPS to a verified certificate of a server. Client must have been
// called.
func (c *Conn) ServerEndpoint(address string) (Endpoint, error) {
	a, err := c.agentsAt([]string{address})
	if err != nil {
		return Endpoint{}, err
	}
	token := c.TokenInUse()
	if token != "" {
		transport, ok := a.list[0].transport.(*http.Transport)
		if !ok || a.list[0].base.Scheme != "https" {
			return Endpoint{}, fmt.Errorf("the token is not sent to %s, which does not use HTTPS", address)
		}
		transport.TLSClientConfig.VerifyConnection = requireServerCertificate
	}
	return learnedEndpoint(a, &roundTripper{agents: a, token: token, refuse: c.Refusal(), kinds: c.kinds}), nil
}

// learnedEndpoint returns an endpoint that follows no redirect: the other side would choose the request for which it
// gets a credential.
func learnedEndpoint(a *agents, t http.RoundTripper) Endpoint {
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return Endpoint{Address: a.list[0].address, URL: a.base(), HTTP: &http.Client{Transport: t, CheckRedirect: stay}}
}

// requireServerCertificate fails unless the peer has a verified certificate with a name server.DATACENTER.DOMAIN.
func requireServerCertificate(s tls.ConnectionState) error {
	if len(s.VerifiedChains) == 0 {
		return errors.New("the token is not sent to an agent whose certificate is not verified")
	}
	leaf := s.VerifiedChains[0][0]
	// A client agent chooses the names in the certificate that it gets with auto_encrypt, but not this URI.
	client := slices.ContainsFunc(leaf.URIs, func(u *url.URL) bool { return strings.HasPrefix(u.Path, "/agent/client/") })
	if client || !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.HasPrefix(name, "server.") }) {
		return errors.New("the token is not sent to an agent without the certificate of a server")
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
	var unissued error // is no failure yet: the request may need no token
	next.token, unissued = t.getCredential(req.Context(), req.Method, req.URL.RequestURI())
	resp, err := next.RoundTrip(req)
	if err != nil || resp.StatusCode != http.StatusForbidden {
		return resp, err
	}
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText)) // if reading fails, the part received is shown
	resp.Body.Close()
	text := strings.TrimSpace(string(body))
	const advice = "; the token itself is sent only to addresses that you give"
	switch {
	case IsNotFound(unissued):
		text = "the servers issue no credentials for other agents (an older version, or Consul)" + advice
	case unissued != nil:
		return nil, fmt.Errorf("get a credential for node %s: %w", t.node.Name, unissued)
	case next.token != "" && strings.Contains(text, failure.TextACLNotFound):
		text = "the agent accepts no credentials (an older version, or Consul)" + advice
	}
	resp.Body, resp.ContentLength = io.NopCloser(strings.NewReader(text)), int64(len(text))
	return resp, nil
}

// getCredential returns the credential for a request, or "" if there is none for such requests. It needs no leader.
func (t *credentialTransport) getCredential(ctx context.Context, method, uri string) (string, error) {
	query := url.Values{"node": {t.node.Name}, "method": {method}, "uri": {uri}, "stale": {""}}
	if t.node.Datacenter != "" {
		query.Set("dc", t.node.Datacenter)
	}
	resp, err := t.via.Request(ctx, http.MethodGet, "/v1/ctl/credential?"+query.Encode())
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var issued struct{ Credential string }
	err = json.NewDecoder(resp.Body).Decode(&issued)
	return issued.Credential, err
}
