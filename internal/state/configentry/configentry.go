// Package configentry holds the service mesh's config entries: service and proxy settings, intentions, and traffic
// routing.
//
// Package entry has the types and validates each entry on its own. This package stores entries, and Prepare rejects
// changes that would break other entries.
//
// The leader validates a change before it is written to the log. The log entry contains the index of the state it was
// validated against, and has no effect on another state. The servers therefore need not repeat the validation, and
// agree even if their versions have different rules.
//
// Source: the public documentation of config entries. Error messages are those that clients expect.
package configentry

import (
	"fmt"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TypeChange is the command type of a Change in the log. Numbers are never reused.
const TypeChange uint8 = 130

// TableEntries is the name of the table.
const TableEntries = "config-entries"

// indexDeleted names the index of the last deletion. A read of a missing entry reports this index, and a list of one
// kind reports indexNameForKind, so that blocking reads do not return when other entries are written.
const indexDeleted = "configentry.deleted"

// Module returns the config entry table and command.
func Module() store.Module {
	return store.Module{
		Name: "configentry",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: TableEntries, Indexes: map[string]*store.IndexSchema{
				store.IndexID:  {Name: store.IndexID, Unique: true, Indexer: store.PairKey(func(r *Row) (string, string) { return r.Kind, r.Name }, true)},
				indexReference: {Name: indexReference, AllowMissing: true, Indexer: referenceIndexer{}},
			}},
			New: func() codec.Message { return new(Row) },
		}},
		Commands: []store.Command{store.NewCommand(TypeChange, "configentry.change", applyChange).WithFormat(3)},
	}
}

// entryCache caches a row's decoded entry. Several reads may decode it concurrently, with the same result.
type entryCache struct{ entry atomic.Pointer[entry.Entry] }

// Entry returns the decoded entry, which must not be changed. It fails if a newer version has written it.
func (r *Row) Entry() (entry.Entry, error) {
	if e := r.cache.entry.Load(); e != nil {
		return *e, nil
	}
	e, err := entry.Restore(r.Kind, r.JSON)
	if err != nil {
		return nil, fmt.Errorf("config entry %s %q: %w", r.Kind, r.Name, err)
	}
	r.cache.entry.Store(&e)
	return e, nil
}

// Get returns an entry, or nil.
func Get(ws store.WatchSet, tx *store.Txn, kind, name string) (*Row, query.Result, error) {
	watch, row, err := tx.FirstWatch(TableEntries, store.IndexID, kind, name)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableEntries, err)
	}
	ws.Add(watch)
	found, _ := row.(*Row)
	if found == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, indexDeleted)}, nil
	}
	return found, query.Result{Index: found.ModifyIndex, Found: true}, nil
}

// List returns all entries of a kind by name; those of all kinds if kind is "".
func List(ws store.WatchSet, tx *store.Txn, kind string) ([]*Row, query.Result, error) {
	var args []any
	index := TableEntries
	if kind != "" {
		args, index = []any{kind}, indexNameForKind(kind)
	}
	it, err := tx.Get(TableEntries, store.IndexID+"_prefix", args...)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableEntries, err)
	}
	ws.Add(it.WatchCh())
	rows := store.Collect[Row](it)
	return rows, query.Result{Index: store.MaxIndex(tx, index), Found: len(rows) > 0}, nil
}

// CountByKind returns the number of entries of each kind.
func CountByKind(tx *store.Txn) (map[string]int, error) {
	it, err := tx.Get(TableEntries, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", TableEntries, err)
	}
	n := map[string]int{}
	for row := it.Next(); row != nil; row = it.Next() {
		n[row.(*Row).Kind]++
	}
	return n, nil
}

// Entries is the current state as a discochain.Source. Entries that this version cannot decode are ignored.
type Entries struct {
	Tx *store.Txn
	// Watch receives the channels that are closed when an entry that was read changes; it may be nil.
	Watch store.WatchSet
	// Index, unless nil, is raised to the last-modified index of the entries that were read.
	Index *store.Index
}

// Entry implements discochain.Source.
func (s Entries) Entry(kind, name string) entry.Entry {
	row, res, err := Get(s.Watch, s.Tx, kind, name)
	if s.Index != nil {
		*s.Index = max(*s.Index, res.Index)
	}
	if err != nil || row == nil {
		return nil
	}
	e, err := row.Entry()
	if err != nil {
		return nil
	}
	return e
}

// applyChange applies a Change. The result is false if the table has changed since the leader has checked the change.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	if tx.LastIndex(TableEntries) != c.State {
		return false, nil
	}
	for _, e := range c.Entries {
		old, _, err := Get(nil, tx.Txn, e.Kind, e.Name)
		switch {
		case err != nil:
			return nil, err
		case len(e.JSON) > 0:
			row := &Row{Kind: e.Kind, Name: e.Name, JSON: e.JSON, CreateIndex: tx.Index, ModifyIndex: tx.Index}
			if old != nil {
				row.CreateIndex = old.CreateIndex
			}
			err = tx.Put(TableEntries, row)
		case old != nil:
			tx.Touch(indexDeleted)
			err = tx.Remove(TableEntries, old)
		}
		if err != nil {
			return nil, err
		}
		tx.Touch(indexNameForKind(e.Kind))
	}
	return true, nil
}

// indexNameForKind is the name under which the store records the last change of entries of a kind.
func indexNameForKind(kind string) string { return "configentry." + kind }

// KindIndex returns the index of the last change of entries of a kind, including deletions.
func KindIndex(tx *store.Txn, kind string) uint64 { return store.MaxIndex(tx, indexNameForKind(kind)) }
