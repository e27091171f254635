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

// fsmWrapper wraps the StateMachine. It strips the frame from snapshots, tracks the index of the applied configuration,
// and persists the last applied index of a complete state.
type fsmWrapper struct {
	StateMachine
	configurationIndex atomic.Uint64
	// stopNode stops the Node after an unknown command; it is nil before raft runs. unknownCommandErr is the error for
	// that command.
	stopNode          func(error) error
	unknownCommandErr error
	complete          atomic.Bool // see Node.HasCompleteState

	// persistAppliedIndex persists the index up to which entries are about to be applied. It is called only once the
	// state has been complete, because after a restart this index counts as the server's whole state.
	recordApplied func(index uint64)
	mu            sync.Mutex // held while a batch is applied
	recording     bool

	// replayNanos is the time spent applying the entries after the newest snapshot. Replaying them after a restart
	// takes about as long.
	replayNanos atomic.Int64
}

// markCaughtUp marks the state as complete, because it has caught up with the leader.
func (m *fsmWrapper) markCaughtUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recording = true
	m.recordApplied(m.AppliedIndex())
	m.complete.Store(true)
}

// ApplyBatch implements raft.BatchingFSM.
func (m *fsmWrapper) ApplyBatch(logs []*raft.Log) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.recording {
		m.recordApplied(logs[len(logs)-1].Index)
	}
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			m.configurationIndex.Store(l.Index)
		}
	}
	begun := time.Now()
	responses := m.StateMachine.ApplyBatch(logs)
	m.replayNanos.Add(int64(time.Since(begun)))
	for i, r := range responses {
		if err, rejected := r.(error); rejected && failure.Is(err, failure.Unsupported) {
			// Newer servers have applied it, so without it the state would differ.
			m.unknownCommandErr = fmt.Errorf("apply log entry %d: %w; upgrade this server", logs[i].Index, err)
			if m.stopNode != nil {
				_ = m.stopNode(m.unknownCommandErr) // returns after the Node has stopped
			}
			return responses
		}
	}
	return responses
}

// Snapshot implements raft.FSM.
func (m *fsmWrapper) Snapshot() (raft.FSMSnapshot, error) {
	m.replayNanos.Store(0)
	return m.StateMachine.Snapshot()
}

// Restore implements raft.FSM.
func (m *fsmWrapper) Restore(rc io.ReadCloser) error {
	h, state, err := snapshot.NewReader(rc)
	if err != nil {
		return err
	}
	m.configurationIndex.Store(h.ConfigurationIndex)
	m.replayNanos.Store(0)
	return m.StateMachine.Restore(struct {
		io.Reader
		io.Closer
	}{state, rc})
}
