package aclapi

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// minLifetime is the shortest time after which a new token may expire.
const minLifetime = time.Minute

// hiddenSecret replaces secrets for those who may not write ACLs.
const hiddenSecret = "<hidden>"

// tokenJSON is a token in responses.
type tokenJSON struct {
	AccessorID, SecretID, Description string
	acl.Grants
	Local                    bool
	AuthMethod               string     `json:",omitempty"`
	ExpirationTime           *time.Time `json:",omitempty"`
	CreateTime               time.Time
	Hash                     []byte
	CreateIndex, ModifyIndex uint64
}

func showToken(tx *store.Txn, t *acl.Token) (tokenJSON, error) {
	g, err := nameLinks(tx, t.Grants)
	return tokenJSON{
		t.AccessorID, t.SecretID, t.Description, g, t.Local, t.AuthMethod, unixTime(t.Expires), time.Unix(0, t.Created).UTC(),
		t.Hash(), t.CreateIndex, t.ModifyIndex,
	}, err
}

// hide replaces the secret unless the token of the request may write ACLs.
func (t *tokenJSON) hide(auth authz.Authorizer) {
	if !auth.Allow(authz.ACL, "", authz.Write) {
		t.SecretID = hiddenSecret
	}
}

func (a *api) tokens(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	selects, err := tokenFilter(r)
	if err != nil {
		return nil, err
	}
	all := []tokenJSON{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = all[:0]
		rows, res, err := acl.Tokens(ws, tx)
		if err != nil {
			return res, err
		}
		for _, t := range rows {
			if t.Expired(time.Now()) || !selects(t) {
				continue
			}
			shown, err := showToken(tx, t)
			if err != nil {
				return res, err
			}
			visible := *t
			if visible.Grants = shown.Grants; !selects(&visible) {
				continue // only a dangling link matched
			}
			shown.hide(auth)
			all = append(all, shown)
		}
		slices.SortStableFunc(all, func(x, y tokenJSON) int { return order(x) - order(y) })
		return a.watchLinks(ws, tx, res)
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

// watchLinks makes a read of tokens in a secondary datacenter depend on policies and roles: replication deletes and
// restores those without changing the tokens that link to them.
func (a *api) watchLinks(ws store.WatchSet, tx *store.Txn, res query.Result) (query.Result, error) {
	if !a.IsSecondary() {
		return res, nil
	}
	return acl.WatchLinks(ws, tx, res)
}

// order puts the tokens of this datacenter first in lists.
func order(t tokenJSON) int {
	if t.Local {
		return 0
	}
	return 1
}

// tokenFilter returns the function that selects the tokens of a list. At most one parameter selects.
func tokenFilter(r *httpapi.Request) (func(*acl.Token) bool, error) {
	all := func(*acl.Token) bool { return true }
	selects, given := all, 0
	for param, by := range map[string]func(t *acl.Token, value string) bool{
		"policy":     func(t *acl.Token, id string) bool { return linked(t.Grants.Policies, id) },
		"role":       func(t *acl.Token, id string) bool { return linked(t.Grants.Roles, id) },
		"authmethod": func(t *acl.Token, name string) bool { return strings.EqualFold(t.AuthMethod, name) },
		"servicename": func(t *acl.Token, name string) bool {
			for _, s := range t.Grants.ServiceIdentities {
				if s.ServiceName == name {
					return true
				}
			}
			return false
		},
	} {
		if value := r.Query.Get(param); value != "" {
			given++
			selects = func(t *acl.Token) bool { return by(t, value) }
		}
	}
	if given > 1 {
		return nil, failure.New(failure.Invalid, "can only filter by one of policy, role, serviceName, or methodName at a time")
	}
	return selects, nil
}

func (a *api) token(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if err := validID("token", r.PathValue("id")); err != nil {
		return nil, err
	}
	return a.showToken(ctx, r.Options, acl.TokenByAccessor, r.PathValue("id"), r.Has("expanded"), func(t *tokenJSON) { t.hide(auth) })
}

// self returns the token of the request. Its secret is shown, because the client knows it. Requests without a token have none.
func (a *api) self(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.showToken(ctx, r.Options, acl.TokenBySecret, r.Options.Token, false, func(*tokenJSON) {})
}

// expandedJSON is a token with the policies and roles from which it has its rules.
type expandedJSON struct {
	tokenJSON
	ExpandedPolicies                                           []policyJSON
	ExpandedRoles                                              []roleJSON
	NamespaceDefaultPolicyIDs, NamespaceDefaultRoleIDs         []string // of another edition
	AgentACLDefaultPolicy, AgentACLDownPolicy, ResolvedByAgent string
}

func (a *api) showToken(
	ctx context.Context, o query.Options, get func(store.WatchSet, *store.Txn, string) (*acl.Token, query.Result, error), key string, expanded bool,
	hide func(*tokenJSON),
) (*httpapi.Response, error) {
	var body any
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		body = nil
		t, res, err := get(ws, tx, key)
		if t == nil || err != nil || t.Expired(time.Now()) {
			return res, err
		}
		shown, err := showToken(tx, t)
		if err != nil {
			return res, err
		}
		hide(&shown)
		body = shown
		if expanded {
			if body, err = a.expand(ws, tx, t, shown); err != nil {
				return res, err
			}
		}
		return a.watchLinks(ws, tx, res)
	})
	if body == nil && err == nil {
		err = unknown(failure.PermissionDenied, "token")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: body}, nil
}

func (a *api) expand(ws store.WatchSet, tx *store.Txn, t *acl.Token, shown tokenJSON) (any, error) {
	e, err := acl.Expand(ws, tx, t)
	if err != nil {
		return nil, err
	}
	full := expandedJSON{tokenJSON: shown, AgentACLDefaultPolicy: "deny", AgentACLDownPolicy: a.DownPolicy, ResolvedByAgent: a.NodeName}
	if a.Allow {
		full.AgentACLDefaultPolicy = "allow"
	}
	for _, p := range e.Policies {
		full.ExpandedPolicies = append(full.ExpandedPolicies, showPolicy(p))
	}
	for _, r := range e.Roles {
		role, err := showRole(tx, r)
		if err != nil {
			return nil, err
		}
		full.ExpandedRoles = append(full.ExpandedRoles, role)
	}
	return full, nil
}

// tokenBody is the body of a request to write a token. Other members, which clients send back, have no effect.
type tokenBody struct {
	AccessorID, SecretID, Description string
	acl.Grants
	Local          bool
	AuthMethod     string
	ExpirationTime *time.Time
	ExpirationTTL  lifetime
}

// lifetime is a duration as text or a number of nanoseconds.
type lifetime time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (l *lifetime) UnmarshalJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	switch v := v.(type) {
	case nil:
	case float64:
		*l = lifetime(v)
	case string:
		if v == "" {
			return nil
		}
		d, err := time.ParseDuration(v)
		*l = lifetime(d)
		return err
	default:
		return errors.New("must be a duration such as \"1h\", or a number of nanoseconds")
	}
	return nil
}

// expires returns the time at which the token expires; 0 for never.
func (b *tokenBody) expires(now time.Time) (int64, error) {
	at := time.Time{}
	if b.ExpirationTime != nil {
		at = *b.ExpirationTime
	}
	switch {
	case b.ExpirationTTL == 0 && at.IsZero():
		return 0, nil
	case b.ExpirationTTL != 0 && !at.IsZero():
		return 0, failure.New(failure.Invalid, "Token Expiration TTL and Expiration Time cannot both be set")
	case b.ExpirationTTL < 0:
		return 0, failure.Newf(failure.Invalid, "Token Expiration TTL '%s' should be > 0", time.Duration(b.ExpirationTTL))
	case at.IsZero():
		at = now.Add(time.Duration(b.ExpirationTTL))
	}
	if at.After(latest) {
		at = latest
	}
	if left := at.Sub(now); left < minLifetime {
		return 0, failure.Newf(failure.Invalid, "ExpirationTime cannot be less than %s in the future (was %s)", minLifetime, left.Round(time.Millisecond))
	}
	return at.UnixNano(), nil
}

// latest is the latest time that the state can contain.
var latest = time.Unix(0, math.MaxInt64)

func (b *tokenBody) row() acl.Token {
	return acl.Token{AccessorID: b.AccessorID, SecretID: b.SecretID, Description: b.Description, Grants: b.Grants, Local: b.Local, AuthMethod: b.AuthMethod}
}

func (a *api) createToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b tokenBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	if b.AuthMethod != "" {
		return nil, failure.New(failure.Invalid, "AuthMethod field is disallowed outside of login")
	}
	return a.newToken(ctx, &b)
}

// newToken creates a token. Missing IDs are random.
func (a *api) newToken(ctx context.Context, b *tokenBody) (*httpapi.Response, error) {
	if err := a.requireLocalTokens(); err != nil {
		return nil, err
	}
	for _, id := range []struct {
		name  string
		value *string
	}{{"AccessorID", &b.AccessorID}, {"SecretID", &b.SecretID}} {
		if *id.value == "" {
			*id.value = uuid.NewString()
		} else if len(*id.value) != 36 || uuid.Validate(*id.value) != nil {
			return nil, failure.Newf(failure.Invalid, "Invalid Token: %s - not a valid UUID", id.name)
		}
	}
	now := time.Now()
	t := b.row()
	var err error
	if t.Expires, err = b.expires(now); err != nil {
		return nil, err
	}
	t.Created = now.UnixNano()
	if err := a.apply(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: t}); err != nil {
		return nil, err
	}
	return a.tokenWritten(ctx, t.AccessorID)
}

func (a *api) tokenWritten(ctx context.Context, accessor string) (*httpapi.Response, error) {
	return written(a.showToken(ctx, query.Options{}, acl.TokenByAccessor, accessor, false, func(*tokenJSON) {}))
}

func (a *api) updateToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b tokenBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	id := r.PathValue("id")
	if b.AccessorID != "" && b.AccessorID != id {
		return nil, failure.New(failure.BadRequest, "Token Accessor ID in URL and payload do not match")
	}
	b.AccessorID = id
	t := b.row()
	switch {
	case b.ExpirationTTL != 0:
		return nil, failure.Newf(failure.Invalid, "Cannot change expiration time of %s", id)
	case b.ExpirationTime != nil && !b.ExpirationTime.IsZero():
		t.Expires = b.ExpirationTime.UnixNano()
	}
	if err := a.apply(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Update, Token: t}); err != nil {
		return nil, err
	}
	return a.tokenWritten(ctx, id)
}

// existingToken returns a token that has not expired, or nil.
func (a *api) existingToken(ctx context.Context, get func(store.WatchSet, *store.Txn, string) (*acl.Token, query.Result, error), key string) (*acl.Token, error) {
	t, _, err := find(ctx, a, query.Options{}, byKey(get, key))
	if t != nil && t.Expired(time.Now()) {
		return nil, err
	}
	return t, err
}

func (a *api) cloneToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b struct{ Description string }
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	t, err := a.existingToken(ctx, acl.TokenByAccessor, r.PathValue("id"))
	if t == nil && err == nil {
		err = unknown(failure.PermissionDenied, "token")
	}
	if err != nil {
		return nil, err
	}
	if t.AuthMethod != "" {
		return nil, failure.New(failure.Invalid, "Cannot clone a token created from an auth method")
	}
	clone := *t
	tx, _ := a.DB.Read()
	if clone.Grants, err = nameLinks(tx, t.Grants); err != nil { // without dangling links
		return nil, err
	}
	clone.AccessorID, clone.SecretID, clone.Description, clone.Created = uuid.NewString(), uuid.NewString(), b.Description, time.Now().UnixNano()
	if err := a.apply(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: clone}); err != nil {
		return nil, err
	}
	return a.tokenWritten(ctx, clone.AccessorID)
}

func (a *api) deleteToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	t, err := a.existingToken(ctx, acl.TokenByAccessor, r.PathValue("id"))
	switch {
	case err != nil:
	case t == nil:
		err = failure.New(failure.NotFound, "Cannot find token to delete")
	case t.SecretID == r.Options.Token:
		err = failure.New(failure.Invalid, "Deletion of the request's authorization token is not permitted")
	}
	if err != nil {
		return nil, err
	}
	return succeeded, a.apply(ctx, acl.TypeTokenEnd, &acl.TokenEnd{Accessors: []string{t.AccessorID}})
}
