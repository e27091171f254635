package newcluster

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// connectTimeout is the timeout for one server, after which the next one is tried.
const connectTimeout = 5 * time.Second

// apiClient sends requests to one of the cluster's servers. It ignores the connection settings of other commands, which
// may be for another cluster.
type apiClient struct{ *client.Client }

func newAPIClient(endpoint client.Endpoint, token string) *apiClient {
	return &apiClient{client.NewHTTP(endpoint.Send, client.ErrorFormat{
		Status: func(status int, _ http.Header, text string) error {
			return fmt.Errorf("status %w", &client.StatusError{Status: status, Text: text[:min(len(text), 1000)]})
		},
		Decode: func(method, path string, err error) error {
			return fmt.Errorf("read the response to %s %s: %w", method, path, err)
		},
	}).WithToken(token)}
}

// connectToAnyServer returns a client for the first server that responds.
func connectToAnyServer(ctx context.Context, urls []string, conf *tls.Config, token string) (*apiClient, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = conf
	// A redirect could lead to plain HTTP, where no certificate is verified, and would keep the token.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	httpClient := &http.Client{Transport: transport, CheckRedirect: noRedirect}
	var errs []error
	for _, u := range urls {
		a := newAPIClient(client.Endpoint{URL: u, HTTP: httpClient}, token)
		_, err := a.WithTimeout(connectTimeout).Get(ctx, "/v1/status/leader", client.Options{}, nil)
		if err == nil {
			return a, nil
		}
		errs = append(errs, err)
	}
	return nil, cli.Failf("cannot reach any server in the cluster: %w", errors.Join(errs...))
}

var errUnknownCA = errors.New("the certificate was not issued by the cluster CA")

// pinnedCATLSConfig returns a TLS config that accepts only servers whose certificate was issued by the CA with the
// SHA-256 hash caHash. The CA certificate must be in knownCAs or in the server's chain.
func pinnedCATLSConfig(caHash [sha256.Size]byte, knownCAs ...*x509.Certificate) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // VerifyConnection replaces the verification
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf := s.PeerCertificates[0]
			for _, caCert := range slices.Concat(knownCAs, s.PeerCertificates[1:]) {
				if sha256.Sum256(caCert.Raw) != caHash {
					continue
				}
				roots := x509.NewCertPool()
				roots.AddCert(caCert)
				if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
					return fmt.Errorf("%w: %w", errUnknownCA, err)
				}
				if !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.HasPrefix(name, string(certgen.Server)+".") }) {
					return errors.New("the certificate is not a server certificate")
				}
				return nil
			}
			return errUnknownCA
		},
	}
}

// fetchGossipKey returns the key that the agents use. It queries only the LAN pool: listing all pools fails while a
// server is down, such as the one being replaced.
func (a *apiClient) fetchGossipKey(ctx context.Context) (string, error) {
	var rings []struct {
		PrimaryKeys map[string]int
	}
	localOnly := client.Options{Query: url.Values{"local-only": {""}}}
	if _, err := a.Get(ctx, "/v1/operator/keyring", localOnly, &rings); err != nil {
		return "", cli.Failf("Error reading the gossip encryption key: %w", err)
	}
	key, agents := "", 0
	for _, r := range rings {
		for k, n := range r.PrimaryKeys {
			if n > agents { // a rotation may not have reached all agents
				key, agents = k, n
			}
		}
	}
	if key == "" {
		return "", cli.Failf("no agent reported a gossip encryption key; check that gossip encryption is enabled")
	}
	return key, nil
}

// aclToken is an ACL token in requests and responses.
type aclToken struct {
	SecretID          string `json:",omitempty"`
	Description       string
	Policies          []aclPolicy         `json:",omitempty"`
	NodeIdentities    []map[string]string `json:",omitempty"`
	TemplatedPolicies []map[string]string `json:",omitempty"`
}

// ensureAgentToken returns an agent's token, creating it if necessary. The servers create the same kind of token for
// the initial hosts.
func (a *apiClient) ensureAgentToken(ctx context.Context, datacenter, nodeName string) (string, error) {
	wanted := aclToken{
		Description:       "Agent " + nodeName,
		NodeIdentities:    []map[string]string{{"NodeName": nodeName, "Datacenter": datacenter}},
		TemplatedPolicies: []map[string]string{{"TemplateName": "builtin/dns"}},
	}
	var all []aclToken
	if _, err := a.Get(ctx, "/v1/acl/tokens", client.Options{}, &all); err != nil {
		return "", cli.Failf("Error listing agent tokens: %w", err)
	}
	for _, t := range all {
		// The description is not enough: a token for another purpose or datacenter may have it, and the host gets the
		// secret.
		hasNodeIdentity := slices.ContainsFunc(t.NodeIdentities, func(i map[string]string) bool { return maps.Equal(i, wanted.NodeIdentities[0]) })
		if hasNodeIdentity && t.Description == wanted.Description {
			return t.SecretID, nil
		}
	}
	return a.createToken(ctx, wanted)
}

func (a *apiClient) createToken(ctx context.Context, wanted aclToken) (string, error) {
	var created aclToken
	if _, err := a.Put(ctx, "/v1/acl/token", client.Options{}, wanted, &created); err != nil {
		return "", cli.Failf("Error creating the token %q: %w", wanted.Description, err)
	}
	return created.SecretID, nil
}
