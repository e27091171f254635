package consensus

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/snapshot"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// machine wraps the StateMachine. It removes the frame from snapshots, keeps the index of the
// applied configuration, and records on disk the last applied index of a complete state.
type machine struct {
	StateMachine
	configurationIndex atomic.Uint64
	// end stops the Node after an unknown command; it is nil before raft runs. unknown is the
	// error for that command.
	end      func(error) error
	unknown  error
	complete atomic.Bool // see Node.Complete

	// note records on disk the index up to which entries are about to be applied. It is called
	// only after the state was complete once, because after a restart this index counts as the
	// whole state of this server.
	note   func(index uint64)
	mu     sync.Mutex // held while a batch is applied
	noting bool

	// replay is the time that applying the entries after the newest snapshot has taken, in nanoseconds. After a restart, it takes
	// about as long again.
	replay atomic.Int64
}

// completed marks the state as complete, because it has caught up with the leader.
func (m *machine) completed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noting = true
	m.note(m.AppliedIndex())
	m.complete.Store(true)
}

// ApplyBatch implements raft.BatchingFSM.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.noting {
		m.note(logs[len(logs)-1].Index)
	}
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			m.configurationIndex.Store(l.Index)
		}
	}
	begun := time.Now()
	responses := m.StateMachine.ApplyBatch(logs)
	m.replay.Add(int64(time.Since(begun)))
	for i, r := range responses {
		if err, refused := r.(error); refused && failure.Is(err, failure.Unsupported) {
			// Newer servers have applied it, so without it the state would differ.
			m.unknown = fmt.Errorf("apply log entry %d: %w: upgrade this server", logs[i].Index, err)
			if m.end != nil {
				_ = m.end(m.unknown) // returns after the Node has stopped
			}
			return responses
		}
	}
	return responses
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.replay.Store(0)
	return m.StateMachine.Snapshot()
}

// Restore implements raft.FSM.
func (m *machine) Restore(rc io.ReadCloser) error {
	h, state, err := snapshot.NewReader(rc)
	if err != nil {
		return err
	}
	m.configurationIndex.Store(h.ConfigurationIndex)
	m.replay.Store(0)
	return m.StateMachine.Restore(struct {
		io.Reader
		io.Closer
	}{state, rc})
}
