package autoencrypt

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Client obtains and renews a client agent's auto-encrypt certificate. All fields are required.
type Client struct {
	// TLS receives the certificate and the CAs to trust.
	TLS *tlsconf.Store
	// Dial opens TCP connections to servers.
	Dial rpc.Dialer
	// Servers returns the RPC addresses of the live servers.
	Servers func() []string
	// Roots provides the cluster's CA roots.
	Roots *leafcert.Store
	// Token returns the agent token, or "". With ACLs, it needs node:write for Node.
	Token func() string
	// Node is the agent's node name.
	Node string
	// Request returns the names and addresses for the certificate in a trust domain.
	Request func(trustDomain string) signer.Request
	Logger  *slog.Logger
}

// Run requests a certificate and renews it, long before it expires and when the active root changes, until ctx is
// canceled. It returns nil.
func (c *Client) Run(ctx context.Context, ready func()) error {
	ready()
	pool := rpc.NewPool(rpc.PoolConfig{Dial: c.TLS.Dialer(tlsconf.ProtocolSign, tlsconf.DialFunc(c.Dial))})
	defer func() { _ = pool.Close() }() // there are no pending requests
	retry := backoff.New(minBackoff, maxBackoff)
	for ctx.Err() == nil {
		got, err := c.requestCertificate(ctx, pool)
		if err != nil {
			if ctx.Err() == nil {
				d := retry.Next()
				level := slog.LevelWarn
				if errors.Is(err, errNoServer) {
					level = slog.LevelDebug // the log lines about joining show the reason
				}
				c.Logger.Log(ctx, level, "failed to get a certificate from the servers, will retry", logging.KeyError, err, "retry_in", d)
				backoff.SleepUntilSignal(ctx, backoff.RetrySignal(ctx), d)
			}
			continue
		}
		retry = backoff.New(minBackoff, maxBackoff)
		c.TLS.SetAutoEncryptCert(got.pair, got.trusted)
		leaf := got.pair.Leaf
		c.Logger.Info("received certificate from the servers", "identity", leaf.URIs[0].String(), "expires", leaf.NotAfter.UTC().Format(time.RFC3339))
		c.awaitRenewalDue(ctx, got)
	}
	return nil
}

// issuedCert is a certificate with the roots that were returned with it.
type issuedCert struct {
	pair          *tls.Certificate
	trusted       []*x509.Certificate
	signingRootID string // root that signed it
}

// awaitRenewalDue waits until the certificate must be renewed: after about two thirds of its validity, if it
// is not valid yet, or shortly after another root has become active.
// New roots are trusted immediately.
func (c *Client) awaitRenewalDue(ctx context.Context, got *issuedCert) {
	leaf := got.pair.Leaf
	lifetime := time.Until(leaf.NotAfter)
	renew := time.NewTimer(lifetime*60/100 + rand.N(max(lifetime/10, 1)))
	defer renew.Stop()
	watch, stop := context.WithCancel(ctx)
	changed := make(chan struct{})
	done := make(chan struct{})
	go func() { // exits when watch is canceled; awaited below
		defer close(done)
		var index uint64
		for watch.Err() == nil {
			roots, _, err := c.Roots.Roots(watch, index, time.Minute)
			if err != nil {
				backoff.SleepUntilSignal(watch, backoff.RetrySignal(watch), maxBackoff)
				continue
			}
			index = roots.Index
			trusted, resp, err := parseRoots(roots.JSON)
			if err != nil {
				continue
			}
			if resp.ActiveRootID != got.signingRootID {
				close(changed)
				return
			}
			if len(trusted) != len(got.trusted) {
				got.trusted = trusted
				c.TLS.SetAutoEncryptCert(got.pair, trusted)
			}
		}
	}()
	clock := time.NewTicker(signer.PrematureCheckInterval)
	defer clock.Stop()
	for waiting := true; waiting; {
		waiting = false
		select {
		case <-changed:
			backoff.Sleep(ctx, rand.N(2*time.Second)) // so that not all agents renew at once
		case <-clock.C:
			waiting = !signer.IsPremature(leaf.NotBefore, time.Now())
		case <-renew.C:
		case <-ctx.Done():
		}
	}
	stop()
	<-done
}

var errNoServer = errors.New("no known servers: this agent has not joined a cluster yet")

// requestCertificate sends the request to the servers in random order, until one returns a certificate.
func (c *Client) requestCertificate(ctx context.Context, pool *rpc.Pool) (*issuedCert, error) {
	addresses := c.Servers()
	if len(addresses) == 0 {
		return nil, errNoServer
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	var errs []error
	for _, addr := range addresses {
		got, err := c.requestCertificateFrom(ctx, pool, addr)
		if err == nil {
			return got, nil
		}
		errs = append(errs, fmt.Errorf("server %s: %w", addr, err))
	}
	return nil, errors.Join(errs...)
}

// requestTimeout is the timeout for one server.
const requestTimeout = 10 * time.Second

func (c *Client) requestCertificateFrom(ctx context.Context, pool *rpc.Pool, addr string) (*issuedCert, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer pool.CloseAddress(addr) // the next request is hours away
	call := func(verb, path string, body []byte) ([]byte, error) {
		resp, err := rpc.Call(ctx, pool, addr, certificateMethod, &httpapi.WireRequest{Method: verb, Path: path, Body: body, Token: c.Token()})
		if err == nil && resp.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", resp.Status, strings.TrimSpace(string(resp.Body)))
		}
		if err != nil {
			return nil, err
		}
		return resp.Body, nil
	}
	body, err := call(http.MethodGet, pathRoots, nil)
	if err != nil {
		return nil, err
	}
	trusted, roots, err := parseRoots(body)
	if err != nil {
		return nil, err
	}
	key, keyPEM, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		return nil, err
	}
	csr, err := signer.NewRequest(c.Request(roots.TrustDomain), key)
	if err != nil {
		return nil, err
	}
	if body, err = json.Marshal(caapi.SignRequest{CSR: csr, Node: c.Node}); err != nil {
		return nil, err
	}
	if body, err = call(http.MethodPut, caapi.SignPath, body); err != nil {
		return nil, err
	}
	var signed caapi.SignResponse
	if err := json.Unmarshal(body, &signed); err != nil {
		return nil, fmt.Errorf("parse the certificate: %w", err)
	}
	pair, err := tls.X509KeyPair([]byte(signed.CertPEM), []byte(keyPEM))
	if err != nil {
		return nil, fmt.Errorf("parse the certificate: %w", err)
	}
	if now := time.Now(); now.After(pair.Leaf.NotAfter) || len(pair.Leaf.URIs) != 1 {
		return nil, fmt.Errorf("the server returned an invalid certificate (expiry: %s); check that the clocks are in sync", pair.Leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return &issuedCert{pair: &pair, trusted: trusted, signingRootID: signed.RootID}, nil
}
