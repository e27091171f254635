package workload

import (
	"fmt"
	"testing"
	"time"
)

// TestLockRecordCheck has session a, which holds lock 1 with a TTL of 10 s and a lock-delay of 2 s
// and was renewed 5 s after the start, and session b.
func TestLockRecordCheck(t *testing.T) {
	t.Parallel()
	row := func(session string, number uint64) lockRow {
		return lockRow{Key: "k", Session: session, LockIndex: number}
	}
	seen := func(r *lockRecord, session string, number uint64, at int) {
		r.seen(row(session, number), ms(at)-1, ms(at))
	}
	for _, c := range []struct {
		name string
		do   func(r *lockRecord)
		want string // the broken promise, "" for none
	}{
		{"the next holder after TTL and delay", func(r *lockRecord) { seen(r, "b", 2, 17_000) }, ""},
		{"the next holder within the TTL", func(r *lockRecord) { seen(r, "b", 2, 14_999) }, PromiseOneHolder},
		{"the next holder within the delay", func(r *lockRecord) { seen(r, "b", 2, 16_999) }, PromiseLockDelay},
		{"the delay begins when the session has ended", func(r *lockRecord) { seen(r, "a", 1, 18_000); seen(r, "b", 2, 19_000) }, PromiseLockDelay},
		{"no delay after an unlock", func(r *lockRecord) { r.closed("a", ms(6000), true); seen(r, "b", 2, 6001) }, ""},
		{"a delay after the session was destroyed", func(r *lockRecord) { r.closed("a", ms(6000), false); seen(r, "b", 2, 7999) }, PromiseLockDelay},
		{"the delay after the session was destroyed has ended", func(r *lockRecord) { r.closed("a", ms(6000), false); seen(r, "b", 2, 8000) }, ""},
		{"a session is missing within its TTL", func(r *lockRecord) { r.missing("a", ms(14_000)) }, PromiseSessionLives},
		{"a session is missing after its TTL", func(r *lockRecord) { r.missing("a", ms(15_000)) }, ""},
		{"a session is missing after an outage", func(r *lockRecord) { r.Outage(ms(6000), ms(40_000)); r.missing("a", ms(49_999)) }, PromiseSessionLives},
		{"a session had ended before an outage", func(r *lockRecord) { r.Outage(ms(16_000), ms(40_000)); r.missing("a", ms(16_000)) }, ""},
		{"another session has the same number", func(r *lockRecord) { seen(r, "b", 1, 30_000) }, PromiseLockNumber},
		{"the number decreases", func(r *lockRecord) { seen(r, "b", 3, 30_000); seen(r, "a", 2, 31_000) }, PromiseLockNumber},
		{"two writers with the same number", func(r *lockRecord) { r.write(row("a", 1)); r.write(row("b", 1)) }, PromiseOneWriter},
		{"an earlier holder writes", func(r *lockRecord) { r.write(row("b", 2)); r.write(row("a", 1)) }, ""},
	} {
		r := newLockRecord()
		r.created(lockSession{id: "a", ttl: 10 * time.Second, delay: 2 * time.Second})
		r.created(lockSession{id: "b", ttl: 10 * time.Second, renewed: time.Hour})
		seen(r, "a", 1, 1000)
		r.renewed("a", ms(5000))
		c.do(r)
		got := ""
		if bad := r.Check(); len(bad) > 0 {
			got = bad[0].Promise
		}
		if got != c.want {
			t.Errorf("%s: broken promise %q, want %q", c.name, got, c.want)
		}
	}
}

func TestLockRecordCounts(t *testing.T) {
	t.Parallel()
	r := newLockRecord()
	for i := range 4 {
		id := fmt.Sprint(i)
		r.created(lockSession{id: id})
		r.seen(lockRow{Key: "k", Session: id, LockIndex: uint64(i + 1)}, ms(i), ms(i))
	}
	r.closed("1", 1, true)
	r.write(lockRow{Key: "k", Session: "1", LockIndex: 2})
	r.write(lockRow{Key: "k", Session: "0", LockIndex: 1})
	if got, writes := r.HandOvers(), r.Writes(); got != 2 || writes != (LockWrites{Accepted: 1, Refused: 1}) {
		t.Errorf("%d hand-overs and writes %+v, want 2 and one of each", got, writes)
	}
}
