package aclapi

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi/login"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// authMethodHandlers serves the auth method and binding rule routes.
type authMethodHandlers struct{ *aclAPI }

// authMethodJSON is an auth method in requests and responses. Lists do not contain Config.
type authMethodJSON struct {
	MaxTokenTTL              string `json:",omitempty"`
	Name, Type               string
	DisplayName, Description string          `json:",omitempty"`
	TokenLocality            string          `json:",omitempty"`
	Config                   json.RawMessage `json:",omitempty"`
	CreateIndex, ModifyIndex uint64
}

func newAuthMethodJSON(m *acl.AuthMethod) authMethodJSON {
	out := authMethodJSON{
		Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description, TokenLocality: m.TokenLocality, Config: m.Config,
		CreateIndex: m.CreateIndex, ModifyIndex: m.ModifyIndex,
	}
	if m.MaxTokenTTL != 0 {
		out.MaxTokenTTL = m.MaxTokenTTL.String()
	}
	return out
}

func (a authMethodHandlers) handleListAuthMethods(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := readRows(ctx, a.aclAPI, r.Options, acl.AuthMethods)
	if err != nil {
		return nil, err
	}
	all := make([]authMethodJSON, 0, len(rows))
	for _, m := range rows {
		out := newAuthMethodJSON(m)
		out.Config = nil
		all = append(all, out)
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func (a authMethodHandlers) handleGetAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, err := requirePathValue(r, "name", "auth method name")
	if err != nil {
		return nil, err
	}
	return a.authMethodResponse(readRow(ctx, a.aclAPI, r.Options, bindLookupArg(acl.AuthMethodByName, name)))
}

func (a authMethodHandlers) authMethodResponse(m *acl.AuthMethod, meta query.Meta, err error) (*httpapi.Response, error) {
	if m == nil && err == nil {
		err = notExistError(failure.NotFound, "Requested auth method")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: newAuthMethodJSON(m)}, nil
}

// authMethodBody is the body of a request to write an auth method.
type authMethodBody struct {
	Name, Type, DisplayName, Description, TokenLocality string
	MaxTokenTTL                                         jsonDuration
	Config                                              map[string]any
	// TokenNameFormat, which newer clients have, and the indexes are ignored.
	TokenNameFormat          string
	CreateIndex, ModifyIndex uint64
}

// handlePutAuthMethod creates or replaces the method that the path or the body names.
func (a authMethodHandlers) handlePutAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b authMethodBody
	if err := r.DecodeStrict("AuthMethod decoding failed", &b); err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	if b.Name = cmp.Or(b.Name, name); name != "" && b.Name != name {
		return nil, failure.New(failure.BadRequest, "AuthMethod Name in URL and payload do not match")
	}
	old, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.AuthMethodByName, b.Name))
	if err != nil {
		return nil, err
	}
	if old != nil {
		b.Type = cmp.Or(b.Type, old.Type)
	}
	return a.writeAuthMethod(ctx, r, &b)
}

func (a authMethodHandlers) writeAuthMethod(ctx context.Context, r *httpapi.Request, b *authMethodBody) (*httpapi.Response, error) {
	if err := a.checkLocalTokensEnabled(); err != nil {
		return nil, err
	}
	if a.IsSecondary() && b.TokenLocality == "global" {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter (%s)", a.Primary)
	}
	if b.TokenLocality != "" && b.TokenLocality != "local" && b.TokenLocality != "global" {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: TokenLocality %q should be one of 'local' or 'global'", b.TokenLocality)
	}
	if ttl := time.Duration(b.MaxTokenTTL); ttl != 0 && ttl < minTokenTTL {
		return nil, failure.Newf(failure.Invalid, "MaxTokenTTL %s cannot be less than %s", ttl, minTokenTTL)
	}
	config, err := login.EncodeConfig(b.Type, b.Config)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: %w", err)
	}
	m := acl.AuthMethod{
		Name: b.Name, Type: b.Type, DisplayName: b.DisplayName, Description: b.Description, TokenLocality: b.TokenLocality,
		MaxTokenTTL: time.Duration(b.MaxTokenTTL), Config: config,
	}
	change := &acl.AuthMethodChange{Op: acl.Update, Method: m}
	if err := a.applyWithOptionalCAS(ctx, r, acl.TypeAuthMethod, change, acl.CASChange{Method: change}); err != nil {
		return nil, err
	}
	return stripQueryMeta(a.authMethodResponse(readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.AuthMethodByName, b.Name))))
}

func (a authMethodHandlers) handleDeleteAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, err := requirePathValue(r, "name", "auth method name")
	if err != nil {
		return nil, err
	}
	m, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.AuthMethodByName, name))
	if m == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find auth method to delete")
	}
	if err != nil {
		return nil, err
	}
	change := &acl.AuthMethodChange{Op: acl.Delete, Method: acl.AuthMethod{Name: m.Name}}
	return successResponse, a.applyWithOptionalCAS(ctx, r, acl.TypeAuthMethod, change, acl.CASChange{Method: change})
}

func (a authMethodHandlers) handleListBindingRules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := readRows(ctx, a.aclAPI, r.Options, acl.BindingRules)
	if err != nil {
		return nil, err
	}
	all := make([]*acl.BindingRule, 0, len(rows))
	for _, row := range rows {
		if method := r.Query.Get("authmethod"); method == "" || strings.EqualFold(row.AuthMethod, method) {
			all = append(all, row)
		}
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func (a authMethodHandlers) handleGetBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "binding rule")
	if err != nil {
		return nil, err
	}
	return a.bindingRuleResponse(readRow(ctx, a.aclAPI, r.Options, bindLookupArg(acl.BindingRuleByID, id)))
}

func (a authMethodHandlers) bindingRuleResponse(row *acl.BindingRule, meta query.Meta, err error) (*httpapi.Response, error) {
	if row == nil && err == nil {
		err = notExistError(failure.NotFound, "Requested binding rule")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: row}, nil
}

func (a authMethodHandlers) handlePutBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b acl.BindingRule
	if err := r.DecodeStrict("BindingRule decoding failed", &b); err != nil {
		return nil, err
	}
	op, id, err := resolveWriteTarget(r, "BindingRule", b.ID)
	if err != nil {
		return nil, err
	}
	b.ID = id
	old, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.BindingRuleByID, id))
	if err != nil {
		return nil, err
	}
	if old != nil {
		if b.AuthMethod = cmp.Or(b.AuthMethod, old.AuthMethod); b.AuthMethod != old.AuthMethod {
			return nil, failure.New(failure.Invalid, "the AuthMethod field of a binding rule is immutable")
		}
	}
	return a.writeBindingRule(ctx, op, b)
}

func (a authMethodHandlers) writeBindingRule(ctx context.Context, op acl.Op, b acl.BindingRule) (*httpapi.Response, error) {
	m, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.AuthMethodByName, b.AuthMethod))
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		return nil, failure.Newf(failure.Invalid, "cannot find auth method with name %q", b.AuthMethod)
	}
	if err := login.ValidateRule(m, &b); err != nil {
		return nil, failure.Newf(failure.Invalid, "Invalid Binding Rule: %w", err)
	}
	if err := a.applyCommand(ctx, acl.TypeBindingRule, &acl.BindingRuleChange{Op: op, Rule: b}); err != nil {
		return nil, err
	}
	return stripQueryMeta(a.bindingRuleResponse(readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.BindingRuleByID, b.ID))))
}

func (a authMethodHandlers) handleDeleteBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id, err := parsePathID(r, "binding rule")
	if err != nil {
		return nil, err
	}
	row, _, err := readRow(ctx, a.aclAPI, query.Options{}, bindLookupArg(acl.BindingRuleByID, id))
	if row == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find binding rule to delete")
	}
	if err != nil {
		return nil, err
	}
	return successResponse, a.applyCommand(ctx, acl.TypeBindingRule, &acl.BindingRuleChange{Op: acl.Delete, Rule: acl.BindingRule{ID: id}})
}
