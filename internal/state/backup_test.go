package state_test

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/server/fsm"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// replica is a server without a network: a state store to which log entries are applied.
type replica struct {
	t     *testing.T
	db    *store.DB
	fsm   *fsm.Machine
	index uint64
}

// typeRow is the type of the test's own command, which puts or deletes a row. Its body is the row's random seed.
const typeRow = 255

// newReplica returns an empty state store with the tables of all resources.
func newReplica(t *testing.T) *replica {
	var tables []store.Table
	for _, m := range state.Modules() {
		tables = append(tables, m.Tables...)
	}
	change := func(tx *store.WriteTxn, body []byte) (any, error) {
		r := rand.New(rand.NewChaCha8([32]byte(body)))
		table := tables[r.IntN(len(tables))]
		name, row, sample := table.Schema.Name, table.New(), table.New()
		randomizeFields(reflect.ValueOf(sample).Elem(), r)
		// Rows come from decoded entries, in which an empty byte slice is nil.
		encoded, err := codec.Encode(sample)
		if err == nil {
			err = codec.Decode(encoded, row)
		}
		if err != nil {
			return nil, err
		}
		tx.Touch(name)
		if r.IntN(8) == 0 {
			return nil, tx.Delete(name, row)
		}
		return nil, tx.Insert(name, row) // bypasses triggers, which expect consistent rows
	}
	db := storetest.Open(t, append(state.Modules(), store.Module{Name: "test", Commands: []store.Command{{Type: typeRow, Name: "test.row", Apply: change}}})...)
	return &replica{t: t, db: db, fsm: fsm.New(db)}
}

// apply applies a log entry and returns its error.
func (s *replica) apply(entry []byte) error {
	s.index++
	err, _ := s.fsm.Apply(&raft.Log{Index: s.index, Type: raft.LogCommand, Data: entry}).(error)
	return err
}

// applyRandomChanges applies random changes. Rows without a name are rejected.
func (s *replica) applyRandomChanges(r *rand.Rand) {
	s.index += r.Uint64N(1000)
	for range r.IntN(60) {
		var seed [32]byte
		for i := range seed {
			seed[i] = byte(r.Uint32())
		}
		_ = s.apply(append([]byte{typeRow}, seed[:]...))
	}
}

// saveSnapshot returns a snapshot archive of the state.
func (s *replica) saveSnapshot() []byte {
	s.t.Helper()
	tx, _ := s.db.Read()
	var out bytes.Buffer
	if err := snapshot.Write(&out, snapshot.Meta{Version: 1, Index: s.index}, func(w io.Writer) error { return s.db.Persist(tx, w) }); err != nil {
		s.t.Fatal(err)
	}
	return out.Bytes()
}

// restoreSnapshot replaces the state with the one in a snapshot archive.
func (s *replica) restoreSnapshot(saved []byte) error {
	var rows bytes.Buffer
	if _, err := snapshot.Read(bytes.NewReader(saved), func(r io.Reader) error { return s.db.CheckBackup(io.TeeReader(r, &rows)) }); err != nil {
		return err
	}
	seq := uint64(0)
	do := func(typ uint8, m codec.Message) error {
		entry, err := codec.EncodeEntry(typ, m)
		if err != nil {
			return err
		}
		return s.apply(entry)
	}
	stage := func(table string, rows []store.Row) error {
		seq++
		return do(store.TypeStage, &store.Stage{Restore: "r", Seq: seq - 1, Table: table, Rows: rows})
	}
	if err := stage("", nil); err != nil {
		return err
	}
	if err := store.StageRows(&rows, 0, stage); err != nil {
		return err
	}
	return do(store.TypeReplace, &store.Replace{Restore: "r", Entries: seq})
}

// snapshotRows returns the encoded rows in a snapshot archive, by table, and the number of rows.
func snapshotRows(t *testing.T, saved []byte) (tables map[string][]string, count int) {
	t.Helper()
	tables = map[string][]string{}
	if _, err := snapshot.Read(bytes.NewReader(saved), func(r io.Reader) error {
		return store.EachRow(r, func(table string, row []byte) error {
			tables[table] = append(tables[table], string(row))
			count++
			return nil
		})
	}); err != nil {
		t.Fatal(err)
	}
	return tables, count
}

var states = flag.Int("states", 100, "number of random states to save and restore")

// TestRandomStatesSurviveARestore saves random states with rows in the tables of all resources, restores each in a
// cluster with another random state, and saves it again. Each row must have the same bytes, except for the table
// indexes.
func TestRandomStatesSurviveARestore(t *testing.T) {
	t.Parallel()
	const indexes = "indexes"
	kept := map[string]bool{}
	for _, m := range state.Modules() {
		for _, table := range m.Tables {
			kept[table.Schema.Name] = table.KeepOnRestore
		}
	}
	covered, all := map[string]bool{}, 0
	for seed := range uint64(*states) {
		r := rand.New(rand.NewPCG(seed, 0))
		from, to := newReplica(t), newReplica(t)
		from.applyRandomChanges(r)
		to.applyRandomChanges(r)
		first, before := from.saveSnapshot(), to.saveSnapshot()
		if err := to.restoreSnapshot(first); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		want, n := snapshotRows(t, first)
		old, _ := snapshotRows(t, before)
		got, _ := snapshotRows(t, to.saveSnapshot())
		for table := range kept {
			if kept[table] {
				want[table] = old[table]
			}
			covered[table] = covered[table] || len(want[table]) > 0
		}
		for _, row := range got[indexes] {
			var i store.IndexRow
			if _, err := i.UnmarshalMsg([]byte(row)); err != nil || i.Value != to.index {
				t.Errorf("seed %d: index of %s is %d after a restore at %d, %v", seed, i.Name, i.Value, to.index, err)
			}
		}
		delete(want, indexes)
		delete(got, indexes)
		for _, table := range slices.Sorted(maps.Keys(covered)) {
			if !slices.Equal(got[table], want[table]) {
				t.Fatalf("seed %d: the rows of %s differ after the restore:\ngot  %q\nwant %q", seed, table, got[table], want[table])
			}
		}
		if len(got) > len(covered)+1 { // and the store's counters
			t.Errorf("seed %d: tables %v", seed, slices.Collect(maps.Keys(got)))
		}
		all += n
	}
	for table := range kept {
		if !covered[table] {
			t.Errorf("no state had a row in %s", table)
		}
	}
	t.Logf("%d rows in %d tables", all, len(kept))
}

// randomizeFields recursively sets the fields of v to random values. Short names make ID collisions likely.
func randomizeFields(v reflect.Value, r *rand.Rand) {
	switch v.Kind() {
	case reflect.Pointer:
		if r.IntN(2) == 0 {
			v.Set(reflect.New(v.Type().Elem()))
			randomizeFields(v.Elem(), r)
		}
	case reflect.Struct:
		for _, f := range v.Fields() {
			if f.CanSet() { // others are not stored
				randomizeFields(f, r)
			}
		}
	case reflect.Map:
		if n := r.IntN(4); n > 0 {
			v.Set(reflect.MakeMap(v.Type()))
			for range n - 1 {
				key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
				randomizeFields(key, r)
				randomizeFields(value, r)
				v.SetMapIndex(key, value)
			}
		}
	case reflect.Slice:
		if n := r.IntN(4); n > 0 {
			v.Set(reflect.MakeSlice(v.Type(), n-1, n))
			for i := range v.Len() {
				randomizeFields(v.Index(i), r)
			}
		}
	case reflect.String:
		letters := []rune("aB/é\n")
		var s strings.Builder
		for range r.IntN(4) {
			s.WriteRune(letters[r.IntN(len(letters))])
		}
		v.SetString(s.String())
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(r.Uint64()) >> (64 - v.Type().Bits() + r.IntN(v.Type().Bits())))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() >> (64 - v.Type().Bits() + r.IntN(v.Type().Bits())))
	case reflect.Float64:
		v.SetFloat(r.NormFloat64())
	default:
		panic(fmt.Sprintf("a row has a %v: let randomize know it", v.Type()))
	}
}
