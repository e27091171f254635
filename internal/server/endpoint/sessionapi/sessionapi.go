// Package sessionapi serves /v1/session and runs the leader task that expires sessions and lock-delays.
//
// Source: the public documentation of the session HTTP API. Response statuses, texts and fields match the public API,
// including its quirks: an unknown session is an empty list, and destroying it succeeds.
package sessionapi

import (
	"context"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config configures the endpoint.
type Config struct {
	// MinTTL is the shortest allowed session TTL.
	MinTTL time.Duration
}

type sessionAPI struct {
	endpoint.Deps
	Config
	expiry expiryTracker
}

// New returns the session endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	if d.Logger != nil {
		d.Logger = d.Logger.With(logging.KeyComponent, "agent.sessions")
	}
	a := &sessionAPI{Deps: d, Config: c}
	return endpoint.Endpoint{Routes: a.routes(), Tasks: []leader.Task{{Name: "sessions", Run: a.runSessionExpiry}}}
}

func (a *sessionAPI) routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: "PUT", Pattern: "/v1/session/create", Where: httpapi.Leader, Handle: a.handleCreateSession, Permissions: authz.PermissionsFor(authz.Write, authz.Session)},
		{Method: "PUT", Pattern: "/v1/session/destroy/{id}", Where: httpapi.Leader, Handle: a.handleDestroySession},
		{Method: "PUT", Pattern: "/v1/session/renew/{id}", Where: httpapi.Leader, Handle: a.handleRenewSession},
		{Method: "GET", Pattern: "/v1/session/info/{id}", Where: httpapi.Server, Handle: a.handleGetSession},
		{Method: "GET", Pattern: "/v1/session/node/{node}", Where: httpapi.Server, Handle: a.handleListNodeSessions},
		{Method: "GET", Pattern: "/v1/session/list", Where: httpapi.Server, Handle: a.handleListSessions},
	}
}

var errMissingSession = failure.New(failure.BadRequest, failure.TextMissingSession)

func (a *sessionAPI) handleCreateSession(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	s, err := a.parseCreateRequest(r)
	if err != nil {
		return nil, err
	}
	if err := a.authorizeCreate(ctx, r, s); err != nil {
		return nil, err
	}
	s.ID, s.Time = uuid.NewString(), time.Now().Unix()
	_, err = a.Applier.Apply(ctx, session.TypeCreate, &session.Creation{Session: *s})
	if failure.Is(err, failure.Unsupported) { // during a rolling upgrade
		s.UpdatesChecks = false
		_, err = a.Applier.Apply(ctx, session.TypeCreate, &session.Creation{Session: *s})
	}
	if err != nil {
		if failure.Is(err, failure.Invalid) {
			err = failure.Newf(failure.Invalid, "apply failed: %w", err)
		}
		return nil, err
	}
	return &httpapi.Response{Body: struct{ ID string }{s.ID}}, nil
}

func (a *sessionAPI) handleDestroySession(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	s, err := a.lookupWritableSession(ctx, r)
	if err != nil {
		return nil, err
	}
	if s != nil {
		if _, err := a.Applier.Apply(ctx, session.TypeInvalidate, &session.Invalidation{IDs: []string{s.ID}}); err != nil {
			return nil, err
		}
	}
	return &httpapi.Response{Body: true}, nil
}

func (a *sessionAPI) handleRenewSession(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := r.ValidateReadOptions(); err != nil {
		return nil, err
	}
	s, err := a.lookupWritableSession(ctx, r)
	if err != nil {
		return nil, err
	}
	if s != nil {
		found, err := a.expiry.renewSession(s, time.Now())
		switch {
		case err != nil:
			return nil, err
		case found:
			return &httpapi.Response{Body: []*session.Session{s}}, nil
		}
	}
	return nil, failure.Newf(failure.NotFound, "Session id '%s' not found", r.PathValue("id"))
}

// lookupWritableSession returns the session in the path if the token is allowed to write it, or nil if it does not
// exist.
func (a *sessionAPI) lookupWritableSession(ctx context.Context, r *httpapi.Request) (s *session.Session, err error) {
	id := r.PathValue("id")
	if id == "" {
		return nil, errMissingSession
	}
	if _, err := a.Authz.Resolve(ctx, r.Options.Token); err != nil {
		return nil, err // before the response shows whether the session exists
	}
	_, err = a.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		s, res, err = session.Get(ws, tx, id)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil || s == nil {
		return nil, err
	}
	if !auth.Allow(authz.Session, s.Node, authz.Write) {
		return nil, authz.DeniedErrorRedacted(auth, authz.Session, s.Node, authz.Write)
	}
	return s, nil
}

func (a *sessionAPI) handleGetSession(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id := r.PathValue("id")
	if id == "" {
		return nil, errMissingSession
	}
	return a.serveSessions(ctx, r, func(ws store.WatchSet, tx *store.Txn) ([]*session.Session, query.Result, error) {
		s, res, err := session.Get(ws, tx, id)
		if err != nil || s == nil {
			return nil, res, err
		}
		return []*session.Session{s}, res, nil
	})
}

func (a *sessionAPI) handleListNodeSessions(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, failure.New(failure.BadRequest, failure.TextMissingNode)
	}
	return a.serveSessions(ctx, r, func(ws store.WatchSet, tx *store.Txn) ([]*session.Session, query.Result, error) {
		return session.ListByNode(ws, tx, name)
	})
}

func (a *sessionAPI) handleListSessions(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveSessions(ctx, r, session.List)
}

// serveSessions returns the sessions that find selects and the token can read, with their locks if the request has
// ?locks.
func (a *sessionAPI) serveSessions(ctx context.Context, r *httpapi.Request, find func(store.WatchSet, *store.Txn) ([]*session.Session, query.Result, error)) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found []*session.Session
	var locks []*kv.Lock
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found, res, err = find(ws, tx)
		if err == nil && r.Has("locks") {
			var index uint64
			locks, index, err = listSessionLocks(ws, tx, found)
			res.Index = max(res.Index, index)
		}
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	rows := make([]*session.Session, 0, len(found)) // an empty list is [], not null
	for _, s := range found {
		if r.Visible(auth.Allow(authz.Session, s.Node, authz.Read)) {
			rows = append(rows, s)
		}
	}
	resp.Body = rows
	if r.Has("locks") {
		resp.Body = withReadableLocks(r, auth, rows, locks)
	}
	return resp, nil
}
