// Package txnapi serves /v1/txn, which applies transactions.
//
// Any server serves a read-only transaction, with the consistency that the request demands; the leader applies the
// others. A failed operation is reported in the response, with status 409, unless the body cannot be parsed or exceeds
// a limit.
//
// Source: the public documentation of the transaction HTTP API.
package txnapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config configures the endpoint.
type Config struct {
	// MaxOps is the maximum number of operations, MaxBytes the maximum size of a body, and MaxValueBytes the maximum
	// size of a key's value.
	MaxOps, MaxBytes, MaxValueBytes int
	// Member and Hint are those of catalogapi.Config.
	Member func(node string) (id, address string, alive bool)
	Hint   func(node string)
	// Complete, if set, adds what the leader decides to a service before it is registered.
	Complete func(ctx context.Context, s *catalog.Service) error
}

type txnAPI struct {
	endpoint.Deps
	Config
}

// New returns the transaction endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &txnAPI{d, c}
	return endpoint.Endpoint{Routes: []httpapi.Route{{
		Method: http.MethodPut, Pattern: "/v1/txn", Where: httpapi.Leader, WhereOf: a.leaderUnlessReadOnly, Handle: a.handleApplyTxn,
		Permissions: authz.PermissionsFor(authz.Read, authz.Key, authz.Service, authz.Node),
		MaxBody:     int64(max(c.MaxBytes, c.MaxValueBytes)), MaxBodyKey: "limits.txn_max_req_len",
	}}}
}

// txnResponse is the response body.
type txnResponse struct {
	Results           []opResult
	Errors            txn.Errors
	*httpapi.Metadata // only for read-only transactions
}

// opResult is the object that an operation returned; one field is set.
type opResult struct {
	KV      *kv.Entry     `json:",omitempty"`
	Node    *catalog.Node `json:",omitempty"`
	Service any           `json:",omitempty"`
	Check   any           `json:",omitempty"`
}

func (a *txnAPI) handleApplyTxn(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	ops, err := a.parseTxnRequest(r)
	if err != nil {
		return nil, err
	}
	r.SetDecoded(ops)
	if len(ops) > 0 {
		r.CountFor(ops[0].Key, "")
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if isReadOnly(ops) {
		return a.serveReadOnlyTxn(ctx, r, auth, ops)
	}
	results, err := catalogapi.RetryOutOfScope(func(scope *catalog.Scope) (any, error) {
		return a.authorizeAndApplyTxn(ctx, auth, scope, ops)
	})
	if failed, ok := errors.AsType[txn.Errors](err); ok {
		return &httpapi.Response{Status: http.StatusConflict, Body: txnResponse{Errors: failed}}, nil
	}
	if err != nil {
		return nil, err
	}
	a.notifyAgentsOfRemovals(ops)
	all, _ := results.([]txn.Result)
	shown, _ := convertReadableResults(auth, all)
	return &httpapi.Response{Body: txnResponse{Results: shown}}, nil
}

// authorizeAndApplyTxn authorizes and applies operations. Its result is a []txn.Result. It fails with txn.Errors if
// operations were rejected or failed.
func (a *txnAPI) authorizeAndApplyTxn(ctx context.Context, auth authz.Authorizer, scope *catalog.Scope, ops []*txn.Op) (any, error) {
	var p *authorizedTxn
	// A stale read is enough, because Apply checks the scope again.
	_, err := a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(_ store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		p, err = authorizeTxn(tx, auth, scope, ops)
		return query.Result{}, err
	})
	if err != nil {
		return nil, err
	}
	if len(p.rejected) > 0 {
		return nil, p.rejected
	}
	if err := a.fillLeaderOnlyFields(ctx, p.ops); err != nil {
		return nil, err
	}
	results, err := a.proposeTxn(ctx, scope, &txn.Txn{Ops: p.ops, At: time.Now().Unix()})
	if failed, ok := errors.AsType[txn.Errors](err); ok {
		return nil, p.rewriteMaskedReadErrors(failed)
	}
	return results, err
}

// proposeTxn applies a transaction, with the newest command that all servers support if it writes the catalog.
func (a *txnAPI) proposeTxn(ctx context.Context, scope *catalog.Scope, t *txn.Txn) (any, error) {
	if slices.ContainsFunc(t.Ops, (*txn.Op).WritesCatalog) {
		for _, typ := range []uint8{txn.TypeStrictApply, txn.TypeScopedApply} {
			results, err := a.Applier.Apply(ctx, typ, &txn.ScopedTxn{Scope: *scope, Txn: *t})
			if !failure.Is(err, failure.Unsupported) {
				return results, err
			}
		}
	}
	return a.Applier.Apply(ctx, txn.TypeApply, t)
}

// fillLeaderOnlyFields adds what only the leader knows to the operations that write the catalog.
func (a *txnAPI) fillLeaderOnlyFields(ctx context.Context, ops []*txn.Op) error {
	for _, o := range ops {
		if a.Member != nil && o.WritesCatalog() {
			_, address, _ := a.Member(nodeNameForOp(o))
			o.Member = address != ""
		}
		if a.Complete == nil || o.Service == nil || o.Verb != txn.Set && o.Verb != txn.CAS {
			continue
		}
		if err := a.Complete(ctx, o.Service); err != nil {
			return err
		}
	}
	return nil
}

func (a *txnAPI) serveReadOnlyTxn(ctx context.Context, r *httpapi.Request, auth authz.Authorizer, ops []*txn.Op) (*httpapi.Response, error) {
	if err := r.ValidateReadOptions(); err != nil {
		return nil, err
	}
	var found []txn.Result
	var failed txn.Errors
	var p *authorizedTxn
	meta, err := a.Reader.Read(ctx, r.Options, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if p, err = authorizeTxn(tx, auth, &catalog.Scope{}, ops); err != nil {
			return res, err
		}
		if failed = p.rejected; len(failed) == 0 {
			if found, err = txn.ReadOps(tx, p.ops); errors.As(err, &failed) {
				failed, err = p.rewriteMaskedReadErrors(failed), nil
			}
		}
		return query.Result{Index: 1, Found: true}, err
	})
	if err != nil {
		return nil, err
	}
	// Consul always reports index 1 here, because transactions cannot be watched.
	body := txnResponse{Errors: failed, Metadata: &httpapi.Metadata{Index: 1, LastContact: meta.LastContact, KnownLeader: meta.KnownLeader}}
	resp := &httpapi.Response{Header: http.Header{
		api.KnownLeaderHeader: {strconv.FormatBool(meta.KnownLeader)},
		api.LastContactHeader: {strconv.FormatInt(meta.LastContact.Milliseconds(), 10)},
	}}
	if len(failed) > 0 {
		resp.Status = http.StatusConflict
	} else {
		body.Results, body.ResultsFilteredByACLs = convertReadableResults(auth, found)
		body.ResultsFilteredByACLs = body.ResultsFilteredByACLs || p.filtered
	}
	resp.Body = body
	return resp, nil
}

// convertReadableResults converts the results that the token is allowed to read. filtered is true if there are others.
func convertReadableResults(auth authz.Authorizer, results []txn.Result) (shown []opResult, filtered bool) {
	shown = make([]opResult, 0, len(results)) // an empty list is [], not null
	for i := range results {
		x := &results[i]
		if !canReadResult(auth, x) {
			filtered = true
			continue
		}
		shown = append(shown, convertResult(x))
	}
	return shown, filtered
}

func convertResult(x *txn.Result) (out opResult) {
	switch {
	case x.Key != nil:
		e := *x.Key
		if !x.Value {
			e.Value = nil
		}
		out.KV = &e
	case x.Node != nil:
		out.Node = x.Node
	case x.Service != nil:
		out.Service = catalogapi.ServiceResponse(x.Service)
	case x.Check != nil:
		out.Check = catalogapi.CheckResponse(x.Check)
	}
	return out
}

// notifyAgentsOfRemovals sends a hint to the agents whose services or checks were removed.
func (a *txnAPI) notifyAgentsOfRemovals(ops []*txn.Op) {
	if a.Hint == nil {
		return
	}
	for _, o := range ops {
		if !o.Member || !o.IsDelete() {
			continue
		}
		switch o.On {
		case txn.Service:
			a.Hint(o.Node.Node)
		case txn.Check:
			a.Hint(o.Check.Node)
		default:
		}
	}
}
