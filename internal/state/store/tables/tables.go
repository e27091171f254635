// Package tables keeps rows in memory, in tables with indexes. Readers see snapshots, and can watch what they read; one
// writer at a time changes rows in transactions. The package does not know the log, commands or resources, which belong
// to package store.
//
// Each index is an immutable radix tree. A transaction copies the nodes that it changes, so readers never wait. A node
// has a channel that is closed when the node is replaced, but it is created only when a reader requests it: most keys
// are never watched, and a channel needs more memory than a small row.
package tables

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cilium/statedb/part"
)

type tree = part.Tree[any]

// DB contains tables. It is safe for concurrent use.
type DB struct {
	tables  map[string]*table
	trees   atomic.Pointer[[]*tree] // those of all indexes; immutable
	writeMu sync.Mutex              // held by the write transaction
	// changed contains the trees that the open write transaction has changed, by position. It is reused to save memory.
	changed []*part.Txn[any]
	absent  absentKeyWatches
}

// Schema contains the checked declarations of tables.
type Schema struct {
	tables map[string]*table
	trees  int
}

// Compile checks declarations of tables.
func Compile(declared []*Table) (*Schema, error) {
	s := &Schema{tables: map[string]*table{}}
	for _, d := range declared {
		if s.tables[d.Name] != nil {
			return nil, fmt.Errorf("table %s is declared twice", d.Name)
		}
		t, err := newTable(d, s.trees)
		if err != nil {
			return nil, err
		}
		s.tables[d.Name] = t
		s.trees += t.trees
	}
	return s, nil
}

// ValidateRow fails if [Txn.Insert] would reject the row.
func (s *Schema) ValidateRow(table string, row any) error {
	t := s.tables[table]
	if t == nil {
		return errNoTable(table)
	}
	id, err := t.rowID(row)
	if err != nil {
		return err
	}
	for _, x := range t.indexes {
		if _, err := x.rowKeys(row, id); err != nil {
			return err
		}
	}
	return nil
}

// New returns empty tables.
func New(s *Schema) *DB {
	db := &DB{tables: s.tables, changed: make([]*part.Txn[any], s.trees)}
	db.absent.channels = map[bucket]chan struct{}{}
	trees := make([]*tree, s.trees)
	for i := range trees {
		empty := part.New[any]()
		trees[i] = &empty
	}
	db.trees.Store(&trees)
	return db
}

// Read returns the current state. It never blocks.
func (db *DB) Read() *Txn { return &Txn{db: db, trees: *db.trees.Load()} }

// Write begins a write transaction. It waits for the previous one to finish. The caller must call Commit or Abort.
func (db *DB) Write() *Txn {
	db.writeMu.Lock()
	return &Txn{db: db, trees: *db.trees.Load(), writes: true}
}

func errNoTable(name string) error { return fmt.Errorf("unknown table %q", name) }
