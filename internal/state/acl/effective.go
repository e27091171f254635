package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Expanded contains the policies and roles of a token.
type Expanded struct {
	// Policies contains each policy once, also those of roles, identities and templates. Policies of
	// identities and templates have no indexes.
	Policies []*Policy
	Roles    []*Role
}

// Expand returns the policies and roles of a token, and adds the channels that are closed when they change to ws.
func Expand(ws store.WatchSet, tx *store.Txn, t *Token) (e Expanded, err error) {
	grants := []Grants{t.Grants}
	for _, l := range t.Grants.Roles {
		r, _, err := RoleByID(ws, tx, l.ID)
		if err != nil {
			return e, err
		}
		if r != nil {
			e.Roles = append(e.Roles, r)
			grants = append(grants, r.Grants)
		}
	}
	for _, g := range grants {
		for _, l := range g.Policies {
			p, _, err := PolicyByID(ws, tx, l.ID)
			if err != nil {
				return e, err
			}
			if p != nil {
				e.add(p)
			}
		}
		for _, s := range g.ServiceIdentities {
			e.add(synthetic("service identity", s.ServiceName, s.rules(), s.Datacenters))
		}
		for _, n := range g.NodeIdentities {
			e.add(synthetic("node identity", n.NodeName, n.rules(), []string{n.Datacenter}))
		}
		for _, x := range g.TemplatedPolicies {
			text, err := x.rules()
			if err != nil {
				continue // a template of a newer version
			}
			e.add(synthetic("templated policy", x.TemplateName, text, x.Datacenters))
		}
	}
	return e, nil
}

func (e *Expanded) add(p *Policy) {
	if !slices.ContainsFunc(e.Policies, func(x *Policy) bool { return x.ID == p.ID }) {
		e.Policies = append(e.Policies, p)
	}
}

// synthetic returns the policy that an identity or template stands for.
func synthetic(kind, name, text string, datacenters []string) *Policy {
	p := &Policy{Description: "synthetic policy for " + kind + " \"" + name + "\"", Rules: text, Datacenters: datacenters}
	p.ID = hex.EncodeToString(digest(p)[:16])
	p.Name = "synthetic-policy-" + p.ID
	return p
}

// Preview returns the policy that a template with variables stands for.
func (p TemplatedPolicy) Preview() (*Policy, error) {
	text, err := p.rules()
	if err != nil {
		return nil, err
	}
	return synthetic("templated policy", p.TemplateName, text, p.Datacenters), nil
}

// Rules returns the rules that have effect in a datacenter. It fails if one cannot be parsed, because a newer version
// wrote it: the token cannot be used without a rule that may deny something.
func (e Expanded) Rules(datacenter string) (all []rules.Policy, err error) {
	for _, p := range e.Policies {
		if !p.In(datacenter) {
			continue
		}
		parsed, err := rules.Parse(p.Rules)
		if err != nil {
			return nil, err
		}
		all = append(all, rules.Policy{Name: p.Name, Rules: parsed})
	}
	return all, nil
}

// digest returns a hash of the JSON of an object.
func digest(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // rows have no members that cannot be encoded
	}
	sum := sha256.Sum256(b)
	return sum[:]
}

// Hash returns a digest of the members that can change. Clients only compare it.
func (p Policy) Hash() []byte {
	p.CreateIndex, p.ModifyIndex = 0, 0
	return digest(p)
}

// Hash is like Policy.Hash.
func (r Role) Hash() []byte {
	r.CreateIndex, r.ModifyIndex = 0, 0
	return digest(r)
}

// Hash is like Policy.Hash. The result does not depend on the secret, which it could reveal.
func (t Token) Hash() []byte {
	t.SecretID, t.CreateIndex, t.ModifyIndex = "", 0, 0
	return digest(t)
}

// In reports whether the policy has effect in a datacenter.
func (p *Policy) In(datacenter string) bool {
	return len(p.Datacenters) == 0 || slices.Contains(p.Datacenters, datacenter)
}
