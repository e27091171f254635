// Package meshapi serves the routes that combine the catalog with the service mesh's configuration entries: gateway
// services, effective proxy settings, and virtual IPs.
//
// The logic is in packages gateway, proxydefaults and virtualip.
//
// Source: the public documentation of the catalog's HTTP API and of transparent proxies.
package meshapi

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

type meshAPI struct{ endpoint.Deps }

// New returns the mesh endpoint.
func New(d endpoint.Deps) endpoint.Endpoint {
	a := &meshAPI{Deps: d}
	return endpoint.Endpoint{
		Routes: []httpapi.Route{
			{
				Method: http.MethodGet, Pattern: "/v1/catalog/gateway-services/{gateway}", Where: httpapi.Server,
				Consistency: true, Discovery: true, Cacheable: true, Handle: a.handleListGatewayServices,
			},
			{Method: http.MethodGet, Pattern: "/v1/ctl/proxy-defaults", Where: httpapi.Server, Handle: a.handleGetDefaultsEntries},
			{Method: http.MethodGet, Pattern: "/v1/ctl/virtual-ip/{service}", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.handleGetVirtualIPs},
			{Method: http.MethodPut, Pattern: "/v1/internal/service-virtual-ip", Where: httpapi.Leader, Handle: a.handleReplaceManualVIPs},
		},
		Tasks: []leader.Task{{Name: "virtual IP assignment", Run: a.assignMissingVIPs}},
	}
}

// serviceName is the name of a service in a response.
type serviceName struct{ Name string }

// gatewayService is a service behind a gateway in the format of the public API.
type gatewayService struct {
	Gateway      serviceName
	Service      serviceName
	GatewayKind  string
	Port         int      `json:",omitempty"`
	Protocol     string   `json:",omitempty"`
	Hosts        []string `json:",omitempty"`
	CAFile       string   `json:",omitempty"`
	CertFile     string   `json:",omitempty"`
	KeyFile      string   `json:",omitempty"`
	SNI          string   `json:",omitempty"`
	FromWildcard bool     `json:",omitempty"`
	CreateIndex  uint64
	ModifyIndex  uint64
}

func (a *meshAPI) handleListGatewayServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("gateway")
	if name == "" {
		return nil, failure.New(failure.BadRequest, "Missing gateway name")
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, name, authz.Read); err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var links []gateway.Link
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		links, res, err = gateway.LinkedServices(ws, tx, name)
		return res, err
	})
	body := make([]gatewayService, 0, len(links))
	for _, l := range links {
		if r.Visible(auth.Allow(authz.Service, l.Service, authz.Read)) {
			body = append(body, gatewayService{
				Gateway: serviceName{l.Gateway}, Service: serviceName{l.Service}, GatewayKind: l.Kind, Port: l.Port, Protocol: l.Protocol, Hosts: l.Hosts,
				CAFile: l.CAFile, CertFile: l.CertFile, KeyFile: l.KeyFile, SNI: l.SNI, FromWildcard: l.FromWildcard,
				CreateIndex: l.CreateIndex, ModifyIndex: l.ModifyIndex,
			})
		}
	}
	return &httpapi.Response{Meta: &meta, Body: body}, err
}

// handleGetDefaultsEntries returns the configuration entries with the defaults for an agent's proxies. The "service"
// parameters name the proxies' destination services and upstreams.
func (a *meshAPI) handleGetDefaultsEntries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	services := slices.DeleteFunc(slices.Clone(r.Query["service"]), func(name string) bool {
		return !r.Visible(auth.Allow(authz.Service, name, authz.Read))
	})
	var found *proxydefaults.Entries
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = proxydefaults.CollectEntries(configentry.Entries{Tx: tx, Watch: ws}, services)
		return query.Result{Index: defaultsEntriesModifyIndex(tx), Found: true}, nil
	})
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// defaultsEntriesModifyIndex returns the index of the last change to a proxy-defaults or service-defaults entry.
func defaultsEntriesModifyIndex(tx *store.Txn) uint64 {
	return max(configentry.KindIndex(tx, entry.KindProxyDefaults), configentry.KindIndex(tx, entry.KindServiceDefaults))
}

// virtualIPs contains the virtual IPs of a service.
type virtualIPs struct {
	Automatic string
	Manual    []string
}

// handleGetVirtualIPs returns the virtual IPs of a service, or null if it has none or the token cannot read the
// service.
func (a *meshAPI) handleGetVirtualIPs(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var row *virtualip.Row
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, res, err = virtualip.Get(ws, tx, service)
		return res, err
	})
	var body *virtualIPs
	if row != nil && r.Visible(auth.Allow(authz.Service, service, authz.Read)) {
		body = &virtualIPs{Automatic: row.AutomaticIP(), Manual: row.Manual}
	}
	return &httpapi.Response{Meta: &meta, Body: body}, err
}

// unassignedService is a service that lost a virtual IP.
type unassignedService struct {
	ServiceName serviceName
	Peer        string
}

// handleReplaceManualVIPs replaces the manual virtual IPs of a service.
func (a *meshAPI) handleReplaceManualVIPs(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Mesh, "", authz.Write); err != nil {
		return nil, err
	}
	var body struct {
		Service    string
		ManualVIPs []string
	}
	if err := r.DecodeBody(&body, false); err != nil {
		return nil, err
	}
	for _, ip := range body.ManualVIPs {
		if parsed, err := netip.ParseAddr(ip); err != nil || !parsed.Is4() {
			return nil, failure.Newf(failure.Invalid, "%q is not a valid IPv4 address", ip)
		}
	}
	var resp struct {
		Found          bool
		UnassignedFrom []unassignedService
	}
	var err error
	if resp.Found, err = a.hasOrNeedsVirtualIP(ctx, body.Service); err != nil || !resp.Found {
		return &httpapi.Response{Body: resp}, err
	}
	result, err := a.Applier.Apply(ctx, virtualip.TypeReplace, &virtualip.Replacement{Service: body.Service, Manual: body.ManualVIPs})
	if err != nil {
		return nil, err
	}
	previousOwners, _ := result.([]string)
	for _, name := range previousOwners {
		resp.UnassignedFrom = append(resp.UnassignedFrom, unassignedService{ServiceName: serviceName{name}})
	}
	return &httpapi.Response{Body: resp}, nil
}

// hasOrNeedsVirtualIP reports whether a service has a virtual IP or should have one.
func (a *meshAPI) hasOrNeedsVirtualIP(ctx context.Context, service string) (found bool, err error) {
	_, err = a.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		row, res, err := virtualip.Get(ws, tx, service)
		if found = row != nil; found || err != nil {
			return res, err
		}
		names, err := configEntryServiceNames(nil, tx)
		found = slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, service) })
		return res, err
	})
	return found, err
}
