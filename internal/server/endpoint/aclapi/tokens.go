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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// minTokenTTL is the minimum lifetime of a new token.
const minTokenTTL = time.Minute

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

func newTokenJSON(tx *store.Txn, t *acl.Token) (tokenJSON, error) {
	g, err := refreshAndPruneLinks(tx, t.Grants)
	return tokenJSON{
		t.AccessorID, t.SecretID, t.Description, g, t.Local, t.AuthMethod, unixNanoToTime(t.Expires), time.Unix(0, t.Created).UTC(),
		t.Hash(), t.CreateIndex, t.ModifyIndex,
	}, err
}

// redactSecret hides the secret unless auth has acl:write.
func (t *tokenJSON) redactSecret(auth authz.Authorizer) {
	if !auth.Allow(authz.ACL, "", authz.Write) {
		t.SecretID = api.HiddenSecret
	}
}

func (a *aclAPI) handleListTokens(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	matches, err := parseTokenFilter(r)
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
			if t.Expired(time.Now()) || !matches(t) {
				continue
			}
			out, err := newTokenJSON(tx, t)
			if err != nil {
				return res, err
			}
			visible := *t
			if visible.Grants = out.Grants; !matches(&visible) {
				continue // only a dangling link matched
			}
			out.redactSecret(auth)
			all = append(all, out)
		}
		slices.SortStableFunc(all, func(x, y tokenJSON) int { return localTokensFirstRank(x) - localTokensFirstRank(y) })
		return a.watchLinkedPoliciesAndRoles(ws, tx, res)
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

// watchLinkedPoliciesAndRoles makes a read of tokens in a secondary datacenter depend on policies and roles:
// replication deletes and restores those without changing the tokens that link to them.
func (a *aclAPI) watchLinkedPoliciesAndRoles(ws store.WatchSet, tx *store.Txn, res query.Result) (query.Result, error) {
	if !a.IsSecondary() {
		return res, nil
	}
	return acl.WatchLinks(ws, tx, res)
}

func localTokensFirstRank(t tokenJSON) int {
	if t.Local {
		return 0
	}
	return 1
}

// parseTokenFilter returns the predicate for a token list request. At most one filter parameter is allowed.
func parseTokenFilter(r *httpapi.Request) (func(*acl.Token) bool, error) {
	all := func(*acl.Token) bool { return true }
	matches, numFilters := all, 0
	for param, by := range map[string]func(t *acl.Token, value string) bool{
		"policy":     func(t *acl.Token, id string) bool { return containsLink(t.Grants.Policies, id) },
		"role":       func(t *acl.Token, id string) bool { return containsLink(t.Grants.Roles, id) },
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
			numFilters++
			matches = func(t *acl.Token) bool { return by(t, value) }
		}
	}
	if numFilters > 1 {
		return nil, failure.New(failure.Invalid, "can only filter by one of policy, role, serviceName, or methodName at a time")
	}
	return matches, nil
}

func (a *aclAPI) handleGetToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if err := checkUUIDLength("token", r.PathValue("id")); err != nil {
		return nil, err
	}
	return a.readTokenResponse(ctx, r.Options, acl.TokenByAccessor, r.PathValue("id"), r.Has("expanded"), func(t *tokenJSON) { t.redactSecret(auth) })
}

// handleGetSelfToken returns the request's token, including the secret, which the client already knows. It finds none
// for requests without a token.
func (a *aclAPI) handleGetSelfToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.readTokenResponse(ctx, r.Options, acl.TokenBySecret, r.Options.Token, false, func(*tokenJSON) {})
}

// expandedTokenJSON is a token with the policies and roles that its rules come from.
type expandedTokenJSON struct {
	tokenJSON
	ExpandedPolicies                                           []policyJSON
	ExpandedRoles                                              []roleJSON
	NamespaceDefaultPolicyIDs, NamespaceDefaultRoleIDs         []string // Consul Enterprise only
	AgentACLDefaultPolicy, AgentACLDownPolicy, ResolvedByAgent string
}

func (a *aclAPI) readTokenResponse(
	ctx context.Context, o query.Options, get func(store.WatchSet, *store.Txn, string) (*acl.Token, query.Result, error), accessorOrSecret string, expanded bool,
	redact func(*tokenJSON),
) (*httpapi.Response, error) {
	var body any
	meta, err := a.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		body = nil
		t, res, err := get(ws, tx, accessorOrSecret)
		if t == nil || err != nil || t.Expired(time.Now()) {
			return res, err
		}
		out, err := newTokenJSON(tx, t)
		if err != nil {
			return res, err
		}
		redact(&out)
		body = out
		if expanded {
			if body, err = a.expandToken(ws, tx, t, out); err != nil {
				return res, err
			}
		}
		return a.watchLinkedPoliciesAndRoles(ws, tx, res)
	})
	if body == nil && err == nil {
		err = notExistError(failure.PermissionDenied, "token")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: body}, nil
}

func (a *aclAPI) expandToken(ws store.WatchSet, tx *store.Txn, t *acl.Token, out tokenJSON) (any, error) {
	e, err := acl.ExpandToken(ws, tx, t)
	if err != nil {
		return nil, err
	}
	full := expandedTokenJSON{tokenJSON: out, AgentACLDefaultPolicy: "deny", AgentACLDownPolicy: a.DownPolicy, ResolvedByAgent: a.NodeName}
	if a.DefaultAllow {
		full.AgentACLDefaultPolicy = "allow"
	}
	for _, p := range e.Policies {
		full.ExpandedPolicies = append(full.ExpandedPolicies, newPolicyJSON(p))
	}
	for _, r := range e.Roles {
		role, err := newRoleJSON(tx, r)
		if err != nil {
			return nil, err
		}
		full.ExpandedRoles = append(full.ExpandedRoles, role)
	}
	return full, nil
}

// tokenBody is the body of a request to write a token. Other fields, which clients send back, are ignored.
type tokenBody struct {
	AccessorID, SecretID, Description string
	acl.Grants
	Local          bool
	AuthMethod     string
	ExpirationTime *time.Time
	ExpirationTTL  jsonDuration
}

// jsonDuration is a duration encoded as a string or a number of nanoseconds.
type jsonDuration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (l *jsonDuration) UnmarshalJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	switch v := v.(type) {
	case nil:
	case float64:
		*l = jsonDuration(v)
	case string:
		if v == "" {
			return nil
		}
		d, err := time.ParseDuration(v)
		*l = jsonDuration(d)
		return err
	default:
		return errors.New("must be a duration such as \"1h\", or a number of nanoseconds")
	}
	return nil
}

// expirationUnixNano returns the token's expiration time, or 0 if it never expires.
func (b *tokenBody) expirationUnixNano(now time.Time) (int64, error) {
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
	if at.After(maxExpirationTime) {
		at = maxExpirationTime
	}
	if left := at.Sub(now); left < minTokenTTL {
		return 0, failure.Newf(failure.Invalid, "ExpirationTime cannot be less than %s in the future (was %s)", minTokenTTL, left.Round(time.Millisecond))
	}
	return at.UnixNano(), nil
}

// maxExpirationTime is the latest time that the state can store.
var maxExpirationTime = time.Unix(0, math.MaxInt64)

func (b *tokenBody) toToken() acl.Token {
	return acl.Token{AccessorID: b.AccessorID, SecretID: b.SecretID, Description: b.Description, Grants: b.Grants, Local: b.Local, AuthMethod: b.AuthMethod}
}

func (a *aclAPI) handleCreateToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b tokenBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	if b.AuthMethod != "" {
		return nil, failure.New(failure.Invalid, "AuthMethod field is disallowed outside of login")
	}
	return a.createTokenFromBody(ctx, &b)
}

// createTokenFromBody creates a token, generating random IDs where b has none.
func (a *aclAPI) createTokenFromBody(ctx context.Context, b *tokenBody) (*httpapi.Response, error) {
	if err := a.checkLocalTokensEnabled(); err != nil {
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
	t := b.toToken()
	var err error
	if t.Expires, err = b.expirationUnixNano(now); err != nil {
		return nil, err
	}
	t.Created = now.UnixNano()
	if err := a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: t}); err != nil {
		return nil, err
	}
	return a.readBackTokenResponse(ctx, t.AccessorID)
}

func (a *aclAPI) readBackTokenResponse(ctx context.Context, accessor string) (*httpapi.Response, error) {
	return stripQueryMeta(a.readTokenResponse(ctx, query.Options{}, acl.TokenByAccessor, accessor, false, func(*tokenJSON) {}))
}

func (a *aclAPI) handleUpdateToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b tokenBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	id := r.PathValue("id")
	if b.AccessorID != "" && b.AccessorID != id {
		return nil, failure.New(failure.BadRequest, "Token Accessor ID in URL and payload do not match")
	}
	b.AccessorID = id
	t := b.toToken()
	switch {
	case b.ExpirationTTL != 0:
		return nil, failure.Newf(failure.Invalid, "Cannot change expiration time of %s", id)
	case b.ExpirationTime != nil && !b.ExpirationTime.IsZero():
		t.Expires = b.ExpirationTime.UnixNano()
	}
	if err := a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Update, Token: t}); err != nil {
		return nil, err
	}
	return a.readBackTokenResponse(ctx, id)
}

// findUnexpiredToken returns the token, or nil if it is missing or expired.
func (a *aclAPI) findUnexpiredToken(ctx context.Context, get func(store.WatchSet, *store.Txn, string) (*acl.Token, query.Result, error), accessorOrSecret string) (*acl.Token, error) {
	t, _, err := readRow(ctx, a, query.Options{}, bindLookupArg(get, accessorOrSecret))
	if t != nil && t.Expired(time.Now()) {
		return nil, err
	}
	return t, err
}

func (a *aclAPI) handleCloneToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b struct{ Description string }
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	t, err := a.findUnexpiredToken(ctx, acl.TokenByAccessor, r.PathValue("id"))
	if t == nil && err == nil {
		err = notExistError(failure.PermissionDenied, "token")
	}
	if err != nil {
		return nil, err
	}
	if t.AuthMethod != "" {
		return nil, failure.New(failure.Invalid, "Cannot clone a token created from an auth method")
	}
	clone := *t
	tx, _ := a.DB.Read()
	if clone.Grants, err = refreshAndPruneLinks(tx, t.Grants); err != nil { // drops dangling links
		return nil, err
	}
	clone.AccessorID, clone.SecretID, clone.Description, clone.Created = uuid.NewString(), uuid.NewString(), b.Description, time.Now().UnixNano()
	if err := a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: clone}); err != nil {
		return nil, err
	}
	return a.readBackTokenResponse(ctx, clone.AccessorID)
}

func (a *aclAPI) handleDeleteToken(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	t, err := a.findUnexpiredToken(ctx, acl.TokenByAccessor, r.PathValue("id"))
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
	return successResponse, a.applyCommand(ctx, acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: []string{t.AccessorID}})
}
