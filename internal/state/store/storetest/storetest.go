// Package storetest checks a module of the store: the same log must always give the same state, byte for byte, and
// a snapshot must contain all of it.
package storetest

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// Open returns an empty state with the tables of the modules.
func Open(t testing.TB, modules ...store.Module) *store.DB {
	t.Helper()
	db, err := store.Open(modules...)
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// Apply applies a command at an index and returns its value. It fails the test if the command is rejected.
func Apply(t testing.TB, db *store.DB, index store.Index, typ uint8, body codec.Message) any {
	t.Helper()
	v, err := TryApply(t, db, index, typ, body)
	if err != nil {
		t.Fatalf("apply at %d: %v", index, err)
	}
	return v
}

// TryApply is like Apply, but returns the error of a rejected command.
func TryApply(t testing.TB, db *store.DB, index store.Index, typ uint8, body codec.Message) (any, error) {
	t.Helper()
	b, err := codec.Encode(body)
	if err != nil {
		t.Fatal(err)
	}
	r := db.Apply([]store.Entry{{Index: index, Type: typ, Body: b}})[0]
	return r.Value, r.Err
}

// Dump returns a snapshot of the current state.
func Dump(t testing.TB, db *store.DB) []byte {
	t.Helper()
	tx, _ := db.Read()
	var out bytes.Buffer
	if err := db.Persist(tx, &out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// Restore restores a result of Dump through the log, with all entries at one position. It sets the identity and the
// number of entries in r, and returns the error of the last entry.
func Restore(t testing.TB, db *store.DB, position uint64, backup []byte, r store.Replace) error {
	t.Helper()
	r.Restore, r.Entries = "test", 0
	stage := func(table string, rows []store.Row) error {
		Apply(t, db, position, store.TypeStage, &store.Stage{Restore: r.Restore, Seq: r.Entries, Table: table, Rows: rows})
		r.Entries++
		return nil
	}
	_ = stage("", nil) // begins the restore, even for an empty backup
	if err := store.StageRows(bytes.NewReader(backup), 0, stage); err != nil {
		t.Fatal(err)
	}
	_, err := TryApply(t, db, position, store.TypeReplace, &r)
	return err
}

// CheckDeterminism applies log to two states, entry by entry and as a whole, and restores a third state from a
// snapshot. It fails the test unless all three are equal, byte for byte.
func CheckDeterminism(t testing.TB, log []store.Entry, modules ...store.Module) {
	t.Helper()
	one, all, restored := Open(t, modules...), Open(t, modules...), Open(t, modules...)
	var single []store.Result
	for i := range log {
		single = append(single, one.Apply(log[i:i+1])...)
	}
	for i, r := range all.Apply(log) {
		if !reflect.DeepEqual(r.Value, single[i].Value) || (r.Err == nil) != (single[i].Err == nil) {
			t.Errorf("entry %d gives %+v in a batch and %+v alone", i, r, single[i])
		}
	}
	want := Dump(t, one)
	if !bytes.Equal(Dump(t, all), want) {
		t.Error("a batch and single entries give different states")
	}
	if err := restored.Load(bytes.NewReader(want)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(Dump(t, restored), want) {
		t.Error("a restored state differs from what was saved")
	}
}
