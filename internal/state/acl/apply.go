package acl

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/names"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The built-in objects. Clients know their IDs.
const (
	ManagementPolicy = "00000000-0000-0000-0000-000000000001"
	ReadOnlyPolicy   = "00000000-0000-0000-0000-000000000002"
	// AnonymousSecret is the anonymous token's secret ID.
	AnonymousSecret = "anonymous"
)

// rulesGrantingEverything returns the rules that grant a level for all resources.
func rulesGrantingEverything(level string) string {
	var b strings.Builder
	for _, r := range []string{"acl", "keyring", "mesh", "operator", "peering"} {
		b.WriteString(r + " = \"" + level + "\"\n")
	}
	for _, r := range []string{"agent", "event", "key", "node", "query", "session"} {
		b.WriteString(r + "_prefix \"\" {\n  policy = \"" + level + "\"\n}\n")
	}
	b.WriteString("service_prefix \"\" {\n  policy = \"" + level + "\"\n  intentions = \"" + level + "\"\n}\n")
	return b.String()
}

func invalidf(format string, args ...any) error {
	return failure.Newf(failure.Invalid, format, args...)
}

func ensureBuiltInPolicies(tx *store.WriteTxn) error {
	for _, p := range []Policy{
		{ID: ManagementPolicy, Name: "global-management", Description: "Write access to everything", Rules: rulesGrantingEverything("write")},
		{ID: ReadOnlyPolicy, Name: "builtin/global-read-only", Description: "Read access to everything", Rules: rulesGrantingEverything("read")},
	} {
		old, _, err := PolicyByID(nil, tx.Txn, p.ID)
		if err != nil {
			return err
		}
		if old != nil {
			continue
		}
		p.CreateIndex, p.ModifyIndex = tx.Index, tx.Index
		if err := tx.Put(TablePolicies, &p); err != nil {
			return err
		}
	}
	return nil
}

// applyCreateBuiltIns creates the built-in objects that do not exist. It has no result.
func applyCreateBuiltIns(tx *store.WriteTxn, s *Start) (any, error) {
	if err := ensureBuiltInPolicies(tx); err != nil {
		return nil, err
	}
	tokens := []Token{{AccessorID: api.AnonymousAccessorID, SecretID: AnonymousSecret, Description: "Anonymous Token", Created: s.Time}}
	if s.Management.SecretID != "" {
		tokens = append(tokens, s.Management)
	}
	for _, t := range tokens {
		old, _, err := TokenBySecret(nil, tx.Txn, t.SecretID)
		if err != nil {
			return nil, err
		}
		if old != nil {
			continue
		}
		if t.SecretID != AnonymousSecret {
			if err := tx.Put(TableState, &State{Bootstrapped: tx.Index}); err != nil {
				return nil, err
			}
		}
		if err := putNewToken(tx, t); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// applyRolloutPhase applies a PhaseChange. It has no result.
func applyRolloutPhase(tx *store.WriteTxn, c *PhaseChange) (any, error) {
	if c.Phase > Enforcing {
		return nil, invalidf("unknown phase %d", c.Phase)
	}
	if _, err := applyCreateBuiltIns(tx, &c.Start); err != nil {
		return nil, err
	}
	return nil, tx.Put(TableRollout, &Rollout{c.Phase})
}

func putNewToken(tx *store.WriteTxn, t Token) error {
	t.CreateIndex, t.ModifyIndex = tx.Index, tx.Index
	return tx.Put(TableTokens, &t)
}

// BootstrapDeniedError returns the error for a repeated bootstrap; last is the index of the previous one.
func BootstrapDeniedError(last store.Index) error {
	return failure.Newf(failure.PermissionDenied, "%s: ACL bootstrap no longer allowed (reset index: %d)", failure.TextPermissionDenied, last)
}

// applyBootstrap creates the first management token, or another one if the index of the last bootstrap is given.
func applyBootstrap(tx *store.WriteTxn, b *Bootstrap) (any, error) {
	last, err := LastBootstrapIndex(tx.Txn)
	if err != nil {
		return nil, err
	}
	if last != 0 && b.Reset != last {
		if b.Reset != 0 {
			return nil, invalidf("Invalid bootstrap reset index (specified %d, reset index: %d)", b.Reset, last)
		}
		return nil, BootstrapDeniedError(last)
	}
	if err := checkTokenIDsUnused(tx, &b.Token); err != nil {
		return nil, err
	}
	if _, err := applyCreateBuiltIns(tx, &Start{Time: b.Token.Created}); err != nil { // a new leader accepts requests before it has applied Start
		return nil, err
	}
	if err := tx.Put(TableState, &State{Bootstrapped: tx.Index}); err != nil {
		return nil, err
	}
	return nil, putNewToken(tx, b.Token)
}

// applyPolicy applies a PolicyChange. It has no result.
func applyPolicy(tx *store.WriteTxn, c *PolicyChange) (any, error) {
	p := c.Policy
	old, _, err := PolicyByID(nil, tx.Txn, p.ID)
	if err != nil {
		return nil, err
	}
	builtin := p.ID == ManagementPolicy || p.ID == ReadOnlyPolicy
	if c.Op == Delete {
		switch {
		case old == nil:
			return nil, nil
		case builtin:
			return nil, invalidf("Delete operation not permitted on the builtin %s policy", old.Name)
		}
		if err := unlinkFromRolesAndTokens(tx, func(g *Grants) *[]Link { return &g.Policies }, p.ID); err != nil {
			return nil, err
		}
		return nil, tx.Remove(TablePolicies, old)
	}
	if err := validatePolicyName(p.Name, builtin, c.TrailingSlash); err != nil {
		return nil, err
	}
	same, _, err := PolicyByName(nil, tx.Txn, p.Name)
	if err != nil {
		return nil, err
	}
	p.CreateIndex, p.ModifyIndex = tx.Index, tx.Index
	switch {
	case same != nil && same.ID != p.ID:
		return nil, invalidf("Invalid Policy: A Policy with Name %q already exists", p.Name)
	case c.Op == Create && old != nil:
		return nil, invalidf("Invalid Policy: a policy with ID %s already exists", p.ID)
	case c.Op == Update && old == nil:
		return nil, invalidf("cannot find policy %s", p.ID)
	case p.ID == ManagementPolicy && p.Rules != old.Rules:
		return nil, invalidf("Changing the Rules for the builtin %s policy is not permitted", old.Name)
	case p.ID == ManagementPolicy && len(p.Datacenters) > 0:
		return nil, invalidf("Changing the Datacenters of the builtin %s policy is not permitted", old.Name)
	case p.ID == ReadOnlyPolicy:
		return nil, invalidf("Changing the builtin %s policy is not permitted", old.Name)
	case old != nil:
		p.CreateIndex = old.CreateIndex
	}
	return nil, tx.Put(TablePolicies, &p)
}

// applyCASChange applies a CASChange. It has no result, and fails with Conflict if the object's ModifyIndex differs.
func applyCASChange(tx *store.WriteTxn, c *CASChange) (any, error) {
	index := uint64(0) // matches no object
	var err error
	switch {
	case c.Policy != nil:
		var old *Policy
		if old, _, err = PolicyByID(nil, tx.Txn, c.Policy.Policy.ID); old != nil {
			index = old.ModifyIndex
		}
	case c.Role != nil:
		var old *Role
		if old, _, err = RoleByID(nil, tx.Txn, c.Role.Role.ID); old != nil {
			index = old.ModifyIndex
		}
	case c.Method != nil:
		var old *AuthMethod
		if old, _, err = AuthMethodByName(nil, tx.Txn, c.Method.Method.Name); old != nil {
			index = old.ModifyIndex
		}
	}
	switch {
	case err != nil:
		return nil, err
	case index == 0 || index != c.Index:
		return nil, failure.Newf(failure.Conflict, "the object was modified by another client: its ModifyIndex is %d, not %d", index, c.Index)
	case c.Policy != nil:
		return applyPolicy(tx, c.Policy)
	case c.Role != nil:
		return applyRole(tx, c.Role)
	default:
		return applyAuthMethod(tx, c.Method)
	}
}

// unlinkFromRolesAndTokens removes id from the links that linksOf selects in every role and token.
func unlinkFromRolesAndTokens(tx *store.WriteTxn, linksOf func(*Grants) *[]Link, id string) error {
	cut := func(g Grants) (Grants, bool) {
		links := linksOf(&g)
		rest := slices.DeleteFunc(slices.Clone(*links), func(l Link) bool { return l.ID == id })
		found := len(rest) < len(*links)
		if *links = rest; len(rest) == 0 {
			*links = nil // a stored empty list is read as nil
		}
		return g, found
	}
	roles, _, err := Roles(nil, tx.Txn)
	if err != nil {
		return err
	}
	for _, r := range roles {
		if g, found := cut(r.Grants); found {
			changed := *r
			changed.Grants, changed.ModifyIndex = g, tx.Index
			if err := tx.Put(TableRoles, &changed); err != nil {
				return err
			}
		}
	}
	tokens, _, err := Tokens(nil, tx.Txn)
	if err != nil {
		return err
	}
	for _, t := range tokens {
		if g, found := cut(t.Grants); found {
			changed := *t
			changed.Grants, changed.ModifyIndex = g, tx.Index
			if err := tx.Put(TableTokens, &changed); err != nil {
				return err
			}
		}
	}
	return nil
}

// applyRole applies a RoleChange. It has no result.
func applyRole(tx *store.WriteTxn, c *RoleChange) (any, error) {
	r := c.Role
	old, _, err := RoleByID(nil, tx.Txn, r.ID)
	if err != nil {
		return nil, err
	}
	if c.Op == Delete {
		if old == nil {
			return nil, nil
		}
		if err := unlinkFromRolesAndTokens(tx, func(g *Grants) *[]Link { return &g.Roles }, r.ID); err != nil {
			return nil, err
		}
		return nil, tx.Remove(TableRoles, old)
	}
	if err := validateName("Role", r.Name, names.ValidRole); err != nil {
		return nil, err
	}
	if r.Grants, err = resolveLinks(tx.Txn, r.Grants); err != nil {
		return nil, err
	}
	if err := validateGrants(r.Grants, "role", false); err != nil {
		return nil, err
	}
	same, _, err := RoleByName(nil, tx.Txn, r.Name)
	if err != nil {
		return nil, err
	}
	r.CreateIndex, r.ModifyIndex = tx.Index, tx.Index
	switch {
	case same != nil && same.ID != r.ID:
		return nil, invalidf("Invalid Role: A Role with Name %q already exists", r.Name)
	case c.Op == Create && old != nil:
		return nil, invalidf("Invalid Role: a role with ID %s already exists", r.ID)
	case c.Op == Update && old == nil:
		return nil, invalidf("cannot find role %s", r.ID)
	case old != nil:
		r.CreateIndex = old.CreateIndex
	}
	return nil, tx.Put(TableRoles, &r)
}

// resolveLinks returns g with its policy and role links resolved to IDs and deduplicated.
func resolveLinks(tx *store.Txn, g Grants) (Grants, error) {
	var err error
	g.Policies, err = resolveLinkIDs(g.Policies, "policy", func(l Link) (string, error) {
		find, key := PolicyByName, l.Name
		if l.ID != "" {
			find, key = PolicyByID, l.ID
		}
		p, _, err := find(nil, tx, key)
		if p == nil {
			return "", err
		}
		return p.ID, err
	})
	if err != nil {
		return g, err
	}
	g.Roles, err = resolveLinkIDs(g.Roles, "role", func(l Link) (string, error) {
		find, key := RoleByName, l.Name
		if l.ID != "" {
			find, key = RoleByID, l.ID
		}
		r, _, err := find(nil, tx, key)
		if r == nil {
			return "", err
		}
		return r.ID, err
	})
	return g, err
}

// ResolveExistingLinks returns g with its links resolved by name, dropping links to policies and roles that do not
// exist.
func ResolveExistingLinks(tx *store.Txn, g Grants) (Grants, error) {
	policies, roles := g.Policies, g.Roles
	g.Policies, g.Roles = nil, nil
	for _, l := range policies {
		p, _, err := PolicyByName(nil, tx, l.Name)
		if err != nil {
			return g, err
		}
		if p != nil {
			g.Policies = append(g.Policies, Link{ID: p.ID})
		}
	}
	for _, l := range roles {
		r, _, err := RoleByName(nil, tx, l.Name)
		if err != nil {
			return g, err
		}
		if r != nil {
			g.Roles = append(g.Roles, Link{ID: r.ID})
		}
	}
	return g, nil
}

// Empty reports whether there are no grants.
func (g Grants) Empty() bool {
	return len(g.Policies)+len(g.Roles)+len(g.ServiceIdentities)+len(g.NodeIdentities)+len(g.TemplatedPolicies) == 0
}

func resolveLinkIDs(links []Link, kind string, find func(Link) (id string, err error)) (found []Link, err error) {
	for _, l := range links {
		id, err := find(l)
		switch {
		case err != nil:
			return nil, err
		case id == "" && l.ID != "":
			return nil, invalidf("No such ACL %s with ID %q", kind, l.ID)
		case id == "":
			return nil, invalidf("No such ACL %s with name %q", kind, l.Name)
		}
		if resolved := (Link{ID: id}); !slices.Contains(found, resolved) {
			found = append(found, resolved)
		}
	}
	return found, nil
}

// applyToken applies a TokenChange. It has no result.
func applyToken(tx *store.WriteTxn, c *TokenChange) (any, error) {
	t := c.Token
	old, _, err := TokenByAccessor(nil, tx.Txn, t.AccessorID)
	if err != nil {
		return nil, err
	}
	if t.Grants, err = resolveLinks(tx.Txn, t.Grants); err != nil {
		return nil, err
	}
	if err := validateGrants(t.Grants, "token", t.Local); err != nil {
		return nil, err
	}
	if c.Op == Create {
		if err := checkTokenIDsUnused(tx, &t); err != nil {
			return nil, err
		}
		if t.AuthMethod != "" {
			if m, _, err := AuthMethodByName(nil, tx.Txn, t.AuthMethod); m == nil || err != nil {
				return nil, cmp.Or(err, invalidf("cannot find auth method with name %q", t.AuthMethod))
			}
		}
		return nil, putNewToken(tx, t)
	}
	if old == nil {
		return nil, invalidf("Cannot find token %q", t.AccessorID)
	}
	if err := old.checkImmutableFields(&t); err != nil {
		return nil, err
	}
	t.SecretID, t.AuthMethod, t.Expires, t.Created = old.SecretID, old.AuthMethod, old.Expires, old.Created
	t.ExpiresText, t.CreateIndex, t.ModifyIndex = old.ExpiresText, old.CreateIndex, tx.Index
	return nil, tx.Put(TableTokens, &t)
}

// checkImmutableFields fails if update changes an immutable field. Fields that are "" or 0 in update keep their value,
// except for Local.
func (t *Token) checkImmutableFields(update *Token) error {
	switch {
	case update.SecretID != "" && update.SecretID != t.SecretID:
		return invalidf("Changing a token's SecretID is not permitted")
	case update.Local != t.Local:
		return invalidf("Cannot toggle local mode of %s", t.AccessorID)
	case update.AuthMethod != "" && !strings.EqualFold(update.AuthMethod, t.AuthMethod):
		return invalidf("Cannot change AuthMethod of %s", t.AccessorID)
	case update.Expires != 0 && update.Expires != t.Expires:
		return invalidf("Cannot change expiration time of %s", t.AccessorID)
	default:
		return nil
	}
}

func checkTokenIDsUnused(tx *store.WriteTxn, t *Token) error {
	same, _, err := TokenByAccessor(nil, tx.Txn, t.AccessorID)
	if same != nil || err != nil {
		return cmp.Or(err, invalidf("Invalid Token: AccessorID is already in use"))
	}
	same, _, err = TokenBySecret(nil, tx.Txn, t.SecretID)
	if same != nil || err != nil {
		return cmp.Or(err, invalidf("Invalid Token: SecretID is already in use"))
	}
	return nil
}

// applyDeleteTokens deletes tokens. It has no result.
func applyDeleteTokens(tx *store.WriteTxn, e *TokenDeletion) (any, error) {
	for _, accessor := range e.Accessors {
		t, _, err := TokenByAccessor(nil, tx.Txn, accessor)
		switch {
		case err != nil:
			return nil, err
		case t == nil:
			continue
		case t.AccessorID == api.AnonymousAccessorID:
			return nil, invalidf("Delete operation not permitted on the anonymous token")
		}
		if err := tx.Remove(TableTokens, t); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// applyAuthMethod applies an AuthMethodChange. It has no result. The tokens and rules of a deleted method are deleted,
// too.
func applyAuthMethod(tx *store.WriteTxn, c *AuthMethodChange) (any, error) {
	m := c.Method
	old, _, err := AuthMethodByName(nil, tx.Txn, m.Name)
	if err != nil {
		return nil, err
	}
	if c.Op != Delete {
		if err := validateName("Auth Method", m.Name, names.ValidAuthMethod); err != nil {
			return nil, err
		}
		m.CreateIndex, m.ModifyIndex = tx.Index, tx.Index
		if old != nil {
			if old.Type != m.Type {
				return nil, invalidf("Changing an auth method's type is not permitted")
			}
			m.CreateIndex = old.CreateIndex
		}
		return nil, tx.Put(TableAuthMethods, &m)
	}
	if old == nil {
		return nil, nil
	}
	if err := removeBindingRules(tx, old.Name); err != nil {
		return nil, err
	}
	tokens, _, err := Tokens(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	for _, t := range tokens {
		if strings.EqualFold(t.AuthMethod, old.Name) {
			if err := tx.Remove(TableTokens, t); err != nil {
				return nil, err
			}
		}
	}
	return nil, tx.Remove(TableAuthMethods, old)
}

// applyBindingRule applies a BindingRuleChange. It has no result.
func applyBindingRule(tx *store.WriteTxn, c *BindingRuleChange) (any, error) {
	r := c.Rule
	old, _, err := BindingRuleByID(nil, tx.Txn, r.ID)
	if err != nil {
		return nil, err
	}
	if c.Op == Delete {
		if old == nil {
			return nil, nil
		}
		return nil, tx.Remove(TableBindingRules, old)
	}
	m, _, err := AuthMethodByName(nil, tx.Txn, r.AuthMethod)
	if err != nil {
		return nil, err
	}
	r.CreateIndex, r.ModifyIndex = tx.Index, tx.Index
	switch {
	case m == nil:
		return nil, invalidf("cannot find auth method with name %q", r.AuthMethod)
	case c.Op == Update && old == nil:
		return nil, invalidf("cannot find binding rule %s", r.ID)
	case old != nil && !strings.EqualFold(old.AuthMethod, r.AuthMethod):
		return nil, invalidf("the AuthMethod field of a binding rule is immutable")
	case old != nil:
		r.CreateIndex = old.CreateIndex
	}
	return nil, tx.Put(TableBindingRules, &r)
}

// Expired reports whether the token is no longer valid.
func (t *Token) Expired(now time.Time) bool { return t.Expires != 0 && t.Expires <= now.UnixNano() }
