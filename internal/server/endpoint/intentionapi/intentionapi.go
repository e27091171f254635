// Package intentionapi serves the HTTP routes that read, write and evaluate intentions.
//
// Intentions are stored as config entries, one per destination. The routes are another view of these entries; those
// that use IDs are a legacy API, and work only until an entry is changed in another way.
//
// Agents fetch everything needed to authorize traffic to a service from intention.RulesPath, and cache it.
//
// Source: the public documentation of the intentions HTTP API. Status codes, messages and response fields match what
// clients expect.
package intentionapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// Config configures the endpoint.
type Config struct {
	// Disabled makes all routes fail, because there is no CA.
	Disabled bool
	// DefaultAllow is the result for traffic that matches no intention. ExplicitDefault reports whether it comes from
	// default_intention_policy.
	DefaultAllow, ExplicitDefault bool
	// Rules returns everything needed to authorize traffic to service, as the token would read it from
	// intention.RulesPath. Agents cache the result.
	Rules func(ctx context.Context, token, service string) (*intention.Rules, error)
	// Writer changes the config entries that hold intentions. It is shared by all of the server's endpoints.
	Writer *configentryapi.Writer
}

type intentionAPI struct {
	endpoint.Deps
	Config
}

// New returns the intention endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &intentionAPI{d, c}
	return endpoint.Endpoint{Routes: a.routes()}
}

// Path is the prefix of the public routes.
const Path = "/v1/connect/intentions"

func (a *intentionAPI) routes() (routes []httpapi.Route) {
	add := func(method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		r := httpapi.Route{Method: method, Pattern: pattern, Where: where, Handle: a.requireConnectEnabled(handle)}
		if where == httpapi.Leader {
			r.OwnedByPrimary, r.Permissions = configentryapi.AlwaysForwardToPrimary, authz.PermissionsFor(authz.Write, authz.Intention)
		}
		routes = append(routes, r)
	}
	const exact, byID = Path + "/exact", Path + "/{id}"
	add(http.MethodGet, Path, httpapi.Server, a.handleListIntentions)
	add(http.MethodPost, Path, httpapi.Leader, a.handleCreateLegacyIntention)
	add(http.MethodGet, exact, httpapi.Server, a.handleGetIntention)
	add(http.MethodPut, exact, httpapi.Leader, a.handlePutIntention)
	add(http.MethodDelete, exact, httpapi.Leader, a.handleDeleteIntention)
	add(http.MethodGet, byID, httpapi.Server, a.handleGetIntentionByID)
	add(http.MethodPut, byID, httpapi.Leader, a.handleUpdateIntentionByID)
	add(http.MethodDelete, byID, httpapi.Leader, a.handleDeleteIntentionByID)
	add(http.MethodGet, Path+"/check", httpapi.Server, a.handleCheckTrafficAllowed)
	add(http.MethodGet, Path+"/match", httpapi.Server, a.handleMatchIntentions)
	match := &routes[len(routes)-1]
	match.Consistency, match.Cacheable = true, true
	add(http.MethodGet, intention.RulesPath+"{service}", httpapi.Server, a.handleGetDestinationRules)
	add(http.MethodGet, intention.CallablePath+"{service}", httpapi.Server, a.handleListAllowedUpstreams)
	add(http.MethodPost, "/v1/agent/connect/authorize", httpapi.Local, a.handleAuthorizeConnection)
	return routes
}

var errDisabled = failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")

func (a *intentionAPI) requireConnectEnabled(handle httpapi.Handler) httpapi.Handler {
	if !a.Disabled {
		return handle
	}
	return func(context.Context, *httpapi.Request) (*httpapi.Response, error) { return nil, errDisabled }
}

var errNotFound = failure.New(failure.NotFound, "Intention not found")

func listAllIntentions(ws store.WatchSet, tx *store.Txn) (list []intention.Intention, res query.Result, err error) {
	rows, res, err := configentry.List(ws, tx, entry.KindServiceIntentions)
	for _, row := range rows {
		list = append(list, intentionsFromRow(row)...)
	}
	return list, res, err
}

// intentionsFromRow returns the intentions of a row; none if a newer version wrote it.
func intentionsFromRow(row *configentry.Row) []intention.Intention {
	if row == nil {
		return nil
	}
	e, err := row.Entry()
	i, ok := e.(*entry.ServiceIntentions)
	if err != nil || !ok {
		return nil
	}
	list := intention.FromEntry(i, row.CreateIndex, row.ModifyIndex)
	for n := range list {
		if list[n].ID != "" {
			list[n].Hash = hashIntention(list[n])
		}
	}
	return list
}

// hashIntention returns a digest of an intention with an ID. Clients only compare it.
func hashIntention(i intention.Intention) []byte {
	i.CreateIndex, i.ModifyIndex = 0, 0
	text, err := json.Marshal(i)
	if err != nil {
		panic(err) // all of its fields can be encoded
	}
	sum := sha256.Sum256(text)
	return sum[:]
}

// listByDestination returns the intentions whose destination is service or the wildcard.
func listByDestination(ws store.WatchSet, tx *store.Txn, service string) (list []intention.Intention, res query.Result, err error) {
	names := []string{service, entry.Wildcard}
	if service == entry.Wildcard {
		names = names[1:]
	}
	for _, name := range names {
		row, one, err := configentry.Get(ws, tx, entry.KindServiceIntentions, name)
		if err != nil {
			return nil, one, err
		}
		list = append(list, intentionsFromRow(row)...)
		res.Index = max(res.Index, one.Index) // each entry has its own index
	}
	res.Found = len(list) > 0
	return list, res, nil
}

// queryIntentions runs a query for intentions and sorts the result.
func (a *intentionAPI) queryIntentions(ctx context.Context, o query.Options, get listFunc) (list []intention.Intention, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		list, res, err = get(ws, tx)
		return res, err
	})
	intention.Sort(list)
	return list, meta, err
}

// filteredIntention has the fields that filters can select. Those that it adds are always empty.
type filteredIntention struct {
	*intention.Intention
	SourcePartition      string
	SourceSamenessGroup  string
	DestinationPartition string
}

func (a *intentionAPI) handleListIntentions(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	matches, err := filter.Compile[filteredIntention](r.Query.Get("filter"))
	if err != nil {
		return nil, failure.Wrap(failure.Invalid, err)
	}
	get := listAllIntentions
	if _, enforced := auth.(authz.PrefixSearcher); enforced && r.Options.Token == "" && !auth.Allow(authz.Intention, authz.AllServices, authz.Read) {
		get = func(ws store.WatchSet, tx *store.Txn) ([]intention.Intention, query.Result, error) { // the token cannot read any
			_, res, err := configentry.List(ws, tx, entry.KindServiceIntentions)
			return nil, res, err
		}
	}
	found, meta, err := a.queryIntentions(ctx, r.Options, get)
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	list := make([]intention.Intention, 0, len(found))
	for i := range found {
		if r.Visible(canRead(auth, found[i].SourcePeer, found[i].SourceName, found[i].DestinationName)) &&
			matches.Match(&filteredIntention{Intention: &found[i]}) {
			list = append(list, found[i])
		}
	}
	return &httpapi.Response{Meta: &meta, Body: list}, nil
}

func (a *intentionAPI) handleGetIntention(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	from, to, err := parseParamsToRead(r, true)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(from.checkNamespace("SourceNS"), to.checkNamespace("DestinationNS"), checkNamesSet("", from.service, to.service))
	if err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if !canRead(auth, from.peer, from.service, to.service) {
		return nil, authz.DeniedError(auth, authz.Intention, to.service, authz.Read)
	}
	return a.serveMatchingIntention(ctx, r, exactDestinationLister(to.service), func(i *intention.Intention) bool {
		return i.SourceName == from.service && i.SourcePeer == from.peer
	})
}

// canRead reports whether a token can read an intention. Permissions on a local service do not extend to a peer's
// service with the same name.
func canRead(auth authz.Authorizer, peer, source, destination string) bool {
	if peer != "" {
		source = destination
	}
	return authz.CanReadIntention(auth, source, destination)
}

// listFunc reads intentions from the state.
type listFunc = func(store.WatchSet, *store.Txn) ([]intention.Intention, query.Result, error)

// exactDestinationLister returns a listFunc for the intentions with exactly this destination.
func exactDestinationLister(destination string) listFunc {
	return func(ws store.WatchSet, tx *store.Txn) ([]intention.Intention, query.Result, error) {
		row, res, err := configentry.Get(ws, tx, entry.KindServiceIntentions, destination)
		return intentionsFromRow(row), res, err
	}
}

// serveMatchingIntention responds with the first intention that matches.
func (a *intentionAPI) serveMatchingIntention(ctx context.Context, r *httpapi.Request, get listFunc, matches func(*intention.Intention) bool) (*httpapi.Response, error) {
	list, meta, err := a.queryIntentions(ctx, r.Options, get)
	if at := slices.IndexFunc(list, func(i intention.Intention) bool { return matches(&i) }); at >= 0 && err == nil {
		return &httpapi.Response{Meta: &meta, Body: &list[at]}, nil
	}
	if err == nil {
		err = errNotFound
	}
	return &httpapi.Response{Meta: &meta}, err
}
