package intentionapi

import (
	"context"
	"net/netip"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
)

// callees contains the services that a service may call, or to which it may send some requests.
type callees struct {
	// Services contains their names by virtual address.
	Services map[netip.Addr]string
	// Destinations contains the addresses outside the mesh of those that have some, by name.
	Destinations map[string]*entry.Destination `json:",omitempty"`
}

// callable returns the services that a service may call.
func (a *api) callable(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, source, authz.Write); err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found callees
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = callees{map[netip.Addr]string{}, map[string]*entry.Destination{}}
		list, res, err := all(ws, tx)
		if err != nil {
			return res, err
		}
		rows, of, err := virtualip.All(ws, tx)
		if err != nil {
			return of, err
		}
		outside, defaults, err := destinations(ws, tx)
		may := mayCall(list, source, a.Allow)
		for _, row := range rows {
			if !may(row.Service) || !r.Visible(auth.Allow(authz.Service, row.Service, authz.Read)) {
				continue
			}
			if d := outside[strings.ToLower(row.Service)]; d != nil {
				found.Destinations[row.Service] = d
			}
			for _, text := range append([]string{row.Automatic()}, row.Manual...) {
				if ip, err := netip.ParseAddr(text); err == nil {
					found.Services[ip] = row.Service
				}
			}
		}
		return query.Result{Index: max(res.Index, of.Index, defaults), Found: true}, err
	})
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// destinations returns the addresses of services outside the mesh by the service's name in lower case, and their index.
func destinations(ws store.WatchSet, tx *store.Txn) (map[string]*entry.Destination, uint64, error) {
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

// mayCall returns a function that reports whether source may call a service. byDefault is the result without an intention.
func mayCall(all []intention.Intention, source string, byDefault bool) func(service string) bool {
	// The intention with the highest precedence decides, for each destination. One for a service precedes those for all.
	decides := map[string]*intention.Intention{}
	for i := range all {
		x := &all[i]
		if last := decides[x.DestinationName]; x.SourcePeer == "" && intention.Covers(x.SourceName, source) && (last == nil || last.Precedence < x.Precedence) {
			decides[x.DestinationName] = x
		}
	}
	return func(service string) bool {
		x := decides[service]
		if x == nil {
			x = decides[entry.Wildcard]
		}
		if x == nil {
			return byDefault
		}
		return x.Action == intention.Allow || len(x.Permissions) > 0
	}
}
