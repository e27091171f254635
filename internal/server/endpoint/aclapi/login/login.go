// Package login authenticates logins: it validates a client's bearer token against an auth method's configuration, and
// evaluates the binding rules for that client.
//
// Source: the public documentation of auth methods and binding rules.
package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/go-viper/mapstructure/v2"

	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/util/filter"
	"github.com/ctl-sh/ctl/internal/util/interpolate"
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
	// validateConfig applies the rules that only new configurations must meet: stored ones must keep working.
	validateConfig() error
	// validateSelector fails if a binding rule's selector is invalid for this type of method.
	validateSelector(selector string) error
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

// newScope returns the variables for a binding rule of method m. Their values are in lower case, and empty for missing
// claims.
func (i *Identity) newScope(m authenticator) *interpolate.Scope {
	values := map[string]string{
		"serviceaccount.namespace": i.ServiceAccount.Namespace,
		"serviceaccount.name":      i.ServiceAccount.Name,
		"serviceaccount.uid":       i.ServiceAccount.UID,
	}
	for name, value := range i.Value {
		values["value."+name] = value
	}
	variables := map[string]string{}
	for _, name := range m.attributeNames() {
		variables[name] = strings.ToLower(values[name])
	}
	return interpolate.NewScope(variables)
}

func newAuthenticator(methodType string, config []byte) (authenticator, error) {
	parse, ok := methodParsers[methodType]
	if !ok {
		return nil, fmt.Errorf("Type should be one of: [%s %s]", JWT, Kubernetes) //nolint:staticcheck // Consul's text
	}
	return parse(config)
}

// EncodeConfig validates an auth method's configuration without contacting its server, and returns it as JSON.
func EncodeConfig(typ string, config map[string]any) ([]byte, error) {
	encoded, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	m, err := newAuthenticator(typ, encoded)
	if err != nil {
		return nil, err
	}
	return encoded, m.validateConfig()
}

// decodeConfig decodes config and rejects unknown fields, which may be misspelled restrictions. As in Consul, values
// are converted to the type of their field: a string is a list with one element, and a number is a string.
func decodeConfig(config []byte, out any) error {
	var fields map[string]any
	if err := json.Unmarshal(config, &fields); err != nil {
		return err
	}
	d, err := mapstructure.NewDecoder(&mapstructure.DecoderConfig{
		Result:           out,
		WeaklyTypedInput: true,
		ErrorUnused:      true,
		DecodeHook:       parseDurationWithUnit,
	})
	if err == nil {
		err = d.Decode(fields)
	}
	if err != nil {
		return fmt.Errorf("error decoding config: %w", err)
	}
	return nil
}

// parseDurationWithUnit is a decode hook for durations such as "1m". Others are numbers of nanoseconds.
func parseDurationWithUnit(_, to reflect.Type, value any) (any, error) {
	if text, ok := value.(string); ok && to == reflect.TypeFor[time.Duration]() {
		if d, err := time.ParseDuration(text); err == nil {
			return d, nil
		}
	}
	return value, nil
}

// Binding rule types.
const (
	bindService  = "service"
	bindNode     = "node"
	bindRole     = "role"
	bindPolicy   = "policy"
	bindTemplate = "templated-policy"
)

// validBindName maps the bind types, except for bindTemplate, to the validation of their names.
var validBindName = map[string]func(string) bool{
	bindService: names.ValidIdentity,
	bindNode:    names.ValidIdentity,
	bindRole:    names.ValidRole,
	bindPolicy:  names.ValidPolicy,
}

// ValidateRule validates a binding rule for auth method m. The rule must yield a valid name if every attribute is an
// ordinary word.
func ValidateRule(m *acl.AuthMethod, r *acl.BindingRule) error {
	parsed, err := newAuthenticator(m.Type, m.Config)
	if err != nil {
		return err
	}
	if err := parsed.validateSelector(r.Selector); err != nil {
		return fmt.Errorf("invalid Selector: %w", err)
	}
	switch {
	case r.BindType != bindTemplate && validBindName[r.BindType] == nil:
		return fmt.Errorf("unknown BindType %q: use service, node, role, policy or templated-policy", r.BindType)
	case r.BindName == "":
		return errors.New("no BindName is set")
	case r.BindVars != nil && r.BindType != bindTemplate:
		return errors.New("BindVars can only be set with the BindType templated-policy")
	}
	known, samples := parsed.attributeNames(), map[string]string{}
	for _, name := range known {
		samples[name] = "sample"
	}
	name, err := interpolate.NewScope(samples).Eval(nameExpression(r))
	switch {
	case err != nil:
		available := cmp.Or(strings.Join(known, ", "), "none, because ClaimMappings is empty")
		return fmt.Errorf("invalid BindName: %w; available variables: %s", err, available)
	case r.BindType == bindTemplate:
		_, err := templatedPolicy(r, name).Preview()
		return err
	case !validBindName[r.BindType](name):
		return fmt.Errorf("invalid BindName: %q is not a valid %s name", name, r.BindType)
	default:
		return nil
	}
}

// nameExpression returns the part of a rule that is interpolated. The name of a template is not, or a claim could
// select one with more permissions.
func nameExpression(r *acl.BindingRule) string {
	switch {
	case r.BindType != bindTemplate:
		return r.BindName
	case r.BindVars != nil:
		return r.BindVars.Name
	default:
		return ""
	}
}

// templatedPolicy returns what a rule of type bindTemplate grants; name is the value of its variable.
func templatedPolicy(r *acl.BindingRule, name string) acl.TemplatedPolicy {
	t := acl.TemplatedPolicy{TemplateName: r.BindName}
	if name != "" {
		t.TemplateVariables = &acl.TemplateVariables{Name: name}
	}
	return t
}

// Authenticate validates a login's bearer token and returns the client's identity.
func Authenticate(ctx context.Context, m *acl.AuthMethod, bearerToken string) (*Identity, error) {
	parsed, err := newAuthenticator(m.Type, m.Config)
	if err != nil {
		return nil, err
	}
	return parsed.authenticate(ctx, bearerToken)
}

// Grants returns what the binding rules of method m grant to i. Roles and policies are linked by name; the caller must
// drop those that do not exist. The result is empty if no rule matches.
func (i *Identity) Grants(m *acl.AuthMethod, bindings []*acl.BindingRule, datacenter string) (g acl.Grants, err error) {
	parsed, err := newAuthenticator(m.Type, m.Config)
	if err != nil {
		return g, err
	}
	for _, r := range bindings {
		selector, err := filter.Compile[Identity](r.Selector)
		if err != nil {
			return g, err
		}
		if !selector.Match(i) {
			continue
		}
		name, err := i.newScope(parsed).Eval(nameExpression(r))
		if err != nil {
			return g, fmt.Errorf("cannot compute %q bind name for bind target: %w", r.BindType, err)
		}
		if r.BindType == bindService || r.BindType == bindNode {
			name = strings.ToLower(name) // earlier versions accepted rules with capital letters
		}
		if valid := validBindName[r.BindType]; valid != nil && !valid(name) {
			return g, fmt.Errorf("computed %q bind name for bind target is invalid: %q", r.BindType, name)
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
			g.TemplatedPolicies = append(g.TemplatedPolicies, templatedPolicy(r, name))
		}
	}
	return g, nil
}
