// Package kvapi is the edge of the key/value store: its HTTP routes and the leader's duty to delete
// old tombstones.
//
// It parses requests, checks permissions, and converts requests to commands; the rules of keys are
// in package kv. Statuses, texts and fields of responses are those of the public API, including
// unusual ones: an invalid number is a 500, a missing key an empty 404.
//
// Source: the public documentation of the KV store's HTTP API.
package kvapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// Config contains the settings of the edge.
type Config struct {
	// MaxValueBytes is the maximum size of a value.
	MaxValueBytes int64
	// ListPolicy requires the right to list a prefix for lists of the keys below it.
	ListPolicy bool
	// Keep is how many earlier versions of keys are kept.
	Keep kv.Keep
	// CountExpired is called with the number of keys that have expired and were deleted.
	CountExpired func(n int)
}

type api struct {
	endpoint.Deps
	Config
	lists bodycache.Cache[question, kv.Content]
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Edge {
	a := &api{Deps: d, Config: c}
	return endpoint.Edge{Module: kv.Module(), Routes: a.routes(), Topics: topics(c.ListPolicy), Duties: []leader.Duty{
		{Name: "kv tombstones", Run: a.reap}, {Name: "kv expiry", Run: a.expire}, {Name: "kv history", Run: a.keep},
	}}
}

func (a *api) routes() []httpapi.Route {
	const pattern = "/v1/kv/{key...}"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: pattern, Where: httpapi.Server, Handle: a.get},
		{
			Method: http.MethodPut, Pattern: pattern, Where: httpapi.Leader, Handle: a.put, Permissions: authz.Permissions(authz.Write, authz.Key),
			RawBody: true, MaxBody: a.MaxValueBytes, MaxBodyKey: "limits.kv_max_value_size",
		},
		{Method: http.MethodDelete, Pattern: pattern, Where: httpapi.Leader, Handle: a.delete},
		{Method: http.MethodPost, Pattern: "/v1/ctl/kv-purge/{key...}", Where: httpapi.Leader, Handle: a.purge},
		{Method: http.MethodPost, Pattern: "/v1/ctl/invitation/{id}", Where: httpapi.Leader, Handle: a.acceptInvitation, Public: true},
	}
}

var errMissingKey = failure.New(failure.BadRequest, failure.TextMissingKey)

func (a *api) get(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	key := r.PathValue("key")
	switch {
	case r.Has("history"):
		return a.history(ctx, r, key)
	case r.Has("deleted"):
		return a.deleted(ctx, r, key)
	case r.Has("at"):
		return a.at(ctx, r, key)
	case r.Has("since") && (r.Has("keys") || r.Has("recurse")):
		return a.changed(ctx, r, key)
	case r.Has("limit") && (r.Has("keys") || r.Has("recurse")):
		return a.page(ctx, r, key)
	case r.Has("keys"):
		return a.keys(ctx, r, key)
	case r.Has("recurse"):
		return a.list(ctx, r, key)
	case key == "":
		return nil, errMissingKey
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, key, authz.Read); err != nil {
		return nil, err
	}
	var e *kv.Entry
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		e, res, err = kv.Get(ws, tx, key)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	switch {
	case err != nil:
		return resp, err
	case e == nil:
		resp.Status = http.StatusNotFound
	case r.Has("raw"):
		resp.ContentType, resp.Header, resp.Raw = "text/plain", rawHeader, e.Value
	default:
		resp.Size, resp.Same = len("[]")+entrySize(e), e
		resp.Append = func(dst []byte) []byte { return append(appendEntry(append(dst, '['), e), ']') }
	}
	return resp, nil
}

// rawHeader prevents browsers from interpreting a raw value as a page. It is shared and never
// modified.
var rawHeader = http.Header{
	"X-Content-Type-Options":  {"nosniff"},
	"Content-Security-Policy": {"sandbox"},
}

func (a *api) list(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.visible(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	var entries []*kv.Entry
	return a.listing(ctx, r, question{prefix: prefix}, visible == nil, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		entries, res, err = kv.List(ctx, ws, tx, prefix)
		return res, err
	}, func() (int, func([]byte) []byte) {
		if visible != nil {
			entries = slices.DeleteFunc(entries, func(e *kv.Entry) bool { return !visible(e.Key) })
		}
		if len(entries) == 0 {
			return 0, nil
		}
		return entriesSize(entries), func(dst []byte) []byte { return appendEntries(dst, entries) }
	})
}

func (a *api) keys(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.visible(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	separator := separatorOf(r)
	var keys []string
	q := question{prefix: prefix, keys: true, separator: separator}
	return a.listing(ctx, r, q, visible == nil, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		keys, res, err = kv.Keys(ctx, ws, tx, prefix, separator, visible)
		return res, err
	}, func() (int, func([]byte) []byte) {
		if len(keys) == 0 && prefix != "" {
			return 0, nil
		}
		if keys == nil {
			keys = []string{} // an empty store is [], not null
		}
		return stringsSize(keys), func(dst []byte) []byte { return jsonutil.AppendStrings(dst, keys) }
	})
}

func separatorOf(r *httpapi.Request) string {
	if separator := r.Query.Get("separator"); separator != "" {
		return separator
	}
	return r.Query.Get("seperator") // the misspelling is part of the API
}

func (a *api) put(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	key := r.PathValue("key")
	if key == "" {
		return nil, errMissingKey
	}
	if err := cmp.Or(conflicting(r, "cas", "acquire", "release"), conflicting(r, "ttl", "acquire", "release")); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, key, authz.Write); err != nil {
		return nil, err
	}
	c := kv.Change{Op: kv.Set, Key: key}
	if len(r.Body) > 0 {
		c.Value = r.Body
	}
	var err error
	if c.Flags, err = number(r, "flags"); err != nil {
		return nil, err
	}
	if c.Expires, err = expires(r); err != nil {
		return nil, err
	}
	switch {
	case r.Has("cas"):
		c.Op = kv.SetCAS
		if c.Index, err = number(r, "cas"); err != nil {
			return nil, err
		}
	case r.Has("acquire"):
		return a.lock(ctx, &session.Lock{Op: session.Acquire, Session: r.Query.Get("acquire"), Key: key, Value: c.Value, Flags: c.Flags})
	case r.Has("release"):
		return a.lock(ctx, &session.Lock{Op: session.Unlock, Session: r.Query.Get("release"), Key: key, Value: c.Value, Flags: c.Flags})
	}
	return a.change(ctx, &c)
}

func (a *api) lock(ctx context.Context, l *session.Lock) (*httpapi.Response, error) {
	l.Time = time.Now().Unix()
	v, err := a.Applier.Apply(ctx, session.TypeLock, l)
	switch {
	case failure.Is(err, failure.Invalid):
		return nil, failure.Newf(failure.Invalid, "raft apply failed: %w", err)
	case err != nil:
		return nil, err
	}
	return &httpapi.Response{Body: v}, nil
}

func (a *api) delete(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	c := kv.Change{Op: kv.Delete, Key: r.PathValue("key")}
	if err := conflicting(r, "recurse", "cas"); err != nil {
		return nil, err
	}
	require := authz.Require
	switch {
	case r.Has("recurse"):
		c.Op, require = kv.DeleteTree, authz.RequirePrefix
	case c.Key == "":
		return nil, errMissingKey
	case r.Has("cas"):
		c.Op = kv.DeleteCAS
		var err error
		if c.Index, err = number(r, "cas"); err != nil {
			return nil, err
		}
	}
	if err := require(ctx, a.Authz, r.Options.Token, authz.Key, c.Key, authz.Write); err != nil {
		return nil, err
	}
	return a.change(ctx, &c)
}

// purge deletes the earlier versions of a key, and returns their number. It is not a parameter of delete, because an agent
// that does not know a parameter ignores it and reports success.
func (a *api) purge(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	key := r.PathValue("key")
	if key == "" {
		return nil, errMissingKey
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, key, authz.Write); err != nil {
		return nil, err
	}
	n, err := a.Applier.Apply(ctx, kv.TypePurge, &kv.Purge{Key: key})
	return &httpapi.Response{Body: n}, err
}

func (a *api) change(ctx context.Context, c *kv.Change) (*httpapi.Response, error) {
	c.Time = time.Now().Unix()
	typ := kv.TypeChange
	if c.Expires != 0 {
		typ = kv.TypeExpiring
	}
	v, err := a.Applier.Apply(ctx, typ, c)
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: v}, nil
}

// conflicting fails if more than one of the parameters is present.
func conflicting(r *httpapi.Request, params ...string) error {
	n := 0
	for _, p := range params {
		if r.Has(p) {
			n++
		}
	}
	if n > 1 {
		return failure.Newf(failure.BadRequest, "Conflicting flags: %s\n", r.Query.Encode())
	}
	return nil
}

// number parses a parameter that is an unsigned number; a missing one is zero.
func number(r *httpapi.Request, param string) (uint64, error) {
	if !r.Has(param) {
		return 0, nil
	}
	n, err := strconv.ParseUint(r.Query.Get(param), 10, 64)
	if err != nil {
		return 0, failure.Wrap(failure.Invalid, err)
	}
	return n, nil
}
