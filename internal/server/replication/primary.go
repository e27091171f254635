package replication

import (
	"context"
	"slices"
	"strconv"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// maxContents is the size in bytes of the contents that one response contains, apart from its last row. More needs more memory
// on both sides; less needs more requests for the first copy.
const maxContents = 512 << 10

// named returns the shared state that a request is about.
func (r *Replication) named(name string) (*endpoint.Shared, error) {
	for i := range r.cfg.Shared {
		if r.cfg.Shared[i].Name == name {
			return &r.cfg.Shared[i], nil
		}
	}
	return nil, failure.Newf(failure.NotFound, "datacenter %s does not share %s", r.cfg.Datacenter, name)
}

// readable returns the shared state that a request is about, if its token may read some tables.
func (r *Replication) readable(ctx context.Context, req *httpapi.Request, tables ...string) (*endpoint.Shared, error) {
	if err := r.requirePrimary(); err != nil {
		return nil, err
	}
	s, err := r.named(req.PathValue("name"))
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if err := s.CheckReadable(ctx, req.Options.Token, t); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// list answers a read that waits for changes of some tables.
func (r *Replication) list(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	names := req.Query["table"]
	s, err := r.readable(ctx, req, names...)
	if err != nil {
		return nil, err
	}
	since, _ := strconv.ParseUint(req.Query.Get("since"), 10, 64) // 0 returns the contents of all rows
	var all listing
	meta, err := r.cfg.Reader.Read(ctx, req.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		all = listing{}
		room := maxContents
		for _, name := range names {
			if !slices.Contains(s.Tables, name) {
				continue // the other datacenter has a later version, and would delete its rows for an empty list
			}
			rows, err := s.Rows(ws, tx, name)
			if err != nil {
				return res, err
			}
			index, err := s.Index(tx, name)
			if err != nil {
				return res, err
			}
			t := table{Name: name, Index: index, Rows: make([]row, 0, len(rows))}
			for i := range rows {
				listed := row{Key: rows[i].Key, Hash: hash(rows[i].Body)}
				if rows[i].Index > since && room > 0 {
					listed.Body = rows[i].Body
					room -= len(listed.Body)
				}
				t.Rows = append(t.Rows, listed)
			}
			all.Tables = append(all.Tables, t)
			res.Index = max(res.Index, index)
		}
		res.Found = true
		return res, nil
	})
	if err == nil {
		_, err = r.readable(ctx, req, names...) // the rows, or the rights, may have changed while the request waited
	}
	return encoded(&all, &meta, err)
}

// encoded returns a message as the response.
func encoded(m codec.Message, meta *query.Meta, err error) (*httpapi.Response, error) {
	if err != nil {
		return nil, err
	}
	body, err := codec.Encode(m)
	return &httpapi.Response{Meta: meta, Raw: body, ContentType: "application/msgpack"}, err
}

// wanted is the body of a request for the contents of rows.
type wanted struct {
	Table string
	Keys  []string
}

// contents answers a request for the contents of rows. Those that do not fit into the response are asked for again.
func (r *Replication) contents(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	var w wanted
	if err := req.DecodeBody(&w, true); err != nil {
		return nil, err
	}
	s, err := r.readable(ctx, req, w.Table)
	if err != nil {
		return nil, err
	}
	keys := make(map[string]bool, len(w.Keys))
	for _, k := range w.Keys {
		keys[k] = true
	}
	t := table{Name: w.Table}
	_, err = r.cfg.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		t.Rows = nil
		rows, err := s.Rows(ws, tx, w.Table)
		room := maxContents
		for i := range rows {
			if keys[rows[i].Key] && room > 0 {
				t.Rows = append(t.Rows, row{Key: rows[i].Key, Body: rows[i].Body})
				room -= len(rows[i].Body)
			}
		}
		return query.Result{Found: true}, err
	})
	return encoded(&t, nil, err)
}

// passed answers a request that another datacenter has passed on.
func (r *Replication) passed(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	if err := r.requirePrimary(); err != nil {
		return nil, err
	}
	var inner httpapi.WireRequest
	if err := codec.DecodeUntrusted(req.Body, &inner); err != nil {
		return nil, err
	}
	if inner.Token != "" && r.cfg.Abroad(inner.Token) == "" {
		return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound) // a local token does not exist for other datacenters
	}
	inner.From = httpapi.FromSecondary // which excludes this route, so requests cannot nest
	authz.Delegate(ctx)
	response, err := codec.Encode(r.cfg.Do(ctx, &inner))
	if err != nil {
		return nil, err
	}
	p := &passed{Response: response, Tables: map[string]uint64{}}
	tx, _ := r.cfg.DB.Read()
	for _, s := range r.cfg.Shared {
		for _, name := range s.Tables {
			if p.Tables[name], err = s.Index(tx, name); err != nil {
				return nil, err
			}
		}
	}
	return encoded(p, nil, nil)
}
