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

// A backup is restored through the log, like any other write: Stage entries carry its rows to all servers, which build
// a staged state, and a Replace entry makes it the current one. Until then, reads and writes use the old state.
// Snapshots contain the staged rows, because the log before a snapshot is deleted.

// Command types of a restore in the log. Numbers are never reused.
const (
	TypeStage   uint8 = 110
	TypeReplace uint8 = 111
)

// Names in the indexes table. indexRestored is the index of the last restore. indexRestoredLog is the log position of
// its Replace entry; later entries keep the same offset between their position and their index.
const (
	indexRestored    = "restored"
	indexRestoredLog = "restored.log"
)

// maxRestoreIndex is the highest index that a restore may get. It leaves room for 2^51 writes below 2^53, above which
// JSON clients that parse numbers as floats would round indexes.
const maxRestoreIndex Index = 3 << 51

// RestoreIndex returns the index of the last restore of a backup, or 0. Restored rows keep their lower indexes, so
// reads must report at least this one.
func RestoreIndex(tx *Txn) Index { return MaxIndex(tx, indexRestored) }

// restoreIndexOffset returns the difference between the index of an entry and its position in the log.
func restoreIndexOffset(tx *Txn) Index {
	position := MaxIndex(tx, indexRestoredLog)
	if position == 0 {
		return 0
	}
	return RestoreIndex(tx) - position
}

// stagedPrefix precedes the names of staged tables in snapshots. The table named by the bare prefix has one row: a
// Stage with the restore ID and the number of entries.
const stagedPrefix = "staged/"

// Row is an encoded row. Unlike other messages, a decoded Row aliases the input: copying every row would double the
// garbage that a restore produces.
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

// stagedRestore is the state that is being built for a restore.
type stagedRestore struct {
	restoreID  string
	nextSeq    uint64   // the lowest Stage sequence number not yet applied
	outOfOrder []uint64 // higher sequence numbers already applied, sorted
	data       *tables.DB
}

// withSeqApplied returns a copy of s with seq marked as applied, or false if it already was.
func (s *stagedRestore) withSeqApplied(seq uint64) (*stagedRestore, bool) {
	at, found := slices.BinarySearch(s.outOfOrder, seq)
	if seq < s.nextSeq || found {
		return nil, false
	}
	all := slices.Insert(slices.Clone(s.outOfOrder), at, seq)
	next := s.nextSeq
	for len(all) > 0 && all[0] == next {
		all, next = all[1:], next+1
	}
	return &stagedRestore{restoreID: s.restoreID, nextSeq: next, outOfOrder: all, data: s.data}, true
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

// PendingRestoreID returns the ID of the restore that is being staged, or "".
func (d *DB) PendingRestoreID() string {
	if cur := d.staged.Load(); cur != nil {
		return cur.restoreID
	}
	return ""
}

func isRestoreCommand(typ uint8) bool { return typ == TypeStage || typ == TypeReplace }

// applyRestoreEntry performs a Stage or Replace entry.
func (d *DB) applyRestoreEntry(e Entry) Result {
	if e.Type == TypeStage {
		var s Stage
		if err := codec.Decode(e.Body, &s); err != nil {
			return Result{Err: err}
		}
		return Result{Err: d.stageRestoreRows(&s)}
	}
	var r Replace
	if err := codec.Decode(e.Body, &r); err != nil {
		return Result{Err: err}
	}
	return Result{Err: d.activateStagedRestore(e.Index, &r)}
}

var errOtherRestore = failure.New(failure.Conflict, "the restore was interrupted: another restore has started, or some of the "+
	"snapshot data is missing")

// stageRestoreRows adds rows to the staged state. If it fails, it discards the staged state.
func (d *DB) stageRestoreRows(s *Stage) error {
	cur := d.staged.Load()
	if s.Seq == 0 {
		cur = nil
		d.staged.Store(nil)
		if s.Restore == "" {
			return nil
		}
		cur = &stagedRestore{restoreID: s.Restore, data: tables.New(d.schema.compiled)}
	}
	if cur == nil || cur.restoreID != s.Restore {
		return errOtherRestore
	}
	updated, ok := cur.withSeqApplied(s.Seq)
	if !ok {
		return failure.Newf(failure.Conflict, "duplicate restore entry %d in the log", s.Seq)
	}
	tx := cur.data.Write()
	defer tx.Abort()
	for _, b := range s.Rows {
		if err := d.decodeAndInsert(tx, s.Table, b); err != nil {
			d.staged.Store(nil)
			return failure.Wrap(failure.Invalid, err)
		}
	}
	tx.Commit()
	d.staged.Store(updated)
	return nil
}

func (d *DB) decodeAndInsert(tx *Txn, table string, b []byte) error {
	t, ok := d.schema.tables[table]
	if !ok {
		return fmt.Errorf("unknown table %q, written by a newer server", table)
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

// activateStagedRestore makes the staged state the current one. position is the entry's log position. Rows keep their
// indexes; table indexes are set to the restore index.
func (d *DB) activateStagedRestore(logPosition uint64, r *Replace) error {
	cur := d.current.Load()
	data := cur.data
	if !r.InPlace {
		next := d.staged.Load()
		if next == nil || next.restoreID != r.Restore || next.nextSeq != r.Entries {
			return errOtherRestore
		}
		d.staged.Store(nil)
		data = next.data
	}
	from := RestoreSources{Current: cur.data.Read(), Backup: data.Read()}
	tx := &WriteTxn{Txn: data.Write(), Index: logPosition + cur.offset, schema: d.schema}
	defer tx.Abort()
	for name, t := range d.schema.tables {
		if t.KeepOnRestore {
			if err := from.KeepTable(tx, name); err != nil {
				return err
			}
		}
	}
	// Entries of earlier versions have no jump, and must have the same effect as when they were written.
	if r.Jump > 0 {
		highest := max(tx.Index, LatestIndex(from.Backup))
		if tx.Index = max(highest+r.Jump, r.MinIndex); max(highest, r.Jump, tx.Index) > maxRestoreIndex {
			return failure.Newf(failure.Invalid, "index %d is too high to restore (must be below 2^53); nothing was changed", highest)
		}
		for _, hook := range d.schema.onRestore {
			if err := hook(tx, from); err != nil {
				return err
			}
		}
		tx.flushIndexesAndCounters()
	}
	it, err := tx.Get(tableIndexes, IndexID)
	if err != nil {
		return fmt.Errorf("walk table %s: %w", tableIndexes, err)
	}
	for _, row := range append(Collect[IndexRow](it), &IndexRow{Name: indexRestored}) {
		tx.putLastChangeIndex(row.Name, tx.Index)
	}
	if r.Jump > 0 {
		tx.putLastChangeIndex(indexRestoredLog, logPosition)
	}
	tx.Commit()
	d.replaceStateAndNotify(newGeneration(data))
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

// KeepHigherCounter raises the named counter in tx to its pre-restore value, if that is higher.
func (s RestoreSources) KeepHigherCounter(tx *WriteTxn, name string) {
	tx.AddToCounter(name, max(0, storedCounter(s.Current, name)-storedCounter(s.Backup, name)))
}

// Snapshot is a point-in-time view of a DB: the current state and, during a restore, the staged one.
type Snapshot struct {
	db          *DB
	tx          *Txn
	staged      *Txn // nil without a restore
	stageHeader Stage
}

// Snapshot returns the current content. Only the goroutine that applies the log may call it.
func (d *DB) Snapshot() *Snapshot {
	s := &Snapshot{db: d}
	s.tx, _ = d.Read()
	if cur := d.staged.Load(); cur != nil {
		s.staged, s.stageHeader = cur.data.Read(), Stage{Restore: cur.restoreID, Seq: cur.nextSeq, Early: cur.outOfOrder}
	}
	return s
}

// Persist writes the content for Load. It can run concurrently with Apply.
func (s *Snapshot) Persist(w io.Writer) error {
	out := newFrameWriter(w)
	if err := s.db.writeTables(s.tx, "", out); err != nil {
		return err
	}
	if s.staged != nil {
		if err := out.writeTableName(stagedPrefix); err != nil {
			return err
		}
		if err := out.writeRow(&s.stageHeader); err != nil {
			return err
		}
		if err := s.db.writeTables(s.staged, stagedPrefix, out); err != nil {
			return err
		}
	}
	return out.writeTrailer()
}

// stageBytes is the approximate size of the rows in one Stage entry.
const stageBytes = 1 << 20

// CheckBackup reads a state that Persist wrote, on this or another cluster, and validates each row. It fails with
// failure.Invalid if the state is truncated or corrupt, and with failure.Unsupported if a newer version wrote it.
func (d *DB) CheckBackup(r io.Reader) error {
	var table Table
	return readFrames(r, func(kind byte, b []byte) error {
		if kind == frameTable {
			t, ok := d.schema.tables[string(b)]
			if !ok {
				return failure.Newf(failure.Unsupported, "unknown table %q, written by a newer version", b)
			}
			table = t
			return nil
		}
		if table.New == nil {
			return failure.New(failure.Invalid, "invalid snapshot: found a row before any table header")
		}
		row := table.New()
		if _, err := row.UnmarshalMsg(b); err != nil {
			return failure.Newf(failure.Invalid, "row of table %s: %w", table.Schema.Name, err)
		}
		if err := d.schema.compiled.ValidateRow(table.Schema.Name, row); err != nil {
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
		bytes []byte // backing array of rows
	}
	groups := make([]group, keep+1)
	cur, calls := &groups[0], 0
	table := ""
	flush := func() error {
		if len(cur.rows) == 0 {
			return nil
		}
		err := visit(table, cur.rows)
		calls++
		cur = &groups[calls%len(groups)]
		cur.rows, cur.bytes = cur.rows[:0], cur.bytes[:0]
		return err
	}
	err := EachRow(r, func(name string, b []byte) error {
		if name != table || len(cur.bytes)+len(b) > stageBytes {
			if err := flush(); err != nil {
				return err
			}
		}
		table = name
		begin := len(cur.bytes)
		cur.bytes = append(cur.bytes, b...) // on reallocation, existing rows keep the old array
		cur.rows = append(cur.rows, cur.bytes[begin:len(cur.bytes):len(cur.bytes)])
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

// EachRow calls visit with each encoded row of a state that Persist wrote. It needs no schema, and so also reads the
// state of a newer version. row is valid only during the call. It fails with failure.Invalid if the state is truncated
// or corrupt.
func EachRow(r io.Reader, visit func(table string, row []byte) error) error {
	table := ""
	return readFrames(r, func(kind byte, b []byte) error {
		if kind == frameTable {
			table = string(b)
			return nil
		}
		return visit(table, b)
	})
}
