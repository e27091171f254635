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

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// connectTime is the timeout for one server, after which the next one is tried.
const connectTime = 5 * time.Second

// api sends requests to a server of the cluster. It does not use the settings of other commands, which may be for another
// cluster.
type api struct {
	http  *http.Client
	url   string
	token string
}

// statusError is a refusal.
type statusError struct {
	code int
	text string
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.text) }

func refusedWith(err error, codes ...int) bool {
	refusal, ok := errors.AsType[statusError](err)
	return ok && slices.Contains(codes, refusal.code)
}

// connect returns the first server that answers.
func connect(ctx context.Context, urls []string, conf *tls.Config, token string) (*api, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = conf
	// A redirect could lead to plain HTTP, where no certificate is verified, and would keep the token.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	a := &api{http: &http.Client{Transport: transport, CheckRedirect: stay}, token: token}
	var failed []error
	for _, a.url = range urls {
		tried, cancel := context.WithTimeout(ctx, connectTime)
		err := a.call(tried, http.MethodGet, "/v1/status/leader", nil, nil)
		cancel()
		if err == nil {
			return a, nil
		}
		failed = append(failed, err)
	}
	return nil, cli.Failf("No server of the cluster answers: %w", errors.Join(failed...))
}

// call sends a request with a body of JSON, or of bytes, and decodes the response into out; the response itself if that is a *[]byte.
func (a *api) call(ctx context.Context, method, path string, body, out any) error {
	var sent io.Reader
	switch b := body.(type) {
	case nil:
	case []byte:
		sent = bytes.NewReader(b)
	default:
		text, err := json.Marshal(b)
		if err != nil {
			return err
		}
		sent = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, sent)
	if err != nil {
		return err
	}
	if a.token != "" {
		req.Header.Set("X-Consul-Token", a.token)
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

var errOtherAuthority = errors.New("the certificate was not issued by the authority of the cluster")

// pinned returns settings that accept servers whose certificate was issued by the authority with a SHA-256 hash. The authority's
// certificate is one of known, or follows that of the server.
func pinned(hash [sha256.Size]byte, known ...*x509.Certificate) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, // VerifyConnection replaces the verification
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf := s.PeerCertificates[0]
			for _, authority := range slices.Concat(known, s.PeerCertificates[1:]) {
				if sha256.Sum256(authority.Raw) != hash {
					continue
				}
				roots := x509.NewCertPool()
				roots.AddCert(authority)
				if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
					return fmt.Errorf("%w: %w", errOtherAuthority, err)
				}
				if !slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return strings.HasPrefix(name, string(certgen.Server)+".") }) {
					return errors.New("the certificate is not that of a server")
				}
				return nil
			}
			return errOtherAuthority
		},
	}
}

// gossipKey returns the key that the agents use. It asks only the LAN pool: the list of all pools fails while a server is down,
// such as the one that is being replaced.
func (a *api) gossipKey(ctx context.Context) (string, error) {
	var rings []struct {
		PrimaryKeys map[string]int
	}
	if err := a.call(ctx, http.MethodGet, "/v1/operator/keyring?local-only", nil, &rings); err != nil {
		return "", cli.Failf("Error reading the gossip key: %w", err)
	}
	key, agents := "", 0
	for _, r := range rings {
		for k, n := range r.PrimaryKeys {
			if n > agents { // a rotation may not have reached all
				key, agents = k, n
			}
		}
	}
	if key == "" {
		return "", cli.Failf("No agent has reported a gossip key: is the cluster encrypted?")
	}
	return key, nil
}

// token is a token in requests and responses.
type token struct {
	SecretID          string `json:",omitempty"`
	Description       string
	NodeIdentities    []map[string]string `json:",omitempty"`
	TemplatedPolicies []map[string]string `json:",omitempty"`
}

// agentToken returns the token of an agent, and creates it if necessary. The servers create the same for the first
// machines.
func (a *api) agentToken(ctx context.Context, datacenter, name string) (string, error) {
	wanted := token{
		Description:       "Agent " + name,
		NodeIdentities:    []map[string]string{{"NodeName": name, "Datacenter": datacenter}},
		TemplatedPolicies: []map[string]string{{"TemplateName": "builtin/dns"}},
	}
	var all []token
	if err := a.call(ctx, http.MethodGet, "/v1/acl/tokens", nil, &all); err != nil {
		return "", cli.Failf("Error reading the tokens of agents: %w", err)
	}
	for _, t := range all {
		// The description is not enough: a token for another purpose or datacenter may have it, and the machine gets the secret.
		ofNode := slices.ContainsFunc(t.NodeIdentities, func(i map[string]string) bool { return maps.Equal(i, wanted.NodeIdentities[0]) })
		if ofNode && t.Description == wanted.Description {
			return t.SecretID, nil
		}
	}
	return a.newToken(ctx, wanted)
}

func (a *api) newToken(ctx context.Context, wanted token) (string, error) {
	var created token
	if err := a.call(ctx, http.MethodPut, "/v1/acl/token", wanted, &created); err != nil {
		return "", cli.Failf("Error creating the token %q: %w", wanted.Description, err)
	}
	return created.SecretID, nil
}
