package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestWritesInFlightAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &writes{cfg: &Config{MaxInFlightBytes: 10}}
		done, err := w.admit(6)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.admit(5); !failure.Is(err, failure.RateLimited) {
			t.Errorf("admit(5) with 6 of 10 bytes in flight = %v, want RateLimited", err)
		}
		if _, err := w.admit(4); err != nil {
			t.Errorf("admit(4) with 6 of 10 bytes in flight = %v", err)
		} else {
			w.bytes.Add(-4)
			w.waiting.Add(-1)
		}
		w.closed.Store(true)
		if _, err := w.admit(1); !failure.Is(err, failure.Unavailable) {
			t.Errorf("admit after the writes were closed = %v, want Unavailable", err)
		}
		began := time.Now()
		time.AfterFunc(time.Second, done)
		w.drain(t.Context(), time.Millisecond)
		if took := time.Since(began); took < time.Second || w.waiting.Load() != 0 || w.bytes.Load() != 0 {
			t.Errorf("drained after %s with %d bytes in flight, want at least %s and none", took, w.bytes.Load(), time.Second)
		}
	})
}

func TestWritesWithoutRoom(t *testing.T) {
	now := time.Now()
	offered := &fullDisk{since: now, err: errNoRoom}
	offered.offered.Store(&now)
	several, one := testElections(nil, nil), testElections(nil, nil)
	several.raft.Store(startRaft(t, voter("s1"), voter("s2")))
	one.raft.Store(startRaft(t, voter("s1")))
	for _, c := range []struct {
		name      string
		full      *fullDisk
		stuck     *time.Time
		elections *elections
		want      failure.Kind
	}{
		{"a disk with room", nil, nil, several, 0},
		{"no majority stores anything", nil, &now, several, failure.NotStored},
		{"a full disk, before another server leads", &fullDisk{since: now, err: errNoRoom}, nil, several, failure.NoLeader},
		{"a full disk, and no other server takes over", offered, nil, several, failure.NotStored},
		{"a full disk of the only server", &fullDisk{since: now, err: errNoRoom}, nil, one, failure.NotStored},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &space{watchdog: &watchdog{}, elections: c.elections}
			s.watchdog.full.Store(c.full)
			s.commits.stuck.Store(c.stuck)
			err := s.refuseWrite()
			if c.want == 0 && err != nil || c.want != 0 && !failure.Is(err, c.want) {
				t.Errorf("refuseWrite() = %v, want kind %v", err, c.want)
			}
		})
	}
}
