package aclapi

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi/login"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// methods has the routes of auth methods and their binding rules.
type methods struct{ *api }

// methodJSON is an auth method in requests and responses. Lists do not contain Config.
type methodJSON struct {
	MaxTokenTTL              string `json:",omitempty"`
	Name, Type               string
	DisplayName, Description string          `json:",omitempty"`
	TokenLocality            string          `json:",omitempty"`
	Config                   json.RawMessage `json:",omitempty"`
	CreateIndex, ModifyIndex uint64
}

func showMethod(m *acl.AuthMethod) methodJSON {
	shown := methodJSON{
		Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description, TokenLocality: m.TokenLocality, Config: m.Config,
		CreateIndex: m.CreateIndex, ModifyIndex: m.ModifyIndex,
	}
	if m.MaxTokenTTL != 0 {
		shown.MaxTokenTTL = m.MaxTokenTTL.String()
	}
	return shown
}

func (a methods) authMethods(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := list(ctx, a.api, r.Options, acl.AuthMethods)
	if err != nil {
		return nil, err
	}
	all := make([]methodJSON, 0, len(rows))
	for _, m := range rows {
		shown := showMethod(m)
		shown.Config = nil
		all = append(all, shown)
	}
	return &httpapi.Response{Meta: &meta, Body: all}, nil
}

func (a methods) authMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.methodFound(find(ctx, a.api, r.Options, byKey(acl.AuthMethodByName, r.PathValue("name"))))
}

func (a methods) methodFound(m *acl.AuthMethod, meta query.Meta, err error) (*httpapi.Response, error) {
	if m == nil && err == nil {
		err = unknown(failure.NotFound, "Requested auth method")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: showMethod(m)}, nil
}

// methodBody is the body of a request to write an auth method.
type methodBody struct {
	Name, Type, DisplayName, Description, TokenLocality string
	MaxTokenTTL                                         lifetime
	Config                                              json.RawMessage
}

// createAuthMethod also replaces a method with the same name.
func (a methods) createAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b methodBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	return a.writeAuthMethod(ctx, r, &b)
}

func (a methods) updateAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b methodBody
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	if b.Name != "" && b.Name != name {
		return nil, failure.New(failure.BadRequest, "AuthMethod Name in URL and payload do not match")
	}
	old, _, err := find(ctx, a.api, query.Options{}, byKey(acl.AuthMethodByName, name))
	switch {
	case err != nil:
		return nil, err
	case old == nil:
		return nil, failure.Newf(failure.Invalid, "Cannot find auth method to update: %q", name)
	case b.Type == "":
		b.Type = old.Type
	}
	b.Name = name
	return a.writeAuthMethod(ctx, r, &b)
}

func (a methods) writeAuthMethod(ctx context.Context, r *httpapi.Request, b *methodBody) (*httpapi.Response, error) {
	if err := a.requireLocalTokens(); err != nil {
		return nil, err
	}
	if a.IsSecondary() && b.TokenLocality == "global" {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter (%s)", a.Primary)
	}
	if b.TokenLocality != "" && b.TokenLocality != "local" && b.TokenLocality != "global" {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: TokenLocality %q should be one of 'local' or 'global'", b.TokenLocality)
	}
	if ttl := time.Duration(b.MaxTokenTTL); ttl != 0 && ttl < minLifetime {
		return nil, failure.Newf(failure.Invalid, "MaxTokenTTL %s cannot be less than %s", ttl, minLifetime)
	}
	config, err := login.ParseConfig(b.Type, b.Config)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "Invalid Auth Method: %w", err)
	}
	m := acl.AuthMethod{
		Name: b.Name, Type: b.Type, DisplayName: b.DisplayName, Description: b.Description, TokenLocality: b.TokenLocality,
		MaxTokenTTL: time.Duration(b.MaxTokenTTL), Config: config,
	}
	change := &acl.AuthMethodChange{Op: acl.Update, Method: m}
	if err := a.applyChecked(ctx, r, acl.TypeAuthMethod, change, acl.Checked{Method: change}); err != nil {
		return nil, err
	}
	return written(a.methodFound(find(ctx, a.api, query.Options{}, byKey(acl.AuthMethodByName, b.Name))))
}

func (a methods) deleteAuthMethod(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	m, _, err := find(ctx, a.api, query.Options{}, byKey(acl.AuthMethodByName, r.PathValue("name")))
	if m == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find auth method to delete")
	}
	if err != nil {
		return nil, err
	}
	change := &acl.AuthMethodChange{Op: acl.Delete, Method: acl.AuthMethod{Name: m.Name}}
	return succeeded, a.applyChecked(ctx, r, acl.TypeAuthMethod, change, acl.Checked{Method: change})
}

func (a methods) bindingRules(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	rows, meta, err := list(ctx, a.api, r.Options, acl.BindingRules)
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

func (a methods) bindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := validID("binding rule", r.PathValue("id")); err != nil {
		return nil, err
	}
	return a.ruleFound(find(ctx, a.api, r.Options, byKey(acl.BindingRuleByID, r.PathValue("id"))))
}

func (a methods) ruleFound(row *acl.BindingRule, meta query.Meta, err error) (*httpapi.Response, error) {
	if row == nil && err == nil {
		err = unknown(failure.NotFound, "Requested binding rule")
	}
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Meta: &meta, Body: row}, nil
}

func (a methods) createBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b acl.BindingRule
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	if b.ID != "" {
		return nil, failure.New(failure.BadRequest, "Cannot specify the ID when creating a new binding rule")
	}
	b.ID = uuid.NewString()
	return a.writeBindingRule(ctx, acl.Create, b)
}

func (a methods) updateBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var b acl.BindingRule
	if err := r.DecodeBody(&b, true); err != nil {
		return nil, err
	}
	id := r.PathValue("id")
	if b.ID != "" && b.ID != id {
		return nil, failure.New(failure.BadRequest, "Binding Rule ID in URL and payload do not match")
	}
	b.ID = id
	return a.writeBindingRule(ctx, acl.Update, b)
}

func (a methods) writeBindingRule(ctx context.Context, op acl.Op, b acl.BindingRule) (*httpapi.Response, error) {
	m, _, err := find(ctx, a.api, query.Options{}, byKey(acl.AuthMethodByName, b.AuthMethod))
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		return nil, failure.Newf(failure.Invalid, "cannot find auth method with name %q", b.AuthMethod)
	}
	if err := login.ValidateRule(m, &b); err != nil {
		return nil, failure.Newf(failure.Invalid, "Invalid Binding Rule: %w", err)
	}
	if err := a.apply(ctx, acl.TypeBindingRule, &acl.BindingRuleChange{Op: op, Rule: b}); err != nil {
		return nil, err
	}
	return written(a.ruleFound(find(ctx, a.api, query.Options{}, byKey(acl.BindingRuleByID, b.ID))))
}

func (a methods) deleteBindingRule(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	id := r.PathValue("id")
	row, _, err := find(ctx, a.api, query.Options{}, byKey(acl.BindingRuleByID, id))
	if row == nil && err == nil {
		err = failure.New(failure.NotFound, "Cannot find binding rule to delete")
	}
	if err != nil {
		return nil, err
	}
	return succeeded, a.apply(ctx, acl.TypeBindingRule, &acl.BindingRuleChange{Op: acl.Delete, Rule: acl.BindingRule{ID: id}})
}
