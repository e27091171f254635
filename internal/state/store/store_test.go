package store_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const table = "records"

// record is the row type of the tests. It reuses IndexRow, the only encoded type of this package.
type record = store.IndexRow

var errRejected = errors.New("refused")

// recordModule returns a module whose commands put a row, put a row and then fail, fail immediately, and remove a
// row.
func recordModule(triggers ...store.Trigger) store.Module {
	put := func(tx *store.WriteTxn, body []byte) error {
		return tx.Put(table, &record{Name: string(body), Value: tx.Index})
	}
	return store.Module{
		Name: "records",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(r *record) string { return r.Name })},
			}},
			New: func() codec.Message { return new(record) },
		}},
		Commands: []store.Command{
			{Type: 1, Name: "put", Apply: func(tx *store.WriteTxn, b []byte) (any, error) { return "put", put(tx, b) }},
			{Type: 2, Name: "put-and-refuse", Apply: func(tx *store.WriteTxn, b []byte) (any, error) {
				if err := put(tx, b); err != nil {
					return nil, err
				}
				return nil, errRejected
			}},
			{Type: 3, Name: "refuse", Apply: func(*store.WriteTxn, []byte) (any, error) { return nil, errRejected }},
			{Type: 4, Name: "remove", Apply: func(tx *store.WriteTxn, b []byte) (any, error) {
				row, err := tx.First(table, store.IndexID, string(b))
				if err != nil || row == nil {
					return nil, err
				}
				return nil, tx.Remove(table, row)
			}},
		},
		Triggers: triggers,
	}
}

func recordNames(t *testing.T, db *store.DB) string {
	t.Helper()
	tx, _ := db.Read()
	it, err := tx.Get(table, store.IndexID)
	if err != nil {
		t.Fatal(err)
	}
	var out string
	for _, r := range store.Collect[record](it) {
		out += r.Name
	}
	return out
}

func TestRejectedCommandChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name  string
		types []uint8
		want  string
		index store.Index
	}{
		{"alone, before writing", []uint8{3}, "", 0},
		{"alone, after writing", []uint8{2}, "", 0},
		{"in a batch, before writing", []uint8{1, 3, 1}, "ac", 12},
		{"in a batch, after writing", []uint8{1, 2, 1}, "ac", 12},
		{"last of a batch, after writing", []uint8{1, 1, 2}, "ab", 11},
		{"unknown type in a batch", []uint8{1, 99, 1}, "ac", 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, recordModule())
			var log []store.Entry
			for i, typ := range c.types {
				log = append(log, store.Entry{Index: uint64(10 + i), Type: typ, Body: []byte{'a' + byte(i)}})
			}
			results := db.Apply(log)
			for i, typ := range c.types {
				if rejected := typ != 1; rejected != (results[i].Err != nil) {
					t.Errorf("entry %d of type %d gave %+v", i, typ, results[i])
				}
				if typ == 99 && !failure.Is(results[i].Err, failure.Unsupported) {
					t.Errorf("unknown type gave %v", results[i].Err)
				}
			}
			if got := recordNames(t, db); got != c.want {
				t.Errorf("rows %q, want %q", got, c.want)
			}
			tx, _ := db.Read()
			if got := store.MaxIndex(tx, table); got != c.index {
				t.Errorf("index %d, want %d", got, c.index)
			}
			storetest.CheckDeterminism(t, log, recordModule())
		})
	}
}

func TestTriggersRunInTheSameTransaction(t *testing.T) {
	// Removing a record also removes the one with the next letter. The cascade ends if there is none, or at
	// maxTriggerDepth.
	next := func(step byte) store.Trigger {
		return store.Trigger{Name: "next", Table: table, OnDelete: func(tx *store.WriteTxn, row any) error {
			name := string(row.(*record).Name[0] + step)
			r, err := tx.First(table, store.IndexID, name)
			if err != nil || r == nil {
				return err
			}
			return tx.Remove(table, r)
		}}
	}
	apply := func(db *store.DB, index store.Index, typ uint8, body string) error {
		return db.Apply([]store.Entry{{Index: index, Type: typ, Body: []byte(body)}})[0].Err
	}
	t.Run("cascade", func(t *testing.T) {
		db := storetest.Open(t, recordModule(next(1)))
		for i, n := range []string{"a", "b", "c", "e"} {
			if err := apply(db, uint64(i+1), 1, n); err != nil {
				t.Fatal(err)
			}
		}
		if err := apply(db, 9, 4, "a"); err != nil {
			t.Fatal(err)
		}
		if got := recordNames(t, db); got != "e" {
			t.Errorf("left %q, want %q", got, "e")
		}
	})
	t.Run("too deep refuses the whole entry", func(t *testing.T) {
		db := storetest.Open(t, recordModule(next(1)))
		for i := range 20 {
			if err := apply(db, uint64(i+1), 1, string(rune('a'+i))); err != nil {
				t.Fatal(err)
			}
		}
		if err := apply(db, 30, 4, "a"); err == nil {
			t.Error("no error")
		}
		if got := len(recordNames(t, db)); got != 20 {
			t.Errorf("%d rows left, want all 20", got)
		}
	})
}

func TestOpenRejectsConflictingModules(t *testing.T) {
	for _, c := range []struct {
		name    string
		modules []store.Module
	}{
		{"table twice", []store.Module{recordModule(), {Name: "other", Tables: recordModule().Tables}}},
		{"command type twice", []store.Module{recordModule(), {Name: "other", Commands: recordModule().Commands[:1]}}},
		{"trigger on no table", []store.Module{recordModule(store.Trigger{Name: "x", Table: "nowhere"})}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if _, err := store.Open(c.modules...); err == nil {
				t.Error("no error")
			}
		})
	}
}

func TestLoadRejectsCorruptSnapshots(t *testing.T) {
	db := storetest.Open(t, recordModule())
	db.Apply([]store.Entry{{Index: 5, Type: 1, Body: []byte("a")}, {Index: 6, Type: 1, Body: []byte("b")}})
	good := storetest.Dump(t, db)
	into := storetest.Open(t, recordModule())
	into.Apply([]store.Entry{{Index: 1, Type: 1, Body: []byte("z")}})
	for n := range good {
		if err := into.Load(bytes.NewReader(good[:n])); err == nil {
			t.Fatalf("truncated after %d of %d bytes: no error", n, len(good))
		}
	}
	if err := into.Load(bytes.NewReader(append(bytes.Clone(good), 'x'))); err == nil {
		t.Error("data after the end: no error")
	}
	mismatch := errors.New("the hash does not match")
	if err := into.Load(io.MultiReader(bytes.NewReader(good), iotest.ErrReader(mismatch))); !errors.Is(err, mismatch) {
		t.Errorf("a reader that fails at the end: %v, want its error", err)
	}
	other := storetest.Open(t)
	if err := other.Load(bytes.NewReader(good)); err == nil {
		t.Error("unknown table: no error")
	}
	if got := recordNames(t, into); got != "z" {
		t.Errorf("a refused snapshot changed the state to %q", got)
	}
	_, abandoned := into.Read()
	if err := into.Load(bytes.NewReader(good)); err != nil {
		t.Fatal(err)
	}
	select {
	case <-abandoned:
	default:
		t.Error("the channel of the old state was not closed")
	}
	if got := recordNames(t, into); got != "ab" {
		t.Errorf("loaded %q, want %q", got, "ab")
	}
}

func FuzzLoad(f *testing.F) {
	db := storetest.Open(f, recordModule())
	db.Apply([]store.Entry{{Index: 5, Type: 1, Body: []byte("a")}})
	f.Add(storetest.Dump(f, db))
	f.Add([]byte("T\x07records"))
	f.Fuzz(func(t *testing.T, b []byte) {
		db := storetest.Open(t, recordModule())
		if db.Load(bytes.NewReader(b)) == nil {
			storetest.Dump(t, db)
		}
	})
}

// TestEmptyKeyFindsNothing looks for a row without a key, and must not find the first row of the table.
func TestEmptyKeyFindsNothing(t *testing.T) {
	db := storetest.Open(t, recordModule())
	db.Apply([]store.Entry{{Index: 1, Type: 1, Body: []byte("a")}})
	tx, _ := db.Read()
	if row, err := tx.First(table, store.IndexID, ""); row != nil || err != nil {
		t.Errorf("%v, %v", row, err)
	}
	if recordNames(t, db) != "a" {
		t.Error("the row is missing")
	}
}

// TestPersistRejectsARowThatLoadWouldReject matters because Raft deletes the log once it has a snapshot.
func TestPersistRejectsARowThatLoadWouldReject(t *testing.T) {
	module := recordModule()
	module.Tables[0].Schema.Indexes[store.IndexID].Indexer = store.Key(func(*record) string { return "only" })
	module.Commands[0].Apply = func(tx *store.WriteTxn, _ []byte) (any, error) {
		return nil, tx.Put(table, &record{Name: strings.Repeat("x", 256<<20)})
	}
	db := storetest.Open(t, module)
	if err := db.Apply([]store.Entry{{Index: 1, Type: 1}})[0].Err; err != nil {
		t.Fatal(err)
	}
	if err := db.Snapshot().Persist(io.Discard); !failure.Is(err, failure.TooLarge) {
		t.Errorf("got the error %v, want TooLarge", err)
	}
}
