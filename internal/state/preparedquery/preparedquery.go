// Package preparedquery holds prepared queries: named searches for healthy instances of a service, which clients
// execute by name over HTTP or DNS.
//
// A template matches all names that begin with its own, and can use parts of the requested name. A query can be tied to
// a session and is then deleted with it.
//
// Source: the public documentation of the prepared query HTTP API.
package preparedquery

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Command types of prepared queries in the log. Numbers are never reused.
const (
	TypeChange    uint8 = 100
	TypeCASChange uint8 = 101
)

// Table is the name of the table.
const Table = "prepared-queries"

// Index names.
const (
	byName     = "name"     // queries that are not templates
	byTemplate = "template" // templates
	bySession  = "session"
)

// templateKey precedes names in the index of templates, because a template's name may be empty.
const templateKey = "t"

// Module returns the prepared query table, commands and trigger. It needs the table of package session.
func Module() store.Module {
	return store.Module{
		Name: "prepared-query",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(q *Query) string { return q.ID })},
				byName: {Name: byName, Unique: true, AllowMissing: true, Indexer: store.Key(func(q *Query) string {
					if q.Template {
						return ""
					}
					return strings.ToLower(q.Name)
				})},
				byTemplate: {Name: byTemplate, Unique: true, AllowMissing: true, Indexer: store.Key(func(q *Query) string {
					if !q.Template {
						return ""
					}
					return templateKey + strings.ToLower(q.Name)
				})},
				bySession: {Name: bySession, AllowMissing: true, Indexer: store.Key(func(q *Query) string { return q.Session })},
			}},
			New: func() codec.Message { return new(Query) },
		}},
		Commands: []store.Command{
			store.NewCommand(TypeChange, "prepared-query.change", applyChange).WithFormat(2).WithFieldsFormat(7),
			store.NewCommand(TypeCASChange, "prepared-query.checked", applyCASChange).WithFormat(4).WithFieldsFormat(7),
		},
		Triggers: []store.Trigger{{Name: "prepared-query.queries-of-session", Table: session.Table, OnDelete: func(tx *store.WriteTxn, row any) error {
			return removeSessionQueries(tx, row.(*session.Session).ID)
		}}},
	}
}

func removeSessionQueries(tx *store.WriteTxn, sessionID string) error {
	it, err := tx.Get(Table, bySession, sessionID)
	if err != nil {
		return fmt.Errorf("list prepared queries of session %s: %w", sessionID, err)
	}
	for _, q := range store.Collect[Query](it) {
		if err := tx.Remove(Table, q); err != nil {
			return err
		}
	}
	return nil
}

// NewChange returns the change that writes a definition. It fails with Invalid if the definition is invalid, or if a
// query of the other kind, template or not, has its name. The caller must validate the expressions of a template.
func NewChange(tx *store.Txn, d *Definition) (*Change, error) {
	if err := d.validate(); err != nil {
		return nil, err
	}
	row, err := d.ToRow()
	if err != nil {
		return nil, err
	}
	if row.Name != "" {
		same, err := lookupByName(tx, row.Name, !row.Template)
		if err != nil {
			return nil, err
		}
		if same != nil && same.ID != row.ID {
			return nil, nameInUseError(row.Name)
		}
	}
	return &Change{Query: *row, Validated: d.checkBasicTemplate() != nil}, nil
}

// RequiredFormat implements store.Extended.
func (c *Change) RequiredFormat() uint64 {
	if c.Validated {
		return 7
	}
	return 0
}

// RequiredFormat implements store.Extended.
func (c *CASChange) RequiredFormat() uint64 { return c.Change.RequiredFormat() }

// applyChange applies a Change. It has no result.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	q := c.Query
	old, err := lookupQuery(tx.Txn, store.IndexID, q.ID)
	if err != nil {
		return nil, err
	}
	if len(q.Definition) == 0 {
		if old == nil {
			return nil, nil
		}
		return nil, tx.Remove(Table, old)
	}
	if !c.Validated {
		d, err := q.ParseDefinition()
		if err != nil {
			return nil, err
		}
		if err := d.checkBasicTemplate(); err != nil {
			return nil, err
		}
	}
	if err := validateAgainstState(tx.Txn, &q); err != nil {
		return nil, err
	}
	q.CreateIndex, q.ModifyIndex = tx.Index, tx.Index
	if old != nil {
		q.CreateIndex = old.CreateIndex
	}
	return nil, tx.Put(Table, &q)
}

// applyCASChange applies a CASChange. It has no result, and fails with Conflict if the query's ModifyIndex differs.
func applyCASChange(tx *store.WriteTxn, c *CASChange) (any, error) {
	old, err := lookupQuery(tx.Txn, store.IndexID, c.Change.Query.ID)
	if err != nil {
		return nil, err
	}
	if old == nil || old.ModifyIndex != c.Index {
		return nil, ConflictError(c.Index)
	}
	return applyChange(tx, &c.Change)
}

// ConflictError returns the error for a change that requires a ModifyIndex that the query does not have.
func ConflictError(index uint64) error {
	return failure.Newf(failure.Conflict, "the prepared query was modified by another client: its ModifyIndex is no longer %d", index)
}

// validateAgainstState checks the rules that depend on other rows.
func validateAgainstState(tx *store.Txn, q *Query) error {
	if q.Session != "" {
		if err := session.RequireExists(tx, q.Session); err != nil {
			return err
		}
	}
	if q.Name != "" || q.Template {
		same, err := lookupByName(tx, q.Name, q.Template)
		switch {
		case err != nil:
			return err
		case same != nil && same.ID != q.ID && q.Template && q.Name == "":
			return failure.New(failure.Invalid, "a query template with an empty name already exists")
		case same != nil && same.ID != q.ID:
			return nameInUseError(q.Name)
		}
	}
	if q.Name == "" {
		return nil
	}
	same, err := lookupQuery(tx, store.IndexID, q.Name)
	if same != nil {
		err = failure.Newf(failure.Invalid, "name '%s' aliases an existing query ID", q.Name)
	}
	return err
}

func nameInUseError(name string) error {
	return failure.Newf(failure.Invalid, "name '%s' aliases an existing query name", name)
}

// lookupByName returns the template, or the query that is not a template, with exactly this name; or nil.
func lookupByName(tx *store.Txn, name string, template bool) (*Query, error) {
	if template {
		return lookupQuery(tx, byTemplate, templateKey+strings.ToLower(name))
	}
	return lookupQuery(tx, byName, strings.ToLower(name))
}

func lookupQuery(tx *store.Txn, indexName, key string) (*Query, error) {
	row, err := tx.First(Table, indexName, key)
	if err != nil {
		return nil, fmt.Errorf("get prepared query %q: %w", key, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Query), nil
}

// Get returns the query with an ID, or nil, and the index to wait on.
func Get(ws store.WatchSet, tx *store.Txn, id string) (*Query, query.Result, error) {
	watch, row, err := tx.FirstWatch(Table, store.IndexID, id)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("get prepared query %q: %w", id, err)
	}
	ws.Add(watch)
	if row == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, Table)}, nil
	}
	q := row.(*Query)
	return q, query.Result{Index: q.ModifyIndex, Found: true}, nil
}

// List returns all queries by ID, and the index to wait on.
func List(ws store.WatchSet, tx *store.Txn) ([]*Query, query.Result, error) {
	it, err := tx.Get(Table, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("list prepared queries: %w", err)
	}
	ws.Add(it.WatchCh())
	all := store.Collect[Query](it)
	return all, query.Result{Index: store.MaxIndex(tx, Table), Found: len(all) > 0}, nil
}

// Resolve returns the query that matches an ID or a name, or nil: the one with this ID, the one with this name, or the
// template with the longest matching prefix. It fails with Invalid for the ID of a template, which needs a name.
func Resolve(tx *store.Txn, idOrName string) (*Query, error) {
	if idOrName == "" {
		return nil, nil
	}
	name := strings.ToLower(idOrName)
	for _, index := range []string{store.IndexID, byName} {
		q, err := lookupQuery(tx, index, name)
		if q != nil && q.Template {
			return nil, failure.New(failure.Invalid, "prepared query templates can only be resolved up by name, not by ID")
		}
		if q != nil || err != nil {
			return q, err
		}
	}
	row, err := tx.LongestPrefix(Table, byTemplate+"_prefix", templateKey+name)
	if err != nil {
		return nil, fmt.Errorf("get the template for %q: %w", idOrName, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Query), nil
}
