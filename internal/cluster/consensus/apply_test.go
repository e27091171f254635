package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestWritesInFlightAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &proposer{cfg: &Config{MaxInFlightBytes: 10}}
		done, err := w.reserveInFlight(6)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.reserveInFlight(5); !failure.Is(err, failure.RateLimited) {
			t.Errorf("admit(5) with 6 of 10 bytes in flight = %v, want RateLimited", err)
		}
		if _, err := w.reserveInFlight(4); err != nil {
			t.Errorf("admit(4) with 6 of 10 bytes in flight = %v", err)
		} else {
			w.inFlightBytes.Add(-4)
			w.inFlight.Add(-1)
		}
		w.closed.Store(true)
		if _, err := w.reserveInFlight(1); !failure.Is(err, failure.Unavailable) {
			t.Errorf("admit after the writes were closed = %v, want Unavailable", err)
		}
		began := time.Now()
		time.AfterFunc(time.Second, done)
		w.waitUntilDrained(t.Context(), time.Millisecond)
		if took := time.Since(began); took < time.Second || w.inFlight.Load() != 0 || w.inFlightBytes.Load() != 0 {
			t.Errorf("drained after %s with %d bytes in flight, want at least %s and none", took, w.inFlightBytes.Load(), time.Second)
		}
	})
}

func TestWritesOnFullDisk(t *testing.T) {
	now := time.Now()
	offered := &diskFullState{since: now, err: errNoSpace}
	offered.transferFailedAt.Store(&now)
	several, one := newTestElectionPolicy(nil, nil), newTestElectionPolicy(nil, nil)
	several.raft.Store(startRaft(t, newVoter("s1"), newVoter("s2")))
	one.raft.Store(startRaft(t, newVoter("s1")))
	for _, c := range []struct {
		name      string
		full      *diskFullState
		stuck     *time.Time
		elections *electionPolicy
		want      failure.Kind
	}{
		{"a disk with room", nil, nil, several, 0},
		{"no majority stores anything", nil, &now, several, failure.NotStored},
		{"a full disk, before another server leads", &diskFullState{since: now, err: errNoSpace}, nil, several, failure.NoLeader},
		{"a full disk, and no other server takes over", offered, nil, several, failure.NotStored},
		{"a full disk of the only server", &diskFullState{since: now, err: errNoSpace}, nil, one, failure.NotStored},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &spaceMonitor{watchdog: &diskWatchdog{}, elections: c.elections}
			s.watchdog.full.Store(c.full)
			s.commits.stuckSince.Store(c.stuck)
			err := s.checkWritable()
			if c.want == 0 && err != nil || c.want != 0 && !failure.Is(err, c.want) {
				t.Errorf("refuseWrite() = %v, want kind %v", err, c.want)
			}
		})
	}
}
