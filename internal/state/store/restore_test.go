package store_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// encodeEntry returns a log entry with an encoded body.
func encodeEntry(t testing.TB, index store.Index, typ uint8, body codec.Message) store.Entry {
	t.Helper()
	b, err := codec.Encode(body)
	if err != nil {
		t.Fatal(err)
	}
	return store.Entry{Index: index, Type: typ, Body: b}
}

// buildBackup returns a state with the records, written at the indexes from 1.
func buildBackup(t testing.TB, names ...string) []byte {
	t.Helper()
	db := storetest.Open(t, recordModule())
	for i, n := range names {
		if r := db.Apply([]store.Entry{{Index: uint64(i + 1), Type: 1, Body: []byte(n)}})[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	return storetest.Dump(t, db)
}

// restoreEntries returns the entries that restore a backup, at the indexes from first.
func restoreEntries(t testing.TB, backup []byte, first store.Index) (entries []store.Entry) {
	t.Helper()
	seq := uint64(0)
	if err := store.StageRows(bytes.NewReader(backup), 100, func(table string, rows []store.Row) error {
		entries = append(entries, encodeEntry(t, first+seq, store.TypeStage, &store.Stage{Restore: "r", Seq: seq, Table: table, Rows: rows}))
		seq++
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return append(entries, encodeEntry(t, first+seq, store.TypeReplace, &store.Replace{Restore: "r", Entries: seq}))
}

func TestRestore(t *testing.T) {
	db := storetest.Open(t, recordModule())
	write := func(index store.Index, name string) store.Entry {
		return store.Entry{Index: index, Type: 1, Body: []byte(name)}
	}
	db.Apply([]store.Entry{write(10, "old")})
	_, abandoned := db.Read()
	entries := restoreEntries(t, buildBackup(t, "a", "b"), 20)
	// Until the last entry, the old state is in use, and also after a restart from a snapshot.
	db.Apply(append(entries[:1:1], write(21, "new")))
	if got := recordNames(t, db); got != "newold" || db.PendingRestoreID() != "r" {
		t.Fatalf("%q during the restore %q", got, db.PendingRestoreID())
	}
	var snapshot bytes.Buffer
	if err := db.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	again := storetest.Open(t, recordModule())
	if err := again.Load(&snapshot); err != nil {
		t.Fatal(err)
	}
	for name, d := range map[string]*store.DB{"running": db, "restarted": again} {
		last := len(entries) - 1
		entries[last].Index = 30
		results := d.Apply(append(entries[1:len(entries):len(entries)], write(31, "c")))
		for i, r := range results {
			if r.Err != nil {
				t.Fatalf("%s: entry %d: %v", name, i, r.Err)
			}
		}
		tx, _ := d.Read()
		if got := recordNames(t, d); got != "abc" || store.RestoreIndex(tx) != 30 || d.PendingRestoreID() != "" {
			t.Errorf("%s: %q, restored at %d", name, got, store.RestoreIndex(tx))
		}
		if got := store.MaxIndex(tx, table); got != 31 {
			t.Errorf("%s: index %d", name, got)
		}
	}
	if !bytes.Equal(storetest.Dump(t, db), storetest.Dump(t, again)) {
		t.Error("a server that restarted during the restore has another state")
	}
	select {
	case <-abandoned:
	default:
		t.Error("blocking reads of the old state go on")
	}
}

func TestARestoreIsCompleteOrHasNoEffect(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func([]store.Entry) []store.Entry
	}{
		{"without the first entry", func(e []store.Entry) []store.Entry { return e[1:] }},
		{"without an entry", func(e []store.Entry) []store.Entry { return append(e[:1:1], e[2:]...) }},
		{"discarded", func(e []store.Entry) []store.Entry {
			return append(e[:2:2], encodeEntry(t, 22, store.TypeStage, &store.Stage{}), e[2])
		}},
		{"after another one has begun", func(e []store.Entry) []store.Entry {
			return append(e[:2:2], encodeEntry(t, 22, store.TypeStage, &store.Stage{Restore: "other"}), e[2])
		}},
		{"with a damaged row", func(e []store.Entry) []store.Entry {
			return append(e[:1:1], encodeEntry(t, 21, store.TypeStage, &store.Stage{Restore: "r", Seq: 1, Table: table, Rows: []store.Row{{0xff}}}), e[2])
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, recordModule())
			db.Apply([]store.Entry{{Index: 1, Type: 1, Body: []byte("old")}})
			results := db.Apply(c.change(restoreEntries(t, buildBackup(t, "a"), 20)))
			if err := results[len(results)-1].Err; err == nil || recordNames(t, db) != "old" {
				t.Errorf("%v, state %q", err, recordNames(t, db))
			}
		})
	}
}

func TestCorruptBackups(t *testing.T) {
	db := storetest.Open(t, recordModule())
	good := buildBackup(t, "a", "b", "c")
	if err := db.CheckBackup(bytes.NewReader(good)); err != nil {
		t.Fatal(err)
	}
	for n := range good {
		if err := db.CheckBackup(bytes.NewReader(good[:n])); !failure.Is(err, failure.Invalid) {
			t.Errorf("truncated at %d: %v", n, err)
		}
	}
	newer := bytes.Replace(good, []byte(table), []byte(strings.Repeat("x", len(table))), -1)
	if err := db.CheckBackup(bytes.NewReader(newer)); !failure.Is(err, failure.Unsupported) {
		t.Error("a backup with an unknown table is accepted")
	}
	rows := map[string]int{}
	if err := store.EachRow(bytes.NewReader(good), func(table string, _ []byte) error { rows[table]++; return nil }); err != nil || rows[table] != 3 || len(rows) != 2 {
		t.Errorf("rows %v, %v", rows, err)
	}
}

// TestRestoreEntriesInAnyOrder applies the entries after the first in another order, on a server that runs and on one
// that restarts from a snapshot between any two of them.
func TestRestoreEntriesInAnyOrder(t *testing.T) {
	stages := []*store.Stage{{Restore: "r"}}
	if err := store.StageRows(bytes.NewReader(buildBackup(t, "a", "b", "c", "d")), 100, func(table string, rows []store.Row) error {
		for _, row := range rows {
			stages = append(stages, &store.Stage{Restore: "r", Seq: uint64(len(stages)), Table: table, Rows: []store.Row{row}})
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	running, restarting := storetest.Open(t, recordModule()), storetest.Open(t, recordModule())
	both := func(e store.Entry) (err error) {
		var snapshot bytes.Buffer
		if err := restarting.Snapshot().Persist(&snapshot); err != nil {
			t.Fatal(err)
		}
		restarting = storetest.Open(t, recordModule())
		if err := restarting.Load(&snapshot); err != nil {
			t.Fatal(err)
		}
		one, other := running.Apply([]store.Entry{e})[0].Err, restarting.Apply([]store.Entry{e})[0].Err
		if (one == nil) != (other == nil) {
			t.Errorf("entry %d: %v, after a restart %v", e.Index, one, other)
		}
		return one
	}
	end := encodeEntry(t, 30, store.TypeReplace, &store.Replace{Restore: "r", Entries: uint64(len(stages))})
	for i, seq := range []int{0, 4, 2, 5, 1} {
		if err := both(encodeEntry(t, uint64(10+i), store.TypeStage, stages[seq])); err != nil {
			t.Fatalf("entry %d: %v", seq, err)
		}
	}
	for _, seq := range []int{1, 4} {
		if both(encodeEntry(t, 20, store.TypeStage, stages[seq])) == nil {
			t.Errorf("entry %d is accepted twice", seq)
		}
	}
	if both(end) == nil {
		t.Error("a restore without an entry succeeds")
	}
	if err := both(encodeEntry(t, 21, store.TypeStage, stages[3])); err != nil {
		t.Fatal(err)
	}
	if err := both(end); err != nil || recordNames(t, running) != "abcd" || recordNames(t, restarting) != "abcd" {
		t.Errorf("%v, states %q and %q", err, recordNames(t, running), recordNames(t, restarting))
	}
}

// TestIndexesIncreaseAcrossRestores writes to several clusters, restarts them, and restores their backups in each
// other.
func TestIndexesIncreaseAcrossRestores(t *testing.T) {
	const jump = 1000
	type cluster struct {
		db       *store.DB
		position uint64
	}
	type saved struct {
		state  []byte
		newest store.Index
	}
	newest := func(c *cluster) store.Index {
		tx, _ := c.db.Read()
		return store.LatestIndex(tx)
	}
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		clusters := []*cluster{{db: storetest.Open(t, recordModule())}, {db: storetest.Open(t, recordModule())}}
		backups := []saved{{state: buildBackup(t)}}
		for step := range 100 {
			c := clusters[r.IntN(len(clusters))]
			c.position += 1 + r.Uint64N(5000)
			want := newest(c) + 1
			switch r.IntN(4) {
			case 0:
				backups = append(backups, saved{storetest.Dump(t, c.db), newest(c)})
				fallthrough
			case 1:
				state := storetest.Dump(t, c.db)
				c.db = storetest.Open(t, recordModule())
				if err := c.db.Load(bytes.NewReader(state)); err != nil {
					t.Fatal(err)
				}
				fallthrough
			case 2:
				c.db.Apply([]store.Entry{{Index: c.position, Type: 1, Body: fmt.Append(nil, step)}})
			default:
				b, replace := backups[r.IntN(len(backups))], store.Replace{Jump: jump, MinIndex: r.Uint64N(200_000)}
				want = max(newest(c)+jump, b.newest+jump, replace.MinIndex)
				if err := storetest.Restore(t, c.db, c.position, b.state, replace); err != nil {
					t.Fatal(err)
				}
				if tx, _ := c.db.Read(); store.RestoreIndex(tx) != newest(c) {
					t.Fatalf("seed %d, step %d: restored at %d, want the newest index %d", seed, step, store.RestoreIndex(tx), newest(c))
				}
			}
			if got := newest(c); got < want {
				t.Fatalf("seed %d, step %d: index %d, want at least %d", seed, step, got, want)
			}
		}
	}
}

func TestRestoreKeepsIndexesBelow2To53(t *testing.T) {
	for _, index := range []store.Index{3 << 51, 1 << 53, math.MaxUint64 - 5} {
		source := storetest.Open(t, recordModule())
		source.Apply([]store.Entry{{Index: index, Type: 1, Body: []byte("a")}})
		db := storetest.Open(t, recordModule())
		db.Apply([]store.Entry{{Index: 1, Type: 1, Body: []byte("old")}})
		err := storetest.Restore(t, db, 2, storetest.Dump(t, source), store.Replace{Jump: 1000})
		if got := recordNames(t, db); !failure.Is(err, failure.Invalid) || got != "old" {
			t.Errorf("restore of a backup at index %d: state %q, error %v; want the old state and an error", index, got, err)
		}
	}
}

// An earlier version can restore a backup of this one. All servers must then agree that there is no offset.
func TestRestoreWithoutJumpIgnoresTheOffsetOfTheBackup(t *testing.T) {
	source := storetest.Open(t, recordModule())
	if err := storetest.Restore(t, source, 5, buildBackup(t, "a"), store.Replace{Jump: 1000}); err != nil {
		t.Fatal(err)
	}
	db := storetest.Open(t, recordModule())
	if err := storetest.Restore(t, db, 20, storetest.Dump(t, source), store.Replace{}); err != nil {
		t.Fatal(err)
	}
	db.Apply([]store.Entry{{Index: 21, Type: 1, Body: []byte("b")}})
	if tx, _ := db.Read(); store.LatestIndex(tx) != 21 {
		t.Errorf("the write at position 21 has the index %d", store.LatestIndex(tx))
	}
}

func TestRestoreInPlaceKeepsTheState(t *testing.T) {
	db := storetest.Open(t, recordModule())
	db.Apply([]store.Entry{{Index: 5, Type: 1, Body: []byte("a")}})
	_, abandoned := db.Read()
	storetest.Apply(t, db, 6, store.TypeReplace, &store.Replace{InPlace: true, Jump: 1000})
	db.Apply([]store.Entry{{Index: 7, Type: 1, Body: []byte("b")}})
	tx, _ := db.Read()
	if got := recordNames(t, db); got != "ab" || store.RestoreIndex(tx) != 1006 || store.LatestIndex(tx) != 1007 {
		t.Errorf("state %q, restored at %d, newest index %d; want \"ab\", 1006, 1007", got, store.RestoreIndex(tx), store.LatestIndex(tx))
	}
	select {
	case <-abandoned:
	default:
		t.Error("blocking reads continue")
	}
}
