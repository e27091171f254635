// Package kvapi serves /v1/kv and runs the leader task that reaps tombstones.
//
// It parses requests, checks permissions, and converts requests to commands; the state, tables and commands are in
// package kv. Response statuses, texts and fields match the public API, including its quirks: an invalid number is a
// 500, a missing key an empty 404.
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

// Config configures the endpoint.
type Config struct {
	// MaxValueBytes is the maximum size of a value.
	MaxValueBytes int64
	// ListPolicy requires list permission on a prefix to list the keys below it.
	ListPolicy bool
	// Keep limits the history that is kept for keys.
	Keep kv.Retention
	// CountExpired is called with the number of keys that have expired and were deleted.
	CountExpired func(n int)
}

type kvAPI struct {
	endpoint.Deps
	Config
	listCache bodycache.Cache[listQuery, kv.PrefixVersion]
}

// New returns the KV endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &kvAPI{Deps: d, Config: c}
	return endpoint.Endpoint{Routes: a.routes(), Topics: streamTopics(c.ListPolicy), Tasks: []leader.Task{
		{Name: "kv tombstones", Run: a.reapTombstones}, {Name: "kv expiry", Run: a.runKeyExpiry}, {Name: "kv history", Run: a.syncHistoryLimits},
	}}
}

func (a *kvAPI) routes() []httpapi.Route {
	const pattern = "/v1/kv/{key...}"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: pattern, Where: httpapi.Server, Handle: a.handleGetOrListKeys},
		{
			Method: http.MethodPut, Pattern: pattern, Where: httpapi.Leader, Handle: a.handlePutKey, Permissions: authz.PermissionsFor(authz.Write, authz.Key),
			RawBody: true, MaxBody: a.MaxValueBytes, MaxBodyKey: "limits.kv_max_value_size",
		},
		{Method: http.MethodDelete, Pattern: pattern, Where: httpapi.Leader, Handle: a.handleDeleteKey},
		{Method: http.MethodPost, Pattern: "/v1/ctl/kv-purge/{key...}", Where: httpapi.Leader, Handle: a.handlePurgeHistory},
		{Method: http.MethodPost, Pattern: "/v1/ctl/invitation/{id}", Where: httpapi.Leader, Handle: a.handleRedeemInvitation, Public: true},
	}
}

var errMissingKey = failure.New(failure.BadRequest, failure.TextMissingKey)

func (a *kvAPI) handleGetOrListKeys(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	key := r.PathValue("key")
	switch {
	case r.Has("history"):
		return a.handleGetHistory(ctx, r, key)
	case r.Has("deleted"):
		return a.handleListDeletedKeys(ctx, r, key)
	case r.Has("at"):
		return a.handleGetKeyAtIndex(ctx, r, key)
	case r.Has("since") && isList(r):
		return a.handleListWrittenSince(ctx, r, key)
	case r.Has("limit") && isList(r):
		// Consul ignores limit, so an invalid one is an error only if the client is evidently paging.
		if _, err := parseLimitParam(r); err == nil || r.Has("after") {
			return a.handleListPage(ctx, r, key)
		}
	}
	if clean := kv.CleanKey(key); clean != key {
		return a.handleReadUncleanKey(ctx, r, key, clean)
	}
	return a.handleRead(ctx, r, key)
}

func isList(r *httpapi.Request) bool { return r.Has("keys") || r.Has("recurse") }

// handleRead serves the reads that Consul has: one key, or the entries or names with a prefix.
func (a *kvAPI) handleRead(ctx context.Context, r *httpapi.Request, key string) (*httpapi.Response, error) {
	switch {
	case r.Has("keys"):
		return a.handleListKeys(ctx, r, key)
	case r.Has("recurse"):
		return a.handleListEntries(ctx, r, key)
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
		resp.Size, resp.DedupKey = len("[]")+estimateEntrySize(e), e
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

func (a *kvAPI) handleListEntries(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.authorizeListAndBuildFilter(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	var entries []*kv.Entry
	return a.serveCachedList(ctx, r, listQuery{prefix: prefix}, visible == nil, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		entries, res, err = kv.List(ctx, ws, tx, prefix)
		return res, err
	}, func() (int, func([]byte) []byte) {
		if visible != nil {
			entries = slices.DeleteFunc(entries, func(e *kv.Entry) bool { return !visible(e.Key) })
		}
		if len(entries) == 0 {
			return 0, nil
		}
		return estimateEntriesSize(entries), func(dst []byte) []byte { return appendEntries(dst, entries) }
	})
}

func (a *kvAPI) handleListKeys(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.authorizeListAndBuildFilter(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	separator := keySeparatorParam(r)
	var keys []string
	q := listQuery{prefix: prefix, keys: true, separator: separator}
	return a.serveCachedList(ctx, r, q, visible == nil, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		keys, res, err = kv.ListKeys(ctx, ws, tx, prefix, separator, visible)
		return res, err
	}, func() (int, func([]byte) []byte) {
		if len(keys) == 0 && prefix != "" {
			return 0, nil
		}
		if keys == nil {
			keys = []string{} // an empty store is [], not null
		}
		return estimateStringsSize(keys), func(dst []byte) []byte { return jsonutil.AppendStrings(dst, keys) }
	})
}

func keySeparatorParam(r *httpapi.Request) string {
	if separator := r.Query.Get("separator"); separator != "" {
		return separator
	}
	return r.Query.Get("seperator") // the misspelling is part of the API
}

func (a *kvAPI) handlePutKey(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := r.ValidateReadOptions(); err != nil {
		return nil, err
	}
	key := r.PathValue("key")
	if key == "" {
		return nil, errMissingKey
	}
	if err := cmp.Or(rejectConflictingParams(r, "cas", "acquire", "release"), rejectConflictingParams(r, "ttl", "acquire", "release")); err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, key, authz.Write); err != nil {
		return nil, err
	}
	if clean := kv.CleanKey(key); clean != key { // readers of key get clean until key exists
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, clean, authz.Write); err != nil {
			return nil, err
		}
	}
	c := kv.Change{Op: kv.Set, Key: key}
	if len(r.Body) > 0 {
		c.Value = r.Body
	}
	var err error
	if c.Flags, err = parseUintParam(r, "flags"); err != nil {
		return nil, err
	}
	if c.Expires, err = expiryMillisFromTTLParam(r); err != nil {
		return nil, err
	}
	switch {
	case r.Has("cas"):
		c.Op = kv.SetCAS
		if c.Index, err = parseUintParam(r, "cas"); err != nil {
			return nil, err
		}
	case r.Has("acquire"):
		return a.applyLockOrUnlock(ctx, &session.Lock{Op: session.Acquire, Session: r.Query.Get("acquire"), Key: key, Value: c.Value, Flags: c.Flags})
	case r.Has("release"):
		return a.applyLockOrUnlock(ctx, &session.Lock{Op: session.Unlock, Session: r.Query.Get("release"), Key: key, Value: c.Value, Flags: c.Flags})
	}
	return a.applyChange(ctx, &c)
}

func (a *kvAPI) applyLockOrUnlock(ctx context.Context, l *session.Lock) (*httpapi.Response, error) {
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

func (a *kvAPI) handleDeleteKey(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	c := kv.Change{Op: kv.Delete, Key: r.PathValue("key")}
	if err := cmp.Or(r.ValidateReadOptions(), rejectConflictingParams(r, "recurse", "cas")); err != nil {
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
		if c.Index, err = parseUintParam(r, "cas"); err != nil {
			return nil, err
		}
	}
	if err := require(ctx, a.Authz, r.Options.Token, authz.Key, c.Key, authz.Write); err != nil {
		return nil, err
	}
	return a.applyChange(ctx, &c)
}

// handlePurgeHistory deletes a key's history and returns the number of deleted versions. It is a separate route, not a
// parameter of DELETE, because an agent ignores unknown parameters and would report success.
func (a *kvAPI) handlePurgeHistory(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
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

func (a *kvAPI) applyChange(ctx context.Context, c *kv.Change) (*httpapi.Response, error) {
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

// rejectConflictingParams fails if more than one of params is present.
func rejectConflictingParams(r *httpapi.Request, params ...string) error {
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

// parseUintParam parses an unsigned integer parameter; a missing one is zero. A malformed one results in status
// 500, as in Consul.
func parseUintParam(r *httpapi.Request, param string) (uint64, error) {
	if !r.Has(param) {
		return 0, nil
	}
	n, err := strconv.ParseUint(r.Query.Get(param), 10, 64)
	if err != nil {
		return 0, failure.Wrap(failure.Invalid, err)
	}
	return n, nil
}
