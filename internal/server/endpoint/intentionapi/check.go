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

// handleMatchIntentions returns the intentions that match the named services as source or destination.
func (a *intentionAPI) handleMatchIntentions(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	by, err := requiredParam(r, "by")
	if err != nil {
		return nil, err
	}
	if by != "source" && by != "destination" {
		return nil, failure.New(failure.Invalid, "'by' parameter must be one of 'source' or 'destination'")
	}
	names := r.Query["name"]
	if len(names) == 0 {
		return nil, missingParamError("name")
	}
	services := map[string]string{} // keyed by the name as the client wrote it
	for _, n := range names {
		service, err := parseNameToMatch(n)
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
			read := listByDestination
			if by == "source" {
				read = listBySource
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

// listBySource returns the intentions whose source is service or the wildcard.
func listBySource(ws store.WatchSet, tx *store.Txn, service string) (list []intention.Intention, res query.Result, err error) {
	found, res, err := listAllIntentions(ws, tx)
	for _, i := range found {
		if i.SourcePeer == "" && intention.NameMatches(i.SourceName, service) {
			list = append(list, i)
		}
	}
	return list, res, err
}

// readInboundRules returns everything needed to authorize traffic to service.
func (a *intentionAPI) readInboundRules(ctx context.Context, o query.Options, service string) (*intention.Rules, query.Meta, error) {
	rules := &intention.Rules{Allow: a.DefaultAllow, Own: a.ExplicitDefault}
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, mesh, err := configentry.Get(ws, tx, entry.KindMesh, entry.MeshName)
		if err != nil {
			return res, err
		}
		rules.Normalization = requestNormalization(row)
		rules.Intentions, res, err = listByDestination(ws, tx, service)
		res.Index, res.Found = max(res.Index, mesh.Index), true
		rules.Providers = nil
		for _, name := range intention.JWTProviderNames(rules.Intentions) {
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

// requestNormalization returns how proxies normalize requests, or nil for the default.
func requestNormalization(row *configentry.Row) *entry.RequestNormalization {
	if row == nil {
		return nil
	}
	e, _ := row.Entry()
	if m, ok := e.(*entry.Mesh); ok && m.HTTP != nil && m.HTTP.Incoming != nil {
		return m.HTTP.Incoming.RequestNormalization
	}
	return nil
}

// handleGetDestinationRules serves the intention.Rules of a destination service to other agents.
func (a *intentionAPI) handleGetDestinationRules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	service := r.PathValue("service")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Service, service, authz.Write); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Intention, service, authz.Read); err != nil {
		return nil, err
	}
	rules, meta, err := a.readInboundRules(ctx, r.Options, service)
	return &httpapi.Response{Meta: &meta, Body: rules}, err
}

// Explanation is the response to a check with ?explain, which is an extension to the public API.
type Explanation struct {
	Allowed bool
	Reason  string
	// Problem is why the request is denied before any permission is evaluated, or "".
	Problem string `json:",omitempty"`
	// Intention is the deciding intention, or nil if the default applied.
	Intention *intention.Intention `json:",omitempty"`
	// Permission is the 1-based position of the deciding permission in Intention, or 0.
	Permission int `json:",omitempty"`
}

// handleCheckTrafficAllowed decides whether a service is allowed to connect to another. With ?path, an extension to the
// public API, it evaluates an HTTP request.
func (a *intentionAPI) handleCheckTrafficAllowed(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	from, to, err := parseParamsToRead(r, false)
	if err = cmp.Or(err, from.checkNamespace("source namespace"), to.checkNamespace("destination namespace")); err != nil {
		return nil, err
	}
	source, destination := from.service, to.service
	if typ := r.Query.Get("source-type"); r.Has("source-type") && typ != entry.SourceType {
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
	rules, meta, err := a.readInboundRules(ctx, r.Options, destination)
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	var d intention.Decision
	if r.Has("path") {
		q, err := httpRequestFromQueryParams(r)
		if err != nil {
			return nil, err
		}
		d = rules.AuthorizeRequest(source, q)
	} else {
		d = rules.AuthorizeConnection(source)
	}
	if !explain {
		return &httpapi.Response{Body: struct{ Allowed bool }{d.Allow}}, nil
	}
	return &httpapi.Response{Body: Explanation{d.Allow, rules.Reason(d), d.Problem, d.Intention, d.Permission}}, nil
}

// httpRequestFromQueryParams returns the HTTP request that a check's query parameters describe.
func httpRequestFromQueryParams(r *httpapi.Request) (intention.Request, error) {
	q := intention.Request{Method: r.Query.Get("method"), Path: r.Query.Get("path"), Header: map[string][]string{}}
	if q.Method == "" {
		q.Method = http.MethodGet
	}
	for _, line := range r.Query["header"] {
		name, value, ok := strings.Cut(line, ":")
		if !ok || name == "" {
			return q, failure.Newf(failure.BadRequest, "Invalid header %q: must have the form \"NAME: VALUE\"", line)
		}
		q.Header[name] = append(q.Header[name], strings.TrimSpace(value))
	}
	return q, nil
}
