package catalogapi

import (
	"bytes"
	"context"
	"encoding/json"
	"math/bits"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// listSpec describes a list.
type listSpec struct {
	name string // cache key
	// tables are the one or two tables that determine the content and the index of the unfiltered list. They are empty for
	// the list of one node or service.
	tables []string
}

// selectsAllRows reports whether the request returns all rows in the default order. All such requests get the same
// response.
func (s *requestFilter[Row]) selectsAllRows() bool {
	if slices.ContainsFunc([]string{"filter", "near", "node-meta", "peer", httpapi.TranslateOutsideParam}, s.req.Has) {
		return false
	}
	return s.canReadAll(authz.Service) && s.canReadAll(authz.Node)
}

// canReadAll reports whether the request is allowed to read all local nodes or services, so that their names need not be
// checked.
func (s *requestFilter[Row]) canReadAll(resource authz.Resource) bool {
	auth := s.auth
	if l, ok := auth.(authz.Lenient); ok {
		auth = l.Strict() // the only effect of an unreadable row is that its name is recorded
	}
	return !s.peer && auth.AllowPrefix(resource, "", authz.Read)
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
// since. The result of body is an encodedList, or a value to encode as JSON.
func serveCachedList[Row any](ctx context.Context, a *catalogAPI, sel *requestFilter[Row], l listSpec, read query.ReadFunc, body func() (any, error)) (*httpapi.Response, error) {
	cached := len(l.tables) > 0 && sel.selectsAllRows()
	if len(l.tables) > 0 && sel.isAnonymousWithoutReadAccess() {
		read = watchTables(l.tables)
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
	value, err := body()
	if err != nil {
		return resp, err
	}
	list, isEncoded := value.(encodedList)
	keep := cached && list.size <= bodycache.MaxBody && a.listCache.RecordAndCheckRepeat(l.name, content)
	var encoded []byte
	switch {
	case !keep && !isEncoded:
		resp.Body = value
		return resp, nil
	case !keep:
		// The size is rounded up by at most 1/64, so that a list that grows slowly still fits the pooled buffer.
		resp.Append, resp.Size = list.appendTo, list.size|(1<<bits.Len(uint(list.size/128))-1)
		if cached {
			resp.DedupKey = listVersion{l.name, content}
		}
		return resp, nil
	case isEncoded:
		encoded = list.appendTo(make([]byte, 0, list.size))
	default:
		if encoded, err = json.Marshal(value); err != nil {
			return resp, err
		}
	}
	resp.Shared = httpapi.NewSharedBody(encoded)
	if len(encoded) <= bodycache.MaxBody {
		a.listCache.Add(l.name, content, result, resp.Shared)
	}
	return resp, nil
}

// listVersion identifies the body of an unfiltered list.
type listVersion struct {
	name    string
	content catalog.TableVersion
}

// serveList is like serveCachedList, but reads the rows only once it responds: watch returns just the index, and body
// receives the state that watch saw last. A blocking query that keeps waiting therefore reads no rows. empty is
// the body for a request that cannot read anything.
func serveList[Row any](ctx context.Context, a *catalogAPI, sel *requestFilter[Row], l listSpec, empty any, watch query.ReadFunc, body func(*store.Txn) (any, error)) (*httpapi.Response, error) {
	var state *store.Txn
	return serveCachedList(ctx, a, sel, l, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		state = tx
		return watch(ws, tx)
	}, func() (any, error) {
		if state == nil {
			return empty, nil
		}
		return body(state)
	})
}

// watchTables returns a read that only watches one or two tables.
func watchTables(tables []string) query.ReadFunc {
	return func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		_, err := catalog.WatchTableVersion(ws, tx, tables...)
		return query.Result{Index: store.MaxIndex(tx, tables...), Found: true}, err
	}
}

// newRowCacheKey returns the key of a list with the request's filters.
func newRowCacheKey(list string, r *httpapi.Request) rowCacheKey {
	key := rowCacheKey{list: list, filter: r.Query.Get("filter")}
	if pairs := r.Query["node-meta"]; len(pairs) > 0 {
		key.nodeMeta = url.Values{"node-meta": pairs}.Encode()
	}
	return key
}

// encodedList is a response body that appends itself as JSON.
type encodedList struct {
	size     int // approximate
	appendTo func(dst []byte) []byte
}

// encodeList returns the selected rows of l, whose texts are JSON, as an array. With ?near, they are sorted by the
// distance of their nodes.
func encodeList[Row comparable](a *catalogAPI, tx *store.Txn, r *httpapi.Request, l *rowList[Row], node func(Row) string) (encodedList, error) {
	texts, selected, err := l.selectRows(&a.rowCache)
	if err != nil {
		return encodedList{}, err
	}
	origin, err := distanceOrigin(tx, r)
	if err != nil {
		return encodedList{}, err
	}
	list := encodedList{size: len("[]"), appendTo: func(dst []byte) []byte {
		dst = append(dst, '[')
		for n, i := range selected {
			if n > 0 {
				dst = append(dst, ',')
			}
			dst = append(dst, texts[i]...)
		}
		return append(dst, ']')
	}}
	for _, i := range selected {
		list.size += len(texts[i]) + len(",")
	}
	return list, coordinate.SortByDistance(&origin, selected, func(i int) string { return node(l.rows[i]) })
}

// rowEncoder encodes rows as JSON, reusing its buffer. The zero value is ready to use, and must not be copied.
type rowEncoder struct{ buffer bytes.Buffer }

func (e *rowEncoder) encode(row any) (string, error) {
	e.buffer.Reset()
	if err := json.NewEncoder(&e.buffer).Encode(row); err != nil {
		return "", err
	}
	return string(bytes.TrimSuffix(e.buffer.Bytes(), []byte("\n"))), nil
}
