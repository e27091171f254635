// Package acl holds the rules of access control: policies, roles, tokens, auth methods and binding rules, and which
// rules a token has.
//
// Clients prove who they are with the secret of a token. It is stored, because those who may write ACLs can read it, but
// a token is found by the hash of its secret, so that the time of a search reports nothing about other secrets.
//
// Source: the public documentation of the ACL system and its HTTP API. Texts of refusals begin as clients know them.
package acl

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// Command types of ACLs in the log. Numbers are never reused.
const (
	TypeStart       uint8 = 120
	TypeBootstrap   uint8 = 121
	TypePolicy      uint8 = 122
	TypeRole        uint8 = 123
	TypeToken       uint8 = 124
	TypeTokenEnd    uint8 = 125
	TypeAuthMethod  uint8 = 126
	TypeBindingRule uint8 = 127
	TypePhase       uint8 = 128
	TypeCopy        uint8 = 129
	TypeChecked     uint8 = 160 // the numbers from 130 belong to others
	TypeReplicate   uint8 = 171
)

// Names of tables.
const (
	TablePolicies     = "acl-policies"
	TableRoles        = "acl-roles"
	TableTokens       = "acl-tokens"
	TableAuthMethods  = "acl-auth-methods"
	TableBindingRules = "acl-binding-rules"
	TableState        = "acl-state"
	TableIntroduction = "acl-introduction"
)

// stateKey is the key of the only row of TableState.
const stateKey = "state"

const (
	byName   = "name"
	bySecret = "secret"
)

// Module returns the noun's tables and commands.
func Module() store.Module {
	return store.Module{
		Name: "acl",
		Tables: []store.Table{
			table(TablePolicies, func(p *Policy) string { return p.ID }, unique(byName, func(p *Policy) string { return strings.ToLower(p.Name) })),
			table(TableRoles, func(r *Role) string { return r.ID }, unique(byName, func(r *Role) string { return strings.ToLower(r.Name) })),
			table(TableTokens, func(t *Token) string { return t.AccessorID }, unique(bySecret, func(t *Token) string { return hash(t.SecretID) })),
			table(TableAuthMethods, func(m *AuthMethod) string { return strings.ToLower(m.Name) }),
			table(TableBindingRules, func(r *BindingRule) string { return r.ID }),
			table(TableState, func(*State) string { return stateKey }),
			kept(table(TableIntroduction, func(*Introduction) string { return stateKey })),
		},
		Commands: []store.Command{
			store.NewCommand(TypeStart, "acl.start", applyStart).WithFormat(2),
			store.NewCommand(TypePhase, "acl.phase", applyPhase).WithFormat(2),
			store.NewCommand(TypeBootstrap, "acl.bootstrap", applyBootstrap).WithFormat(2),
			store.NewCommand(TypePolicy, "acl.policy", applyPolicy).WithFormat(2),
			store.NewCommand(TypeRole, "acl.role", applyRole).WithFormat(2),
			store.NewCommand(TypeToken, "acl.token", applyToken).WithFormat(2),
			store.NewCommand(TypeTokenEnd, "acl.token-end", applyTokenEnd).WithFormat(2),
			store.NewCommand(TypeAuthMethod, "acl.auth-method", applyAuthMethod).WithFormat(2),
			store.NewCommand(TypeBindingRule, "acl.binding-rule", applyBindingRule).WithFormat(2),
			store.NewCommand(TypeCopy, "acl.copy", applyCopy).WithFormat(4),
			store.NewCommand(TypeReplicate, "acl.replicate", applyReplicate).WithFormat(6),
			store.NewCommand(TypeChecked, "acl.checked", applyChecked).WithFormat(4),
		},
	}
}

// table declares a table whose rows are found by the result of id.
func table[Row any, Encoded interface {
	*Row
	codec.Message
}](name string, id func(*Row) string, more ...*store.IndexSchema) store.Table {
	schema := &store.TableSchema{Name: name, Indexes: map[string]*store.IndexSchema{
		store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(id)},
	}}
	for _, index := range more {
		schema.Indexes[index.Name] = index
	}
	return store.Table{Schema: schema, New: func() codec.Message { return Encoded(new(Row)) }}
}

// kept returns the table with rows that a restored snapshot does not replace.
func kept(t store.Table) store.Table {
	t.KeepOnRestore = true
	return t
}

func unique[Row any](name string, of func(*Row) string) *store.IndexSchema {
	return &store.IndexSchema{Name: name, Unique: true, Indexer: store.Key(of)}
}

// hash returns the key by which a token is found.
func hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return fmt.Sprintf("%x", sum[:16])
}

// get returns a row and adds the channel that is closed when it changes to ws, which may be nil. The row is nil if there is
// none.
func get[Row any](ws store.WatchSet, tx *store.Txn, table, index, key string) (*Row, error) {
	watch, row, err := tx.FirstWatch(table, index, key)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", table, err)
	}
	ws.Add(watch)
	if row == nil {
		return nil, nil
	}
	return row.(*Row), nil
}

// all returns the rows of a table in the order of an index.
func all[Row any](ws store.WatchSet, tx *store.Txn, table, index string) ([]*Row, query.Result, error) {
	it, err := tx.Get(table, index)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", table, err)
	}
	ws.Add(it.WatchCh())
	rows := store.Collect[Row](it)
	return rows, query.Result{Index: store.MaxIndex(tx, table), Found: len(rows) > 0}, nil
}

// WatchLinks extends the result of a read of tokens to the policies and roles that their links may name.
func WatchLinks(ws store.WatchSet, tx *store.Txn, res query.Result) (query.Result, error) {
	for _, table := range []string{TablePolicies, TableRoles} {
		it, err := tx.Get(table, store.IndexID)
		if err != nil {
			return res, fmt.Errorf("read table %s: %w", table, err)
		}
		ws.Add(it.WatchCh())
		res.Index = max(res.Index, store.MaxIndex(tx, table))
	}
	return res, nil
}

// one returns a row as the result of a read.
func one[Row any](ws store.WatchSet, tx *store.Txn, table, index, key string) (*Row, query.Result, error) {
	row, err := get[Row](ws, tx, table, index, key)
	return row, query.Result{Index: store.MaxIndex(tx, table), Found: row != nil}, err
}

// PolicyByID returns the policy with an ID, or nil.
func PolicyByID(ws store.WatchSet, tx *store.Txn, id string) (*Policy, query.Result, error) {
	return one[Policy](ws, tx, TablePolicies, store.IndexID, id)
}

// PolicyByName returns the policy with a name, or nil.
func PolicyByName(ws store.WatchSet, tx *store.Txn, name string) (*Policy, query.Result, error) {
	return one[Policy](ws, tx, TablePolicies, byName, strings.ToLower(name))
}

// Policies returns all policies by name.
func Policies(ws store.WatchSet, tx *store.Txn) ([]*Policy, query.Result, error) {
	return all[Policy](ws, tx, TablePolicies, byName)
}

// RoleByID returns the role with an ID, or nil.
func RoleByID(ws store.WatchSet, tx *store.Txn, id string) (*Role, query.Result, error) {
	return one[Role](ws, tx, TableRoles, store.IndexID, id)
}

// RoleByName returns the role with a name, or nil.
func RoleByName(ws store.WatchSet, tx *store.Txn, name string) (*Role, query.Result, error) {
	return one[Role](ws, tx, TableRoles, byName, strings.ToLower(name))
}

// Roles returns all roles by name.
func Roles(ws store.WatchSet, tx *store.Txn) ([]*Role, query.Result, error) {
	return all[Role](ws, tx, TableRoles, byName)
}

// TokenByAccessor returns the token with an accessor, or nil.
func TokenByAccessor(ws store.WatchSet, tx *store.Txn, accessor string) (*Token, query.Result, error) {
	return one[Token](ws, tx, TableTokens, store.IndexID, accessor)
}

// TokenBySecret returns the token with a secret, or nil.
func TokenBySecret(ws store.WatchSet, tx *store.Txn, secret string) (*Token, query.Result, error) {
	return one[Token](ws, tx, TableTokens, bySecret, hash(secret))
}

// Tokens returns all tokens by accessor, also those that have expired.
func Tokens(ws store.WatchSet, tx *store.Txn) ([]*Token, query.Result, error) {
	return all[Token](ws, tx, TableTokens, store.IndexID)
}

// AuthMethodByName returns the auth method with a name, or nil.
func AuthMethodByName(ws store.WatchSet, tx *store.Txn, name string) (*AuthMethod, query.Result, error) {
	return one[AuthMethod](ws, tx, TableAuthMethods, store.IndexID, strings.ToLower(name))
}

// AuthMethods returns all auth methods by name.
func AuthMethods(ws store.WatchSet, tx *store.Txn) ([]*AuthMethod, query.Result, error) {
	return all[AuthMethod](ws, tx, TableAuthMethods, store.IndexID)
}

// BindingRuleByID returns the binding rule with an ID, or nil.
func BindingRuleByID(ws store.WatchSet, tx *store.Txn, id string) (*BindingRule, query.Result, error) {
	return one[BindingRule](ws, tx, TableBindingRules, store.IndexID, id)
}

// BindingRules returns all binding rules by ID.
func BindingRules(ws store.WatchSet, tx *store.Txn) ([]*BindingRule, query.Result, error) {
	return all[BindingRule](ws, tx, TableBindingRules, store.IndexID)
}

// LastBootstrap returns the index of the last bootstrap, which permits another one, or 0.
func LastBootstrap(tx *store.Txn) (store.Index, error) {
	s, err := get[State](nil, tx, TableState, store.IndexID, stateKey)
	if s == nil {
		return 0, err
	}
	return s.Bootstrapped, err
}

// CurrentPhase returns how far the cluster has introduced access control.
func CurrentPhase(ws store.WatchSet, tx *store.Txn) (Phase, query.Result, error) {
	row, err := get[Introduction](ws, tx, TableIntroduction, store.IndexID, stateKey)
	if row == nil {
		return Off, query.Result{}, err
	}
	return row.Phase, query.Result{}, err
}

// BuiltIn reports whether a row exists in every new cluster: a built-in policy, or the anonymous token without rights.
func BuiltIn(row any) bool {
	switch r := row.(type) {
	case *Policy:
		return r.ID == ManagementPolicy || r.ID == ReadOnlyPolicy
	case *Token:
		return r.AccessorID == AnonymousToken && r.Grants.Empty()
	default:
		return false
	}
}
