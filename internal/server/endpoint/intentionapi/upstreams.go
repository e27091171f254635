package intentionapi

import (
	"context"
	"net/netip"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
)

// allowedUpstreams holds the services that a service is allowed to connect to, or to send at least some requests to.
type allowedUpstreams struct {
	// Services maps virtual addresses to service names.
	Services map[netip.Addr]string
	// Destinations maps service names to their addresses outside the mesh, if they have any.
	Destinations map[string]*entry.Destination `json:",omitempty"`
}

// handleListAllowedUpstreams returns the services that a service is allowed to connect to.
func (a *intentionAPI) handleListAllowedUpstreams(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, source, authz.Write); err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found allowedUpstreams
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = allowedUpstreams{map[netip.Addr]string{}, map[string]*entry.Destination{}}
		list, res, err := listAllIntentions(ws, tx)
		if err != nil {
			return res, err
		}
		rows, vipRes, err := virtualip.List(ws, tx)
		if err != nil {
			return vipRes, err
		}
		external, defaults, err := listExternalDestinations(ws, tx)
		isAllowed := newCanConnectPredicate(list, source, a.DefaultAllow)
		for _, row := range rows {
			if !isAllowed(row.Service) || !r.Visible(auth.Allow(authz.Service, row.Service, authz.Read)) {
				continue
			}
			if d := external[strings.ToLower(row.Service)]; d != nil {
				found.Destinations[row.Service] = d
			}
			for _, text := range append([]string{row.AutomaticIP()}, row.Manual...) {
				if ip, err := netip.ParseAddr(text); err == nil {
					found.Services[ip] = row.Service
				}
			}
		}
		return query.Result{Index: max(res.Index, vipRes.Index, defaults), Found: true}, err
	})
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// listExternalDestinations returns the addresses of services outside the mesh by lowercase service name, and their
// index.
func listExternalDestinations(ws store.WatchSet, tx *store.Txn) (map[string]*entry.Destination, uint64, error) {
	rows, _, err := configentry.List(ws, tx, entry.KindServiceDefaults)
	all := map[string]*entry.Destination{}
	for _, row := range rows {
		e, _ := row.Entry() // a newer version may have written it
		if d, ok := e.(*entry.ServiceDefaults); ok && d.Destination != nil {
			all[strings.ToLower(row.Name)] = d.Destination
		}
	}
	return all, configentry.KindIndex(tx, entry.KindServiceDefaults), err
}

// newCanConnectPredicate returns a function that reports whether source is allowed to connect to a service.
// defaultAllow applies if no intention matches.
func newCanConnectPredicate(all []intention.Intention, source string, defaultAllow bool) func(service string) bool {
	// For each destination, the intention with the highest precedence wins. An exact destination takes precedence over
	// the wildcard.
	deciding := map[string]*intention.Intention{}
	for i := range all {
		x := &all[i]
		if last := deciding[x.DestinationName]; x.SourcePeer == "" && intention.NameMatches(x.SourceName, source) && (last == nil || last.Precedence < x.Precedence) {
			deciding[x.DestinationName] = x
		}
	}
	return func(service string) bool {
		x := deciding[service]
		if x == nil {
			x = deciding[entry.Wildcard]
		}
		if x == nil {
			return defaultAllow
		}
		return x.Action == api.IntentionAllow || len(x.Permissions) > 0
	}
}
