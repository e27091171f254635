package stream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// kvList is the list of the keys below a two-character prefix. An item is "KEY=VALUE;", and is its own guard.
type kvList struct {
	prefix      string
	incremental bool
	itemsRead   atomic.Int64
}

func (l *kvList) definition() stream.List {
	newItem := func(e *kv.Entry) *stream.Item {
		l.itemsRead.Add(1)
		text := fmt.Sprintf("%s=%s;", e.Key, e.Value)
		return stream.NewItem(e.Key, []byte(text), text)
	}
	return stream.List{
		Name: l.prefix,
		Watch: func(ws store.WatchSet, tx *store.Txn) (store.Index, bool, error) {
			_, res, err := kv.List(context.Background(), ws, tx, l.prefix)
			return res.Index, l.incremental, err
		},
		Items: func(tx *store.Txn) (items []*stream.Item, err error) {
			all, _, err := kv.List(context.Background(), nil, tx, l.prefix)
			for _, e := range all {
				items = append(items, newItem(e))
			}
			return items, err
		},
		Item: func(tx *store.Txn, key string) (*stream.Item, error) {
			e, _, err := kv.Get(nil, tx, key)
			if e == nil {
				return nil, err
			}
			return newItem(e), err
		},
	}
}

func affectedKVItems(_ *store.Txn, c store.Change, add func(list, key string)) error {
	for _, row := range []any{c.Before, c.After} {
		if e, ok := row.(*kv.Entry); ok {
			add(e.Key[:2], e.Key)
		}
	}
	return nil
}

// replica is an agent's copy of a list.
type replica struct {
	*stream.Subscriber
	canSee  func(guard any) bool
	items   [][]byte
	changed <-chan struct{}
}

// resubscribe starts a new subscription that resumes from r's items.
func (r *replica) resubscribe(h *stream.Hub, l *kvList) {
	var digests []byte
	for _, item := range r.items {
		d := stream.NewDigest(item)
		digests = append(digests, d[:]...)
	}
	old := r.Subscriber
	r.Subscriber, r.changed = h.Subscribe(l.definition(), digests, r.canSee), nil
	if old != nil {
		old.Close()
	}
}

// update applies the next delta if the subscriber was notified, and returns its edits.
func (r *replica) update(t *testing.T) (edits []stream.Edit) {
	t.Helper()
	select {
	case <-r.changed:
	default:
		if r.changed != nil {
			return nil
		}
	}
	d, changed, err := r.Next()
	if r.changed = changed; err != nil {
		t.Fatal(err)
	}
	if d == nil {
		return nil
	}
	var next [][]byte
	keep := func(from, to int) { next = append(next, r.items[from:to]...) }
	add := func(item []byte) error {
		next = append(next, item)
		return nil
	}
	if err := stream.ApplyEdits(r.items, d.Edits, keep, add); err != nil {
		t.Fatalf("ApplyEdits(%q, %+v): %v", r.items, d.Edits, err)
	}
	r.items = next
	return d.Edits
}

func seeAll(any) bool { return true }

// settle waits until all lists have reported their changes.
func settle() {
	time.Sleep(time.Second)
	synctest.Wait()
}

// TestReplicasEqualTheList also checks that edits contain nothing but parts of visible items.
func TestReplicasEqualTheList(t *testing.T) {
	filters := []func(any) bool{
		seeAll,
		func(g any) bool { return !strings.Contains(g.(string), "/1") },
		func(g any) bool { return !strings.HasSuffix(g.(string), "=2;") }, // a change hides or reveals an item
	}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			db := storetest.Open(t, kv.Module())
			// With few pending changes, the hub sometimes discards them.
			h := startHub(t, stream.Config{DB: db, AffectedItems: affectedKVItems, MaxPending: 4 + 100*int(seed%3)})
			list := &kvList{prefix: "a/", incremental: seed%4 != 0}
			var replicas []*replica
			for _, canSee := range filters {
				r := &replica{canSee: canSee}
				r.resubscribe(h, list)
				defer func() { r.Close() }()
				replicas = append(replicas, r)
			}
			model, savedModel, saved := map[string]string{}, map[string]string{}, storetest.Dump(t, db)
			for index := uint64(1); index < 300; index++ {
				switch rnd.IntN(40) {
				case 0:
					savedModel, saved = maps.Clone(model), storetest.Dump(t, db)
				case 1:
					model = maps.Clone(savedModel)
					if err := storetest.Restore(t, db, index, saved, store.Replace{Jump: 1000}); err != nil {
						t.Fatal(err)
					}
				case 2, 3:
					replicas[rnd.IntN(len(replicas))].resubscribe(h, list)
				default:
					applyRandomChange(t, rnd, db, index, model)
				}
				if rnd.IntN(3) > 0 {
					continue
				}
				settle()
				for i, r := range replicas {
					if rnd.IntN(3) == 0 {
						continue // it falls behind
					}
					edits := r.update(t)
					var want []byte
					for _, key := range slices.Sorted(maps.Keys(model)) {
						if text := key + "=" + model[key] + ";"; strings.HasPrefix(key, "a/") && r.canSee(text) {
							want = append(want, text...)
						}
					}
					if got := bytes.Join(r.items, nil); !bytes.Equal(got, want) {
						t.Fatalf("seed %d, index %d, replica %d: got %s, want %s", seed, index, i, got, want)
					}
					for _, e := range edits {
						if !bytes.Contains(want, e.Text) {
							t.Fatalf("seed %d, index %d, replica %d: got %q, want only parts of %s", seed, index, i, e.Text, want)
						}
					}
				}
			}
		})
	}
}

// kvWriter applies KV changes.
type kvWriter struct {
	t     *testing.T
	db    *store.DB
	index uint64
}

func (w *kvWriter) set(key, value string) {
	w.index++
	storetest.Apply(w.t, w.db, w.index, kv.TypeChange, &kv.Change{Op: kv.Set, Key: key, Value: []byte(value)})
}

func TestEditsDoNotRevealHiddenItems(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &kvWriter{t: t, db: storetest.Open(t, kv.Module())}
		h := startHub(t, stream.Config{DB: w.db, AffectedItems: affectedKVItems})
		for _, key := range []string{"a/1", "a/2-secret", "a/3", "a/4"} {
			w.set(key, "x")
		}
		// The agent guesses the content of the hidden item.
		r := &replica{
			canSee: func(g any) bool { return !strings.Contains(g.(string), "secret") },
			items:  [][]byte{[]byte("a/1=x;"), []byte("a/2-secret=x;"), []byte("a/3=x;"), []byte("a/4=x;")},
		}
		r.resubscribe(h, &kvList{prefix: "a/", incremental: true})
		defer r.Close()
		if d := cmp.Diff([]stream.Edit{{Count: 1}, {From: 2, Count: 2}}, r.update(t)); d != "" {
			t.Errorf("first edits (-want +got):\n%s", d)
		}
		for _, key := range []string{"a/2-secret", "a/3-secret", "a/0-secret"} {
			w.set(key, "y")
			settle()
			if d := cmp.Diff([]stream.Edit{{Count: 3}}, r.update(t)); d != "" {
				t.Errorf("edits after a write to %s (-want +got):\n%s", key, d)
			}
		}
	})
}

func TestChangeIsReadOnceForAllSubscribers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &kvWriter{t: t, db: storetest.Open(t, kv.Module())}
		h := startHub(t, stream.Config{DB: w.db, AffectedItems: affectedKVItems})
		for i := range 100 {
			w.set(fmt.Sprintf("a/%03d", i), "old")
		}
		list := &kvList{prefix: "a/", incremental: true}
		replicas := make([]replica, 1000)
		for i := range replicas {
			r := &replicas[i]
			r.canSee = seeAll
			r.resubscribe(h, list)
			defer r.Close()
			r.update(t)
		}
		settle()
		if got := list.itemsRead.Swap(0); got != 100 {
			t.Errorf("subscribing read %d items, want 100", got)
		}
		w.set("b/1", "unrelated")
		w.set("a/050", "new")
		settle()
		want := []stream.Edit{{Count: 50}, {From: 50, Prefix: 6, Suffix: 1, Text: []byte("new")}, {From: 51, Count: 49}}
		for i := range replicas {
			if d := cmp.Diff(want, replicas[i].update(t)); d != "" {
				t.Fatalf("edits (-want +got):\n%s", d)
			}
		}
		if got := list.itemsRead.Load(); got != 1 {
			t.Errorf("one change read %d items, want 1", got)
		}
	})
}

func TestUnreadableListFailsItsSubscribers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startHub(t, stream.Config{DB: storetest.Open(t, kv.Module()), AffectedItems: affectedKVItems})
		want := errors.New("unreadable")
		def := (&kvList{prefix: "a/"}).definition()
		def.Items = func(*store.Txn) ([]*stream.Item, error) { return nil, want }
		s := h.Subscribe(def, nil, seeAll)
		defer s.Close()
		if d, _, err := s.Next(); !errors.Is(err, want) {
			t.Errorf("Next() = %v, %v, want the error %q", d, err, want)
		}
	})
}

// FuzzApplyEdits checks that no edit reads outside the previous list.
func FuzzApplyEdits(f *testing.F) {
	const huge = int(^uint(0) >> 1)
	for _, e := range []stream.Edit{
		{Count: 2}, {From: 1, Count: 2}, {From: -1}, {From: huge, Count: huge}, {From: 2, Prefix: 1}, {From: 3},
		{Prefix: 2, Suffix: 2}, {Prefix: huge, Suffix: huge}, {Suffix: 4},
	} {
		f.Add(e.From, e.Count, e.Prefix, e.Suffix)
	}
	previous := [][]byte{[]byte("abc"), []byte("d")}
	f.Fuzz(func(t *testing.T, from, count, prefix, suffix int) {
		e := stream.Edit{From: from, Count: count, Prefix: prefix, Suffix: suffix}
		keep := func(from, to int) { _ = previous[from:to:len(previous)] }
		add := func(item []byte) error {
			if len(item) != prefix+suffix || len(item) > 3 {
				t.Errorf("%+v produced %q", e, item)
			}
			return nil
		}
		_ = stream.ApplyEdits(previous, []stream.Edit{e}, keep, add) // most edits are invalid
	})
}
