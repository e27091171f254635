// Package preparedqueryapi serves /v1/query: the routes that define, read and execute prepared queries.
//
// Any server executes a query against its own state. If the datacenter has no matching instance, it fails over to other
// datacenters, in the order that the query defines.
//
// Source: the public documentation of the prepared query HTTP API.
package preparedqueryapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config contains what the endpoint needs to know about other datacenters.
type Config struct {
	// Datacenters returns the known datacenters, nearest first, including the local one.
	Datacenters func() []string
	// ExecuteRemote sends a request to RunPath on a server in another datacenter, and returns the response and
	// whether ACLs hid results from it.
	ExecuteRemote func(ctx context.Context, datacenter, token string, body []byte) (nodes []byte, filtered bool, err error)
	// Imported returns a service of another cluster, as catalogapi.Config.Imported does.
	Imported func(ws store.WatchSet, tx *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error)
}

type preparedQueryAPI struct {
	endpoint.Deps
	Config
}

// New returns the prepared query endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &preparedQueryAPI{d, c}
	return endpoint.Endpoint{Routes: a.routes()}
}

// RunPath is the internal route that executes a query in the receiver's datacenter only.
const RunPath = "/v1/internal/query/run"

func (a *preparedQueryAPI) routes() []httpapi.Route {
	const one = "/v1/query/{id}"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/query", Where: httpapi.Server, Handle: a.handleListQueries, Consistency: true},
		{Method: http.MethodPost, Pattern: "/v1/query", Where: httpapi.Leader, Handle: a.handleCreateQuery},
		{Method: http.MethodGet, Pattern: one, Where: httpapi.Server, Handle: a.handleGetQuery, Consistency: true},
		{Method: http.MethodPut, Pattern: one, Where: httpapi.Leader, Handle: a.handleUpdateQuery},
		{Method: http.MethodDelete, Pattern: one, Where: httpapi.Leader, Handle: a.handleDeleteQuery},
		{Method: http.MethodGet, Pattern: one + "/execute", Where: httpapi.Server, Handle: a.handleExecuteQuery, Consistency: true, Addresses: true},
		{Method: http.MethodGet, Pattern: one + "/explain", Where: httpapi.Server, Handle: a.handleExplainQuery, Consistency: true},
		{Method: http.MethodPut, Pattern: RunPath, Where: httpapi.Server, Handle: a.handleExecuteForRemoteDC, Reads: true, Internal: true},
	}
}

var errNotFound = failure.New(failure.NotFound, "Query not found")

func (a *preparedQueryAPI) handleListQueries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveDefinitions(ctx, r, preparedquery.List)
}

func (a *preparedQueryAPI) handleGetQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := endpoint.ParseLookupID("prepared query", r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	return a.serveDefinitions(ctx, r, func(ws store.WatchSet, tx *store.Txn) ([]*preparedquery.Query, query.Result, error) {
		q, res, err := preparedquery.Get(ws, tx, id)
		if err == nil && q == nil {
			err = errNotFound
		}
		return []*preparedquery.Query{q}, res, err
	})
}

// serveDefinitions returns the definitions that the token is allowed to read. Unnamed queries are shown only to clients
// that know the ID or have acl:write.
func (a *preparedQueryAPI) serveDefinitions(ctx context.Context, r *httpapi.Request, find func(store.WatchSet, *store.Txn) ([]*preparedquery.Query, query.Result, error)) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found []*preparedquery.Query
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found, res, err = find(ws, tx)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	canManageACLs := auth.Allow(authz.ACL, "", authz.Write)
	all := make([]*preparedquery.Definition, 0, len(found)) // an empty list is [], not null
	for _, q := range found {
		byID, named := r.PathValue("id") != "", q.Name != "" || q.Template
		switch readable := canManageACLs || named && auth.Allow(authz.Query, q.Name, authz.Read); {
		case readable || byID && !named:
		case byID:
			return nil, authz.DeniedError(auth, authz.Query, "", authz.Read)
		default:
			r.Visible(false)
			continue
		}
		d, err := q.ParseDefinition()
		if err != nil {
			return nil, err
		}
		if !canManageACLs {
			d.RedactToken()
		}
		all = append(all, d)
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func (a *preparedQueryAPI) handleCreateQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	d := &preparedquery.Definition{}
	if err := r.DecodeBody(d, false); err != nil {
		return nil, err
	}
	if d.ID != "" {
		return nil, failure.New(failure.Invalid, "ID must be empty when creating a new prepared query")
	}
	d.ID = uuid.NewString()
	if err := a.authorizeDefinition(ctx, r, d); err != nil {
		return nil, err
	}
	change, err := a.newChange(d)
	if err != nil {
		return nil, err
	}
	if _, err := a.Applier.Apply(ctx, preparedquery.TypeChange, change); err != nil {
		return nil, wrapApplyError(err)
	}
	return &httpapi.Response{Body: struct{ ID string }{d.ID}}, nil
}

func (a *preparedQueryAPI) handleUpdateQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	d := &preparedquery.Definition{}
	if len(r.Body) > 0 {
		if err := r.DecodeBody(d, false); err != nil {
			return nil, err
		}
	}
	if err := a.authorizeDefinition(ctx, r, d); err != nil {
		return nil, err
	}
	return &httpapi.Response{}, a.replaceOrDeleteQuery(ctx, r, d)
}

func (a *preparedQueryAPI) handleDeleteQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{}, a.replaceOrDeleteQuery(ctx, r, nil)
}

// replaceOrDeleteQuery overwrites an existing query or, if d is nil, deletes it. The log entry contains
// the ModifyIndex of the version that was authorized, so that it does not affect a query that was renamed or deleted
// meanwhile. If the request has the parameter cas, the query must have this ModifyIndex.
func (a *preparedQueryAPI) replaceOrDeleteQuery(ctx context.Context, r *httpapi.Request, d *preparedquery.Definition) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	cas, err := endpoint.CASIndex(r)
	if err != nil {
		return err
	}
	id, err := endpoint.ParseLookupID("prepared query", r.PathValue("id"))
	if err != nil {
		return err
	}
	for {
		old, err := a.getExistingQuery(ctx, id)
		if err != nil {
			return err
		}
		if err := a.authorizeQueryOverwrite(ctx, auth, old); err != nil {
			return err
		}
		if cas != nil && *cas != old.ModifyIndex {
			return preparedquery.ConflictError(*cas)
		}
		change := &preparedquery.Change{Query: preparedquery.Query{ID: id}}
		if d != nil {
			d.ID = id
			if change, err = a.newChange(d); err != nil {
				return err
			}
		}
		_, err = a.Applier.Apply(ctx, preparedquery.TypeCASChange, &preparedquery.CASChange{Index: old.ModifyIndex, Change: *change})
		switch {
		case cas != nil:
		case failure.Is(err, failure.Conflict):
			continue
		case failure.Is(err, failure.Unsupported): // older servers cannot check the index
			_, err = a.Applier.Apply(ctx, preparedquery.TypeChange, change)
		}
		return wrapApplyError(err)
	}
}

// wrapApplyError gives an invalid change's error the text that clients expect.
func wrapApplyError(err error) error {
	if failure.Is(err, failure.Invalid) {
		return failure.Newf(failure.Invalid, "raft apply failed: %w", err)
	}
	return err
}

// getExistingQuery returns the query with an ID, or fails if there is none.
func (a *preparedQueryAPI) getExistingQuery(ctx context.Context, id string) (q *preparedquery.Query, err error) {
	_, err = a.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		q, res, err = preparedquery.Get(ws, tx, id)
		return res, err
	})
	if err == nil && q == nil {
		err = failure.Newf(failure.Invalid, "Cannot modify non-existent prepared query: '%s'", id)
	}
	return q, err
}

// authorizeDefinition fails with failure.PermissionDenied unless the token can write all names that the query matches:
// a template matches every name that begins with its own.
func (a *preparedQueryAPI) authorizeDefinition(ctx context.Context, r *httpapi.Request, d *preparedquery.Definition) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	switch template := d.Template.Type != ""; {
	case err != nil:
		return err
	case template && !auth.AllowPrefix(authz.Query, d.Name, authz.Write):
		return fmt.Errorf("%w (a template requires this permission on all names with this prefix)", authz.DeniedError(auth, authz.Query, d.Name, authz.Write))
	case template:
		return nil
	case d.Name == "" && d.Session == "":
		return nil // invalid
	case d.Name == "":
		return a.authorizeSessionWrite(ctx, auth, strings.ToLower(d.Session))
	case !auth.Allow(authz.Query, d.Name, authz.Write):
		return authz.DeniedError(auth, authz.Query, d.Name, authz.Write)
	default:
		return nil
	}
}

// authorizeQueryOverwrite fails with failure.PermissionDenied unless the token is allowed to overwrite or delete a
// query.
func (a *preparedQueryAPI) authorizeQueryOverwrite(ctx context.Context, auth authz.Authorizer, q *preparedquery.Query) error {
	switch {
	case q.Name == "" && !q.Template:
		return a.authorizeSessionWrite(ctx, auth, q.Session)
	case q.Name == "" && auth.AllowPrefix(authz.Query, "", authz.Write), q.Name != "" && auth.Allow(authz.Query, q.Name, authz.Write):
		return nil
	default:
		return authz.DeniedErrorRedacted(auth, authz.Query, q.Name, authz.Write)
	}
}

// authorizeSessionWrite fails with failure.PermissionDenied unless the token can write a session, which owns the
// unnamed queries bound to it. Their IDs are no proof of ownership: every client that executes a query knows its ID.
func (a *preparedQueryAPI) authorizeSessionWrite(ctx context.Context, auth authz.Authorizer, sessionID string) error {
	var s *session.Session
	_, err := a.Reader.Read(ctx, query.Options{}, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		s, res, err = session.Get(nil, tx, sessionID)
		return res, err
	})
	switch {
	case err != nil:
		return err
	case s == nil && !auth.AllowPrefix(authz.Session, "", authz.Write):
		return authz.DeniedError(auth, authz.Session, "", authz.Write)
	case s != nil && !auth.Allow(authz.Session, s.Node, authz.Write):
		return authz.DeniedErrorRedacted(auth, authz.Session, s.Node, authz.Write)
	default:
		return nil
	}
}
