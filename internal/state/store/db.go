package store

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// DB is the state of one server. Reads are safe for concurrent use; only the goroutine that applies the log may
// call Apply and Load.
type DB struct {
	schema  *schema
	current atomic.Pointer[generation]
	staged  atomic.Pointer[stagedRestore] // nil without a restore

	// commitMu is held during a commit and the subscriber callbacks, so that a new subscriber receives each commit
	// exactly once.
	commitMu    sync.Mutex
	subscribers []*subscriber
}

// generation is the state until the next restore.
type generation struct {
	data      *tables.DB
	abandoned chan struct{} // closed when a restore replaces the state
	offset    Index         // added to an entry's log position to get its index
}

func newGeneration(data *tables.DB) *generation {
	return &generation{data: data, abandoned: make(chan struct{}), offset: restoreIndexOffset(data.Read())}
}

// Open creates an empty state with the tables of the modules. It fails if two modules declare the same table or
// command type, or if a trigger refers to an unknown table.
func Open(modules ...Module) (*DB, error) {
	s, err := compileSchema(modules)
	if err != nil {
		return nil, err
	}
	d := &DB{schema: s}
	d.current.Store(newGeneration(tables.New(s.compiled)))
	return d, nil
}

// Read returns the newest state and a channel that is closed when a restore replaces it; blocking queries must
// watch this channel too. Read never blocks.
func (d *DB) Read() (tx *Txn, abandoned <-chan struct{}) {
	g := d.current.Load()
	return g.data.Read(), g.abandoned
}

// TableFormat returns the [Table.Format] of a table, or 0 if it is unknown.
func (d *DB) TableFormat(name string) uint64 { return d.schema.tables[name].Format }

// CommandFormat returns the log format that introduced a command type; ok is false if no module declares the type.
func (d *DB) CommandFormat(typ uint8) (format uint64, ok bool) {
	c := d.schema.commands[typ]
	if c == nil {
		return 0, false
	}
	return c.Format, true
}

// NewestFormat returns the newest log format: the highest one in which a command or a field was introduced.
func (d *DB) NewestFormat() (newest uint64) {
	for _, c := range d.schema.commands {
		if c != nil {
			newest = max(newest, c.Format, c.FieldsFormat)
		}
	}
	return newest
}

// Entry is one committed log entry.
type Entry struct {
	// Index is the position in the log. After a restore, rows get a higher index; see WriteTxn.Index.
	Index uint64
	Type  uint8
	Body  []byte
}

// Result is the result of applying an entry: the command's value, or the error that rejected it.
type Result struct {
	Value any
	Err   error
}

// Apply applies entries in order and returns a result for each. All entries share one transaction, so they become
// visible together; nevertheless each has its own index and is applied atomically. Apply does no I/O. It rejects an
// unknown command type with failure.Unsupported.
func (d *DB) Apply(entries []Entry) []Result {
	results := make([]Result, len(entries))
	begin := 0
	for i := range entries {
		if isRestoreCommand(entries[i].Type) {
			d.applyBatchOrOneByOne(entries[begin:i], results[begin:i])
			results[i] = d.applyRestoreEntry(entries[i])
			begin = i + 1
		}
	}
	d.applyBatchOrOneByOne(entries[begin:], results[begin:])
	return results
}

// applyBatchOrOneByOne applies entries that change rows.
func (d *DB) applyBatchOrOneByOne(entries []Entry, results []Result) {
	if len(entries) == 0 || d.tryApplyInOneTxn(entries, results) {
		return
	}
	// An entry failed after its first write. A transaction cannot be partially rolled back, so each entry gets its own.
	for i := range entries {
		d.tryApplyInOneTxn(entries[i:i+1], results[i:i+1])
	}
}

// tryApplyInOneTxn applies entries in one transaction. If one of several entries fails after its first write, it
// changes nothing and returns false.
func (d *DB) tryApplyInOneTxn(entries []Entry, results []Result) bool {
	d.commitMu.Lock()
	defer d.commitMu.Unlock()
	g := d.current.Load()
	tx := &WriteTxn{Txn: g.data.Write(), schema: d.schema}
	defer tx.Abort()
	if len(d.subscribers) > 0 {
		tx.TrackChanges()
	}
	for i, e := range entries {
		tx.Index, tx.dirty = e.Index+g.offset, false
		results[i] = d.applyEntry(tx, e)
		if results[i].Err != nil && tx.dirty {
			return len(entries) == 1
		}
	}
	tx.flushIndexesAndCounters()
	if len(d.subscribers) == 0 {
		tx.Commit()
		return true
	}
	changes := tx.Changes()
	tx.Commit()
	d.notifySubscribers(Commit{Index: tx.Index, Changes: changes, Tx: g.data.Read()})
	return true
}

func (d *DB) applyEntry(tx *WriteTxn, e Entry) Result {
	c := d.schema.commands[e.Type]
	if c == nil {
		return Result{Err: failure.Newf(failure.Unsupported, "log entry %d has unknown command type %d and was written by a newer server", e.Index, e.Type)}
	}
	v, err := c.Apply(tx, e.Body)
	if err != nil {
		return Result{Err: err}
	}
	return Result{Value: v}
}

// WriteTxn is the transaction in which an entry reads and changes the state. It is valid only during Command.Apply and
// trigger callbacks.
type WriteTxn struct {
	*Txn
	// Index is the entry's index: its position in the log, plus the offset that the last restore has set. Changed
	// rows store it as CreateIndex and ModifyIndex.
	Index Index

	schema  *schema
	dirty   bool // true after the first write of the current entry
	depth   int
	touched []indexUpdate
	// counters are the counters that the transaction has changed.
	counters []CounterRow
}

type indexUpdate struct {
	table string
	index Index
}

func (tx *WriteTxn) flushIndexesAndCounters() {
	for _, t := range tx.touched {
		tx.putLastChangeIndex(t.table, t.index)
	}
	for _, c := range tx.counters {
		if err := tx.Insert(tableCounters, &c); err != nil {
			panic(fmt.Sprintf("store: set counter %q: %v", c.Name, err)) // unreachable: the schema is static
		}
	}
}

func (tx *WriteTxn) putLastChangeIndex(name string, index Index) {
	if err := tx.Insert(tableIndexes, &IndexRow{Name: name, Value: index}); err != nil {
		panic(fmt.Sprintf("store: move index of %q: %v", name, err)) // unreachable: the schema is static
	}
}

// maxTriggerDepth stops triggers that call each other endlessly, which is a bug in the modules. Correct cascades
// are shorter.
const maxTriggerDepth = 8

// Put inserts a row or replaces the row with the same id, and runs the triggers of its table. The caller must not
// change the row afterwards.
func (tx *WriteTxn) Put(table string, row any) error {
	tx.Touch(table)
	if err := tx.Insert(table, row); err != nil {
		return fmt.Errorf("put into %s: %w", table, err)
	}
	return tx.runTriggers(tx.schema.triggers[table].onPut, row)
}

// Remove deletes a row and runs the triggers of its table. It fails if the row does not exist.
func (tx *WriteTxn) Remove(table string, row any) error {
	tx.Touch(table)
	if err := tx.Delete(table, row); err != nil {
		return fmt.Errorf("remove from %s: %w", table, err)
	}
	return tx.runTriggers(tx.schema.triggers[table].onDelete, row)
}

func (tx *WriteTxn) runTriggers(triggers []trigger, row any) error {
	if len(triggers) == 0 {
		return nil
	}
	if tx.depth >= maxTriggerDepth {
		return failure.Newf(failure.Internal, "trigger %s is nested deeper than %d", triggers[0].name, maxTriggerDepth)
	}
	tx.depth++
	defer func() { tx.depth-- }()
	for _, t := range triggers {
		if err := t.run(tx, row); err != nil {
			return fmt.Errorf("trigger %s: %w", t.name, err)
		}
	}
	return nil
}

// Touch sets the named index to the entry's index. The name is that of a table, or one that a module uses for a subset
// of a table. Put and Remove touch their table.
func (tx *WriteTxn) Touch(name string) { tx.TouchAt(name, tx.Index) }

// TouchAt sets the named index to an index before the entry's. It ignores an index lower than the current one.
func (tx *WriteTxn) TouchAt(name string, index Index) {
	tx.dirty = true
	for i := range tx.touched {
		if t := &tx.touched[i]; t.table == name {
			t.index = max(t.index, index)
			return
		}
	}
	tx.touched = append(tx.touched, indexUpdate{name, max(index, MaxIndex(tx.Txn, name))})
}

// LastIndex returns the index at which a table last changed. Unlike MaxIndex, it includes preceding entries of the same
// transaction.
func (tx *WriteTxn) LastIndex(table string) Index {
	for _, t := range tx.touched {
		if t.table == table {
			return t.index
		}
	}
	return MaxIndex(tx.Txn, table)
}

// AddToCounter adds to the named counter, which starts at 0, and returns the new value. A counter is written once per
// transaction rather than per entry, so it is cheaper than a row.
func (tx *WriteTxn) AddToCounter(name string, add int64) (total int64) {
	for i := range tx.counters {
		if c := &tx.counters[i]; c.Name == name {
			tx.dirty = tx.dirty || add != 0
			c.Value += add
			return c.Value
		}
	}
	total = storedCounter(tx.Txn, name) + add
	if add != 0 {
		tx.dirty = true
		tx.counters = append(tx.counters, CounterRow{Name: name, Value: total})
	}
	return total
}

func storedCounter(tx *Txn, name string) int64 {
	row, err := tx.First(tableCounters, IndexID, name)
	if err != nil {
		panic(fmt.Sprintf("store: counter %q: %v", name, err)) // unreachable: the schema is static
	}
	if row == nil {
		return 0
	}
	return row.(*CounterRow).Value
}

// Collect returns all rows of an iterator. Use it before changing a table while iterating over it.
func Collect[Row any](it Iterator) []*Row {
	var rows []*Row
	for r := it.Next(); r != nil; r = it.Next() {
		rows = append(rows, r.(*Row))
	}
	return rows
}
