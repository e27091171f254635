package session_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func modules() []store.Module {
	return []store.Module{catalog.Module(), kv.Module(), session.Module()}
}

// testLog applies commands with increasing indexes.
type testLog struct {
	t     testing.TB
	db    *store.DB
	index uint64
}

// newTestLog returns the state after the nodes n1 and n2 were registered, each with the check "health", and
// n1 with the service "web" and its check "web".
func newTestLog(t testing.TB) *testLog {
	l := &testLog{t: t, db: storetest.Open(t, modules()...)}
	for _, node := range []string{"n1", "n2"} {
		l.apply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: node, Address: "10.0.0.1"},
			Checks: []*catalog.Check{{CheckID: "health", Status: "passing"}}})
	}
	l.apply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n1", Address: "10.0.0.1"}, Service: &catalog.Service{ID: "web", Service: "web"},
		Checks: []*catalog.Check{{CheckID: "web", ServiceID: "web", Status: "passing"}}})
	return l
}

func (l *testLog) apply(typ uint8, body codec.Message) any {
	l.t.Helper()
	l.index++
	return storetest.Apply(l.t, l.db, l.index, typ, body)
}

func (l *testLog) createSession(s session.Session) {
	l.t.Helper()
	l.apply(session.TypeCreate, &session.Creation{Session: s})
}

func (l *testLog) acquire(id, key string) bool {
	l.t.Helper()
	return l.apply(session.TypeLock, &session.Lock{Op: session.Acquire, Session: id, Key: key, Value: []byte("by " + id)}).(bool)
}

func (l *testLog) setCheckStatus(node, id, status string) {
	l.t.Helper()
	c := &catalog.Check{CheckID: id, Status: status}
	if id == "web" {
		c.ServiceID = "web"
	}
	l.apply(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: node, Address: "10.0.0.1"}, Checks: []*catalog.Check{c}})
}

// describeKey describes a key: its value, holder and number of locks.
func (l *testLog) describeKey(key string) string {
	l.t.Helper()
	tx, _ := l.db.Read()
	e, _, err := kv.Get(nil, tx, key)
	if err != nil {
		l.t.Fatal(err)
	}
	locks, _, err := kv.Locks(nil, tx, "")
	if err != nil {
		l.t.Fatal(err)
	}
	listed := ""
	for _, lock := range locks {
		if lock.Key == key {
			listed = lock.Session
		}
	}
	if e == nil && listed != "" || e != nil && listed != e.Session {
		l.t.Errorf("the list of locks has %q as the holder of %s, whose entry is %+v", listed, key, e)
	}
	if e == nil {
		return "none"
	}
	return fmt.Sprintf("%s held:%s locks:%d at:%d", e.Value, e.Session, e.LockIndex, e.ModifyIndex)
}

func (l *testLog) sessionIDs() string {
	l.t.Helper()
	tx, _ := l.db.Read()
	all, _, err := session.List(nil, tx)
	if err != nil {
		l.t.Fatal(err)
	}
	var ids []string
	for _, s := range all {
		ids = append(ids, s.ID)
	}
	return strings.Join(ids, " ")
}

func TestSessionInvalidationCauses(t *testing.T) {
	remove := func(r catalog.Removal) func(*testLog) {
		return func(l *testLog) { l.apply(catalog.TypeDeregister, &r) }
	}
	for _, c := range []struct {
		name  string
		cause func(*testLog)
		left  string // of the session "s" on n1 with both checks, and "other" on n2
	}{
		{"destroyed", func(l *testLog) {
			l.apply(session.TypeInvalidate, &session.Invalidation{IDs: []string{"s", "unknown"}})
		}, "other"},
		{"the node is deregistered", remove(catalog.Removal{Node: "n1"}), "other"},
		{"the check of the node is deregistered", remove(catalog.Removal{Node: "n1", CheckID: "health"}), "other"},
		{"the service is deregistered with its check", remove(catalog.Removal{Node: "n1", ServiceID: "web"}), "other"},
		{"the check of the node is critical", func(l *testLog) { l.setCheckStatus("N1", "health", "critical") }, "other"},
		{"the check of the service is critical", func(l *testLog) { l.setCheckStatus("n1", "web", "critical") }, "other"},
		{"the check warns", func(l *testLog) { l.setCheckStatus("n1", "health", "warning") }, "other s"},
		{"another check of the node is critical", func(l *testLog) { l.setCheckStatus("n1", "disk", "critical") }, "other s"},
		{"the check of another node is critical", func(l *testLog) { l.setCheckStatus("n2", "web2", "critical") }, "other s"},
	} {
		for _, behavior := range []string{session.Release, session.Delete} {
			t.Run(c.name+", "+behavior, func(t *testing.T) {
				l := newTestLog(t)
				l.createSession(session.Session{ID: "s", Node: "N1", Behavior: behavior, LockDelay: time.Second,
					NodeChecks: []string{"health"}, ServiceChecks: []session.ServiceCheck{{ID: "web"}}})
				l.createSession(session.Session{ID: "other", Node: "n2", Behavior: behavior})
				if !l.acquire("s", "k") || !l.acquire("other", "k2") || l.acquire("other", "k") {
					t.Fatal("the locks are wrong")
				}
				before := l.describeKey("k")
				c.cause(l)
				if got := l.sessionIDs(); got != c.left {
					t.Fatalf("sessions %q, want %q", got, c.left)
				}
				want, free := fmt.Sprintf("by s held: locks:1 at:%d", l.index), false
				switch {
				case c.left != "other":
					want = before
				case behavior == session.Delete:
					want = "none"
				}
				if got := l.describeKey("k"); got != want {
					t.Errorf("key %q, want %q", got, want)
				}
				if got := l.acquire("other", "k"); got != free {
					t.Errorf("acquired %t during the lock-delay", got)
				}
				if got := l.describeKey("k2"); !strings.Contains(got, "held:other") {
					t.Errorf("the lock of another session has ended: %s", got)
				}
			})
		}
	}
}

func TestSessionsThatCannotBeCreated(t *testing.T) {
	l := newTestLog(t)
	l.setCheckStatus("n1", "disk", "critical")
	for _, c := range []struct {
		s    session.Session
		want string
	}{
		{session.Session{ID: "s", Node: "n3"}, "Missing node registration"},
		{session.Session{ID: "s", Node: "n1", NodeChecks: []string{"nope"}}, "Missing check 'nope' registration"},
		{session.Session{ID: "s", Node: "n1", ServiceChecks: []session.ServiceCheck{{ID: "nope"}}}, "Missing check 'nope' registration"},
		{session.Session{ID: "s", Node: "n1", NodeChecks: []string{"health", "disk"}}, "Check 'disk' is in critical state"},
	} {
		l.index++
		_, err := storetest.TryApply(t, l.db, l.index, session.TypeCreate, &session.Creation{Session: c.s})
		if err == nil || err.Error() != c.want {
			t.Errorf("%+v: %v, want %q", c.s, err, c.want)
		}
	}
	if got := l.sessionIDs(); got != "" {
		t.Errorf("sessions %q", got)
	}
}

func TestLocks(t *testing.T) {
	l := newTestLog(t)
	l.createSession(session.Session{ID: "a", Node: "n1"})
	l.createSession(session.Session{ID: "b", Node: "n1"})
	lock := func(op session.Op, id, value string) func() any {
		return func() any {
			return l.apply(session.TypeLock, &session.Lock{Op: op, Session: id, Key: "k", Value: []byte(value)})
		}
	}
	change := func(c kv.Change) func() any { return func() any { return l.apply(kv.TypeChange, &c) } }
	for i, c := range []struct {
		name string
		do   func() any
		ok   bool
		want string // %d is the index of the step
	}{
		{"lock a new key", lock(session.Acquire, "a", "1"), true, "1 held:a locks:1 at:%d"},
		{"another session is refused", lock(session.Acquire, "b", "2"), false, "1 held:a locks:1 at:6"},
		{"the holder writes", lock(session.Acquire, "a", "3"), true, "3 held:a locks:1 at:%d"},
		{"writing the same changes nothing", lock(session.Acquire, "a", "3"), true, "3 held:a locks:1 at:8"},
		{"a write without the lock keeps it", change(kv.Change{Op: kv.Set, Key: "k", Value: []byte("4")}), true, "4 held:a locks:1 at:%d"},
		{"only the holder unlocks", lock(session.Unlock, "b", "5"), false, "4 held:a locks:1 at:10"},
		{"unlock writes the value", lock(session.Unlock, "a", "6"), true, "6 held: locks:1 at:%d"},
		{"unlock again", lock(session.Unlock, "a", "7"), false, "6 held: locks:1 at:12"},
		{"no lock-delay after an unlock", lock(session.Acquire, "b", "8"), true, "8 held:b locks:2 at:%d"},
		{"delete the locked key", change(kv.Change{Op: kv.Delete, Key: "k"}), true, "none"},
		{"no lock-delay after a deletion", lock(session.Acquire, "a", "9"), true, "9 held:a locks:3 at:%d"},
		{"delete it with its tree", change(kv.Change{Op: kv.DeleteTree, Key: "k"}), true, "none"},
		{"write it again", change(kv.Change{Op: kv.Set, Key: "k", Value: []byte("10")}), true, "10 held: locks:0 at:%d"},
		{"its locks are counted on", lock(session.Acquire, "b", "11"), true, "11 held:b locks:4 at:%d"},
		{"delete everything", change(kv.Change{Op: kv.DeleteTree}), true, "none"},
		{"its tombstone is deleted", func() any { return l.apply(kv.TypeReap, &kv.Reap{Index: l.index}) != 0 }, true, "none"},
		{"its locks are still counted on", lock(session.Acquire, "b", "12"), true, "12 held:b locks:5 at:%d"},
	} {
		if got := c.do(); got != c.ok {
			t.Errorf("%d %s: %v, want %t", i, c.name, got, c.ok)
		}
		want := c.want
		if strings.Contains(want, "%d") {
			want = fmt.Sprintf(want, l.index)
		}
		if got := l.describeKey("k"); got != want {
			t.Errorf("%d %s: %q, want %q", i, c.name, got, want)
		}
	}
	for id, want := range map[string]string{"": "missing session", "nope": `invalid session "nope"`} {
		l.index++
		if _, err := storetest.TryApply(t, l.db, l.index, session.TypeLock, &session.Lock{Op: session.Acquire, Session: id, Key: "x"}); err == nil || err.Error() != want {
			t.Errorf("lock with session %q: %v, want %q", id, err, want)
		}
	}
}

func TestLockDelayExpires(t *testing.T) {
	l := newTestLog(t)
	end := func(id string) { l.apply(session.TypeInvalidate, &session.Invalidation{IDs: []string{id}}) }
	for _, id := range []string{"a", "b", "c"} {
		l.createSession(session.Session{ID: id, Node: "n1", LockDelay: time.Hour})
	}
	l.acquire("a", "k")
	end("a")
	tx, _ := l.db.Read()
	delays, err := kv.LockDelays(nil, tx)
	if err != nil || len(delays) != 1 || delays[0].Key != "k" || delays[0].Time != session.MaxLockDelay {
		t.Fatalf("delays %+v, %v", delays, err)
	}
	first := *delays[0]
	l.apply(kv.TypeExpireLockDelays, &kv.ExpireLockDelays{Delays: []kv.LockDelay{first}})
	if !l.acquire("b", "k") {
		t.Fatal("the key is still delayed")
	}
	end("b")
	// A repeated entry does not expire the key's next delay.
	l.apply(kv.TypeExpireLockDelays, &kv.ExpireLockDelays{Delays: []kv.LockDelay{first}})
	if l.acquire("c", "k") {
		t.Error("the second delay has ended with the first one")
	}
}

// TestReplay applies random commands, and checks that every lock has a session and a new number.
func TestReplay(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var entries []store.Entry
	locks := map[string]uint64{}
	db := storetest.Open(t, modules()...)
	for i := range 4000 {
		id, key, node := fmt.Sprint("s", r.IntN(9)), fmt.Sprint("k/", r.IntN(5)), fmt.Sprint("n", r.IntN(3))
		var typ uint8
		var body codec.Message
		switch r.IntN(12) {
		case 0:
			typ, body = session.TypeInvalidate, &session.Invalidation{IDs: []string{id}}
		case 1, 2:
			typ, body = session.TypeCreate, &session.Creation{Session: session.Session{ID: id, Node: node, NodeChecks: []string{"c"}, LockDelay: time.Duration(r.IntN(2)),
				Behavior: []string{session.Release, session.Delete}[r.IntN(2)]}}
		case 3, 4:
			typ, body = catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: node, Address: "10.0.0.1"},
				Checks: []*catalog.Check{{CheckID: "c", Status: []string{"passing", "passing", "critical"}[r.IntN(3)]}}}
		case 5:
			typ, body = kv.TypeChange, &kv.Change{Op: []kv.Op{kv.Delete, kv.DeleteTree, kv.Set}[r.IntN(3)], Key: key}
		case 6:
			typ, body = kv.TypeExpireLockDelays, &kv.ExpireLockDelays{Delays: []kv.LockDelay{{Key: key, Index: uint64(i - r.IntN(20))}}}
		case 7:
			typ, body = kv.TypeReap, &kv.Reap{Index: uint64(max(0, i-100))}
		default:
			typ, body = session.TypeLock, &session.Lock{Op: session.Op(1 + r.IntN(2)), Session: id, Key: key, Value: []byte{byte(i)}}
		}
		encoded, err := codec.Encode(body)
		if err != nil {
			t.Fatal(err)
		}
		e := store.Entry{Index: uint64(i + 1), Type: typ, Body: encoded}
		entries = append(entries, e)
		tx, _ := db.Read()
		before := map[string]string{}
		all, _, _ := kv.List(t.Context(), nil, tx, "")
		for _, x := range all {
			before[x.Key] = x.Session
		}
		db.Apply([]store.Entry{e})
		tx, _ = db.Read()
		all, _, _ = kv.List(t.Context(), nil, tx, "")
		for _, x := range all {
			if x.Session == "" {
				continue
			}
			if s, _, err := session.Get(nil, tx, x.Session); s == nil || err != nil {
				t.Fatalf("entry %d: %s is held by %s, which does not exist (%v)", i, x.Key, x.Session, err)
			}
			if before[x.Key] != x.Session {
				if x.LockIndex <= locks[x.Key] {
					t.Fatalf("entry %d: lock %d of %s follows lock %d", i, x.LockIndex, x.Key, locks[x.Key])
				}
				locks[x.Key] = x.LockIndex
			}
		}
	}
	if len(locks) < 5 {
		t.Fatalf("only %d keys were locked", len(locks))
	}
	storetest.CheckDeterminism(t, entries, modules()...)
}

// TestLockedKeysDoNotExpire writes a key with a TTL while a session holds it.
func TestLockedKeysDoNotExpire(t *testing.T) {
	l := newTestLog(t)
	l.createSession(session.Session{ID: "s", Node: "n1"})
	l.apply(kv.TypeExpiring, &kv.Change{Op: kv.Set, Key: "k", Expires: 1000})
	l.acquire("s", "k")
	l.apply(kv.TypeExpiry, &kv.Expiry{Keys: []kv.ExpiredKey{{Key: "k", Index: l.index}}, Now: 2000})
	if got := l.describeKey("k"); got == "none" {
		t.Error("the key has expired")
	}
	if _, err := storetest.TryApply(t, l.db, l.index+1, kv.TypeExpiring, &kv.Change{Op: kv.Set, Key: "k", Expires: 1000}); !failure.Is(err, failure.Invalid) {
		t.Errorf("a ttl for a locked key: %v", err)
	}
}
