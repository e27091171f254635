// Package intentionapi is the edge of intentions: the HTTP routes that write and read them and decide who may call whom.
//
// Intentions are stored as configuration entries, one for each destination. The routes are another form of these entries;
// those with IDs are an older one, and work only until an entry is changed in another way.
//
// Agents read all that decides about the calls to one service at intention.RulesPath, and keep it in memory.
//
// Source: the public documentation of the HTTP API for intentions. Statuses, texts and fields of responses are those that
// clients know.
package intentionapi

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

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

// Config contains the settings of the edge.
type Config struct {
	// Disabled makes all routes fail, because there is no certificate authority.
	Disabled bool
	// Allow is the result for calls without an intention. Own is whether default_intention_policy determines it.
	Allow, Own bool
	// Rules returns all that decides about calls to a service, as a token may read it at intention.RulesPath. Agents keep it
	// in memory.
	Rules func(ctx context.Context, token, service string) (*intention.Rules, error)
	// Writer changes the entries that contain intentions. It is the one that all edges of the server use.
	Writer *configentryapi.Writer
}

type api struct {
	endpoint.Deps
	Config
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{d, c}
	return endpoint.Endpoint{Routes: a.routes()}
}

// Path is the beginning of the public routes.
const Path = "/v1/connect/intentions"

func (a *api) routes() (routes []httpapi.Route) {
	add := func(method, pattern string, where httpapi.Placement, handle httpapi.Handler) {
		r := httpapi.Route{Method: method, Pattern: pattern, Where: where, Handle: a.whenEnabled(handle)}
		if where == httpapi.Leader {
			r.OwnedByPrimary, r.Permissions = configentryapi.Shared, authz.Permissions(authz.Write, authz.Intention)
		}
		routes = append(routes, r)
	}
	const exact, byID = Path + "/exact", Path + "/{id}"
	add(http.MethodGet, Path, httpapi.Server, a.list)
	add(http.MethodPost, Path, httpapi.Leader, a.create)
	add(http.MethodGet, exact, httpapi.Server, a.get)
	add(http.MethodPut, exact, httpapi.Leader, a.put)
	add(http.MethodDelete, exact, httpapi.Leader, a.remove)
	add(http.MethodGet, byID, httpapi.Server, a.getID)
	add(http.MethodPut, byID, httpapi.Leader, a.putID)
	add(http.MethodDelete, byID, httpapi.Leader, a.removeID)
	add(http.MethodGet, Path+"/check", httpapi.Server, a.check)
	add(http.MethodGet, Path+"/match", httpapi.Server, a.match)
	match := &routes[len(routes)-1]
	match.Consistency, match.Cacheable = true, true
	add(http.MethodGet, intention.RulesPath+"{service}", httpapi.Server, a.rules)
	add(http.MethodGet, intention.CallablePath+"{service}", httpapi.Server, a.callable)
	add(http.MethodPost, "/v1/agent/connect/authorize", httpapi.Local, a.authorize)
	return routes
}

var errDisabled = failure.New(failure.Invalid, "Connect must be enabled in order to use this endpoint")

func (a *api) whenEnabled(handle httpapi.Handler) httpapi.Handler {
	if !a.Disabled {
		return handle
	}
	return func(context.Context, *httpapi.Request) (*httpapi.Response, error) { return nil, errDisabled }
}

var errNotFound = failure.New(failure.NotFound, "Intention not found")

// all returns all intentions.
func all(ws store.WatchSet, tx *store.Txn) (list []intention.Intention, res query.Result, err error) {
	rows, res, err := configentry.List(ws, tx, entry.KindServiceIntentions)
	for _, row := range rows {
		list = append(list, of(row)...)
	}
	return list, res, err
}

// of returns the intentions of a row; none if a newer version wrote it.
func of(row *configentry.Row) []intention.Intention {
	if row == nil {
		return nil
	}
	e, err := row.Entry()
	i, ok := e.(*entry.ServiceIntentions)
	if err != nil || !ok {
		return nil
	}
	list := intention.Of(i, row.CreateIndex, row.ModifyIndex)
	for n := range list {
		if list[n].ID != "" {
			list[n].Hash = hash(list[n])
		}
	}
	return list
}

// hash returns a digest of an intention with an ID. Clients only compare it.
func hash(i intention.Intention) []byte {
	i.CreateIndex, i.ModifyIndex = 0, 0
	text, err := json.Marshal(i)
	if err != nil {
		panic(err) // it has no member that cannot be encoded
	}
	sum := sha256.Sum256(text)
	return sum[:]
}

// to returns the intentions for calls to a service, those for all services included.
func to(ws store.WatchSet, tx *store.Txn, service string) (list []intention.Intention, res query.Result, err error) {
	names := []string{service, entry.Wildcard}
	if service == entry.Wildcard {
		names = names[1:]
	}
	for _, name := range names {
		row, one, err := configentry.Get(ws, tx, entry.KindServiceIntentions, name)
		if err != nil {
			return nil, one, err
		}
		list = append(list, of(row)...)
		res.Index = max(res.Index, one.Index) // each entry has an index of its own
	}
	res.Found = len(list) > 0
	return list, res, nil
}

// read performs a read of intentions, and sorts them.
func (a *api) read(ctx context.Context, o query.Options, get reader) (list []intention.Intention, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		list, res, err = get(ws, tx)
		return res, err
	})
	intention.Sort(list)
	return list, meta, err
}

func (a *api) list(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	selects, err := filter.Compile[intention.Intention](r.Query.Get("filter"))
	if err != nil {
		return nil, failure.Wrap(failure.Invalid, err)
	}
	get := all
	if _, enforced := auth.(authz.Below); enforced && r.Options.Token == "" && !auth.Allow(authz.Intention, authz.AllServices, authz.Read) {
		get = func(ws store.WatchSet, tx *store.Txn) ([]intention.Intention, query.Result, error) { // it may read none
			_, res, err := configentry.List(ws, tx, entry.KindServiceIntentions)
			return nil, res, err
		}
	}
	found, meta, err := a.read(ctx, r.Options, get)
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	list := make([]intention.Intention, 0, len(found))
	for i := range found {
		if r.Visible(authz.ReadsIntention(auth, found[i].SourceName, found[i].DestinationName)) && selects.Match(&found[i]) {
			list = append(list, found[i])
		}
	}
	return &httpapi.Response{Meta: &meta, Body: list}, nil
}

// name returns the service in a parameter, which may have the form namespace/name or partition/namespace/name.
func name(param, text string) (string, error) {
	parts := strings.Split(text, "/")
	if len(parts) > 3 {
		return "", failure.Newf(failure.Invalid, "%s %q is invalid: input can contain at most two '/'", param, text)
	}
	service := parts[len(parts)-1]
	for _, p := range parts[:len(parts)-1] {
		if p != intention.Namespace {
			return "", failure.Newf(failure.BadRequest, "%s %q is invalid: Namespaces and Partitions are a Consul Enterprise feature", param, text)
		}
	}
	return service, nil
}

// parameter returns the name of a service in a required parameter.
func parameter(r *httpapi.Request, param string) (string, error) {
	text := r.Query.Get(param)
	if text == "" {
		return "", failure.Newf(failure.Invalid, "required query parameter '%s' not set", param)
	}
	return name(param, text)
}

// pair returns the source and the destination in the parameters of a request.
func pair(r *httpapi.Request) (source, destination string, err error) {
	if source, err = parameter(r, "source"); err != nil {
		return "", "", err
	}
	destination, err = parameter(r, "destination")
	return source, destination, err
}

func (a *api) get(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source, destination, err := pair(r)
	if err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if !authz.ReadsIntention(auth, source, destination) {
		return nil, authz.Denied(auth, authz.Intention, destination, authz.Read)
	}
	return a.one(ctx, r, only(destination), func(i *intention.Intention) bool { return i.SourceName == source && i.SourcePeer == "" })
}

// reader returns intentions.
type reader = func(store.WatchSet, *store.Txn) ([]intention.Intention, query.Result, error)

// only returns a reader of the intentions with a destination.
func only(destination string) reader {
	return func(ws store.WatchSet, tx *store.Txn) ([]intention.Intention, query.Result, error) {
		row, res, err := configentry.Get(ws, tx, entry.KindServiceIntentions, destination)
		return of(row), res, err
	}
}

// one returns the intention that is selected.
func (a *api) one(ctx context.Context, r *httpapi.Request, get reader, selects func(*intention.Intention) bool) (*httpapi.Response, error) {
	list, meta, err := a.read(ctx, r.Options, get)
	if at := slices.IndexFunc(list, func(i intention.Intention) bool { return selects(&i) }); at >= 0 && err == nil {
		return &httpapi.Response{Meta: &meta, Body: &list[at]}, nil
	}
	if err == nil {
		err = errNotFound
	}
	return &httpapi.Response{Meta: &meta}, err
}
