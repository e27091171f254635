package acl

import (
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TableBootstrap is the name under which the primary datacenter's bootstrap status is replicated. Other data is
// replicated under its table name.
const TableBootstrap = "acl-bootstrap"

// ReplicatedRow is a row that secondary datacenters replicate from the primary.
type ReplicatedRow struct {
	Key string
	// Index is the index at which the row last changed.
	Index store.Index
	// Row has its indexes zeroed, because they differ between datacenters.
	Row codec.Message
}

// ReplicatedRows returns the rows of a table that the primary datacenter owns. In a secondary datacenter they are the
// replica. Local tokens, expired tokens, and auth methods for local tokens are not replicated.
func ReplicatedRows(ws store.WatchSet, tx *store.Txn, table string, now time.Time) ([]ReplicatedRow, error) {
	switch table {
	case TablePolicies:
		return collectReplicatedRows(ws, tx, Policies, func(p Policy) (string, codec.Message) {
			p.CreateIndex, p.ModifyIndex = 0, 0
			return p.ID, &p
		}, func(p *Policy) store.Index { return p.ModifyIndex })
	case TableRoles:
		return collectReplicatedRows(ws, tx, Roles, func(r Role) (string, codec.Message) {
			r.CreateIndex, r.ModifyIndex = 0, 0
			return r.ID, &r
		}, func(r *Role) store.Index { return r.ModifyIndex })
	case TableTokens:
		return collectReplicatedRows(ws, tx, Tokens, func(t Token) (string, codec.Message) {
			t.CreateIndex, t.ModifyIndex = 0, 0
			if t.Local || t.Expired(now) {
				return "", nil
			}
			return t.AccessorID, &t
		}, func(t *Token) store.Index { return t.ModifyIndex })
	case TableAuthMethods:
		return replicatedAuthMethods(ws, tx)
	case TableBootstrap:
		index, err := LastBootstrapIndex(tx)
		if index == 0 || err != nil {
			return nil, err
		}
		return []ReplicatedRow{{stateKey, index, &State{Bootstrapped: 1}}}, nil
	default:
		return nil, nil
	}
}

// ReplicationIndex returns the index at which a table's ReplicatedRows last changed.
func ReplicationIndex(tx *store.Txn, table string) (store.Index, error) {
	switch table {
	case TableAuthMethods: // with their rules
		return store.MaxIndex(tx, TableAuthMethods, TableBindingRules), nil
	case TableBootstrap:
		return LastBootstrapIndex(tx)
	default:
		return store.MaxIndex(tx, table), nil
	}
}

func collectReplicatedRows[Row any](
	ws store.WatchSet, tx *store.Txn, list func(store.WatchSet, *store.Txn) ([]*Row, query.Result, error), convert func(Row) (key string, row codec.Message),
	modifyIndexOf func(*Row) store.Index,
) ([]ReplicatedRow, error) {
	rows, _, err := list(ws, tx)
	if err != nil {
		return nil, err
	}
	all := make([]ReplicatedRow, 0, len(rows))
	for _, r := range rows {
		if key, row := convert(*r); row != nil {
			all = append(all, ReplicatedRow{key, modifyIndexOf(r), row})
		}
	}
	return all, nil
}

// IsGlobal reports whether logins with the method create tokens for all datacenters.
func (m *AuthMethod) IsGlobal() bool { return m.TokenLocality == "global" }

func replicatedAuthMethods(ws store.WatchSet, tx *store.Txn) ([]ReplicatedRow, error) {
	methods, _, err := AuthMethods(ws, tx)
	if err != nil {
		return nil, err
	}
	bindings, _, err := BindingRules(ws, tx)
	if err != nil {
		return nil, err
	}
	var all []ReplicatedRow
	for _, m := range methods {
		if !m.IsGlobal() {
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
		all = append(all, ReplicatedRow{strings.ToLower(m.Name), index, s})
	}
	return all, nil
}

// applyReplicationKeepingLinks is like applyReplicationBatch, but keeps the links to policies and roles that it
// removes. A restore in the primary datacenter may bring those back, and nothing would bring back the links of local
// tokens. Readers ignore dangling links.
func applyReplicationKeepingLinks(tx *store.WriteTxn, c *ReplicationBatch) (any, error) {
	var others []RemovedRow
	for _, r := range c.Removed {
		if r.IsUndeletable() || r.Table != TablePolicies && r.Table != TableRoles {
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
	return applyReplicationBatch(tx, c)
}

// applyReplicationBatch applies a ReplicationBatch. It has no result. The primary datacenter has validated the rows, so
// only names and secrets are checked, which must be unique here at all times.
func applyReplicationBatch(tx *store.WriteTxn, c *ReplicationBatch) (any, error) {
	for _, r := range c.Removed {
		if err := removeReplicatedRow(tx, r); err != nil {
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
		if err := putReplicatedAuthMethod(tx, &c.Methods[i]); err != nil {
			return nil, err
		}
	}
	for i := range c.Tokens {
		if err := putReplicatedToken(tx, &c.Tokens[i]); err != nil {
			return nil, err
		}
	}
	if !c.Bootstrapped {
		return nil, nil
	}
	last, err := LastBootstrapIndex(tx.Txn)
	if last != 0 || err != nil {
		return nil, err
	}
	return nil, tx.Put(TableState, &State{Bootstrapped: tx.Index})
}

func putReplicatedToken(tx *store.WriteTxn, t *Token) error {
	old, _, err := TokenByAccessor(nil, tx.Txn, t.AccessorID)
	if err != nil {
		return err
	}
	same, _, err := TokenBySecret(nil, tx.Txn, t.SecretID)
	if err != nil {
		return err
	}
	if same != nil && same.AccessorID != t.AccessorID { // created locally before this datacenter had a primary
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

// putReplicatedAuthMethod writes an auth method with its binding rules, unless a local auth method has the same name.
func putReplicatedAuthMethod(tx *store.WriteTxn, c *MethodWithRules) error {
	old, _, err := AuthMethodByName(nil, tx.Txn, c.Method.Name)
	if err != nil || old != nil && !old.IsGlobal() {
		return err
	}
	if err := removeBindingRules(tx, c.Method.Name); err != nil {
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

func removeBindingRules(tx *store.WriteTxn, authMethod string) error {
	bindings, _, err := BindingRules(nil, tx.Txn)
	if err != nil {
		return err
	}
	for _, r := range bindings {
		if strings.EqualFold(r.AuthMethod, authMethod) {
			if err := tx.Remove(TableBindingRules, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeReplicatedRow removes a row that the primary datacenter no longer has, like the commands that delete it there.
// Built-in objects are kept.
func removeReplicatedRow(tx *store.WriteTxn, r RemovedRow) (err error) {
	if r.IsUndeletable() {
		return nil
	}
	switch r.Table {
	case TablePolicies:
		_, err = applyPolicy(tx, &PolicyChange{Op: Delete, Policy: Policy{ID: r.Key}})
	case TableRoles:
		_, err = applyRole(tx, &RoleChange{Op: Delete, Role: Role{ID: r.Key}})
	case TableTokens:
		_, err = applyDeleteTokens(tx, &TokenDeletion{Accessors: []string{r.Key}})
	case TableAuthMethods:
		_, err = applyAuthMethod(tx, &AuthMethodChange{Op: Delete, Method: AuthMethod{Name: r.Key}})
	}
	return err
}

// IsUndeletable reports whether the row is kept even if the primary datacenter does not have it.
func (r RemovedRow) IsUndeletable() bool {
	switch r.Table {
	case TablePolicies:
		return r.Key == ManagementPolicy || r.Key == ReadOnlyPolicy
	case TableTokens:
		return r.Key == api.AnonymousAccessorID
	default:
		return r.Table == TableBootstrap
	}
}
