// Package autoencrypt gives client agents certificates that the servers issue, so that only servers need certificate
// files. It implements the setting auto_encrypt.
//
//	client agent                                server
//	     |    TLS without a client certificate    |
//	     |-- get the cluster's CA roots --------->|
//	     |-- request a certificate -------------->| signs it if it is for a client agent
//	     |    all other connections: mTLS         |
//
// The client verifies the server with its own ca_file. From agents without a certificate, servers accept only these two
// requests.
package autoencrypt

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// certificateMethod is the only RPC that agents without a certificate are allowed to use.
var certificateMethod = rpc.Method[httpapi.WireRequest, httpapi.WireResponse]{Name: "agent.certificate", Callers: rpc.Agents}

// RegisterRPC returns the registration of the RPC through which a server receives requests from agents without a
// certificate. serve handles the allowed ones.
func RegisterRPC(serve func(context.Context, *httpapi.WireRequest) *httpapi.WireResponse) rpc.Registration {
	return rpc.Handle(certificateMethod, func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
		if err := checkAllowedWithoutCert(req); err != nil {
			return nil, err
		}
		// Nothing else that a caller without a certificate claims is kept, such as Own, which lifts the rate limits.
		return serve(ctx, &httpapi.WireRequest{
			Method: req.Method,
			Path:   req.Path,
			Body:   req.Body,
			Token:  req.Token,
			From:   httpapi.FromClient,
		}), nil
	})
}

const pathRoots = "/v1/connect/ca/roots"

// checkAllowedWithoutCert fails for all requests but those for the roots and for a client agent's certificate.
func checkAllowedWithoutCert(req *httpapi.WireRequest) error {
	switch {
	case req.Method == http.MethodGet && req.Path == pathRoots && req.RawQuery == "":
		return nil
	case req.Method == http.MethodPut && req.Path == caapi.SignPath && req.RawQuery == "":
	default:
		return failure.Newf(failure.PermissionDenied, "%s %s: an agent without a certificate is only allowed to request a certificate", req.Method, req.Path)
	}
	var body caapi.SignRequest
	if err := json.Unmarshal(req.Body, &body); err != nil {
		return failure.Newf(failure.BadRequest, "invalid certificate request: %w", err)
	}
	csr, err := signer.ParseRequest([]byte(body.CSR))
	if err != nil {
		return err
	}
	if csr.Identity.Kind != spiffe.Agent {
		return failure.Newf(failure.PermissionDenied, "an agent without a certificate can only request an agent certificate, "+
			"not a certificate for %s", csr.Identity)
	}
	return nil
}

// Backoff between attempts.
const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 15 * time.Second
)

// WatchRoots keeps the CAs that a server trusts for auto-encrypt certificates in sync with the cluster's roots, until
// ctx is canceled.
func WatchRoots(ctx context.Context, store *tlsconf.Store, cluster *leafcert.Store) error {
	retry := backoff.New(minBackoff, maxBackoff)
	var index uint64
	for ctx.Err() == nil {
		roots, _, err := cluster.Roots(ctx, index, time.Minute)
		if err == nil && roots.Index != index {
			var trusted []*x509.Certificate
			if trusted, _, err = parseRoots(roots.JSON); err == nil {
				index = roots.Index
				store.SetClusterCAs(trusted)
				retry = backoff.New(minBackoff, maxBackoff)
			}
		}
		if err != nil {
			backoff.Sleep(ctx, retry.Next())
		}
	}
	return nil
}

// parseRoots decodes the response of pathRoots.
func parseRoots(body []byte) (trusted []*x509.Certificate, resp rootsResponse, err error) {
	if err := json.Unmarshal(body, &resp); err != nil {
		return nil, resp, fmt.Errorf("decode CA roots: %w", err)
	}
	for _, r := range resp.Roots {
		block, _ := pem.Decode([]byte(r.RootCert))
		if block == nil {
			return nil, resp, fmt.Errorf("CA root %s is not a PEM-encoded certificate", r.ID)
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, resp, fmt.Errorf("parse CA root %s: %w", r.ID, err)
		}
		trusted = append(trusted, c)
	}
	if resp.ActiveRootID == "" || len(trusted) == 0 {
		return nil, resp, failure.New(failure.Unavailable, "the cluster CA has no root certificate yet")
	}
	return trusted, resp, nil
}

type rootsResponse struct {
	ActiveRootID string
	TrustDomain  string
	Roots        []struct{ ID, RootCert string }
}
