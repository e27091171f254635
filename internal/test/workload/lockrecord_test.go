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
		r.recordRead(row(session, number), ms(at)-1, ms(at))
	}
	for _, c := range []struct {
		name string
		do   func(r *lockRecord)
		want string // the violated invariant, "" for none
	}{
		{"the next holder after TTL and delay", func(r *lockRecord) { seen(r, "b", 2, 17_000) }, ""},
		{"the next holder within the TTL", func(r *lockRecord) { seen(r, "b", 2, 14_999) }, InvariantOneHolder},
		{"the next holder within the delay", func(r *lockRecord) { seen(r, "b", 2, 16_999) }, InvariantLockDelay},
		{"the delay begins when the session has ended", func(r *lockRecord) { seen(r, "a", 1, 18_000); seen(r, "b", 2, 19_000) }, InvariantLockDelay},
		{"no delay after an unlock", func(r *lockRecord) { r.recordRelease("a", ms(6000), true); seen(r, "b", 2, 6001) }, ""},
		{"a delay after the session was destroyed", func(r *lockRecord) { r.recordRelease("a", ms(6000), false); seen(r, "b", 2, 7999) }, InvariantLockDelay},
		{"the delay after the session was destroyed has ended", func(r *lockRecord) { r.recordRelease("a", ms(6000), false); seen(r, "b", 2, 8000) }, ""},
		{"a session is missing within its TTL", func(r *lockRecord) { r.recordSessionNotFound("a", ms(14_000)) }, InvariantSessionLives},
		{"a session is missing after its TTL", func(r *lockRecord) { r.recordSessionNotFound("a", ms(15_000)) }, ""},
		{"a session is missing after an outage", func(r *lockRecord) { r.RecordOutage(ms(6000), ms(40_000)); r.recordSessionNotFound("a", ms(49_999)) }, InvariantSessionLives},
		{"a session had ended before an outage", func(r *lockRecord) { r.RecordOutage(ms(16_000), ms(40_000)); r.recordSessionNotFound("a", ms(16_000)) }, ""},
		{"another session has the same number", func(r *lockRecord) { seen(r, "b", 1, 30_000) }, InvariantLockIndex},
		{"the number decreases", func(r *lockRecord) { seen(r, "b", 3, 30_000); seen(r, "a", 2, 31_000) }, InvariantLockIndex},
		{"two writers with the same number", func(r *lockRecord) { r.recordFencedWrite(row("a", 1)); r.recordFencedWrite(row("b", 1)) }, InvariantOneWriter},
		{"an earlier holder writes", func(r *lockRecord) { r.recordFencedWrite(row("b", 2)); r.recordFencedWrite(row("a", 1)) }, ""},
	} {
		r := newLockRecord()
		r.recordSession(lockSession{id: "a", ttl: 10 * time.Second, delay: 2 * time.Second})
		r.recordSession(lockSession{id: "b", ttl: 10 * time.Second, renewed: time.Hour})
		seen(r, "a", 1, 1000)
		r.recordRenewal("a", ms(5000))
		c.do(r)
		got := ""
		if violations := r.Check(); len(violations) > 0 {
			got = violations[0].Invariant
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
		r.recordSession(lockSession{id: id})
		r.recordRead(lockRow{Key: "k", Session: id, LockIndex: uint64(i + 1)}, ms(i), ms(i))
	}
	r.recordRelease("1", 1, true)
	r.recordFencedWrite(lockRow{Key: "k", Session: "1", LockIndex: 2})
	r.recordFencedWrite(lockRow{Key: "k", Session: "0", LockIndex: 1})
	if got, writes := r.CountHandovers(), r.WriteCounts(); got != 2 || writes != (LockWrites{Accepted: 1, Refused: 1}) {
		t.Errorf("%d hand-overs and writes %+v, want 2 and one of each", got, writes)
	}
}
