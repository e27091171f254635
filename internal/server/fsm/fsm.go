// Package fsm applies committed log entries to the store as transactions, and saves and restores snapshots of the
// store.
//
// A log entry is one byte with the command type, followed by the command body. Type 0 is a no-op: a new leader writes
// such an entry to commit the entries before it. With a body it is a mark, at which the servers compare their states.
// Raft delivers entries in batches, and each batch is one transaction. No other package calls store.DB.Apply and Load.
//
// Invariants: the package reads no clock and does not depend on map iteration order. An entry that cannot be decoded is
// rejected with an error and never crashes the process. The applied index advances only after readers see the batch's
// changes.
package fsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// TypeNoop is the command type of an entry that changes nothing.
const TypeNoop uint8 = 0

// MarkEntry returns a log entry that makes every server publish its state at that point of the log
// as [Machine.Marked]. Versions that do not know marks ignore the entry.
func MarkEntry() []byte { return []byte{TypeNoop, 'm'} }

// Marked is the state after a mark in the log was applied.
type Marked struct {
	Index uint64
	Tx    *store.Txn // keeps old rows in memory: call ReleaseMark soon
}

// Machine is the replicated state machine of one server. It implements
// raft.BatchingFSM, whose methods Raft calls one at a time. The other methods may be
// called by any goroutine.
type Machine struct {
	db              *store.DB
	applied         atomic.Uint64
	marked          watchable.Value[Marked]
	entries         []store.Entry // reused between batches
	responseIndexes []int

	mu             sync.Mutex
	appliedChanged chan struct{} // closed when applied advances; nil while no caller waits
}

// New returns a machine that stores its state in db. db must be empty and have no other writer.
func New(db *store.DB) *Machine { return &Machine{db: db} }

// AppliedIndex returns the index of the newest entry whose changes are visible to readers.
func (m *Machine) AppliedIndex() uint64 { return m.applied.Load() }

// WaitApplied blocks until the entry at index is applied. If ctx is canceled first, it returns ctx's error.
func (m *Machine) WaitApplied(ctx context.Context, index uint64) error {
	for m.applied.Load() < index {
		m.mu.Lock()
		if m.appliedChanged == nil {
			m.appliedChanged = make(chan struct{})
		}
		changed := m.appliedChanged
		m.mu.Unlock()
		if m.applied.Load() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (m *Machine) publishAppliedIndex(index uint64) {
	m.applied.Store(index)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.appliedChanged != nil {
		close(m.appliedChanged)
		m.appliedChanged = nil
	}
}

// Apply implements raft.FSM for a single entry.
func (m *Machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. The response to a command is its result, or an error if the command was
// rejected. The response to a configuration entry is nil.
func (m *Machine) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	m.entries, m.responseIndexes = m.entries[:0], m.responseIndexes[:0]
	for i, l := range logs {
		if l.Type != raft.LogCommand || failpoint.On(failpoint.LooseApply) && rand.N(500) == 0 {
			continue
		}
		e, err := codec.DecodeEntry(l.Data)
		switch {
		case err != nil:
			responses[i] = fmt.Errorf("log entry %d: %w", l.Index, err)
		case e.Type != TypeNoop:
			m.entries = append(m.entries, store.Entry{Index: l.Index, Type: e.Type, Body: e.Body})
			m.responseIndexes = append(m.responseIndexes, i)
		case len(e.Body) > 0:
			m.applyBufferedEntries(responses) // the published state must not contain later entries
			tx, _ := m.db.Read()
			m.marked.Set(Marked{Index: l.Index, Tx: tx})
		}
	}
	m.applyBufferedEntries(responses)
	m.publishAppliedIndex(logs[len(logs)-1].Index)
	return responses
}

// applyBufferedEntries applies m.entries in one transaction.
func (m *Machine) applyBufferedEntries(responses []any) {
	if len(m.entries) == 0 {
		return
	}
	for i, r := range m.db.Apply(m.entries) {
		responses[m.responseIndexes[i]] = r.Value
		if r.Err != nil {
			responses[m.responseIndexes[i]] = r.Err
		}
	}
	clear(m.entries) // release the memory of the bodies
	m.entries, m.responseIndexes = m.entries[:0], m.responseIndexes[:0]
}

// Marked returns the state at the newest mark. Its value is the zero Marked after [Machine.ReleaseMark].
func (m *Machine) Marked() *watchable.Value[Marked] { return &m.marked }

// ReleaseMark releases the state at the mark with this index. It does nothing if a newer mark was applied.
func (m *Machine) ReleaseMark(index uint64) {
	m.marked.Update(func(now Marked) Marked {
		if now.Index == index {
			return Marked{}
		}
		return now
	})
}

// snapshotMagic starts a snapshot stream. The applied index follows as a uvarint, then the state.
const snapshotMagic = "ctl-state-1\n"

// Snapshot implements raft.FSM. It copies nothing. Further entries are applied while the
// snapshot is written.
func (m *Machine) Snapshot() (raft.FSMSnapshot, error) {
	return &snapshot{content: m.db.Snapshot(), applied: m.applied.Load()}, nil
}

type snapshot struct {
	content *store.Snapshot
	applied uint64
}

// Persist implements raft.FSMSnapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.writeTo(sink); err != nil {
		return errors.Join(fmt.Errorf("persist snapshot %s: %w", sink.ID(), err), sink.Cancel())
	}
	return sink.Close()
}

func (s *snapshot) writeTo(w io.Writer) error {
	if _, err := w.Write(binary.AppendUvarint([]byte(snapshotMagic), s.applied)); err != nil {
		return err
	}
	return s.content.Persist(w)
}

// Release implements raft.FSMSnapshot.
func (s *snapshot) Release() {}

// Restore implements raft.FSM. It replaces the state with the snapshot's. If any part of the snapshot cannot be
// decoded, the state does not change.
func (m *Machine) Restore(rc io.ReadCloser) error {
	err := m.restoreFrom(rc)
	return errors.Join(err, rc.Close())
}

func (m *Machine) restoreFrom(r io.Reader) error {
	head := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, head); err != nil || string(head) != snapshotMagic {
		return failure.Newf(failure.Invalid, "restore: the snapshot does not start with %q", snapshotMagic)
	}
	applied, err := binary.ReadUvarint(unbufferedByteReader{r})
	if err != nil {
		return fmt.Errorf("restore: read applied index: %w", err)
	}
	if err := m.db.Load(r); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	m.publishAppliedIndex(applied)
	return nil
}

// unbufferedByteReader implements io.ByteReader without a buffer, so that the stream's next reader misses no
// byte.
type unbufferedByteReader struct{ io.Reader }

func (o unbufferedByteReader) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(o.Reader, b[:])
	return b[0], err
}
