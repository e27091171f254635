package catalogapi

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// listSpec describes a response that, if unfiltered, contains all rows of some tables.
type listSpec struct {
	name   string   // cache key; "" disables caching
	tables []string // one or two, which determine the content and the index
}

// selectsAllRows reports whether the request returns all rows in the default order. All such requests get the same
// response.
func (s *requestFilter[Row]) selectsAllRows() bool {
	if slices.ContainsFunc([]string{"filter", "near", "node-meta", "peer", httpapi.TranslateOutsideParam}, s.req.Has) {
		return false
	}
	auth := s.auth
	if l, ok := auth.(authz.Lenient); ok {
		auth = l.Strict() // the only effect of an unreadable row is that its name is recorded
	}
	return auth.AllowPrefix(authz.Service, "", authz.Read) && auth.AllowPrefix(authz.Node, "", authz.Read)
}

// isAnonymousWithoutReadAccess reports whether the request has no token and cannot read any node or service. Its lists
// are always empty.
func (s *requestFilter[Row]) isAnonymousWithoutReadAccess() bool {
	return !s.peer && isAnonymousWithoutReadAccess(s.req, s.auth)
}

func isAnonymousWithoutReadAccess(r *httpapi.Request, auth authz.Authorizer) bool {
	return r.Options.Token == "" && authz.CanReadNone(auth, authz.Service, authz.Node)
}

// serveCachedList serves a list request. read loads the rows, and body then returns those that match the request and
// are readable by the token. Neither is called for an unfiltered list that has been requested twice and has not changed
// since.
func serveCachedList[Row any](ctx context.Context, a *catalogAPI, sel *requestFilter[Row], l listSpec, read query.ReadFunc, body func() (any, error)) (*httpapi.Response, error) {
	cached := l.name != "" && sel.selectsAllRows()
	if len(l.tables) > 0 && sel.isAnonymousWithoutReadAccess() {
		read = func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
			_, err := catalog.WatchTableVersion(ws, tx, l.tables...)
			return query.Result{Index: store.MaxIndex(tx, l.tables...), Found: true}, err
		}
	}
	var content catalog.TableVersion
	var found *httpapi.SharedBody
	var result query.Result
	meta, err := a.Reader.Read(ctx, sel.req.Options, func(ws store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		found = nil
		if cached {
			if content, err = catalog.WatchTableVersion(ws, tx, l.tables...); err != nil {
				return result, err
			}
			if found, result = a.listCache.Get(l.name, content); found != nil {
				result.Index = store.MaxIndex(tx, l.tables...)
				return result, nil
			}
		}
		result, err = read(ws, tx)
		return result, err
	})
	resp := &httpapi.Response{Meta: &meta, Shared: found}
	if err != nil || found != nil {
		return resp, err
	}
	if resp.Body, err = body(); err != nil || !cached || !a.listCache.RecordAndCheckRepeat(l.name, content) {
		return resp, err
	}
	encoded, err := json.Marshal(resp.Body)
	if err != nil {
		return resp, err
	}
	resp.Body, resp.Shared = nil, httpapi.NewSharedBody(encoded)
	if len(encoded) <= bodycache.MaxBody {
		a.listCache.Add(l.name, content, result, resp.Shared)
	}
	return resp, nil
}
