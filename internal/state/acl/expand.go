package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// ExpandedToken contains the policies and roles of a token.
type ExpandedToken struct {
	// Policies contains each policy once, including those from roles, identities and templates. Synthetic policies,
	// from identities and templates, have no indexes.
	Policies []*Policy
	Roles    []*Role
}

// ExpandToken returns the policies and roles of a token, and adds the channels that are closed when they change to ws.
func ExpandToken(ws store.WatchSet, tx *store.Txn, t *Token) (e ExpandedToken, err error) {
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
				e.addPolicy(p)
			}
		}
	}
	for _, g := range grants {
		for _, s := range g.ServiceIdentities {
			e.addPolicy(syntheticPolicy("service identity", s.ServiceName, s.renderRules(), s.Datacenters))
		}
		for _, n := range g.NodeIdentities {
			e.addPolicy(syntheticPolicy("node identity", n.NodeName, n.renderRules(), []string{n.Datacenter}))
		}
		for _, x := range g.TemplatedPolicies {
			text, err := x.renderRules()
			if err != nil {
				continue // a template of a newer version
			}
			e.addPolicy(syntheticPolicy("templated policy", x.TemplateName, text, x.Datacenters))
		}
	}
	return e, nil
}

func (e *ExpandedToken) addPolicy(p *Policy) {
	if !slices.ContainsFunc(e.Policies, func(x *Policy) bool { return x.ID == p.ID }) {
		e.Policies = append(e.Policies, p)
	}
}

// syntheticPolicy returns the policy generated for an identity or template.
func syntheticPolicy(kind, name, rulesText string, datacenters []string) *Policy {
	p := &Policy{Description: "synthetic policy for " + kind + " \"" + name + "\"", Rules: rulesText, Datacenters: datacenters}
	p.ID = hex.EncodeToString(jsonDigest(p)[:16])
	p.Name = "synthetic-policy-" + p.ID
	return p
}

// Preview returns the policy that the template renders with its variables.
func (p TemplatedPolicy) Preview() (*Policy, error) {
	text, err := p.renderRules()
	if err != nil {
		return nil, err
	}
	return syntheticPolicy("templated policy", p.TemplateName, text, p.Datacenters), nil
}

// Rules returns the rules that apply in a datacenter. It fails if one cannot be parsed because a newer version wrote
// it: the token must not be used without a rule that might deny access.
func (e ExpandedToken) Rules(datacenter string) (all []rules.Policy, err error) {
	for _, p := range e.Policies {
		if !p.AppliesInDatacenter(datacenter) {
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

// jsonDigest returns the SHA-256 hash of v's JSON encoding.
func jsonDigest(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // all row fields are encodable
	}
	sum := sha256.Sum256(b)
	return sum[:]
}

// Hash returns a digest of the mutable fields. Clients only compare it.
func (p Policy) Hash() []byte {
	p.CreateIndex, p.ModifyIndex = 0, 0
	return jsonDigest(p)
}

// Hash is like Policy.Hash.
func (r Role) Hash() []byte {
	r.CreateIndex, r.ModifyIndex = 0, 0
	return jsonDigest(r)
}

// Hash is like Policy.Hash. The result does not depend on the secret, which it could reveal.
func (t Token) Hash() []byte {
	t.SecretID, t.CreateIndex, t.ModifyIndex = "", 0, 0
	return jsonDigest(t)
}

// AppliesInDatacenter reports whether the policy is in effect in a datacenter.
func (p *Policy) AppliesInDatacenter(datacenter string) bool {
	return len(p.Datacenters) == 0 || slices.Contains(p.Datacenters, datacenter)
}
