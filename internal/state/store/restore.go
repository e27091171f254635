package store

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A backup is restored through the log, as any other write: Stage entries carry its rows to all servers, which
// prepare a second state, and a Replace entry makes it the current one. Until then, reads and writes use the old
// state. Snapshots contain the prepared rows, because the log before a snapshot is deleted.

// Command types of a restore in the log. Numbers are never reused.
const (
	TypeStage   uint8 = 110
	TypeReplace uint8 = 111
)

// Names in the table of indexes. indexRestored is the index of the last restore. indexRestoredLog is the position of its
// Replace entry in the log; later entries keep the same distance between their position and their index.
const (
	indexRestored    = "restored"
	indexRestoredLog = "restored.log"
)

// maxRestoreIndex is the highest index that a restore may get. It leaves room for 2^51 writes below 2^53, above which JSON
// clients that parse numbers as floats would round indexes.
const maxRestoreIndex Index = 3 << 51

// Restored returns the index of the last restore of a backup, or 0. Restored rows keep their lower indexes, so reads must
// report at least this one.
func Restored(tx *Txn) Index { return MaxIndex(tx, indexRestored) }

// indexOffset returns the difference between the index of an entry and its position in the log.
func indexOffset(tx *Txn) Index {
	position := MaxIndex(tx, indexRestoredLog)
	if position == 0 {
		return 0
	}
	return Restored(tx) - position
}

// stagedPrefix precedes the names of the tables of a prepared state in snapshots. The table without a name after it
// has one row, a Stage with the identity and the number of entries.
const stagedPrefix = "staged/"

// Row is an encoded row. Unlike other messages, a decoded one is a part of the input: copies of all rows of a restore
// would double its garbage.
type Row []byte

// MarshalMsg implements codec.Message.
func (r Row) MarshalMsg(b []byte) ([]byte, error) { return msgp.AppendBytes(b, r), nil }

// UnmarshalMsg implements codec.Message.
func (r *Row) UnmarshalMsg(b []byte) (rest []byte, err error) {
	*r, rest, err = msgp.ReadBytesZC(b)
	return rest, err
}

// Msgsize implements codec.Message.
func (r Row) Msgsize() int { return msgp.BytesPrefixSize + len(r) }

// staged is the state that is being prepared for a restore.
type staged struct {
	restore string
	next    uint64   // the lowest number of a Stage entry that is missing
	early   []uint64 // higher numbers of entries that were applied, sorted
	data    *tables.DB
}

// add returns s after the entry with this number, and false if the entry was applied before.
func (s *staged) add(seq uint64) (*staged, bool) {
	at, found := slices.BinarySearch(s.early, seq)
	if seq < s.next || found {
		return nil, false
	}
	all := slices.Insert(slices.Clone(s.early), at, seq)
	next := s.next
	for len(all) > 0 && all[0] == next {
		all, next = all[1:], next+1
	}
	return &staged{restore: s.restore, next: next, early: all, data: s.data}, true
}

// restoreCommands declares the two commands. DB.Apply performs them itself, because they replace tables instead of
// changing rows. They exist since format 2, but servers before format 6 would ignore Replace.Jump.
func restoreCommands() []Command {
	unused := func(*WriteTxn, []byte) (any, error) { return nil, errors.New("performed by the store itself") }
	return []Command{
		{Type: TypeStage, Name: "store.stage", New: func() codec.Message { return new(Stage) }, Apply: unused, Format: 6},
		{Type: TypeReplace, Name: "store.replace", New: func() codec.Message { return new(Replace) }, Apply: unused, Format: 6},
	}
}

// Restoring returns the identity of the restore for which a state is being prepared, or "".
func (d *DB) Restoring() string {
	if now := d.staged.Load(); now != nil {
		return now.restore
	}
	return ""
}

func isRestore(typ uint8) bool { return typ == TypeStage || typ == TypeReplace }

// applyRestore performs a Stage or Replace entry.
func (d *DB) applyRestore(e Entry) Result {
	if e.Type == TypeStage {
		var s Stage
		if err := codec.Decode(e.Body, &s); err != nil {
			return Result{Err: err}
		}
		return Result{Err: d.stage(&s)}
	}
	var r Replace
	if err := codec.Decode(e.Body, &r); err != nil {
		return Result{Err: err}
	}
	return Result{Err: d.replace(e.Index, &r)}
}

var errOtherRestore = failure.New(failure.Conflict, "another restore has begun, or an entry is missing")

// stage adds rows to the prepared state. If it fails, it discards the prepared state.
func (d *DB) stage(s *Stage) error {
	now := d.staged.Load()
	if s.Seq == 0 {
		now = nil
		d.staged.Store(nil)
		if s.Restore == "" {
			return nil
		}
		now = &staged{restore: s.Restore, data: tables.New(d.schema.compiled)}
	}
	if now == nil || now.restore != s.Restore {
		return errOtherRestore
	}
	then, ok := now.add(s.Seq)
	if !ok {
		return failure.Newf(failure.Conflict, "entry %d of the restore is in the log twice", s.Seq)
	}
	tx := now.data.Write()
	defer tx.Abort()
	for _, b := range s.Rows {
		if err := d.insert(tx, s.Table, b); err != nil {
			d.staged.Store(nil)
			return failure.Wrap(failure.Invalid, err)
		}
	}
	tx.Commit()
	d.staged.Store(then)
	return nil
}

// insert decodes a row and inserts it.
func (d *DB) insert(tx *Txn, table string, b []byte) error {
	t, ok := d.schema.tables[table]
	if !ok {
		return fmt.Errorf("table %q is unknown: a newer server wrote it", table)
	}
	row := t.New()
	if _, err := row.UnmarshalMsg(b); err != nil {
		return fmt.Errorf("row of table %s: %w", table, err)
	}
	if err := tx.Insert(table, row); err != nil {
		return fmt.Errorf("row of table %s: %w", table, err)
	}
	return nil
}

// replace makes the prepared state the current one. position is that of the entry in the log. Rows keep their indexes;
// those of tables become the index of the restore.
func (d *DB) replace(position uint64, r *Replace) error {
	now := d.now.Load()
	data := now.data
	if !r.InPlace {
		next := d.staged.Load()
		if next == nil || next.restore != r.Restore || next.next != r.Entries {
			return errOtherRestore
		}
		d.staged.Store(nil)
		data = next.data
	}
	from := RestoreSources{Current: now.data.Read(), Backup: data.Read()}
	tx := &WriteTxn{Txn: data.Write(), Index: position + now.offset, schema: d.schema}
	defer tx.Abort()
	for name, t := range d.schema.tables {
		if t.Kept {
			if err := from.KeepTable(tx, name); err != nil {
				return err
			}
		}
	}
	// Entries of earlier versions have no jump, and must have the same effect as when they were written.
	if r.Jump > 0 {
		highest := max(tx.Index, Newest(from.Backup))
		if tx.Index = max(highest+r.Jump, r.MinIndex); max(highest, r.Jump, tx.Index) > maxRestoreIndex {
			return failure.Newf(failure.Invalid, "the index %d is too high to restore: indexes must stay below 2^53; nothing was changed", highest)
		}
		for _, hook := range d.schema.onRestore {
			if err := hook(tx, from); err != nil {
				return err
			}
		}
		tx.flush()
	}
	it, err := tx.Get(tableIndexes, IndexID)
	if err != nil {
		return fmt.Errorf("walk table %s: %w", tableIndexes, err)
	}
	for _, row := range append(Collect[IndexRow](it), &IndexRow{Name: indexRestored}) {
		tx.setIndex(row.Name, tx.Index)
	}
	if r.Jump > 0 {
		tx.setIndex(indexRestoredLog, position)
	}
	tx.Commit()
	d.swap(newGeneration(data))
	return nil
}

// RestoreSources are the two states from which a restore builds the new one. Both are read-only.
type RestoreSources struct {
	Current *Txn // before the restore
	Backup  *Txn
}

// KeepTable replaces the rows of a table in tx by the current ones. It runs no triggers.
func (s RestoreSources) KeepTable(tx *WriteTxn, table string) error {
	restored, err := s.Backup.Get(table, IndexID)
	if err != nil {
		return fmt.Errorf("walk table %s: %w", table, err)
	}
	for row := restored.Next(); row != nil; row = restored.Next() {
		if err := tx.Delete(table, row); err != nil {
			return fmt.Errorf("clear table %s: %w", table, err)
		}
	}
	current, err := s.Current.Get(table, IndexID)
	if err != nil {
		return fmt.Errorf("walk table %s: %w", table, err)
	}
	for row := current.Next(); row != nil; row = current.Next() {
		if err := tx.Insert(table, row); err != nil {
			return fmt.Errorf("keep row of table %s: %w", table, err)
		}
	}
	return nil
}

// KeepHigherCount raises a total of WriteTxn.Count in tx to the current one, if that is higher.
func (s RestoreSources) KeepHigherCount(tx *WriteTxn, name string) {
	tx.Count(name, max(0, storedCount(s.Current, name)-storedCount(s.Backup, name)))
}

// Snapshot is the whole content of a DB at one moment: the state and, during a restore, the prepared one.
type Snapshot struct {
	db     *DB
	tx     *Txn
	staged *Txn // nil without a restore
	of     Stage
}

// Snapshot returns the current content. Only the goroutine that applies the log may call it.
func (d *DB) Snapshot() *Snapshot {
	s := &Snapshot{db: d}
	s.tx, _ = d.Read()
	if now := d.staged.Load(); now != nil {
		s.staged, s.of = now.data.Read(), Stage{Restore: now.restore, Seq: now.next, Early: now.early}
	}
	return s
}

// Persist writes the content for Load. It can run concurrently with Apply.
func (s *Snapshot) Persist(w io.Writer) error {
	out := newPieces(w)
	if err := s.db.persist(s.tx, "", out); err != nil {
		return err
	}
	if s.staged != nil {
		if err := out.table(stagedPrefix); err != nil {
			return err
		}
		if err := out.row(&s.of); err != nil {
			return err
		}
		if err := s.db.persist(s.staged, stagedPrefix, out); err != nil {
			return err
		}
	}
	return out.end()
}

// stageBytes is the approximate size of the rows in one Stage entry.
const stageBytes = 1 << 20

// CheckBackup reads a state that Persist wrote, of this or another cluster, and checks each row. It fails with
// failure.Invalid if the state is truncated or damaged, and with failure.Unsupported if a newer version has written it.
func (d *DB) CheckBackup(r io.Reader) error {
	var table Table
	return readPieces(r, func(kind byte, b []byte) error {
		if kind == pieceTable {
			t, ok := d.schema.tables[string(b)]
			if !ok {
				return failure.Newf(failure.Unsupported, "table %q is unknown: a newer version wrote the state", b)
			}
			table = t
			return nil
		}
		if table.New == nil {
			return failure.New(failure.Invalid, "a row precedes the first table")
		}
		row := table.New()
		if _, err := row.UnmarshalMsg(b); err != nil {
			return failure.Newf(failure.Invalid, "row of table %s: %w", table.Schema.Name, err)
		}
		if err := d.schema.compiled.Check(table.Schema.Name, row); err != nil {
			return failure.Newf(failure.Invalid, "row of table %s: %w", table.Schema.Name, err)
		}
		return nil
	})
}

// StageRows calls visit with all rows of a state that Persist wrote, in groups for Stage entries. The rows of the last
// keep calls stay valid, so that the caller can write them while further ones are read. Check the state first.
func StageRows(r io.Reader, keep int, visit func(table string, rows []Row) error) error {
	type group struct {
		rows  []Row
		bytes []byte // the memory of the rows
	}
	groups := make([]group, keep+1)
	now, calls := &groups[0], 0
	table := ""
	flush := func() error {
		if len(now.rows) == 0 {
			return nil
		}
		err := visit(table, now.rows)
		calls++
		now = &groups[calls%len(groups)]
		now.rows, now.bytes = now.rows[:0], now.bytes[:0]
		return err
	}
	err := EachRow(r, func(name string, b []byte) error {
		if name != table || len(now.bytes)+len(b) > stageBytes {
			if err := flush(); err != nil {
				return err
			}
		}
		table = name
		begin := len(now.bytes)
		now.bytes = append(now.bytes, b...) // if it moves, the rows before keep the earlier memory
		now.rows = append(now.rows, now.bytes[begin:len(now.bytes):len(now.bytes)])
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// EachRow calls visit with each encoded row of a state that Persist wrote. It needs no schema, and so also reads the
// state of a newer version. row is valid only during the call. It fails with failure.Invalid if the state is truncated
// or damaged.
func EachRow(r io.Reader, visit func(table string, row []byte) error) error {
	table := ""
	return readPieces(r, func(kind byte, b []byte) error {
		if kind == pieceTable {
			table = string(b)
			return nil
		}
		return visit(table, b)
	})
}
