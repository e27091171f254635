package configentryapi

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

var (
	errDisabled = failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")
	errNoRoot   = failure.New(failure.Unavailable, "the trust domain is unknown because the CA has no root certificate yet: "+
		"waiting for the new leader to create it")
)

// handleGetDiscoveryChain compiles the discovery chain of a service.
func (a *configEntryAPI) handleGetDiscoveryChain(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if a.Disabled {
		return nil, errDisabled
	}
	service := r.PathValue("service")
	if service == "" {
		return nil, failure.New(failure.BadRequest, "Missing chain name")
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Read); err != nil {
		return nil, err
	}
	req := discochain.Request{Service: service, Datacenter: a.Datacenter}
	if dc := r.Query.Get("compile-dc"); dc != "" {
		req.Datacenter = dc
	}
	var err error
	if req.Overrides, err = parseChainOverrides(r.Body); err != nil {
		return nil, err
	}
	var chain *discochain.Chain
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		caState, _, err := ca.GetConfig(ws, tx)
		if err != nil {
			return query.Result{}, err
		}
		if caState == nil {
			return query.Result{}, errNoRoot
		}
		req.TrustDomain = spiffe.TrustDomainFor(caState.ClusterID)
		res := query.Result{Found: true}
		chain, err = discochain.Compile(configentry.Entries{Tx: tx, Watch: ws, Index: &res.Index}, req)
		if err != nil {
			return res, err
		}
		addresses, vipRes, err := virtualip.Get(ws, tx, service)
		if addresses != nil {
			chain.AutoVirtualIPs, chain.ManualVirtualIPs = []string{addresses.AutomaticIP()}, append([]string{}, addresses.Manual...)
			vipRes.Index = addresses.ModifyIndex
		}
		res.Index = max(res.Index, vipRes.Index)
		return res, err
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	return &httpapi.Response{Meta: &meta, Body: struct{ Chain *discochain.Chain }{chain}}, nil
}

// parseChainOverrides decodes the body of a discovery chain request. Durations are strings or numbers of nanoseconds.
func parseChainOverrides(body []byte) (o discochain.Overrides, err error) {
	if len(body) == 0 {
		return o, nil
	}
	var given struct {
		OverrideMeshGateway    struct{ Mode string }
		OverrideProtocol       string
		OverrideConnectTimeout any
	}
	if err := json.Unmarshal(body, &given); err != nil {
		return o, failure.Newf(failure.BadRequest, "Request decoding failed: %w", err)
	}
	o.MeshGateway.Mode, o.Protocol = given.OverrideMeshGateway.Mode, given.OverrideProtocol
	switch timeout := given.OverrideConnectTimeout.(type) {
	case nil:
	case float64:
		o.ConnectTimeout = time.Duration(timeout)
	case string:
		if o.ConnectTimeout, err = time.ParseDuration(timeout); err != nil {
			return o, failure.Newf(failure.BadRequest, "Request decoding failed: OverrideConnectTimeout: %w", err)
		}
	default:
		return o, failure.New(failure.BadRequest, "Request decoding failed: OverrideConnectTimeout must be a duration such as \"5s\"")
	}
	if !slices.Contains([]string{"", "none", "local", "remote"}, o.MeshGateway.Mode) {
		return o, failure.New(failure.BadRequest, "Invalid OverrideMeshGateway.Mode parameter")
	}
	return o, nil
}
