package configentryapi

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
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
	req := discochain.Request{Service: service, Datacenter: a.Datacenter}
	if dc := r.Query.Get("compile-dc"); dc != "" {
		req.Datacenter = dc
	}
	if r.Method == http.MethodPost {
		var err error
		if req.Overrides, err = parseChainOverrides(r.Body); err != nil {
			return nil, err
		}
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Read); err != nil {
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

// parseChainOverrides decodes the body of a discovery chain request. Keys and values are as lenient as in entries.
func parseChainOverrides(body []byte) (discochain.Overrides, error) {
	var given struct {
		OverrideMeshGateway    discochain.MeshGatewayConfig
		OverrideProtocol       string
		OverrideConnectTimeout entry.Duration
	}
	if err := entry.ParseInto(body, &given); err != nil {
		return discochain.Overrides{}, err
	}
	o := discochain.Overrides{
		MeshGateway:    given.OverrideMeshGateway,
		Protocol:       given.OverrideProtocol,
		ConnectTimeout: time.Duration(given.OverrideConnectTimeout),
	}
	if !slices.Contains([]string{"", "none", "local", "remote"}, o.MeshGateway.Mode) {
		return o, failure.New(failure.BadRequest, "Invalid OverrideMeshGateway.Mode parameter")
	}
	return o, nil
}
