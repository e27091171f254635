// Package configentryapi serves /v1/config and /v1/discovery-chain, and runs the leader task that creates the bootstrap
// config entries.
//
// Other endpoints that change config entries share its Writer.
//
// Source: the public documentation of the HTTP API for config entries and discovery chains. Status codes, messages and
// response fields match what clients expect.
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

// Config configures the endpoint.
type Config struct {
	// Disabled means that there is no CA, and therefore no discovery chains.
	Disabled bool
	// Bootstrap contains entries that the leader creates if they do not exist.
	Bootstrap *watchable.Value[[]entry.Entry]
	// Writer is shared by all of the server's endpoints.
	Writer *Writer
}

type configEntryAPI struct {
	endpoint.Deps
	Config
}

// New returns the config entry endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &configEntryAPI{d, c}
	return endpoint.Endpoint{
		Routes: a.routes(),
		Tasks:  []leader.Task{{Name: "config entry bootstrap", Run: a.ensureBootstrapEntries}},
		Shared: a.replicationSpec(),
	}
}

func (a *configEntryAPI) routes() []httpapi.Route {
	const (
		one   = "/v1/config/{entry}"
		chain = "/v1/discovery-chain/{service}"
	)
	writes := authz.PermissionsFor(authz.Write, authz.Service, authz.Intention, authz.Mesh, authz.Operator)
	return []httpapi.Route{
		{Method: http.MethodPost, Pattern: "/v1/ctl/config/check", Where: httpapi.Server, Handle: a.handleValidateEntry, Permissions: writes},
		{Method: http.MethodPut, Pattern: "/v1/config", Where: httpapi.Leader, Handle: a.handlePutEntry, OwnedByPrimary: AlwaysForwardToPrimary, Permissions: writes},
		{Method: http.MethodGet, Pattern: one, Where: httpapi.Server, Handle: a.handleGetOrListEntries},
		{Method: http.MethodDelete, Pattern: one, Where: httpapi.Leader, Handle: a.handleDeleteEntry, OwnedByPrimary: AlwaysForwardToPrimary},
		{Method: http.MethodGet, Pattern: chain, Where: httpapi.Server, Handle: a.handleGetDiscoveryChain, Consistency: true},
		{Method: http.MethodPost, Pattern: chain, Reads: true, Where: httpapi.Server, Handle: a.handleGetDiscoveryChain, Consistency: true},
	}
}

// errReadOnly is returned for entries that only the servers write.
var errReadOnly = failure.New(failure.PermissionDenied, failure.TextPermissionDenied+": only writeable by controller")

// canAccessEntry reports whether a token is allowed to access an entry, and which resource it needs a permission on.
func canAccessEntry(auth authz.Authorizer, kind, name string, a authz.Access) (ok bool, resource authz.Resource, resourceName string) {
	resource, resourceName = authz.Mesh, ""
	switch kind {
	case entry.KindServiceDefaults, entry.KindServiceResolver, entry.KindServiceSplitter, entry.KindServiceRouter:
		resource, resourceName = authz.Service, name
	case entry.KindServiceIntentions:
		resource, resourceName = authz.Intention, name
	case entry.KindProxyDefaults, entry.KindMesh, entry.KindSamenessGroup:
		if a == authz.Read {
			return true, "", ""
		}
	case entry.KindJWTProvider: // any service's proxy can need it
		if s, ok := auth.(authz.PrefixSearcher); ok && a == authz.Read && s.AllowBelow(authz.Service, "", authz.Write) {
			return true, "", ""
		}
	case entry.KindIngressGateway, entry.KindTerminatingGateway, entry.KindAPIGateway, entry.KindBoundAPIGateway:
		if a == authz.Read {
			resource, resourceName = authz.Service, name
		}
	}
	return auth.Allow(resource, resourceName, a), resource, resourceName
}

// requireEntryAccess fails with failure.PermissionDenied unless the request's token is allowed to access the entry.
func (a *configEntryAPI) requireEntryAccess(ctx context.Context, r *httpapi.Request, kind, name string, access authz.Access) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	if ok, resource, resourceName := canAccessEntry(auth, kind, name, access); !ok {
		return authz.DeniedError(auth, resource, resourceName, access)
	}
	return nil
}

// authorizeProposal fails with failure.PermissionDenied unless the request's token can write the proposed entry and
// read every service that it names. If the entry is stored with different letter case, the token also needs write
// access to that name. It sets p.Readable.
func (a *configEntryAPI) authorizeProposal(ctx context.Context, r *httpapi.Request, p *configentry.Proposal) error {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return err
	}
	if ok, resource, resourceName := canAccessEntry(auth, p.Kind, p.Name, authz.Write); !ok {
		return authz.DeniedError(auth, resource, resourceName, authz.Write)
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
			return authz.DeniedError(auth, authz.Service, service, authz.Read)
		}
	}
	row, _, err := a.readEntry(ctx, query.Options{}, p.Kind, p.Name)
	if err != nil || row == nil || row.Name == p.Name {
		return err
	}
	return a.requireEntryAccess(ctx, r, p.Kind, row.Name, authz.Write)
}

// readEntry reads an entry; the result is nil if there is none.
func (a *configEntryAPI) readEntry(ctx context.Context, o query.Options, kind, name string) (row *configentry.Row, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		row, res, err = configentry.Get(ws, tx, kind, name)
		return res, err
	})
	return row, meta, err
}

func (a *configEntryAPI) handlePutEntry(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	p, err := a.parseAndAuthorizeProposal(ctx, r)
	if err != nil {
		return nil, err
	}
	if p.Index, err = parseCASIndex(r); err != nil {
		return nil, err
	}
	written, err := a.Writer.Write(ctx, p)
	return &httpapi.Response{Body: written}, err
}

// handleValidateEntry is a dry run of handlePutEntry. It has its own path because servers that do not know a dry-run
// parameter would write the entry.
func (a *configEntryAPI) handleValidateEntry(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	p, err := a.parseAndAuthorizeProposal(ctx, r)
	if unknown, ok := errors.AsType[*entry.UnknownKeyError](err); ok {
		return nil, failure.Newf(failure.BadRequest, "%w; %s", unknown, unknownKeyHint(unknown))
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: true}, a.Writer.Validate(ctx, r.Options, p)
}

// unknownKeyHint returns a hint for an unknown key: the similar keys, or else all valid keys of its object.
func unknownKeyHint(e *entry.UnknownKeyError) string {
	var similar []string
	for _, name := range e.Known {
		if suggest.IsSimilar(strings.ToLower(e.Key()), strings.ToLower(name)) {
			similar = append(similar, name)
		}
	}
	if len(similar) > 0 {
		return "did you mean " + strings.Join(similar, " or ") + "?"
	}
	return "valid keys are " + strings.Join(e.Known, ", ")
}

// parseAndAuthorizeProposal returns the entry in the request body if the token is allowed to write it.
func (a *configEntryAPI) parseAndAuthorizeProposal(ctx context.Context, r *httpapi.Request) (*configentry.Proposal, error) {
	e, err := entry.Parse(r.Body)
	if err != nil {
		return nil, err
	}
	r.SetDecoded(e)
	kind, name := e.Key()
	if err := a.requireEntryAccess(ctx, r, kind, name, authz.Write); err != nil { // before Check, which compiles expressions
		return nil, err
	}
	if err := entry.NormalizeAndValidate(e); err != nil {
		return nil, err
	}
	kind, name = e.Key() // Check fills in the name for some kinds
	if kind == entry.KindBoundAPIGateway {
		return nil, errReadOnly
	}
	p := &configentry.Proposal{Kind: kind, Name: name, Entry: e}
	return p, a.authorizeProposal(ctx, r, p)
}

// parseCASIndex returns the index that the existing entry must have, or nil.
func parseCASIndex(r *httpapi.Request) (*uint64, error) {
	text := r.Query.Get("cas")
	if text == "" {
		return nil, nil
	}
	index, err := strconv.ParseUint(text, 10, 64)
	return &index, failure.Wrap(failure.Invalid, err)
}

func (a *configEntryAPI) handleDeleteEntry(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	kind, name, hasName := strings.Cut(r.PathValue("entry"), "/")
	if !hasName {
		return nil, failure.New(failure.NotFound, "Must provide both a kind and name to delete")
	}
	if _, err := entry.New(kind); err != nil {
		return nil, failure.Wrap(failure.BadRequest, err)
	}
	switch kind {
	case entry.KindBoundAPIGateway:
		return nil, errReadOnly
	case entry.KindMesh:
		name = entry.MeshName
	case entry.KindProxyDefaults:
		e := &entry.ProxyDefaults{Head: entry.Head{Name: name}}
		if err := entry.NormalizeAndValidate(e); err != nil {
			return nil, err
		}
		name = e.Name
	}
	p := &configentry.Proposal{Kind: kind, Name: name}
	err := a.authorizeProposal(ctx, r, p)
	if err != nil {
		return nil, err
	}
	if p.Index, err = parseCASIndex(r); err != nil {
		return nil, err
	}
	deleted, err := a.Writer.Write(ctx, p)
	if p.Index == nil {
		return &httpapi.Response{Body: struct{}{}}, err
	}
	return &httpapi.Response{Body: deleted}, err
}

// handleGetOrListEntries returns one entry, or all entries of a kind.
func (a *configEntryAPI) handleGetOrListEntries(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	kind, name, hasName := strings.Cut(r.PathValue("entry"), "/")
	if kind != "" {
		if _, err := entry.New(kind); err != nil {
			return nil, err
		}
	}
	if !hasName {
		return a.listEntries(ctx, r, kind)
	}
	if err := a.requireEntryAccess(ctx, r, kind, name, authz.Read); err != nil {
		return nil, err
	}
	row, meta, err := a.readEntry(ctx, r.Options, kind, name)
	switch {
	case err != nil:
	case row == nil:
		err = failure.Newf(failure.NotFound, "Config entry not found for %q / %q", kind, name)
	case row.Name != name:
		err = a.requireEntryAccess(ctx, r, kind, row.Name, authz.Read)
	}
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	return &httpapi.Response{Meta: &meta, Raw: appendEntryJSON(nil, row)}, nil
}

func (a *configEntryAPI) listEntries(ctx context.Context, r *httpapi.Request, kind string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var rows []*configentry.Row
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = configentry.List(ws, tx, kind)
		return res, err
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	matches, err := compileEntryFilter(kind, rows, r.Query.Get("filter"))
	if err != nil {
		return nil, err
	}
	body := []byte{'['}
	for _, row := range rows {
		if ok, _, _ := canAccessEntry(auth, row.Kind, row.Name, authz.Read); !r.Visible(ok) || !matches(row) {
			continue
		}
		if len(body) > 1 {
			body = append(body, ',')
		}
		body = appendEntryJSON(body, row)
	}
	return &httpapi.Response{Meta: &meta, Raw: append(body, ']')}, nil
}

// compileEntryFilter compiles a filter expression for one kind, or for all kinds if kind is "". Kinds that lack a
// selected field do not match; it is an error if all of them lack it.
func compileEntryFilter(kind string, rows []*configentry.Row, expression string) (func(*configentry.Row) bool, error) {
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
	byKind := map[string]func(any, entryVersion) bool{}
	var failed error
	for _, k := range kinds {
		e, err := entry.New(k)
		if err != nil {
			continue // a newer version wrote it
		}
		matches, err := filter.CompileForTypeOf[entryVersion](e, expression)
		if err != nil {
			failed = failure.Wrap(failure.Invalid, err)
			continue
		}
		byKind[k] = matches
	}
	if len(byKind) == 0 && failed != nil {
		return nil, failed
	}
	return func(row *configentry.Row) bool {
		matches := byKind[row.Kind]
		e, err := row.Entry()
		return matches != nil && err == nil && matches(e, newEntryVersion(row))
	}, nil
}

// entryVersion has the fields that a response adds to the stored JSON of an entry.
type entryVersion struct{ Hash, CreateIndex, ModifyIndex uint64 }

func newEntryVersion(row *configentry.Row) entryVersion {
	h := fnv.New64a()
	_, _ = h.Write(row.JSON)
	return entryVersion{h.Sum64(), row.CreateIndex, row.ModifyIndex}
}

// appendEntryJSON appends the JSON of an entry with its hash and indexes.
func appendEntryJSON(dst []byte, row *configentry.Row) []byte {
	dst = append(dst, row.JSON[:len(row.JSON)-1]...)
	dst = strconv.AppendUint(append(dst, `,"Hash":`...), newEntryVersion(row).Hash, 10)
	dst = strconv.AppendUint(append(dst, `,"CreateIndex":`...), row.CreateIndex, 10)
	dst = strconv.AppendUint(append(dst, `,"ModifyIndex":`...), row.ModifyIndex, 10)
	return append(dst, '}')
}
