package kvapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// nextHeader contains the value of "after" for the next page, percent-encoded. The last page has none.
const nextHeader = "X-Ctl-Next"

// maxPage is the highest value of "limit".
const maxPage = 10_000

// page answers a listing with "limit": at most so many keys, those that follow the key "after".
func (a *api) page(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	limit, err := limitOf(r)
	if err != nil {
		return nil, err
	}
	names, separator := r.Has("keys"), ""
	if names {
		separator = separatorOf(r)
	}
	prefix, visible, err := a.visible(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	var page []*kv.Entry
	var more bool
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		page, more, res, err = kv.Page(ctx, ws, tx, prefix, separator, r.Query.Get("after"), limit, visible)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	writePage(resp, page, more, names)
	return resp, nil
}

func limitOf(r *httpapi.Request) (int, error) {
	limit, err := strconv.Atoi(r.Query.Get("limit"))
	if err != nil || limit < 1 || limit > maxPage {
		return 0, failure.Newf(failure.BadRequest, "Invalid limit %q: it must be a number from 1 to %d", r.Query.Get("limit"), maxPage)
	}
	return limit, nil
}

// writePage sets the body to the entries of a page, or to their names, and the header for the next page.
func writePage(resp *httpapi.Response, page []*kv.Entry, more, names bool) {
	if more {
		resp.Header = http.Header{nextHeader: {url.QueryEscape(page[len(page)-1].Key)}}
	}
	if !names {
		resp.Size = entriesSize(page)
		resp.Append = func(dst []byte) []byte { return appendEntries(dst, page) }
		return
	}
	keys := make([]string, len(page)) // an empty page is [], not null
	for i, e := range page {
		keys[i] = e.Key
	}
	resp.Size = stringsSize(keys)
	resp.Append = func(dst []byte) []byte { return jsonutil.AppendStrings(dst, keys) }
}

// totalHeader contains the number of all keys below the prefix, whether they have changed or not.
const totalHeader = "X-Ctl-Total"

// changed answers a listing with "since": the keys that were written after that index, for a client that has a copy of
// the others. Such a client deletes keys that are missing, so a token that may not read all keys is refused.
func (a *api) changed(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	since, err := number(r, "since")
	if err != nil {
		return nil, err
	}
	limit := maxPage
	if r.Has("limit") {
		if limit, err = limitOf(r); err != nil {
			return nil, err
		}
	}
	if err := authz.RequirePrefix(ctx, a.Authz, r.Options.Token, authz.Key, prefix, authz.Read); err != nil {
		return nil, err
	}
	var c *kv.Changed
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		c, res, err = kv.ChangedSince(ctx, ws, tx, prefix, since, r.Query.Get("after"), limit)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	writePage(resp, c.Entries, c.More, r.Has("keys"))
	if resp.Header == nil {
		resp.Header = http.Header{}
	}
	resp.Header.Set(totalHeader, strconv.Itoa(c.Total))
	return resp, nil
}

// hiddenPrefix is listed instead of a prefix below which the token may read nothing. Its value does not matter, because
// no key is shown.
const hiddenPrefix = "\x00"

// visible returns the prefix to list, and the function that selects the keys that the token may read, or nil if it may
// read all of them. It fails if the list itself is denied.
func (a *api) visible(r *httpapi.Request, auth authz.Authorizer, prefix string) (string, func(key string) bool, error) {
	switch {
	case a.ListPolicy && !auth.Allow(authz.Key, prefix, authz.List):
		return "", nil, authz.Denied(auth, authz.Key, prefix, authz.List)
	case auth.AllowPrefix(authz.Key, prefix, authz.Read):
		return prefix, nil, nil
	case prefix != "" && !authz.AllowAnyBelow(auth, authz.Key, prefix, authz.Read):
		// The index of the list and the header for filtered results would reveal whether keys with this prefix exist,
		// and thereby their names, letter by letter.
		r.Visible(false)
		return hiddenPrefix, func(string) bool { return false }, nil
	default:
		return prefix, func(key string) bool { return r.Visible(auth.Allow(authz.Key, key, authz.Read)) }, nil
	}
}
