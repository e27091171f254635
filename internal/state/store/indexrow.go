package store

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/util/codec"
)

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file indexrow.go -o indexrow_gen.go -io=false -tests=false

// tableIndexes contains a row for each table that has ever changed.
const tableIndexes = "indexes"

// IndexRow stores the index at which a table, or a named subset of a table, last changed. Snapshots contain these rows,
// so that indexes do not decrease after a restore.
type IndexRow struct {
	Name  string `msg:"n"`
	Value uint64 `msg:"v"`
}

// tableCounters contains the counters that modules maintain with WriteTxn.AddToCounter.
const tableCounters = "counters"

// CounterRow stores a counter.
type CounterRow struct {
	Name  string `msg:"n"`
	Value int64  `msg:"v"`
}

func builtinModule() Module {
	return Module{Name: "store", Commands: restoreCommands(), Tables: []Table{{
		Schema: &TableSchema{Name: tableIndexes, Indexes: map[string]*IndexSchema{
			IndexID: {Name: IndexID, Unique: true, Indexer: Key(func(r *IndexRow) string { return r.Name })},
		}},
		New: func() codec.Message { return new(IndexRow) },
	}, {
		Schema: &TableSchema{Name: tableCounters, Indexes: map[string]*IndexSchema{
			IndexID: {Name: IndexID, Unique: true, Indexer: Key(func(r *CounterRow) string { return r.Name })},
		}},
		New: func() codec.Message { return new(CounterRow) },
	}}}
}

// MaxIndex returns the highest index of a change in the named tables, and zero if they have never changed.
func MaxIndex(tx *Txn, names ...string) Index {
	var highest Index
	for _, name := range names {
		row, err := tx.First(tableIndexes, IndexID, name)
		if err != nil {
			panic(fmt.Sprintf("store: index of %q: %v", name, err)) // unreachable: the schema is static
		}
		if row != nil {
			highest = max(highest, row.(*IndexRow).Value)
		}
	}
	return highest
}
