package kv_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func setRetention(t testing.TB, db *store.DB, index uint64, versions int, size int64) {
	t.Helper()
	storetest.Apply(t, db, index, kv.TypeSetRetention, &kv.Retention{Versions: versions, Bytes: size})
}

// formatHistory describes the versions of a key, the newest first.
func formatHistory(t testing.TB, db *store.DB, key string) string {
	t.Helper()
	tx, _ := db.Read()
	all, err := kv.History(tx, key)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, v := range all {
		text := fmt.Sprint(v.ModifyIndex, "=", string(v.Value))
		if v.Deleted {
			text = fmt.Sprint(v.ModifyIndex, " deleted")
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

func TestPurgeDeletesHistory(t *testing.T) {
	db := openDB(t)
	setRetention(t, db, 1, 3, 10_000)
	for i, key := range []string{"overwritten", "deleted", "other"} {
		setEntry(t, db, uint64(2+i), key, "secret")
	}
	setEntry(t, db, 5, "overwritten", "public")
	setEntry(t, db, 6, "other", "public")
	applyChange(t, db, 7, kv.Change{Op: kv.Delete, Key: "deleted"})
	for i, key := range []string{"overwritten", "deleted", "never"} {
		storetest.Apply(t, db, uint64(8+i), kv.TypePurge, &kv.Purge{Key: key})
	}
	setEntry(t, db, 11, "deleted", "again")
	for key, want := range map[string]string{"overwritten": "5=public", "deleted": "11=again", "other": "6=public, 4=secret", "never": ""} {
		if got := formatHistory(t, db, key); got != want {
			t.Errorf("history of %s: got %q, want %q", key, got, want)
		}
	}
}

func TestHistoryOfAKey(t *testing.T) {
	db := openDB(t)
	setEntry(t, db, 1, "a", "before")
	setRetention(t, db, 2, 3, 10_000)
	setEntry(t, db, 3, "a", "1")
	setEntry(t, db, 4, "a", "1") // changes nothing
	setEntry(t, db, 5, "a", "2")
	applyChange(t, db, 6, kv.Change{Op: kv.Delete, Key: "a"})
	setEntry(t, db, 7, "a", "3")
	if got, want := formatHistory(t, db, "a"), "7=3, 6 deleted, 5=2, 3=1"; got != want {
		t.Errorf("history %s, want %s", got, want)
	}
	tx, _ := db.Read()
	for index, want := range map[uint64]string{2: "unknown", 3: "1", 4: "1", 5: "2", 6: "deleted", 9: "3"} {
		v, err := kv.VersionAt(tx, "a", index)
		got := "unknown"
		if v != nil && v.Deleted {
			got = "deleted"
		} else if v != nil {
			got = string(v.Value)
		}
		if got != want || err != nil {
			t.Errorf("at %d: %s, want %s (%v)", index, got, want, err)
		}
	}
	applyChange(t, db, 8, kv.Change{Op: kv.DeleteTree})
	if got, want := formatHistory(t, db, "a"), "8 deleted, 7=3, 6 deleted"; got != want {
		t.Errorf("after the deletion of all: %s, want %s", got, want)
	}
	setRetention(t, db, 9, 1, 10_000)
	if got, want := formatHistory(t, db, "a"), "8 deleted"; got != want {
		t.Errorf("with one version: %s, want %s", got, want)
	}
	setRetention(t, db, 10, 0, 0)
	if got := formatHistory(t, db, "a"); got != "" {
		t.Errorf("without history: %s", got)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	db := openDB(t)
	var entries []store.Entry
	const limit = 20_000
	for i := range 5000 {
		typ := kv.TypeChange
		var body codec.Message = &kv.Change{Op: []kv.Op{kv.Set, kv.Set, kv.Set, kv.Delete}[r.IntN(4)], Key: fmt.Sprint("k", r.IntN(200)), Value: bytes.Repeat([]byte("x"), r.IntN(300))}
		switch {
		case i == 0:
			typ, body = kv.TypeSetRetention, &kv.Retention{Versions: 5, Bytes: limit}
		case r.IntN(300) == 0:
			body = &kv.Change{Op: kv.DeleteTree, Key: fmt.Sprint("k", r.IntN(10))}
		}
		b, err := codec.Encode(body)
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, store.Entry{Index: uint64(i + 1), Type: typ, Body: b})
	}
	for i := range entries {
		db.Apply(entries[i : i+1])
		if i%100 != 99 {
			continue
		}
		tx, _ := db.Read()
		size, keys := 0, 0
		for k := range 200 {
			all, err := kv.History(tx, fmt.Sprint("k", k))
			if err != nil {
				t.Fatal(err)
			}
			if len(all) > 6 {
				t.Fatalf("key %d has %d versions", k, len(all))
			}
			if len(all) > 1 {
				keys++
			}
			for _, v := range all[min(1, len(all)):] {
				size += len(v.Value)
			}
		}
		if size > limit || i > 1000 && keys < 10 {
			t.Fatalf("entry %d: %d bytes of %d keys", i, size, keys)
		}
	}
	storetest.CheckDeterminism(t, entries, kv.Module())
}

func BenchmarkSetWithHistory(b *testing.B) {
	for _, versions := range []int{0, 10} {
		b.Run(fmt.Sprint(versions), func(b *testing.B) {
			db := openDB(b)
			setRetention(b, db, 1, versions, 64<<20)
			bodies := make([][]byte, 1000)
			for i := range bodies {
				body, err := codec.Encode(&kv.Change{Op: kv.Set, Key: fmt.Sprint("key/", i), Value: []byte(fmt.Sprintf("%0100d", i))})
				if err != nil {
					b.Fatal(err)
				}
				bodies[i] = body
			}
			index := uint64(1)
			batch := make([]store.Entry, 16)
			for b.Loop() {
				for i := range batch {
					index++
					body := bytes.Clone(bodies[index%1000])
					body[len(body)-1] = byte(index) // another value
					batch[i] = store.Entry{Index: index, Type: kv.TypeChange, Body: body}
				}
				db.Apply(batch)
			}
		})
	}
}

func TestHistoryOfOneKeyIsBoundedInBytes(t *testing.T) {
	db := openDB(t)
	setRetention(t, db, 1, 10, 10_000)
	large := strings.Repeat("x", 200)
	for i, value := range []string{"a", "b", "c", "d"} {
		setEntry(t, db, uint64(2+i), "key", value)
	}
	for _, step := range []struct {
		name string
		do   func()
		want string
	}{
		{"earlier entries set no limit", func() {}, "5=d, 4=c, 3=b, 2=a"},
		{"a new limit deletes the oldest versions", func() {
			storetest.Apply(t, db, 6, kv.TypeSetBoundedRetention, &kv.Retention{Versions: 10, Bytes: 10_000, KeyBytes: 250})
		}, "5=d, 4=c, 3=b"},
		{"the current value does not count", func() { setEntry(t, db, 7, "key", large) }, "7=" + large + ", 5=d, 4=c"},
		{"a version above the limit leaves no gap", func() { setEntry(t, db, 8, "key", "e") }, "8=e"},
		{"a deleted key", func() { applyChange(t, db, 9, kv.Change{Op: kv.Delete, Key: "key"}) }, "9 deleted, 8=e"},
	} {
		step.do()
		if got := formatHistory(t, db, "key"); got != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
	}
}
