// Package login authenticates logins: it validates a client's bearer token against an auth method's configuration, and
// evaluates the binding rules for that client.
//
// Source: the public documentation of auth methods and binding rules.
package login

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/util/filter"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// Auth method types.
const (
	JWT        = "jwt"
	Kubernetes = "kubernetes"
)

// methodParsers maps each auth method type to its config parser.
var methodParsers = map[string]func(config []byte) (authenticator, error){JWT: parseJWTMethod, Kubernetes: parseKubernetesMethod}

// authenticator is an auth method that is ready for logins.
type authenticator interface {
	// authenticate returns the attributes of the client. It fails if the bearer token is not valid.
	authenticate(ctx context.Context, bearerToken string) (*Identity, error)
	// attributeNames returns the attributes that binding rules can interpolate.
	attributeNames() []string
}

// Identity holds the attributes of an authenticated client. Binding rule selectors refer to its fields.
type Identity struct {
	Value map[string]string   `bexpr:"value"`
	List  map[string][]string `bexpr:"list"`
	// ServiceAccount is set only by kubernetes auth methods.
	ServiceAccount ServiceAccount `bexpr:"serviceaccount"`
}

// ServiceAccount is a Kubernetes service account.
type ServiceAccount struct {
	Namespace string `bexpr:"namespace"`
	Name      string `bexpr:"name"`
	UID       string `bexpr:"uid"`
}

// interpolationValues returns the attributes that binding rules can interpolate, by name.
func (i *Identity) interpolationValues() map[string]string {
	all := map[string]string{
		"serviceaccount.namespace": i.ServiceAccount.Namespace, "serviceaccount.name": i.ServiceAccount.Name, "serviceaccount.uid": i.ServiceAccount.UID,
	}
	for name, value := range i.Value {
		all["value."+name] = value
	}
	return all
}

func newAuthenticator(methodType string, config []byte) (authenticator, error) {
	parse, ok := methodParsers[methodType]
	if !ok {
		return nil, fmt.Errorf("Type should be one of: [%s %s]", JWT, Kubernetes) //nolint:staticcheck // Consul's text
	}
	return parse(config)
}

// ParseConfig validates an auth method's configuration without contacting its server, and returns it in canonical form.
func ParseConfig(typ string, config []byte) ([]byte, error) {
	if len(config) == 0 || string(config) == "null" {
		config = []byte("{}")
	}
	if _, err := newAuthenticator(typ, config); err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(config, &fields); err != nil {
		return nil, err
	}
	return json.Marshal(fields) // sorted
}

// decodeStrict decodes config and rejects unknown fields, which may be misspelled restrictions.
func decodeStrict(config []byte, out any) error {
	d := json.NewDecoder(bytes.NewReader(config))
	d.DisallowUnknownFields()
	if err := d.Decode(out); err != nil {
		return fmt.Errorf("Config: %w", err) //nolint:staticcheck // a field name
	}
	return nil
}

// variableRegexp matches an attribute in a name, such as ${value.team}.
var variableRegexp = lazyregexp.New(`\$\{([^}]*)\}`)

// Binding rule types.
const (
	bindService  = "service"
	bindNode     = "node"
	bindRole     = "role"
	bindPolicy   = "policy"
	bindTemplate = "templated-policy"
)

// ValidateRule validates a binding rule for auth method m.
func ValidateRule(m *acl.AuthMethod, r *acl.BindingRule) error {
	parsed, err := newAuthenticator(m.Type, m.Config)
	if err != nil {
		return err
	}
	if !slices.Contains([]string{bindService, bindNode, bindRole, bindPolicy, bindTemplate}, r.BindType) {
		return fmt.Errorf("unknown BindType %q: use service, node, role, policy or templated-policy", r.BindType)
	}
	if r.BindName == "" {
		return errors.New("no BindName is set")
	}
	if r.BindVars != nil && r.BindType != bindTemplate {
		return errors.New("BindVars can only be set with the BindType templated-policy")
	}
	if _, err := filter.Compile[Identity](r.Selector); err != nil {
		return fmt.Errorf("invalid Selector: %w", err)
	}
	texts := []string{r.BindName}
	if r.BindVars != nil {
		texts = append(texts, r.BindVars.Name)
	}
	known := parsed.attributeNames()
	for _, text := range texts {
		for _, found := range variableRegexp().FindAllStringSubmatch(text, -1) {
			if !slices.Contains(known, found[1]) {
				return fmt.Errorf("invalid BindName: unknown variable accessed: %s; available variables: %s", found[1], cmp.Or(strings.Join(known, ", "), "none, because ClaimMappings is empty"))
			}
		}
	}
	return nil
}

// Authenticate validates a login's bearer token and returns the client's identity.
func Authenticate(ctx context.Context, m *acl.AuthMethod, bearerToken string) (*Identity, error) {
	parsed, err := newAuthenticator(m.Type, m.Config)
	if err != nil {
		return nil, err
	}
	return parsed.authenticate(ctx, bearerToken)
}

// Grants returns what the binding rules grant to i. Roles and policies are linked by name; the caller must drop those
// that do not exist. The result is empty if no rule matches.
func (i *Identity) Grants(bindings []*acl.BindingRule, datacenter string) (g acl.Grants, err error) {
	values := i.interpolationValues()
	interpolate := func(text string) string {
		return variableRegexp().ReplaceAllStringFunc(text, func(v string) string { return values[v[2:len(v)-1]] })
	}
	for _, r := range bindings {
		selector, err := filter.Compile[Identity](r.Selector)
		if err != nil {
			return g, err
		}
		if !selector.Match(i) {
			continue
		}
		name := interpolate(r.BindName)
		if r.BindType == bindService || r.BindType == bindNode {
			name = strings.ToLower(name)
			if !names.ValidIdentity(name) {
				return g, fmt.Errorf("computed %q bind name for bind target is invalid: %q", r.BindType, name)
			}
		}
		switch r.BindType {
		case bindService:
			g.ServiceIdentities = append(g.ServiceIdentities, acl.ServiceIdentity{ServiceName: name})
		case bindNode:
			g.NodeIdentities = append(g.NodeIdentities, acl.NodeIdentity{NodeName: name, Datacenter: datacenter})
		case bindRole:
			g.Roles = append(g.Roles, acl.Link{Name: name})
		case bindPolicy:
			g.Policies = append(g.Policies, acl.Link{Name: name})
		case bindTemplate:
			t := acl.TemplatedPolicy{TemplateName: name}
			if r.BindVars != nil {
				t.TemplateVariables = &acl.TemplateVariables{Name: interpolate(r.BindVars.Name)}
			}
			g.TemplatedPolicies = append(g.TemplatedPolicies, t)
		}
	}
	return g, nil
}
