package acl

import (
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TableBootstrap is the name under which datacenters share whether the primary one has been bootstrapped. The others share
// the names of the tables.
const TableBootstrap = "acl-bootstrap"

// Shared is a row of the primary datacenter that others copy.
type Shared struct {
	Key string
	// Index is that of the last change.
	Index store.Index
	// Row has no indexes, because those of the copy differ.
	Row codec.Message
}

// SharedRows returns the rows of a table that belong to the primary datacenter. In other datacenters they are the copy. Local
// tokens, those that have expired, and auth methods for local tokens are not shared.
func SharedRows(ws store.WatchSet, tx *store.Txn, table string, now time.Time) ([]Shared, error) {
	switch table {
	case TablePolicies:
		return shared(ws, tx, Policies, func(p Policy) (string, codec.Message) {
			p.CreateIndex, p.ModifyIndex = 0, 0
			return p.ID, &p
		}, func(p *Policy) store.Index { return p.ModifyIndex })
	case TableRoles:
		return shared(ws, tx, Roles, func(r Role) (string, codec.Message) {
			r.CreateIndex, r.ModifyIndex = 0, 0
			return r.ID, &r
		}, func(r *Role) store.Index { return r.ModifyIndex })
	case TableTokens:
		return shared(ws, tx, Tokens, func(t Token) (string, codec.Message) {
			t.CreateIndex, t.ModifyIndex = 0, 0
			if t.Local || t.Expired(now) {
				return "", nil
			}
			return t.AccessorID, &t
		}, func(t *Token) store.Index { return t.ModifyIndex })
	case TableAuthMethods:
		return sharedMethods(ws, tx)
	case TableBootstrap:
		index, err := LastBootstrap(tx)
		if index == 0 || err != nil {
			return nil, err
		}
		return []Shared{{stateKey, index, &State{Bootstrapped: 1}}}, nil
	default:
		return nil, nil
	}
}

// SharedIndex returns the index of the last change of a table for SharedRows.
func SharedIndex(tx *store.Txn, table string) (store.Index, error) {
	switch table {
	case TableAuthMethods: // with their rules
		return store.MaxIndex(tx, TableAuthMethods, TableBindingRules), nil
	case TableBootstrap:
		return LastBootstrap(tx)
	default:
		return store.MaxIndex(tx, table), nil
	}
}

func shared[Row any](
	ws store.WatchSet, tx *store.Txn, list func(store.WatchSet, *store.Txn) ([]*Row, query.Result, error), show func(Row) (key string, row codec.Message),
	index func(*Row) store.Index,
) ([]Shared, error) {
	rows, _, err := list(ws, tx)
	if err != nil {
		return nil, err
	}
	all := make([]Shared, 0, len(rows))
	for _, r := range rows {
		if key, row := show(*r); row != nil {
			all = append(all, Shared{key, index(r), row})
		}
	}
	return all, nil
}

// Global reports whether logins with the method create tokens for all datacenters.
func (m *AuthMethod) Global() bool { return m.TokenLocality == "global" }

func sharedMethods(ws store.WatchSet, tx *store.Txn) ([]Shared, error) {
	methods, _, err := AuthMethods(ws, tx)
	if err != nil {
		return nil, err
	}
	bindings, _, err := BindingRules(ws, tx)
	if err != nil {
		return nil, err
	}
	var all []Shared
	for _, m := range methods {
		if !m.Global() {
			continue
		}
		s, index := &MethodWithRules{Method: *m}, m.ModifyIndex
		s.Method.CreateIndex, s.Method.ModifyIndex = 0, 0
		for _, r := range bindings {
			if strings.EqualFold(r.AuthMethod, m.Name) {
				index = max(index, r.ModifyIndex)
				copied := *r
				copied.CreateIndex, copied.ModifyIndex = 0, 0
				s.Rules = append(s.Rules, copied)
			}
		}
		all = append(all, Shared{strings.ToLower(m.Name), index, s})
	}
	return all, nil
}

// applyReplicate is like applyCopy, but keeps the links to policies and roles that it removes. A restore in the primary
// datacenter may bring those back, and nothing would bring back the links of local tokens. Readers ignore dangling links.
func applyReplicate(tx *store.WriteTxn, c *Copy) (any, error) {
	var others []Removed
	for _, r := range c.Removed {
		if r.Permanent() || r.Table != TablePolicies && r.Table != TableRoles {
			others = append(others, r)
			continue
		}
		_, row, err := tx.FirstWatch(r.Table, store.IndexID, r.Key)
		if err == nil && row != nil {
			err = tx.Remove(r.Table, row)
		}
		if err != nil {
			return nil, err
		}
	}
	c.Removed = others
	return applyCopy(tx, c)
}

// applyCopy applies a Copy. It has no result. The primary datacenter has checked the rows, so that only names and secrets are
// compared, which must be unique here at any time.
func applyCopy(tx *store.WriteTxn, c *Copy) (any, error) {
	for _, r := range c.Removed {
		if err := removeCopied(tx, r); err != nil {
			return nil, err
		}
	}
	for i := range c.Policies {
		p := &c.Policies[i]
		old, _, err := PolicyByID(nil, tx.Txn, p.ID)
		if err != nil {
			return nil, err
		}
		same, _, err := PolicyByName(nil, tx.Txn, p.Name)
		if err != nil {
			return nil, err
		}
		if same != nil && same.ID != p.ID { // its new name is in this entry or a later one
			renamed := *same
			renamed.Name = same.ID
			if err := tx.Put(TablePolicies, &renamed); err != nil {
				return nil, err
			}
		}
		p.CreateIndex, p.ModifyIndex = tx.Index, tx.Index
		if old != nil {
			p.CreateIndex = old.CreateIndex
		}
		if err := tx.Put(TablePolicies, p); err != nil {
			return nil, err
		}
	}
	for i := range c.Roles {
		r := &c.Roles[i]
		old, _, err := RoleByID(nil, tx.Txn, r.ID)
		if err != nil {
			return nil, err
		}
		same, _, err := RoleByName(nil, tx.Txn, r.Name)
		if err != nil {
			return nil, err
		}
		if same != nil && same.ID != r.ID {
			renamed := *same
			renamed.Name = same.ID
			if err := tx.Put(TableRoles, &renamed); err != nil {
				return nil, err
			}
		}
		r.CreateIndex, r.ModifyIndex = tx.Index, tx.Index
		if old != nil {
			r.CreateIndex = old.CreateIndex
		}
		if err := tx.Put(TableRoles, r); err != nil {
			return nil, err
		}
	}
	for i := range c.Methods {
		if err := copyMethod(tx, &c.Methods[i]); err != nil {
			return nil, err
		}
	}
	for i := range c.Tokens {
		if err := copyToken(tx, &c.Tokens[i]); err != nil {
			return nil, err
		}
	}
	if !c.Bootstrapped {
		return nil, nil
	}
	last, err := LastBootstrap(tx.Txn)
	if last != 0 || err != nil {
		return nil, err
	}
	return nil, tx.Put(TableState, &State{Bootstrapped: tx.Index})
}

func copyToken(tx *store.WriteTxn, t *Token) error {
	old, _, err := TokenByAccessor(nil, tx.Txn, t.AccessorID)
	if err != nil {
		return err
	}
	same, _, err := TokenBySecret(nil, tx.Txn, t.SecretID)
	if err != nil {
		return err
	}
	if same != nil && same.AccessorID != t.AccessorID { // made here before this datacenter had a primary one
		if err := tx.Remove(TableTokens, same); err != nil {
			return err
		}
	}
	t.CreateIndex, t.ModifyIndex = tx.Index, tx.Index
	if old != nil {
		t.CreateIndex = old.CreateIndex
	}
	return tx.Put(TableTokens, t)
}

// copyMethod writes an auth method with its rules, unless the datacenter has one of its own with this name.
func copyMethod(tx *store.WriteTxn, c *MethodWithRules) error {
	old, _, err := AuthMethodByName(nil, tx.Txn, c.Method.Name)
	if err != nil || old != nil && !old.Global() {
		return err
	}
	if err := removeRules(tx, c.Method.Name); err != nil {
		return err
	}
	m := c.Method
	m.CreateIndex, m.ModifyIndex = tx.Index, tx.Index
	if old != nil {
		m.CreateIndex = old.CreateIndex
	}
	if err := tx.Put(TableAuthMethods, &m); err != nil {
		return err
	}
	for i := range c.Rules {
		r := &c.Rules[i]
		r.CreateIndex, r.ModifyIndex = tx.Index, tx.Index
		if err := tx.Put(TableBindingRules, r); err != nil {
			return err
		}
	}
	return nil
}

// removeRules removes the binding rules of an auth method.
func removeRules(tx *store.WriteTxn, method string) error {
	bindings, _, err := BindingRules(nil, tx.Txn)
	if err != nil {
		return err
	}
	for _, r := range bindings {
		if strings.EqualFold(r.AuthMethod, method) {
			if err := tx.Remove(TableBindingRules, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeCopied removes a row that the primary datacenter no longer has, like the commands that delete it there. Built-in
// objects stay.
func removeCopied(tx *store.WriteTxn, r Removed) (err error) {
	if r.Permanent() {
		return nil
	}
	switch r.Table {
	case TablePolicies:
		_, err = applyPolicy(tx, &PolicyChange{Op: Delete, Policy: Policy{ID: r.Key}})
	case TableRoles:
		_, err = applyRole(tx, &RoleChange{Op: Delete, Role: Role{ID: r.Key}})
	case TableTokens:
		_, err = applyTokenEnd(tx, &TokenEnd{Accessors: []string{r.Key}})
	case TableAuthMethods:
		_, err = applyAuthMethod(tx, &AuthMethodChange{Op: Delete, Method: AuthMethod{Name: r.Key}})
	}
	return err
}

// Permanent reports whether a row of a table stays although the primary datacenter does not have it.
func (r Removed) Permanent() bool {
	switch r.Table {
	case TablePolicies:
		return r.Key == ManagementPolicy || r.Key == ReadOnlyPolicy
	case TableTokens:
		return r.Key == AnonymousToken
	default:
		return r.Table == TableBootstrap
	}
}
