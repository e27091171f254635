package kvapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// listQuery is a request for all entries or keys below a prefix.
type listQuery struct {
	prefix    string
	keys      bool
	separator string // only for keys
}

// listIdentity identifies the content of a list.
type listIdentity struct {
	listQuery
	content kv.PrefixVersion
}

// serveCachedList serves a list request. read reads the list, and body returns its approximate size and its encoder; a
// nil encode means not found. unfiltered is true if the list does not depend on the token's permissions: all requests
// then share the encoded list.
func (a *kvAPI) serveCachedList(ctx context.Context, r *httpapi.Request, q listQuery, unfiltered bool, read query.ReadFunc, body func() (size int, encode func(dst []byte) []byte)) (*httpapi.Response, error) {
	identity := listIdentity{listQuery: q}
	var cached *httpapi.SharedBody
	var result query.Result
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		cached = nil
		if !unfiltered {
			return read(ws, tx)
		}
		if identity.content, err = kv.VersionOfPrefix(tx, q.prefix); err != nil {
			return result, err
		}
		if cached, result = a.listCache.Get(q, identity.content); cached != nil {
			return kv.RefreshListResult(ws, tx, q.prefix, identity.content, result)
		}
		result, err = read(ws, tx)
		return result, err
	})
	resp := &httpapi.Response{Meta: &meta, Shared: cached}
	if err != nil || cached != nil {
		return resp, err
	}
	size, encode := body()
	if encode == nil {
		resp.Status = http.StatusNotFound
		return resp, nil
	}
	resp.Size, resp.Append = size, encode
	if unfiltered && size >= httpapi.LargeBodyBytes {
		resp.DedupKey = identity
		if size <= bodycache.MaxBody && a.listCache.RecordAndCheckRepeat(q, identity.content) {
			resp.Retain = func(body *httpapi.SharedBody) { a.listCache.Add(q, identity.content, result, body) }
		}
	}
	return resp, nil
}
