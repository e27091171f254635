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

// question is a request for all entries or keys below a prefix.
type question struct {
	prefix    string
	keys      bool
	separator string // only for keys
}

// sameList identifies the content of a list.
type sameList struct {
	question
	content kv.Content
}

// listing answers a request for a list. read reads it, and body returns its approximate size and encodes it; a nil encode means that
// there is none. whole is true if the list does not depend on the rights of the token: all requests then share the encoded list.
func (a *api) listing(ctx context.Context, r *httpapi.Request, q question, whole bool, read query.ReadFunc, body func() (size int, encode func(dst []byte) []byte)) (*httpapi.Response, error) {
	same := sameList{question: q}
	var found *httpapi.Shared
	var result query.Result
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		found = nil
		if !whole {
			return read(ws, tx)
		}
		if same.content, err = kv.ContentOf(tx, q.prefix); err != nil {
			return result, err
		}
		if found, result = a.lists.Find(q, same.content); found != nil {
			return kv.Relisted(ws, tx, q.prefix, same.content, result)
		}
		result, err = read(ws, tx)
		return result, err
	})
	resp := &httpapi.Response{Meta: &meta, Shared: found}
	if err != nil || found != nil {
		return resp, err
	}
	size, encode := body()
	if encode == nil {
		resp.Status = http.StatusNotFound
		return resp, nil
	}
	resp.Size, resp.Append = size, encode
	if whole && size >= httpapi.LargeBytes {
		resp.Same = same
		if size <= bodycache.MaxBody && a.lists.Again(q, same.content) {
			resp.Keep = func(body *httpapi.Shared) { a.lists.Add(q, same.content, result, body) }
		}
	}
	return resp, nil
}
