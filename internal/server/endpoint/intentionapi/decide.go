package intentionapi

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// match returns the intentions that may apply to calls to or from some services.
func (a *api) match(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	by := r.Query.Get("by")
	switch by {
	case "source", "destination":
	case "":
		return nil, failure.New(failure.Invalid, "required query parameter 'by' not set")
	default:
		return nil, failure.New(failure.Invalid, "'by' parameter must be one of 'source' or 'destination'")
	}
	names := r.Query["name"]
	if len(names) == 0 {
		return nil, failure.New(failure.Invalid, "required query parameter 'name' not set")
	}
	services := map[string]string{} // by name, in the form of the client
	for _, n := range names {
		service, err := name("name", n)
		if err != nil {
			return nil, err
		}
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, service, authz.Read); err != nil {
			return nil, err
		}
		services[n] = service
	}
	found := map[string][]intention.Intention{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		for n, service := range services {
			read := to
			if by == "source" {
				read = from
			}
			var one query.Result
			if found[n], one, err = read(ws, tx, service); err != nil {
				return one, err
			}
			res.Index = max(res.Index, one.Index)
		}
		res.Found = true
		return res, nil
	})
	for _, list := range found {
		intention.Sort(list)
	}
	return &httpapi.Response{Meta: &meta, Body: found}, err
}

// from returns the intentions for calls from a service, those for all services included.
func from(ws store.WatchSet, tx *store.Txn, service string) (list []intention.Intention, res query.Result, err error) {
	found, res, err := all(ws, tx)
	for _, i := range found {
		if i.SourcePeer == "" && intention.Covers(i.SourceName, service) {
			list = append(list, i)
		}
	}
	return list, res, err
}

// rulesFor returns all that decides about calls to a service.
func (a *api) rulesFor(ctx context.Context, o query.Options, service string) (*intention.Rules, query.Meta, error) {
	rules := &intention.Rules{Allow: a.Allow, Own: a.Own}
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, mesh, err := configentry.Get(ws, tx, entry.KindMesh, entry.MeshName)
		if err != nil {
			return res, err
		}
		rules.Normalization = normalization(row)
		rules.Intentions, res, err = to(ws, tx, service)
		res.Index, res.Found = max(res.Index, mesh.Index), true
		rules.Providers = nil
		for _, name := range intention.ProvidersOf(rules.Intentions) {
			row, found, problem := configentry.Get(ws, tx, entry.KindJWTProvider, name)
			if row == nil {
				err = cmp.Or(err, problem)
				continue
			}
			res.Index = max(res.Index, found.Index)
			if e, _ := row.Entry(); e != nil { // a newer version may have written it
				rules.Providers = append(rules.Providers, e.(*entry.JWTProvider))
			}
		}
		return res, err
	})
	intention.Sort(rules.Intentions)
	return rules, meta, err
}

// normalization returns how proxies normalize requests, or nil for the default.
func normalization(row *configentry.Row) *entry.RequestNormalization {
	if row == nil {
		return nil
	}
	e, _ := row.Entry()
	if m, ok := e.(*entry.Mesh); ok && m.HTTP != nil && m.HTTP.Incoming != nil {
		return m.HTTP.Incoming.RequestNormalization
	}
	return nil
}

// rules returns the intention.Rules for calls to a service, for other agents.
func (a *api) rules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Write); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, service, authz.Read); err != nil {
		return nil, err
	}
	rules, meta, err := a.rulesFor(ctx, r.Options, service)
	return &httpapi.Response{Meta: &meta, Body: rules}, err
}

// Explanation is the response to a check with ?explain, which is an addition to the public API.
type Explanation struct {
	Allowed bool
	Reason  string
	// Problem is the reason why the request is refused before any permission is compared, or "".
	Problem string `json:",omitempty"`
	// Intention is the one that decided, or nil if the default did.
	Intention *intention.Intention `json:",omitempty"`
	// Permission is the number of its permission that decided, from 1, or 0.
	Permission int `json:",omitempty"`
}

// check decides whether a service may connect to another. With ?path, an addition to the public API, it decides about an
// HTTP request.
func (a *api) check(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	source, destination, err := pair(r)
	if err != nil {
		return nil, err
	}
	if typ := r.Query.Get("source-type"); typ != "" && typ != entry.SourceType {
		return nil, failure.Newf(failure.Invalid, "unsupported SourceType: %q", typ)
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, destination, authz.Read); err != nil {
		return nil, err
	}
	explain := r.Has("explain")
	if explain {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, destination, authz.Read); err != nil {
			return nil, err
		}
	}
	rules, meta, err := a.rulesFor(ctx, r.Options, destination)
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	var d intention.Decision
	if r.Has("path") {
		q, err := request(r)
		if err != nil {
			return nil, err
		}
		d = rules.Request(source, q)
	} else {
		d = rules.Connection(source)
	}
	if !explain {
		return &httpapi.Response{Body: struct{ Allowed bool }{d.Allow}}, nil
	}
	return &httpapi.Response{Body: Explanation{d.Allow, rules.Reason(d), d.Problem, d.Intention, d.Permission}}, nil
}

// request returns the HTTP request that a check is about.
func request(r *httpapi.Request) (intention.Request, error) {
	q := intention.Request{Method: r.Query.Get("method"), Path: r.Query.Get("path"), Header: map[string][]string{}}
	if q.Method == "" {
		q.Method = http.MethodGet
	}
	for _, line := range r.Query["header"] {
		name, value, ok := strings.Cut(line, ":")
		if !ok || name == "" {
			return q, failure.Newf(failure.BadRequest, "Invalid header %q: it must have the form \"NAME: VALUE\"", line)
		}
		q.Header[name] = append(q.Header[name], strings.TrimSpace(value))
	}
	return q, nil
}
