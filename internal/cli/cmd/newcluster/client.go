package newcluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// connectTimeout is the timeout for one server, after which the next one is tried.
const connectTimeout = 5 * time.Second

// apiClient sends requests to one of the cluster's servers. It ignores the connection settings of other commands, which
// may be for another cluster.
type apiClient struct {
	http  *http.Client
	url   string
	token string
}

// statusError is a non-200 response.
type statusError struct {
	code int
	text string
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

func hasStatusCode(err error, codes ...int) bool {
	statusErr, ok := errors.AsType[statusError](err)
	return ok && slices.Contains(codes, statusErr.code)
}

// connectToFirstServer returns a client for the first server that responds.
func connectToFirstServer(ctx context.Context, urls []string, conf *tls.Config, token string) (*apiClient, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = conf
	// A redirect could lead to plain HTTP, where no certificate is verified, and would keep the token.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	a := &apiClient{http: &http.Client{Transport: transport, CheckRedirect: noRedirect}, token: token}
	var errs []error
	for _, a.url = range urls {
		attemptCtx, cancel := context.WithTimeout(ctx, connectTimeout)
		err := a.doRequest(attemptCtx, http.MethodGet, "/v1/status/leader", nil, nil)
		cancel()
		if err == nil {
			return a, nil
		}
		errs = append(errs, err)
	}
	return nil, cli.Failf("No server of the cluster answers: %w", errors.Join(errs...))
}

// doRequest sends body, as is if it is a []byte and otherwise as JSON, and decodes the response into out. A *[]byte
// receives the raw response.
func (a *apiClient) doRequest(ctx context.Context, method, path string, body, out any) error {
	var reqBody io.Reader
	switch b := body.(type) {
	case nil:
	case []byte:
		reqBody = bytes.NewReader(b)
	default:
		text, err := json.Marshal(b)
		if err != nil {
			return err
		}
		reqBody = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, reqBody)
	if err != nil {
		return err
	}
	if a.token != "" {
		req.Header.Set(api.TokenHeader, a.token)
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1000)) // for the error
		return statusError{resp.StatusCode, strings.TrimSpace(string(text))}
	}
	switch out := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*out, err = io.ReadAll(resp.Body)
		return err
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		return fmt.Errorf("read the response to %s %s: %w", method, path, err)
	}
	return nil
}

var errUnknownCA = errors.New("the certificate was not issued by the authority of the cluster")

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
					return errors.New("the certificate is not that of a server")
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
	if err := a.doRequest(ctx, http.MethodGet, "/v1/operator/keyring?local-only", nil, &rings); err != nil {
		return "", cli.Failf("Error reading the gossip key: %w", err)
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
		return "", cli.Failf("No agent has reported a gossip key: is the cluster encrypted?")
	}
	return key, nil
}

// aclToken is an ACL token in requests and responses.
type aclToken struct {
	SecretID          string `json:",omitempty"`
	Description       string
	NodeIdentities    []map[string]string `json:",omitempty"`
	TemplatedPolicies []map[string]string `json:",omitempty"`
}

// ensureAgentToken returns an agent's token, creating it if necessary. The servers create the same kind of token for
// the initial hosts.
func (a *apiClient) ensureAgentToken(ctx context.Context, datacenter, name string) (string, error) {
	wanted := aclToken{
		Description:       "Agent " + name,
		NodeIdentities:    []map[string]string{{"NodeName": name, "Datacenter": datacenter}},
		TemplatedPolicies: []map[string]string{{"TemplateName": "builtin/dns"}},
	}
	var all []aclToken
	if err := a.doRequest(ctx, http.MethodGet, "/v1/acl/tokens", nil, &all); err != nil {
		return "", cli.Failf("Error reading the tokens of agents: %w", err)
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
	if err := a.doRequest(ctx, http.MethodPut, "/v1/acl/token", wanted, &created); err != nil {
		return "", cli.Failf("Error creating the token %q: %w", wanted.Description, err)
	}
	return created.SecretID, nil
}
