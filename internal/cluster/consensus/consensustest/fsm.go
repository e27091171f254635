// Package consensustest provides an in-memory state machine and network for testing packages that use package
// consensus. Both work in a testing/synctest bubble.
package consensustest

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// FSM is a state machine that stores every command in order. It implements consensus.StateMachine. The response to a
// command is the number of commands before it. A command that begins with '!' is rejected with an error, and one that
// begins with '?' is rejected as a command from a newer version. A command of one zero byte is a no-op. The zero FSM is
// ready to use.
type FSM struct {
	mu      sync.Mutex
	state   state
	changed chan struct{}
}

type state struct {
	Commands []string
	Applied  uint64
}

// ErrRejected is the response to a command that begins with '!'.
var ErrRejected = errors.New("command refused")

// Apply implements raft.FSM.
func (m *FSM) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (m *FSM) ApplyBatch(logs []*raft.Log) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make([]any, len(logs))
	for i, l := range logs {
		m.state.Applied = l.Index
		switch {
		case l.Type != raft.LogCommand || string(l.Data) == "\x00":
		case len(l.Data) > 0 && l.Data[0] == '!':
			out[i] = ErrRejected
		case len(l.Data) > 0 && l.Data[0] == '?':
			out[i] = failure.New(failure.Unsupported, "unknown command")
		default:
			out[i] = len(m.state.Commands)
			m.state.Commands = append(m.state.Commands, string(l.Data))
		}
	}
	m.notifyWaitersLocked()
	return out
}

// notifyWaitersLocked wakes the callers of WaitApplied.
func (m *FSM) notifyWaitersLocked() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// Commands returns the applied commands in order.
func (m *FSM) Commands() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]string(nil), m.state.Commands...)
}

// AppliedIndex returns the index of the newest applied entry.
func (m *FSM) AppliedIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Applied
}

// WaitApplied blocks until AppliedIndex is at least index or ctx is done.
func (m *FSM) WaitApplied(ctx context.Context, index uint64) error {
	for {
		m.mu.Lock()
		if m.state.Applied >= index {
			m.mu.Unlock()
			return nil
		}
		if m.changed == nil {
			m.changed = make(chan struct{})
		}
		changed := m.changed
		m.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Snapshot implements raft.FSM.
func (m *FSM) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, err := json.Marshal(m.state)
	return snapshot(b), err
}

type snapshot []byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s snapshot) Release() {}

// Restore implements raft.FSM.
func (m *FSM) Restore(r io.ReadCloser) error {
	var next state
	if err := json.NewDecoder(r).Decode(&next); err != nil {
		return errors.Join(err, r.Close())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = next
	m.notifyWaitersLocked()
	return r.Close()
}
