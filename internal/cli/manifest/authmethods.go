package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/acl/names"
)

// AuthMethod is the spec of an auth method, with its binding rules, which have no names of their own.
type AuthMethod struct {
	// Type is jwt or kubernetes.
	Type        string
	DisplayName string
	Description string
	// MaxTokenTTL is the lifetime of login tokens; if unset, they do not expire.
	MaxTokenTTL Duration
	// TokenLocality is local, the default, or global.
	TokenLocality string
	// Config contains the settings of the type. They may include secrets.
	Config map[string]any
	// BindingRules grant permissions to login tokens.
	BindingRules []BindingRule
}

// BindingRule grants permissions to the tokens of the logins that it selects.
type BindingRule struct {
	Description string
	// Selector is an expression over the attributes of a login; empty selects all logins.
	Selector string
	// BindType is service, node, role, policy or templated-policy.
	BindType string
	// BindName is the name of the object, which may contain variables such as ${value.team}.
	BindName string
	// BindVars are the values that a templated policy needs.
	BindVars *TemplateVariables
}

// authMethodKind is the Kind of auth methods.
type authMethodKind struct{}

const (
	pathMethod = "/v1/acl/auth-method"
	pathRule   = "/v1/acl/binding-rule"
)

// methodJSON is an auth method in responses, without its binding rules.
type methodJSON struct {
	Name, Type, DisplayName, Description, TokenLocality string
	MaxTokenTTL                                         string
	Config                                              map[string]any
	ModifyIndex                                         uint64
}

// ruleJSON is a binding rule in responses.
type ruleJSON struct {
	ID string
	BindingRule
}

func (authMethodKind) Kind() string { return KindAuthMethod }
func (authMethodKind) Spec() any    { return AuthMethod{} }

func (authMethodKind) Canonicalize(name string, spec json.RawMessage) (json.RawMessage, error) {
	m, err := parseAuthMethodSpec(spec)
	if err == nil && !names.ValidAuthMethod(name) {
		err = errInvalidName
	}
	if err == nil && m.Type == "" {
		err = errors.New("Type is missing; expected jwt or kubernetes") //nolint:staticcheck // a field name
	}
	return encodeCanonical(m), err
}

// parseAuthMethodSpec decodes a spec, preserving number precision.
func parseAuthMethodSpec(spec json.RawMessage) (AuthMethod, error) {
	var m AuthMethod
	if err := decodeStrict(spec, &m); err != nil {
		return m, err
	}
	sortByJSON(m.BindingRules)
	return m, nil
}

// readWithBindingRules returns an auth method with its binding rules, or nil.
func (authMethodKind) readWithBindingRules(ctx context.Context, a Agent, name string) (*Document, []ruleJSON, error) {
	var found methodJSON
	if ok, err := getJSONIfExists(ctx, a, pathMethod+"/"+name, &found); !ok {
		return nil, nil, err
	}
	var rules []ruleJSON
	if err := sendJSON(ctx, a, http.MethodGet, "/v1/acl/binding-rules", url.Values{"authmethod": {found.Name}}, nil, &rules); err != nil {
		return nil, nil, err
	}
	m := AuthMethod{
		Type: found.Type, DisplayName: found.DisplayName, Description: found.Description, TokenLocality: found.TokenLocality, Config: found.Config,
	}
	if found.MaxTokenTTL != "" {
		if err := m.MaxTokenTTL.UnmarshalJSON([]byte(`"` + found.MaxTokenTTL + `"`)); err != nil {
			return nil, nil, err
		}
	}
	for _, r := range rules {
		m.BindingRules = append(m.BindingRules, r.BindingRule)
	}
	sortByJSON(m.BindingRules)
	return &Document{Kind: KindAuthMethod, Name: found.Name, Spec: encodeCanonical(m), Index: found.ModifyIndex}, rules, nil
}

func (k authMethodKind) List(ctx context.Context, a Agent) ([]Document, []Omitted, error) {
	var list []struct{ Name string } // without settings
	err := sendJSON(ctx, a, http.MethodGet, pathMethod+"s", nil, nil, &list)
	if isACLDisabled(err) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for _, m := range list {
		names = append(names, m.Name)
	}
	found, err := k.Read(ctx, a, names)
	slices.SortFunc(found, compareByName)
	return found, nil, err
}

func (k authMethodKind) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return mapConcurrently(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		d, _, err := k.readWithBindingRules(ctx, a, name)
		return d, err
	})
}

// readBindingRulesIfUnchanged returns the binding rules of the auth method that have describes. It fails with
// failure.Conflict if the method or its rules have changed since.
func (k authMethodKind) readBindingRulesIfUnchanged(ctx context.Context, a Agent, d Document, have *Document) ([]ruleJSON, error) {
	found, rules, err := k.readWithBindingRules(ctx, a, d.Name)
	switch {
	case err != nil:
		return nil, err
	case (found == nil) != (have == nil), found != nil && string(found.Spec) != string(have.Spec):
		return nil, conflictError(d)
	}
	return rules, nil
}

// Write writes the method first, because its rules refer to it. If a rule is rejected, the others are unchanged, and
// the next write resumes.
func (k authMethodKind) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	old, err := k.readBindingRulesIfUnchanged(ctx, a, want, have)
	if err != nil {
		return err
	}
	m, err := parseAuthMethodSpec(want.Spec)
	if err != nil {
		return err
	}
	body, err := decodeObject(want.Spec)
	if err != nil {
		return err
	}
	body["Name"] = want.Name
	delete(body, "BindingRules")
	if have == nil {
		err = sendJSON(ctx, a, http.MethodPut, pathMethod, nil, body, nil)
	} else {
		err = convertCASError(sendJSON(ctx, a, http.MethodPut, pathMethod+"/"+want.Name, casQueryParams(have), body, nil), want)
	}
	if err != nil {
		return err
	}
	for _, r := range m.BindingRules {
		if i := slices.IndexFunc(old, func(o ruleJSON) bool { return equalSpecs(o.BindingRule, r) }); i >= 0 {
			old = slices.Delete(old, i, i+1)
			continue
		}
		rule, err := decodeObject(encodeCanonical(r)) // omits empty fields, which older agents do not know
		if err != nil {
			return err
		}
		rule["AuthMethod"] = want.Name
		if err := sendJSON(ctx, a, http.MethodPut, pathRule, nil, rule, nil); err != nil {
			return err
		}
	}
	for _, r := range old {
		if err := sendJSON(ctx, a, http.MethodDelete, pathRule+"/"+r.ID, nil, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// Delete deletes an auth method. The cluster deletes its binding rules and login tokens.
func (k authMethodKind) Delete(ctx context.Context, a Agent, have Document) error {
	if _, err := k.readBindingRulesIfUnchanged(ctx, a, have, &have); err != nil {
		return err
	}
	return convertCASError(sendJSON(ctx, a, http.MethodDelete, pathMethod+"/"+have.Name, casQueryParams(&have), nil, nil), have)
}
