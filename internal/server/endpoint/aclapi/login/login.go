// Package login proves who sends a login: it checks the bearer token of a client with the settings of an auth method, and
// determines what the binding rules grant to it.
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

// The types of auth methods.
const (
	JWT        = "jwt"
	Kubernetes = "kubernetes"
)

// types lists the types of auth methods with a function that parses their settings.
var types = map[string]func(config []byte) (method, error){JWT: parseJWT, Kubernetes: parseKubernetes}

// method is an auth method that is ready for logins.
type method interface {
	// authenticate returns the attributes of the client. It fails if the bearer token is not valid.
	authenticate(ctx context.Context, bearer string) (*Identity, error)
	// attributes returns the names of the attributes that binding rules can insert.
	attributes() []string
}

// Identity contains the attributes of a client that was authenticated. Selectors of binding rules name its fields.
type Identity struct {
	Value map[string]string   `bexpr:"value"`
	List  map[string][]string `bexpr:"list"`
	// ServiceAccount is set only by the type kubernetes.
	ServiceAccount ServiceAccount `bexpr:"serviceaccount"`
}

// ServiceAccount is an account of Kubernetes.
type ServiceAccount struct {
	Namespace string `bexpr:"namespace"`
	Name      string `bexpr:"name"`
	UID       string `bexpr:"uid"`
}

// inserted returns the attributes that binding rules can insert, by name.
func (i *Identity) inserted() map[string]string {
	all := map[string]string{
		"serviceaccount.namespace": i.ServiceAccount.Namespace, "serviceaccount.name": i.ServiceAccount.Name, "serviceaccount.uid": i.ServiceAccount.UID,
	}
	for name, value := range i.Value {
		all["value."+name] = value
	}
	return all
}

func open(typ string, config []byte) (method, error) {
	parse, ok := types[typ]
	if !ok {
		return nil, fmt.Errorf("Type should be one of: [%s %s]", JWT, Kubernetes) //nolint:staticcheck // Consul's text
	}
	return parse(config)
}

// ParseConfig checks the settings of an auth method, without a request to its server, and returns them in canonical form.
func ParseConfig(typ string, config []byte) ([]byte, error) {
	if len(config) == 0 || string(config) == "null" {
		config = []byte("{}")
	}
	if _, err := open(typ, config); err != nil {
		return nil, err
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal(config, &members); err != nil {
		return nil, err
	}
	return json.Marshal(members) // sorted
}

// strict decodes settings, and refuses unknown members, which may be misspelt restrictions.
func strict(config []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(config))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("Config: %w", err) //nolint:staticcheck // the name of a member
	}
	return nil
}

// variable matches an attribute in a name, such as ${value.team}.
var variable = lazyregexp.New(`\$\{([^}]*)\}`)

// The types of binding rules.
const (
	bindService  = "service"
	bindNode     = "node"
	bindRole     = "role"
	bindPolicy   = "policy"
	bindTemplate = "templated-policy"
)

// ValidateRule checks a binding rule of an auth method.
func ValidateRule(m *acl.AuthMethod, r *acl.BindingRule) error {
	opened, err := open(m.Type, m.Config)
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
	known := opened.attributes()
	for _, text := range texts {
		for _, found := range variable().FindAllStringSubmatch(text, -1) {
			if !slices.Contains(known, found[1]) {
				return fmt.Errorf("invalid BindName: unknown variable accessed: %s; there are %s", found[1], cmp.Or(strings.Join(known, ", "), "none, because ClaimMappings is empty"))
			}
		}
	}
	return nil
}

// Authenticate checks the bearer token of a login.
func Authenticate(ctx context.Context, m *acl.AuthMethod, bearer string) (*Identity, error) {
	opened, err := open(m.Type, m.Config)
	if err != nil {
		return nil, err
	}
	return opened.authenticate(ctx, bearer)
}

// Grants returns what the binding rules grant to a client. Links to roles and policies have names; those that do not exist
// must be left out. The result is empty if no rule matches.
func (i *Identity) Grants(bindings []*acl.BindingRule, datacenter string) (g acl.Grants, err error) {
	values := i.inserted()
	insert := func(text string) string {
		return variable().ReplaceAllStringFunc(text, func(v string) string { return values[v[2:len(v)-1]] })
	}
	for _, r := range bindings {
		selects, err := filter.Compile[Identity](r.Selector)
		if err != nil {
			return g, err
		}
		if !selects.Match(i) {
			continue
		}
		name := insert(r.BindName)
		if r.BindType == bindService || r.BindType == bindNode {
			name = strings.ToLower(name)
			if !names.Identity(name) {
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
				t.TemplateVariables = &acl.TemplateVariables{Name: insert(r.BindVars.Name)}
			}
			g.TemplatedPolicies = append(g.TemplatedPolicies, t)
		}
	}
	return g, nil
}
