// Package tables keeps rows in memory, in tables with indexes. Readers see snapshots, and can watch what they read; one writer at a
// time changes rows in transactions. The package does not know the log, commands or nouns, which belong to package store.
//
// Each index is an immutable radix tree. A transaction copies the nodes that it changes, so readers never wait. A node has a
// channel that is closed when the node is replaced, but only from the moment in which a reader asks for it: most keys are never
// watched, and a channel needs more memory than a small row.
package tables

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cilium/statedb/part"
)

type tree = part.Tree[any]

// DB contains tables. It may be used concurrently.
type DB struct {
	tables  map[string]*table
	trees   atomic.Pointer[[]*tree] // those of all indexes; never changed
	writing sync.Mutex              // held by the transaction that writes
	// changed contains, during a transaction that writes, the trees that it has changed, by position. It is kept to save memory.
	changed []*part.Txn[any]
	absent  absences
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
		s.trees += len(t.indexes)
	}
	return s, nil
}

// Check fails if [Txn.Insert] would refuse the row.
func (s *Schema) Check(table string, row any) error {
	t := s.tables[table]
	if t == nil {
		return errNoTable(table)
	}
	id, err := t.idOf(row)
	if err != nil {
		return err
	}
	for _, x := range t.indexes {
		if _, err := x.keys(row, id); err != nil {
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

// Write begins a transaction that can change rows. It waits for the end of the one before. The caller must end it with Commit or Abort.
func (db *DB) Write() *Txn {
	db.writing.Lock()
	return &Txn{db: db, trees: *db.trees.Load(), writes: true}
}

func errNoTable(name string) error { return fmt.Errorf("there is no table %q", name) }
