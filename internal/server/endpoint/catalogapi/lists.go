package catalogapi

import (
	"context"
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// listing is a response that contains all rows of some tables, unless the request selects some.
type listing struct {
	name   string   // of the cached body; "" does not cache it
	tables []string // one or two, which determine the content and the index
}

// complete reports whether a request returns all rows in their usual order. The response is then the same for all such requests.
func (s *selection[Row]) complete() bool {
	for _, param := range []string{"filter", "near", "node-meta", "peer", httpapi.TranslateOutsideParam} {
		if s.req.Has(param) {
			return false
		}
	}
	auth := s.auth
	if l, ok := auth.(authz.Lenient); ok {
		auth = l.Strict() // a row that the token may not read is recorded with its name, and nothing else
	}
	return auth.AllowPrefix(authz.Service, "", authz.Read) && auth.AllowPrefix(authz.Node, "", authz.Read)
}

// blind reports whether a request without a token may read no node and no service. Its list is empty whatever the state.
func (s *selection[Row]) blind() bool {
	return s.req.Options.Token == "" && !s.peer && authz.ReadsNone(s.auth, authz.Service, authz.Node)
}

// respond answers a request for a list. read reads its rows, and body then returns those that the request selects and the token may
// read. If a complete list has not changed since it was requested twice, neither is called.
func respond[Row any](ctx context.Context, a *api, sel *selection[Row], l listing, read query.ReadFunc, body func() (any, error)) (*httpapi.Response, error) {
	cached := l.name != "" && sel.complete()
	if len(l.tables) > 0 && sel.blind() {
		read = func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
			_, err := catalog.ContentOf(ws, tx, l.tables...)
			return query.Result{Index: store.MaxIndex(tx, l.tables...), Found: true}, err
		}
	}
	var content catalog.Content
	var found *httpapi.SharedBody
	var result query.Result
	meta, err := a.Reader.Read(ctx, sel.req.Options, func(ws store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		found = nil
		if cached {
			if content, err = catalog.ContentOf(ws, tx, l.tables...); err != nil {
				return result, err
			}
			if found, result = a.lists.Get(l.name, content); found != nil {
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
	if resp.Body, err = body(); err != nil || !cached || !a.lists.RecordAndCheckRepeat(l.name, content) {
		return resp, err
	}
	encoded, err := json.Marshal(resp.Body)
	if err != nil {
		return resp, err
	}
	resp.Body, resp.Shared = nil, httpapi.NewSharedBody(encoded)
	if len(encoded) <= bodycache.MaxBody {
		a.lists.Add(l.name, content, result, resp.Shared)
	}
	return resp, nil
}
