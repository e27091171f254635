package kvapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// handleReadUncleanKey serves a read of a key or prefix such as "a//b", which programs build by joining "a/" and "/b".
// It reads key if that exists, and otherwise clean, which is what they find in Consul. A blocking query watches both.
// Keys that the token cannot read count as missing.
func (a *kvAPI) handleReadUncleanKey(ctx context.Context, r *httpapi.Request, key, clean string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	chosen := key
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		var both query.Result
		chosen = key
		for _, candidate := range []string{clean, key} {
			res, readable, err := a.findReadable(ctx, r, auth, ws, tx, candidate)
			if err != nil {
				return both, err
			}
			if res.Found || readable && candidate == clean && clean != "" {
				chosen = candidate
			}
			both.Index, both.Found = max(both.Index, res.Index), both.Found || res.Found
		}
		return both, nil
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	minIndex := r.Options.MinIndex
	r.Options.MinIndex = 0
	resp, err := a.handleRead(ctx, r, chosen)
	r.Options.MinIndex = minIndex // the handler can be called again
	if resp != nil {
		resp.Meta = &meta
	}
	return resp, err
}

// findReadable watches what the request would read at key, and reports whether the token can read anything there.
func (a *kvAPI) findReadable(ctx context.Context, r *httpapi.Request, auth authz.Authorizer, ws store.WatchSet, tx *store.Txn, key string) (res query.Result, readable bool, err error) {
	canRead := func(key string) bool { return auth.Allow(authz.Key, key, authz.Read) }
	switch {
	case !isList(r):
		if readable = canRead(key); readable {
			_, res, err = kv.Get(ws, tx, key)
		}
	case !a.ListPolicy || auth.Allow(authz.Key, key, authz.List):
		if readable = authz.AllowAnyBelow(auth, authz.Key, key, authz.Read); readable {
			_, _, res, err = kv.ListPage(ctx, ws, tx, key, "", "", 1, canRead)
		}
	}
	return res, readable, err
}
