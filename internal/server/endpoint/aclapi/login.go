package aclapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi/login"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

var errDenied = failure.New(failure.PermissionDenied, failure.TextPermissionDenied)

// handleLogin creates a token for a client that an auth method authenticates. It needs no token.
func (a *aclAPI) handleLogin(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b struct {
		AuthMethod, BearerToken string
		Meta                    map[string]string
	}
	if err := r.DecodeStrict("Failed to decode request body", &b); err != nil {
		return nil, err
	}
	if err := a.checkLocalTokensEnabled(); err != nil {
		return nil, err
	}
	m, _, err := readRow(ctx, a, query.Options{}, bindLookupArg(acl.AuthMethodByName, b.AuthMethod))
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, failure.Newf(failure.PermissionDenied, "%s: auth method %q not found", failure.TextACLNotFound, b.AuthMethod)
	}
	id, err := login.Authenticate(ctx, m, b.BearerToken)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "%w", err)
	}
	now := time.Now()
	t := acl.Token{
		AccessorID: uuid.NewString(), SecretID: uuid.NewString(), AuthMethod: m.Name, Local: m.TokenLocality != "global",
		Description: "token created via login", Created: now.UnixNano(),
	}
	if len(b.Meta) > 0 {
		meta, err := json.Marshal(b.Meta)
		if err != nil {
			return nil, err
		}
		t.Description += ": " + string(meta)
	}
	if m.MaxTokenTTL != 0 {
		t.Expires = now.Add(m.MaxTokenTTL).UnixNano()
	}
	if t.Grants, err = a.evaluateBindingRules(ctx, m, id); err != nil {
		return nil, err
	}
	if err := a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: t}); err != nil {
		return nil, err
	}
	return a.readBackTokenResponse(ctx, t.AccessorID)
}

// evaluateBindingRules returns what the binding rules of m grant to id, omitting roles and policies that do not exist.
// It fails with PermissionDenied if they grant nothing.
func (a *aclAPI) evaluateBindingRules(ctx context.Context, m *acl.AuthMethod, id *login.Identity) (g acl.Grants, err error) {
	_, err = a.Reader.Read(ctx, query.Options{}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all, res, err := acl.BindingRules(ws, tx)
		if err != nil {
			return res, err
		}
		var methodRules []*acl.BindingRule
		for _, r := range all {
			if strings.EqualFold(r.AuthMethod, m.Name) {
				methodRules = append(methodRules, r)
			}
		}
		if g, err = id.Grants(m, methodRules, a.Datacenter); err != nil {
			return res, failure.Newf(failure.Invalid, "%w", err)
		}
		g, err = acl.ResolveExistingLinks(tx, normalizeGrants(g))
		return res, err
	})
	if err == nil && g.Empty() {
		err = errDenied
	}
	return g, err
}

// handleLogout deletes the request's token, which must have been created by a login.
func (a *aclAPI) handleLogout(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	t, err := a.findUnexpiredToken(ctx, acl.TokenBySecret, r.Options.Token)
	switch {
	case err != nil:
		return nil, err
	case r.Options.Token == "":
		return nil, &httpapi.StatusError{Status: http.StatusUnauthorized, Text: "Supplied token does not exist"}
	case t == nil:
		return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound)
	case t.AuthMethod == "":
		return nil, failure.Newf(failure.PermissionDenied, "%s: token wasn't created via login", failure.TextPermissionDenied)
	}
	return successResponse, a.applyCommand(ctx, acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: []string{t.AccessorID}})
}
