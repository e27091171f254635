// Package configentryapi is the edge of configuration entries: the HTTP routes that write and read them, and compile the
// way of calls to a service. The leader creates the entries that its configuration contains.
//
// Other edges that change entries share its Writer.
//
// Source: the public documentation of the HTTP API for configuration entries and discovery chains. Statuses,
// texts and fields of responses are those that clients know.
package configentryapi

import (
	"context"
	"errors"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config contains the settings of the edge.
type Config struct {
	// Disabled reports that there is no certificate authority, so that there are no discovery chains.
	Disabled bool
	// Bootstrap contains entries that the leader creates if they do not exist.
	Bootstrap *watchable.Value[[]entry.Entry]
	// Writer is the one that all edges of the server use.
	Writer *Writer
}

type api struct {
	endpoint.Deps
	Config
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{d, c}
	return endpoint.Endpoint{
		Module: configentry.Module(),
		Routes: a.routes(),
		Tasks:  []leader.Task{{Name: "configuration entries", Run: a.bootstrap}},
		Shared: a.shared(),
	}
}

func (a *api) routes() []httpapi.Route {
	const (
		one   = "/v1/config/{entry}"
		chain = "/v1/discovery-chain/{service}"
	)
	writes := authz.Permissions(authz.Write, authz.Service, authz.Intention, authz.Mesh, authz.Operator)
	return []httpapi.Route{
		{Method: http.MethodPost, Pattern: "/v1/ctl/config/check", Where: httpapi.Server, Handle: a.check, Permissions: writes},
		{Method: http.MethodPut, Pattern: "/v1/config", Where: httpapi.Leader, Handle: a.write, OwnedByPrimary: Shared, Permissions: writes},
		{Method: http.MethodGet, Pattern: one, Where: httpapi.Server, Handle: a.read, Consistency: true},
		{Method: http.MethodDelete, Pattern: one, Where: httpapi.Leader, Handle: a.delete, OwnedByPrimary: Shared},
		{Method: http.MethodGet, Pattern: chain, Where: httpapi.Server, Handle: a.chain, Consistency: true},
		{Method: http.MethodPost, Pattern: chain, Reads: true, Where: httpapi.Server, Handle: a.chain, Consistency: true},
	}
}

// errReadOnly is returned for entries that only the servers write.
var errReadOnly = failure.New(failure.PermissionDenied, failure.TextPermissionDenied+": only writeable by controller")

// allowed reports whether a token may access an entry, and for what resource it needs a permission.
func allowed(auth authz.Authorizer, kind, name string, a authz.Access) (ok bool, needs authz.Resource, on string) {
	needs, on = authz.Mesh, ""
	switch kind {
	case entry.KindServiceDefaults, entry.KindServiceResolver, entry.KindServiceSplitter, entry.KindServiceRouter:
		needs, on = authz.Service, name
	case entry.KindServiceIntentions:
		needs, on = authz.Intention, name
	case entry.KindProxyDefaults, entry.KindMesh:
		if a == authz.Read {
			return true, "", ""
		}
	case entry.KindIngressGateway, entry.KindTerminatingGateway, entry.KindAPIGateway, entry.KindBoundAPIGateway:
		if a == authz.Read {
			needs, on = authz.Service, name
		}
	}
	return auth.Allow(needs, on, a), needs, on
}

// require fails with failure.PermissionDenied if the token of a request may not access an entry.
func (a *api) require(ctx context.Context, r *httpapi.Request, kind, name string, access authz.Access) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	if ok, needs, on := allowed(auth, kind, name, access); !ok {
		return authz.Denied(auth, needs, on, access)
	}
	return nil
}

// authorize fails with failure.PermissionDenied unless the token of a request may write the entry of a proposal, and
// read every service that it names. If the entry exists in another letter case, the token must be allowed to write this
// name, too. It sets p.Readable.
func (a *api) authorize(ctx context.Context, r *httpapi.Request, p *configentry.Proposal) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	if ok, needs, on := allowed(auth, p.Kind, p.Name, authz.Write); !ok {
		return authz.Denied(auth, needs, on, authz.Write)
	}
	if err := authorizeEscapeHatches(auth, p.Entry); err != nil {
		return err
	}
	p.Readable = func(service string) bool {
		return auth.Allow(authz.Service, service, authz.Read) &&
			(service != entry.Wildcard || auth.AllowPrefix(authz.Service, "", authz.Read))
	}
	for _, service := range configentry.NamedServices(p.Entry) {
		if !p.Readable(service) {
			return authz.Denied(auth, authz.Service, service, authz.Read)
		}
	}
	row, _, err := a.get(ctx, query.Options{}, p.Kind, p.Name)
	if err != nil || row == nil || row.Name == p.Name {
		return err
	}
	return a.require(ctx, r, p.Kind, row.Name, authz.Write)
}

// get reads an entry; the result is nil if there is none.
func (a *api) get(ctx context.Context, o query.Options, kind, name string) (row *configentry.Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, res, err = configentry.Get(ws, tx, kind, name)
		return res, err
	})
	return row, meta, err
}

func (a *api) write(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	p, err := a.proposal(ctx, r)
	if err != nil {
		return nil, err
	}
	if p.Index, err = requiredIndex(r); err != nil {
		return nil, err
	}
	written, err := a.Writer.Write(ctx, p)
	return &httpapi.Response{Body: written}, err
}

// check fails like write, and changes nothing. It has a path of its own, because servers that do not know a parameter would
// write the entry.
func (a *api) check(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	p, err := a.proposal(ctx, r)
	if unknown, ok := errors.AsType[*entry.UnknownKeyError](err); ok {
		return nil, failure.Newf(failure.BadRequest, "%w; %s", unknown, instead(unknown))
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: true}, a.Writer.Check(ctx, r.Options, p)
}

// instead returns the keys that a wrong one may stand for: similar ones, or else all that its object can have.
func instead(e *entry.UnknownKeyError) string {
	var near []string
	for _, name := range e.Known {
		if suggest.Alike(strings.ToLower(e.Key()), strings.ToLower(name)) {
			near = append(near, name)
		}
	}
	if len(near) > 0 {
		return "did you mean " + strings.Join(near, " or ") + "?"
	}
	return "possible are " + strings.Join(e.Known, ", ")
}

// proposal returns the entry in the body of a request whose token may write it.
func (a *api) proposal(ctx context.Context, r *httpapi.Request) (*configentry.Proposal, error) {
	e, err := entry.Parse(r.Body)
	if err != nil {
		return nil, err
	}
	r.SetDecoded(e)
	kind, name := e.Key()
	if err := a.require(ctx, r, kind, name, authz.Write); err != nil { // before Check, which compiles expressions
		return nil, err
	}
	if err := entry.NormalizeAndValidate(e); err != nil {
		return nil, err
	}
	kind, name = e.Key() // Check completes the name of some kinds
	if kind == entry.KindBoundAPIGateway {
		return nil, errReadOnly
	}
	p := &configentry.Proposal{Kind: kind, Name: name, Entry: e}
	return p, a.authorize(ctx, r, p)
}

// requiredIndex returns the index that the existing entry must have, or nil.
func requiredIndex(r *httpapi.Request) (*uint64, error) {
	text := r.Query.Get("cas")
	if text == "" {
		return nil, nil
	}
	index, err := strconv.ParseUint(text, 10, 64)
	return &index, failure.Wrap(failure.Invalid, err)
}

func (a *api) delete(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	kind, name, _ := strings.Cut(r.PathValue("entry"), "/")
	if name == "" {
		return nil, failure.New(failure.NotFound, "Must provide both a kind and name to delete")
	}
	if _, err := entry.New(kind); err != nil {
		return nil, failure.Wrap(failure.BadRequest, err)
	}
	if kind == entry.KindBoundAPIGateway {
		return nil, errReadOnly
	}
	p := &configentry.Proposal{Kind: kind, Name: name}
	err := a.authorize(ctx, r, p)
	if err != nil {
		return nil, err
	}
	if p.Index, err = requiredIndex(r); err != nil {
		return nil, err
	}
	deleted, err := a.Writer.Write(ctx, p)
	if p.Index == nil {
		return &httpapi.Response{Body: struct{}{}}, err
	}
	return &httpapi.Response{Body: deleted}, err
}

// read returns one entry, or those of a kind.
func (a *api) read(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	kind, name, _ := strings.Cut(r.PathValue("entry"), "/")
	if kind != "" {
		if _, err := entry.New(kind); err != nil {
			return nil, err
		}
	}
	if name == "" {
		return a.list(ctx, r, kind)
	}
	if err := a.require(ctx, r, kind, name, authz.Read); err != nil {
		return nil, err
	}
	row, meta, err := a.get(ctx, r.Options, kind, name)
	switch {
	case err != nil:
	case row == nil:
		err = failure.Newf(failure.NotFound, "Config entry not found for %q / %q", kind, name)
	case row.Name != name:
		err = a.require(ctx, r, kind, row.Name, authz.Read)
	}
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	return &httpapi.Response{Meta: &meta, Raw: appendRow(nil, row)}, nil
}

func (a *api) list(ctx context.Context, r *httpapi.Request, kind string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var rows []*configentry.Row
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = configentry.List(ws, tx, kind)
		return res, err
	})
	var selects func(*configentry.Row) bool
	if err == nil {
		selects, err = selecting(kind, rows, r.Query.Get("filter"))
	}
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	body := []byte{'['}
	for _, row := range rows {
		if ok, _, _ := allowed(auth, row.Kind, row.Name, authz.Read); !r.Visible(ok) || !selects(row) {
			continue
		}
		if len(body) > 1 {
			body = append(body, ',')
		}
		body = appendRow(body, row)
	}
	return &httpapi.Response{Meta: &meta, Raw: append(body, ']')}, nil
}

// selecting compiles an expression for the entries of a kind; for all kinds if kind is "". Entries of a kind that lacks a
// selected field do not match, unless all do.
func selecting(kind string, rows []*configentry.Row, expression string) (func(*configentry.Row) bool, error) {
	if expression == "" {
		return func(*configentry.Row) bool { return true }, nil
	}
	kinds := []string{kind}
	if kind == "" {
		kinds = nil
		for _, row := range rows {
			kinds = append(kinds, row.Kind)
		}
		kinds = slices.Compact(kinds)
	}
	of := map[string]func(any) bool{}
	var failed error
	for _, k := range kinds {
		e, err := entry.New(k)
		if err != nil {
			continue // a newer version wrote it
		}
		selects, err := filter.CompileLike(e, expression)
		if err != nil {
			failed = failure.Wrap(failure.Invalid, err)
			continue
		}
		of[k] = selects
	}
	if len(of) == 0 && failed != nil {
		return nil, failed
	}
	return func(row *configentry.Row) bool {
		selects := of[row.Kind]
		e, err := row.Entry()
		return selects != nil && err == nil && selects(e)
	}, nil
}

// appendRow appends the JSON of an entry with its hash and indexes.
func appendRow(dst []byte, row *configentry.Row) []byte {
	h := fnv.New64a()
	_, _ = h.Write(row.JSON)
	dst = append(dst, row.JSON[:len(row.JSON)-1]...)
	dst = strconv.AppendUint(append(dst, `,"Hash":`...), h.Sum64(), 10)
	dst = strconv.AppendUint(append(dst, `,"CreateIndex":`...), row.CreateIndex, 10)
	dst = strconv.AppendUint(append(dst, `,"ModifyIndex":`...), row.ModifyIndex, 10)
	return append(dst, '}')
}
