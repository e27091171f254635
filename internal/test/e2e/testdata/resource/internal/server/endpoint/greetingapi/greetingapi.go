// Package greetingapi serves /v1/greeting.
package greetingapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/greeting"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

type greetingAPI struct{ endpoint.Deps }

// New returns the greeting endpoint.
func New(d endpoint.Deps) endpoint.Endpoint {
	a := &greetingAPI{d}
	const pattern = "/v1/greeting/{name}"
	return endpoint.Endpoint{Routes: []httpapi.Route{
		{Method: http.MethodGet, Pattern: pattern, Where: httpapi.Server, Handle: a.handleGet},
		{Method: http.MethodPut, Pattern: pattern, Where: httpapi.Leader, Handle: a.handlePut, RawBody: true},
	}}
}

func (a *greetingAPI) handleGet(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	var g *greeting.Greeting
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		g, res, err = greeting.Get(ws, tx, r.PathValue("name"))
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta, Body: g}
	if g == nil {
		resp.Status = http.StatusNotFound
	}
	return resp, err
}

// handlePut stores the body as the greeting; an empty body deletes it.
func (a *greetingAPI) handlePut(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("name")
	err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Write)
	if err != nil {
		return nil, err
	}
	if len(r.Body) == 0 {
		_, err = a.Applier.Apply(ctx, greeting.TypeDelete, &greeting.Deletion{Name: name})
	} else {
		_, err = a.Applier.Apply(ctx, greeting.TypePut, &greeting.Greeting{Name: name, Text: string(r.Body)})
	}
	return &httpapi.Response{Body: true}, err
}
