package kvapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// maxPageSize is the highest value of "limit".
const maxPageSize = 10_000

// handleListPage serves a list request with "limit": at most that many keys, starting after the key "after".
func (a *kvAPI) handleListPage(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	limit, err := parseLimitParam(r)
	if err != nil {
		return nil, err
	}
	keysOnly, separator := r.Has("keys"), ""
	if keysOnly {
		separator = keySeparatorParam(r)
	}
	prefix, visible, err := a.authorizeListAndBuildFilter(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	var page []*kv.Entry
	var more bool
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		page, more, res, err = kv.ListPage(ctx, ws, tx, prefix, separator, r.Query.Get("after"), limit, visible)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	setPageResponse(resp, page, more, keysOnly)
	return resp, nil
}

func parseLimitParam(r *httpapi.Request) (int, error) {
	limit, err := strconv.Atoi(r.Query.Get("limit"))
	if err != nil || limit < 1 || limit > maxPageSize {
		return 0, failure.Newf(failure.BadRequest, "Invalid limit %q: must be a number from 1 to %d", r.Query.Get("limit"), maxPageSize)
	}
	return limit, nil
}

// setPageResponse sets the body to the entries of a page, or to their names, and the header for the next page.
func setPageResponse(resp *httpapi.Response, page []*kv.Entry, more, keysOnly bool) {
	if more {
		resp.Header = http.Header{api.NextHeader: {url.QueryEscape(page[len(page)-1].Key)}}
	}
	if !keysOnly {
		resp.Size = estimateEntriesSize(page)
		resp.Append = func(dst []byte) []byte { return appendEntries(dst, page) }
		return
	}
	keys := make([]string, len(page)) // an empty page is [], not null
	for i, e := range page {
		keys[i] = e.Key
	}
	resp.Size = estimateStringsSize(keys)
	resp.Append = func(dst []byte) []byte { return jsonutil.AppendStrings(dst, keys) }
}

// handleListWrittenSince serves a list request with "since": the keys written after that index, for a client that
// already has the others. Such a client deletes the keys that are missing, so a token that cannot read all keys is
// denied.
func (a *kvAPI) handleListWrittenSince(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	since, err := parseUintParam(r, "since")
	if err != nil {
		return nil, err
	}
	limit := maxPageSize
	if r.Has("limit") {
		if limit, err = parseLimitParam(r); err != nil {
			return nil, err
		}
	}
	if err := authz.RequirePrefix(ctx, a.Authz, r.Options.Token, authz.Key, prefix, authz.Read); err != nil {
		return nil, err
	}
	var c *kv.ChangeSet
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		c, res, err = kv.ChangedSince(ctx, ws, tx, prefix, since, r.Query.Get("after"), limit)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	setPageResponse(resp, c.Entries, c.More, r.Has("keys"))
	if resp.Header == nil {
		resp.Header = http.Header{}
	}
	resp.Header.Set(api.TotalHeader, strconv.Itoa(c.Total))
	return resp, nil
}

// hiddenPrefix is listed instead of a prefix below which the token can read nothing. Its value does not matter, because
// no key is shown.
const hiddenPrefix = "\x00"

// authorizeListAndBuildFilter returns the prefix to list and a filter for the keys that the token is allowed to read;
// the filter is nil if it can read all of them. It fails if listing itself is denied.
func (a *kvAPI) authorizeListAndBuildFilter(r *httpapi.Request, auth authz.Authorizer, prefix string) (string, func(key string) bool, error) {
	switch {
	case a.ListPolicy && !auth.Allow(authz.Key, prefix, authz.List):
		return "", nil, authz.DeniedError(auth, authz.Key, prefix, authz.List)
	case auth.AllowPrefix(authz.Key, prefix, authz.Read):
		return prefix, nil, nil
	case prefix != "" && !authz.AllowAnyBelow(auth, authz.Key, prefix, authz.Read):
		// The list's index and the filtered-results header would reveal whether keys with this prefix exist, and
		// thereby their names, letter by letter.
		r.Visible(false)
		return hiddenPrefix, func(string) bool { return false }, nil
	default:
		return prefix, func(key string) bool { return r.Visible(auth.Allow(authz.Key, key, authz.Read)) }, nil
	}
}
