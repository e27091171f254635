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

// maxResponseBodyBytes limits the total size of the row bodies in one response, apart from its last row. More needs
// more memory on both sides; less needs more requests for the initial replication.
const maxResponseBodyBytes = 512 << 10

func (r *Replicator) sharedStateByName(name string) (*endpoint.Shared, error) {
	for i := range r.cfg.Shared {
		if r.cfg.Shared[i].Name == name {
			return &r.cfg.Shared[i], nil
		}
	}
	return nil, failure.Newf(failure.NotFound, "datacenter %s does not replicate %s", r.cfg.Datacenter, name)
}

// authorizeTableRead returns the shared state that a request names, if its token is allowed to read tables.
func (r *Replicator) authorizeTableRead(ctx context.Context, req *httpapi.Request, tables ...string) (*endpoint.Shared, error) {
	if err := r.requirePrimaryDatacenter(); err != nil {
		return nil, err
	}
	s, err := r.sharedStateByName(req.PathValue("name"))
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

// handleListRowHashes serves a blocking query that lists the rows of some tables.
func (r *Replicator) handleListRowHashes(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	names := req.Query["table"]
	s, err := r.authorizeTableRead(ctx, req, names...)
	if err != nil {
		return nil, err
	}
	since, _ := strconv.ParseUint(req.Query.Get("since"), 10, 64) // 0 returns the contents of all rows
	var all tableListing
	meta, err := r.cfg.Reader.Read(ctx, req.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		all = tableListing{}
		budget := maxResponseBodyBytes
		for _, name := range names {
			if !slices.Contains(s.Tables, name) {
				continue // the other datacenter runs a newer version, and would delete its rows for an empty list
			}
			rows, err := s.Rows(ws, tx, name)
			if err != nil {
				return res, err
			}
			index, err := s.Index(tx, name)
			if err != nil {
				return res, err
			}
			t := listedTable{Name: name, Index: index, Rows: make([]listedRow, 0, len(rows))}
			for i := range rows {
				listed := listedRow{Key: rows[i].Key, Hash: hashRow(rows[i].Body)}
				if rows[i].Index > since && budget > 0 {
					listed.Body = rows[i].Body
					budget -= len(listed.Body)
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
		_, err = r.authorizeTableRead(ctx, req, names...) // the rows, or the permissions, may have changed while the request waited
	}
	return encodeResponse(&all, &meta, err)
}

// encodeResponse returns m as a MessagePack response.
func encodeResponse(m codec.Message, meta *query.Meta, err error) (*httpapi.Response, error) {
	if err != nil {
		return nil, err
	}
	body, err := codec.Encode(m)
	return &httpapi.Response{Meta: meta, Raw: body, ContentType: "application/msgpack"}, err
}

// fetchRowsRequest is the body of a request for the contents of rows.
type fetchRowsRequest struct {
	Table string
	Keys  []string
}

// handleFetchRows serves a request for the contents of rows. Those that do not fit into the response are requested
// again.
func (r *Replicator) handleFetchRows(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	var w fetchRowsRequest
	if err := req.DecodeBody(&w, true); err != nil {
		return nil, err
	}
	s, err := r.authorizeTableRead(ctx, req, w.Table)
	if err != nil {
		return nil, err
	}
	keys := make(map[string]bool, len(w.Keys))
	for _, k := range w.Keys {
		keys[k] = true
	}
	t := listedTable{Name: w.Table}
	_, err = r.cfg.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		t.Rows = nil
		rows, err := s.Rows(ws, tx, w.Table)
		budget := maxResponseBodyBytes
		for i := range rows {
			if keys[rows[i].Key] && budget > 0 {
				t.Rows = append(t.Rows, listedRow{Key: rows[i].Key, Body: rows[i].Body})
				budget -= len(rows[i].Body)
			}
		}
		return query.Result{Found: true}, err
	})
	return encodeResponse(&t, nil, err)
}

// handleWriteFromSecondary serves a request that another datacenter has forwarded.
func (r *Replicator) handleWriteFromSecondary(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
	if err := r.requirePrimaryDatacenter(); err != nil {
		return nil, err
	}
	var inner httpapi.WireRequest
	if err := codec.DecodeUntrusted(req.Body, &inner); err != nil {
		return nil, err
	}
	if inner.Token != "" && r.cfg.TokenForRemoteDC(inner.Token) == "" {
		return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound) // a local token does not exist for other datacenters
	}
	inner.From = httpapi.FromSecondary // which excludes this route, so requests cannot nest
	authz.Delegate(ctx)
	response, err := codec.Encode(r.cfg.Do(ctx, &inner))
	if err != nil {
		return nil, err
	}
	p := &forwardedResponse{Response: response, Tables: map[string]uint64{}}
	tx, _ := r.cfg.DB.Read()
	for _, s := range r.cfg.Shared {
		for _, name := range s.Tables {
			if p.Tables[name], err = s.Index(tx, name); err != nil {
				return nil, err
			}
		}
	}
	return encodeResponse(p, nil, nil)
}
