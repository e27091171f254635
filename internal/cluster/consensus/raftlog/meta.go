package raftlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// metaFormat is the version of the directory's layout and of the entries' encoding.
const metaFormat = 1

// metaFile stores the list of segments, the term and the vote in one file with a checksum, which is
// always replaced as a whole. It implements types.MetaStore instead of raft-wal's bolt database,
// which maps its file into memory without verification (a truncated file kills the process) and
// waits without limit for its lock.
type metaFile struct {
	path  string
	space *spaceReserve

	mu      sync.Mutex
	found   bool // the file existed when it was opened
	content metaContent
}

type metaContent struct {
	Format int
	Log    types.PersistentState
	Stable map[string][]byte
}

func openMeta(s *spaceReserve, path string) (*metaFile, error) {
	m := &metaFile{path: path, space: s, content: metaContent{Format: metaFormat}}
	b, err := durable.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &m.content); err != nil {
		return nil, &durable.CorruptionError{Path: path, Reason: "cannot decode file", Err: err}
	}
	if m.content.Format != metaFormat {
		return nil, fmt.Errorf("%s uses format %d, but this version supports format %d; run the version that wrote it",
			path, m.content.Format, metaFormat)
	}
	m.found = true
	return m, nil
}

// Load implements types.MetaStore.
func (m *metaFile) Load(string) (types.PersistentState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.content.Log, nil
}

// CommitState implements types.MetaStore.
func (m *metaFile) CommitState(s types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.content
	next.Log = s
	return m.replaceContentLocked(next)
}

// GetStable implements types.MetaStore; it returns nil for a missing key.
func (m *metaFile) GetStable(key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.content.Stable[string(key)]), nil
}

// SetStable implements types.MetaStore. It writes nothing if the value has not changed, which
// happens at every start of raft.
func (m *metaFile) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old, ok := m.content.Stable[string(key)]; ok && bytes.Equal(old, value) {
		return nil
	}
	next := m.content
	next.Stable = maps.Clone(m.content.Stable)
	if next.Stable == nil {
		next.Stable = map[string][]byte{}
	}
	next.Stable[string(key)] = bytes.Clone(value)
	if string(key) == keyLastVoteTerm {
		// raft stores the candidate next. If that fails, the candidate of an earlier term must not
		// count as the vote in this term.
		delete(next.Stable, keyLastVoteCand)
	}
	return m.replaceContentLocked(next)
}

// Close implements io.Closer. It does nothing, because the file is open only while it is written.
func (m *metaFile) Close() error { return nil }

func (m *metaFile) replaceContentLocked(next metaContent) error {
	b, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("encode %s: %w", m.path, err)
	}
	if err := m.space.writeFreeingReserveIfFull(func() error { return durable.WriteFS(m.space, m.path, b) }); err != nil {
		return err
	}
	m.content = next
	return nil
}
