package tables_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-memdb"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// row has a field for each kind of index.
type row struct {
	id    string
	group string   // not unique, may be missing
	tags  []string // several keys
	value int
}

type byString func(*row) string

func (of byString) FromObject(r any) (bool, []byte, error) {
	s := of(r.(*row))
	return s != "", []byte(s), nil
}
func (of byString) FromArgs(args ...any) ([]byte, error)       { return []byte(args[0].(string)), nil }
func (of byString) PrefixFromArgs(args ...any) ([]byte, error) { return of.FromArgs(args...) }

type byTags struct{ byString }

func (byTags) FromObject(r any) (bool, [][]byte, error) {
	var keys [][]byte
	for _, tag := range r.(*row).tags {
		keys = append(keys, []byte(tag+"\x00"))
	}
	return len(keys) > 0, keys, nil
}

const table = "rows"

func testTable() *tables.Table {
	return &tables.Table{Name: table, Indexes: map[string]*tables.Index{
		"id":    {Name: "id", Unique: true, Indexer: byString(func(r *row) string { return r.id })},
		"group": {Name: "group", AllowMissing: true, Indexer: byString(func(r *row) string { return r.group })},
		"tag":   {Name: "tag", AllowMissing: true, Indexer: byTags{}},
	}}
}

func openDB(t testing.TB) *tables.DB {
	t.Helper()
	s, err := tables.Compile([]*tables.Table{testTable()})
	if err != nil {
		t.Fatal(err)
	}
	return tables.New(s)
}

// openMemdb returns the same tables of go-memdb, with which package tables must agree.
func openMemdb(t testing.TB) *memdb.MemDB {
	t.Helper()
	s := &memdb.TableSchema{Name: table, Indexes: map[string]*memdb.IndexSchema{}}
	for name, x := range testTable().Indexes {
		s.Indexes[name] = &memdb.IndexSchema{Name: name, Unique: x.Unique, AllowMissing: x.AllowMissing, Indexer: x.Indexer}
	}
	db, err := memdb.NewMemDB(&memdb.DBSchema{Tables: map[string]*memdb.TableSchema{table: s}})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// randomWord returns a short string. Few letters make common prefixes frequent.
func randomWord(r *rand.Rand, minLen int) string {
	b := make([]byte, minLen+r.IntN(5))
	for i := range b {
		b[i] = "ab/\x00\xff"[r.IntN(5)]
	}
	if r.IntN(4) == 0 {
		return string(b) + string([]byte{byte(r.IntN(256))}) // nodes with many children
	}
	return string(b)
}

// query is a read that can be watched.
type query struct {
	first bool
	index string
	args  []any
}

func (q query) String() string { return fmt.Sprintf("first=%v %s %q", q.first, q.index, q.args) }

func randomQuery(r *rand.Rand) query {
	q := query{first: r.IntN(2) == 0, index: []string{"id", "id_prefix", "group", "tag", "tag_prefix"}[r.IntN(5)]}
	if r.IntN(8) != 0 {
		q.args = []any{randomWord(r, 0)}
	}
	return q
}

// run returns the rows that match, and a channel that is closed when they change.
func (q query) run(t *testing.T, tx *tables.Txn) (<-chan struct{}, []any) {
	t.Helper()
	if q.first {
		ch, found, err := tx.FirstWatch(table, q.index, q.args...)
		if err != nil {
			t.Fatal(err)
		}
		if sole, _ := tx.First(table, q.index, q.args...); sole != found {
			t.Fatalf("%v: First = %v, FirstWatch = %v", q, sole, found)
		}
		return ch, []any{found}
	}
	it, err := tx.Get(table, q.index, q.args...)
	if err != nil {
		t.Fatal(err)
	}
	return it.WatchCh(), collectRows(it)
}

func (q query) runMemdb(t *testing.T, tx *memdb.Txn) (<-chan struct{}, []any) {
	t.Helper()
	if q.first {
		ch, found, err := tx.FirstWatch(table, q.index, q.args...)
		if err != nil {
			t.Fatal(err)
		}
		return ch, []any{found}
	}
	it, err := tx.Get(table, q.index, q.args...)
	if err != nil {
		t.Fatal(err)
	}
	return it.WatchCh(), collectRows(it)
}

func collectRows(it interface{ Next() any }) (rows []any) {
	for r := it.Next(); r != nil; r = it.Next() {
		rows = append(rows, r)
	}
	return rows
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// wakeupCounts counts channels that were closed.
type wakeupCounts struct{ needed, needless, theirNeedless int }

// TestLikeMemdb compares how often channels are closed by other changes. If there are rows, that must not be noticeably
// more frequent than with go-memdb.
func TestLikeMemdb(t *testing.T) {
	var c wakeupCounts
	for seed := range uint64(20) {
		compareWithMemdb(t, seed, &c)
	}
	if c.needed == 0 || c.needless > c.theirNeedless+c.theirNeedless/10 {
		t.Errorf("%d channels were closed for a change and %d without one; go-memdb closed %d without one", c.needed, c.needless, c.theirNeedless)
	}
}

func FuzzLikeMemdb(f *testing.F) {
	f.Add(uint64(100))
	f.Fuzz(func(t *testing.T, seed uint64) { compareWithMemdb(t, seed, new(wakeupCounts)) })
}

// compareWithMemdb makes random transactions here and in go-memdb. Both must return the same rows, at any time and in
// old snapshots. The channel of a watched result must be closed by the commit that changes the result.
func compareWithMemdb(t *testing.T, seed uint64, c *wakeupCounts) {
	t.Helper()
	type watch struct {
		query
		rows         []any
		ours, theirs <-chan struct{}
	}
	r := rand.New(rand.NewPCG(seed, 1))
	db, mem := openDB(t), openMemdb(t)
	oldTx, oldMem := db.Read(), mem.Txn(false)
	var watches []watch
	for range 60 {
		tx, other := db.Write(), mem.Txn(true)
		tx.TrackChanges()
		other.TrackChanges()
		for range 1 + r.IntN(6) {
			applyRandomChange(t, r, tx, other)
			q := randomQuery(r)
			_, got := q.run(t, tx)
			if _, want := q.runMemdb(t, other); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: %v in the transaction = %v, want %v", seed, q, got, want)
			}
		}
		if r.IntN(5) == 0 {
			tx.Abort()
			other.Abort()
		} else {
			compareChanges(t, tx.Changes(), other.Changes())
			tx.Commit()
			other.Commit()
		}
		cur, nowMem := db.Read(), mem.Txn(false)
		kept := watches[:0]
		for _, w := range watches {
			_, rows := w.run(t, cur)
			changed, ours, theirs := !reflect.DeepEqual(rows, w.rows), isClosed(w.ours), isClosed(w.theirs)
			if changed && !ours {
				t.Fatalf("seed %d: %v changed from %v to %v, and its channel is open", seed, w.query, w.rows, rows)
			}
			if changed {
				c.needed++
			} else if len(w.rows) > 0 && w.rows[0] != nil {
				c.needless += boolToInt(ours)
				c.theirNeedless += boolToInt(theirs)
			}
			if !ours && !theirs {
				kept = append(kept, w)
			}
		}
		watches = kept
		for range 8 {
			q := randomQuery(r)
			ours, got := q.run(t, cur)
			theirs, want := q.runMemdb(t, nowMem)
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: %v = %v, want %v", seed, q, got, want)
			}
			watches = append(watches, watch{q, got, ours, theirs})
			ours, got = q.run(t, oldTx)
			if _, want = q.runMemdb(t, oldMem); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d: %v in an old snapshot = %v, want %v", seed, q, got, want)
			}
			if _, rows := q.run(t, cur); !isClosed(ours) && !reflect.DeepEqual(got, rows) {
				t.Fatalf("seed %d: %v changed since an old snapshot, and its channel is open", seed, q)
			}
			compareBounds(t, r, cur, nowMem)
		}
		if r.IntN(10) == 0 {
			oldTx, oldMem = cur, nowMem
		}
	}
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// applyRandomChange makes the same random change in both transactions.
func applyRandomChange(t *testing.T, r *rand.Rand, tx *tables.Txn, other *memdb.Txn) {
	t.Helper()
	if r.IntN(3) == 0 {
		victim, err := tx.First(table, "id_prefix", randomWord(r, 0))
		if err != nil || victim == nil {
			return
		}
		if err := tx.Delete(table, victim); err != nil {
			t.Fatal(err)
		}
		if err := other.Delete(table, victim); err != nil {
			t.Fatal(err)
		}
		return
	}
	n := &row{id: randomWord(r, 1), value: r.Int()}
	if r.IntN(2) == 0 {
		n.group = randomWord(r, 1)
	}
	for range r.IntN(3) {
		n.tags = append(n.tags, strings.ReplaceAll(randomWord(r, 1), "\x00", "c"))
	}
	if err := tx.Insert(table, n); err != nil {
		t.Fatal(err)
	}
	if err := other.Insert(table, n); err != nil {
		t.Fatal(err)
	}
}

func compareChanges(t *testing.T, got []tables.Change, want memdb.Changes) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d changes, want %d", len(got), len(want))
	}
	type change struct{ before, after any }
	all := map[change]bool{}
	for _, c := range got {
		all[change{c.Before, c.After}] = true
	}
	for _, c := range want {
		if !all[change{c.Before, c.After}] {
			t.Fatalf("the change from %v to %v is missing", c.Before, c.After)
		}
	}
}

func compareBounds(t *testing.T, r *rand.Rand, tx *tables.Txn, other *memdb.Txn) {
	t.Helper()
	from := randomWord(r, 0)
	it, err := tx.LowerBound(table, "id", from)
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := other.LowerBound(table, "id", from)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := collectRows(it), collectRows(theirs); !reflect.DeepEqual(got, want) {
		t.Fatalf("rows from %q = %v, want %v", from, got, want)
	}
	got, err := tx.LongestPrefix(table, "id_prefix", from)
	if err != nil {
		t.Fatal(err)
	}
	if want, err := other.LongestPrefix(table, "id_prefix", from); err != nil || got != want {
		t.Fatalf("longest prefix of %q = %v, want %v (%v)", from, got, want, err)
	}
}

// TestOneWriteWakesItsReaders watches 1,000 keys and the 50 directories that contain them, and changes one key.
func TestOneWriteWakesItsReaders(t *testing.T) {
	db := openDB(t)
	tx := db.Write()
	for i := range 1000 {
		if err := tx.Insert(table, &row{id: fmt.Sprintf("dir-%d/key-%d", i%50, i)}); err != nil {
			t.Fatal(err)
		}
	}
	tx.Commit()
	watched := map[string]<-chan struct{}{}
	for i := range 1000 {
		key := fmt.Sprintf("dir-%d/key-%d", i%50, i)
		watched[key], _ = query{true, "id", []any{key}}.run(t, db.Read())
		watched[key+" and longer"], _ = query{false, "id_prefix", []any{key}}.run(t, db.Read())
		dir := fmt.Sprintf("dir-%d/", i%50)
		watched[dir], _ = query{false, "id_prefix", []any{dir}}.run(t, db.Read())
	}
	tx = db.Write()
	if err := tx.Insert(table, &row{id: "dir-7/key-157", value: 1}); err != nil {
		t.Fatal(err)
	}
	tx.Commit()
	for what, changed := range watched {
		if got, want := isClosed(changed), what == "dir-7/" || strings.HasPrefix(what, "dir-7/key-157"); got != want {
			t.Errorf("channel of %s is closed: %v, want %v", what, got, want)
		}
	}
}

func TestReadersOfAnAbsentKeyWakeWhenItAppears(t *testing.T) {
	db := openDB(t)
	write := func(id string, end func(*tables.Txn)) {
		tx := db.Write()
		if err := tx.Insert(table, &row{id: id}); err != nil {
			t.Fatal(err)
		}
		end(tx)
	}
	write("service/web", (*tables.Txn).Commit)
	absent, old := query{true, "id", []any{"service/db"}}, db.Read()
	changed, _ := absent.run(t, old)

	write("service/web", (*tables.Txn).Commit)
	write("service/db", (*tables.Txn).Abort)
	write("service/dc", (*tables.Txn).Commit)
	if isClosed(changed) {
		t.Error("the channel is closed after changes of other keys and an aborted insertion")
	}
	write("service/db", (*tables.Txn).Commit)
	if late, _ := absent.run(t, old); !isClosed(changed) || !isClosed(late) {
		t.Errorf("after the insertion, the channel is closed: %v, a new one from the old state: %v; want both", isClosed(changed), isClosed(late))
	}
}

func TestNewKeysWakeNoReaderOfAnotherTable(t *testing.T) {
	other := testTable()
	other.Name = "other"
	s, err := tables.Compile([]*tables.Table{testTable(), other})
	if err != nil {
		t.Fatal(err)
	}
	db := tables.New(s)
	changed, _ := query{true, "id", []any{"key-7"}}.run(t, db.Read())
	tx := db.Write()
	for i := range 50_000 {
		if err := tx.Insert(other.Name, &row{id: fmt.Sprint("key-", i)}); err != nil {
			t.Fatal(err)
		}
	}
	tx.Commit()
	if isClosed(changed) {
		t.Error("the channel of an absent key is closed by new keys of another table")
	}
}

// TestReadersMissNoNewKey has a reader wait for each key in turn while they are inserted. If it missed one, it would
// wait endlessly.
func TestReadersMissNoNewKey(t *testing.T) {
	db := openDB(t)
	next := make(chan string)
	go func() {
		defer close(next)
		for i := range 3000 {
			key := fmt.Sprint("key-", i)
			next <- key
			if changed, rows := (query{true, "id", []any{key}}).run(t, db.Read()); rows[0] == nil {
				<-changed
			}
		}
	}()
	for key := range next {
		tx := db.Write()
		if err := tx.Insert(table, &row{id: key}); err != nil {
			t.Error(err)
		}
		tx.Commit()
	}
}

// TestChannelsIdentifyRows compares channels of several states, as caches do.
func TestChannelsIdentifyRows(t *testing.T) {
	db := openDB(t)
	write := func(id string) *tables.Txn {
		tx := db.Write()
		if err := tx.Insert(table, &row{id: id}); err != nil {
			t.Fatal(err)
		}
		tx.Commit()
		return db.Read()
	}
	below := query{false, "id_prefix", []any{"a/"}}
	watch := func(tx *tables.Txn) <-chan struct{} {
		ch, _ := below.run(t, tx)
		return ch
	}
	write("a/1")
	states := []*tables.Txn{write("a/2"), write("b"), write("a/1"), write("a/3")}
	first := watch(states[0])
	if last := watch(states[3]); isClosed(last) || watch(write("b")) != last {
		t.Error("the channel differs after a change elsewhere")
	}
	if !isClosed(first) || first == watch(states[2]) || watch(states[2]) == watch(states[3]) {
		t.Error("states with different rows have the same channel")
	}
}

// TestReadersMissNoChange has readers wait for each change of a row or prefix until they see the last one. If one
// missed a change, it would wait endlessly.
func TestReadersMissNoChange(t *testing.T) {
	const last = 3000
	db := openDB(t)
	var readers sync.WaitGroup
	for _, q := range []query{
		{true, "id", []any{"a/b"}},
		{true, "id_prefix", []any{"a/"}},
		{false, "id", nil},
		{false, "id_prefix", []any{"a/b"}},
		{false, "group", []any{"g"}},
	} {
		readers.Go(func() {
			for {
				changed, rows := q.run(t, db.Read())
				if len(rows) > 0 && rows[0] != nil && rows[0].(*row).value == last {
					return
				}
				<-changed
			}
		})
	}
	for i := range last + 1 {
		tx := db.Write()
		if err := tx.Insert(table, &row{id: "a/b", group: "g", value: i}); err != nil {
			t.Error(err)
		}
		if err := tx.Insert(table, &row{id: fmt.Sprint("z", i%50), value: i}); err != nil {
			t.Error(err)
		}
		tx.Commit()
	}
	readers.Wait()
}

func TestInvalidOperationsAreRejected(t *testing.T) {
	long := strings.Repeat("k", 1<<16-1)
	for _, c := range []struct {
		name string
		row  *row
		ok   bool
	}{
		{"a row without an id", &row{}, false},
		{"the longest id", &row{id: long}, true},
		{"an id that is too long", &row{id: long + "k"}, false},
		{"a key that is too long with the id", &row{id: long, group: "g"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := tables.Compile([]*tables.Table{testTable()})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.ValidateRow(table, c.row); (err == nil) != c.ok || err != nil && !failure.Is(err, failure.Invalid) {
				t.Errorf("Check: %v, want success: %v", err, c.ok)
			}
			tx := tables.New(s).Write()
			defer tx.Abort()
			if err := tx.Insert(table, c.row); (err == nil) != c.ok {
				t.Errorf("Insert: %v, want success: %v", err, c.ok)
			}
		})
	}
	t.Run("writes after the end", func(t *testing.T) {
		db := openDB(t)
		tx := db.Write()
		tx.Commit()
		if tx.Insert(table, &row{id: "a"}) == nil || db.Read().Delete(table, &row{id: "a"}) == nil {
			t.Error("no error")
		}
	})
	t.Run("a search for a key that is too long", func(t *testing.T) {
		db := openDB(t)
		tx := db.Write()
		if err := tx.Insert(table, &row{id: "k"}); err != nil {
			t.Fatal(err)
		}
		tx.Commit()
		if found, err := db.Read().First(table, "id", strings.Repeat("k", 1<<16+1)); found != nil || err != nil {
			t.Errorf("%v, %v", found, err)
		}
	})
}
