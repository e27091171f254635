package consensus

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
)

// fullStable is a stable store whose disk can be full.
type fullStable struct {
	raftlog.Memory
	full atomic.Bool
}

func (s *fullStable) SetUint64(key []byte, value uint64) error {
	if s.full.Load() {
		return syscall.ENOSPC
	}
	return s.Memory.SetUint64(key, value)
}

// raft panics if its term cannot be stored, so storing it must block until there is free space.
// Storing a vote must fail.
func TestStoringTheTermWaitsForFreeSpace(t *testing.T) {
	for _, c := range []struct {
		name  string
		stops bool
		want  uint64
	}{{"until there is room", false, 7}, {"until the server stops", true, 0}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &fullStable{}
				w := newDiskWatchdog(&storage{logs: &s.Memory, stable: s}, slog.New(slog.DiscardHandler))
				s.full.Store(true)
				if err := w.SetUint64([]byte("LastVoteTerm"), 7); !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("a vote that cannot be stored: %v", err)
				}
				stored := make(chan error, 1)
				go func() { stored <- w.SetUint64([]byte(raftlog.KeyCurrentTerm), 7) }()
				time.Sleep(time.Minute)
				select {
				case err := <-stored:
					t.Fatalf("SetUint64 returned %v while the disk is full", err)
				default:
				}
				if c.stops {
					close(w.stopped)
				} else {
					s.full.Store(false)
				}
				if err := <-stored; err != nil {
					t.Errorf("SetUint64 = %v, on which raft panics", err)
				}
				if got, _ := s.GetUint64([]byte(raftlog.KeyCurrentTerm)); got != c.want {
					t.Errorf("stored term = %d, want %d", got, c.want)
				}
				if err := w.StoreLog(&raft.Log{Index: 1, Term: 7}); c.stops != (err != nil) {
					t.Errorf("an entry of that term: %v", err)
				}
			})
		})
	}
}
