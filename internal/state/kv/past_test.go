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

func keep(t testing.TB, db *store.DB, index uint64, versions int, size int64) {
	t.Helper()
	storetest.Apply(t, db, index, kv.TypeKeep, &kv.Keep{Versions: versions, Bytes: size})
}

// past describes the versions of a key, the newest first.
func past(t testing.TB, db *store.DB, key string) string {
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

func TestPurgeDeletesEarlierVersions(t *testing.T) {
	db := open(t)
	keep(t, db, 1, 3, 10_000)
	for i, key := range []string{"overwritten", "deleted", "other"} {
		set(t, db, uint64(2+i), key, "secret")
	}
	set(t, db, 5, "overwritten", "public")
	set(t, db, 6, "other", "public")
	change(t, db, 7, kv.Change{Op: kv.Delete, Key: "deleted"})
	for i, key := range []string{"overwritten", "deleted", "never"} {
		storetest.Apply(t, db, uint64(8+i), kv.TypePurge, &kv.Purge{Key: key})
	}
	set(t, db, 11, "deleted", "again")
	for key, want := range map[string]string{"overwritten": "5=public", "deleted": "11=again", "other": "6=public, 4=secret", "never": ""} {
		if got := past(t, db, key); got != want {
			t.Errorf("history of %s: got %q, want %q", key, got, want)
		}
	}
}

func TestHistoryOfAKey(t *testing.T) {
	db := open(t)
	set(t, db, 1, "a", "before")
	keep(t, db, 2, 3, 10_000)
	set(t, db, 3, "a", "1")
	set(t, db, 4, "a", "1") // changes nothing
	set(t, db, 5, "a", "2")
	change(t, db, 6, kv.Change{Op: kv.Delete, Key: "a"})
	set(t, db, 7, "a", "3")
	if got, want := past(t, db, "a"), "7=3, 6 deleted, 5=2, 3=1"; got != want {
		t.Errorf("history %s, want %s", got, want)
	}
	tx, _ := db.Read()
	for index, want := range map[uint64]string{2: "unknown", 3: "1", 4: "1", 5: "2", 6: "deleted", 9: "3"} {
		v, err := kv.At(tx, "a", index)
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
	change(t, db, 8, kv.Change{Op: kv.DeleteTree})
	if got, want := past(t, db, "a"), "8 deleted, 7=3, 6 deleted"; got != want {
		t.Errorf("after the deletion of all: %s, want %s", got, want)
	}
	keep(t, db, 9, 1, 10_000)
	if got, want := past(t, db, "a"), "8 deleted"; got != want {
		t.Errorf("with one version: %s, want %s", got, want)
	}
	keep(t, db, 10, 0, 0)
	if got := past(t, db, "a"); got != "" {
		t.Errorf("without history: %s", got)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	db := open(t)
	var entries []store.Entry
	const limit = 20_000
	for i := range 5000 {
		typ := kv.TypeChange
		var body codec.Message = &kv.Change{Op: []kv.Op{kv.Set, kv.Set, kv.Set, kv.Delete}[r.IntN(4)], Key: fmt.Sprint("k", r.IntN(200)), Value: bytes.Repeat([]byte("x"), r.IntN(300))}
		switch {
		case i == 0:
			typ, body = kv.TypeKeep, &kv.Keep{Versions: 5, Bytes: limit}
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
	storetest.Module(t, entries, kv.Module())
}

func BenchmarkSetWithHistory(b *testing.B) {
	for _, versions := range []int{0, 10} {
		b.Run(fmt.Sprint(versions), func(b *testing.B) {
			db := open(b)
			keep(b, db, 1, versions, 64<<20)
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
	db := open(t)
	keep(t, db, 1, 10, 10_000)
	large := strings.Repeat("x", 200)
	for i, value := range []string{"a", "b", "c", "d"} {
		set(t, db, uint64(2+i), "key", value)
	}
	for _, step := range []struct {
		name string
		do   func()
		want string
	}{
		{"earlier entries set no limit", func() {}, "5=d, 4=c, 3=b, 2=a"},
		{"a new limit deletes the oldest versions", func() {
			storetest.Apply(t, db, 6, kv.TypeKeepBounded, &kv.Keep{Versions: 10, Bytes: 10_000, KeyBytes: 250})
		}, "5=d, 4=c, 3=b"},
		{"the current value does not count", func() { set(t, db, 7, "key", large) }, "7=" + large + ", 5=d, 4=c"},
		{"a version above the limit leaves no gap", func() { set(t, db, 8, "key", "e") }, "8=e"},
		{"a deleted key", func() { change(t, db, 9, kv.Change{Op: kv.Delete, Key: "key"}) }, "9 deleted, 8=e"},
	} {
		step.do()
		if got := past(t, db, "key"); got != step.want {
			t.Errorf("%s: got %q, want %q", step.name, got, step.want)
		}
	}
}
