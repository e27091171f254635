// Package connectapi serves the routes below /v1/agent/connect/ca/: the root certificates, and a service's certificate
// with its private key.
//
// The agent serves them from its cache, which package leafcert updates, in every consistency mode. The private key is
// only in the response.
//
// Connections are authorized in package intentionapi.
//
// Source: the public documentation of the agent HTTP API.
package connectapi

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Certificates provides the certificates in the agent's cache.
type Certificates interface {
	// Roots returns the root certificates when their index is above index, or after the wait.
	Roots(ctx context.Context, index uint64, wait time.Duration) (*leafcert.Roots, leafcert.Freshness, error)
	// Leaf does the same for the certificate of a service.
	Leaf(ctx context.Context, token, service string, index uint64, wait time.Duration) (*leafcert.Leaf, leafcert.Freshness, error)
}

// API contains the dependencies of the routes.
type API struct {
	Certificates Certificates
	Authz        authz.Resolver
	Datacenter   string
	// DefaultWait is the timeout of a blocking query that specifies none; MaxWait is the longest that it can specify.
	DefaultWait, MaxWait time.Duration
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/agent/connect/ca/roots", Where: httpapi.Local, Handle: a.handleGetRoots, Public: true},
		{Method: http.MethodGet, Pattern: "/v1/agent/connect/ca/leaf/{service}", Where: httpapi.Local, Handle: a.handleGetLeaf},
	}
}

// jitteredWait returns how long a query blocks, with up to a sixteenth added as jitter.
func (a *API) jitteredWait(requested time.Duration) time.Duration {
	if requested <= 0 {
		requested = a.DefaultWait
	}
	requested = min(requested, a.MaxWait)
	return requested + rand.N(requested/16+1)
}

// requireLocalDatacenter fails if the request is for another datacenter.
func (a *API) requireLocalDatacenter(r *httpapi.Request) error {
	if dc := r.Options.Datacenter; dc != "" && !strings.EqualFold(dc, a.Datacenter) {
		return failure.New(failure.NoPath, failure.TextNoPath)
	}
	return nil
}

func (a *API) handleGetRoots(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireLocalDatacenter(r); err != nil {
		return nil, err
	}
	roots, fresh, err := a.Certificates.Roots(ctx, r.Options.MinIndex, a.jitteredWait(r.Options.MaxWait))
	if err != nil {
		return nil, err
	}
	resp := newCacheResponse(roots.Index, fresh)
	resp.Raw = roots.JSON
	return resp, nil
}

// leafResponse is the certificate of a service in the format of the public API.
type leafResponse struct {
	SerialNumber  string
	CertPEM       string
	PrivateKeyPEM string
	Service       string
	ServiceURI    string
	ValidAfter    time.Time
	ValidBefore   time.Time
	CreateIndex   uint64
	ModifyIndex   uint64
}

func (a *API) handleGetLeaf(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	if service == "" {
		return nil, failure.New(failure.BadRequest, failure.TextMissingService)
	}
	if err := a.requireLocalDatacenter(r); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Write); err != nil {
		return nil, err
	}
	l, fresh, err := a.Certificates.Leaf(ctx, r.Options.Token, service, r.Options.MinIndex, a.jitteredWait(r.Options.MaxWait))
	if err != nil {
		return nil, err
	}
	resp := newCacheResponse(l.ModifyIndex, fresh)
	resp.Body = leafResponse{
		SerialNumber: l.SerialNumber, CertPEM: l.CertPEM, PrivateKeyPEM: l.PrivateKeyPEM, Service: l.Service, ServiceURI: l.URI,
		ValidAfter: l.ValidAfter, ValidBefore: l.ValidBefore, CreateIndex: l.CreateIndex, ModifyIndex: l.ModifyIndex,
	}
	return resp, nil
}

// newCacheResponse returns a response with the agent's cache headers.
func newCacheResponse(index uint64, fresh leafcert.Freshness) *httpapi.Response {
	h := http.Header{api.CacheHeader: {"MISS"}}
	if fresh.Hit {
		h = http.Header{api.CacheHeader: {"HIT"}, "Age": {strconv.Itoa(int(fresh.Age.Seconds()))}}
	}
	return &httpapi.Response{Header: h, Meta: &query.Meta{Index: index, KnownLeader: fresh.Age == 0, LastContact: fresh.Age}}
}
