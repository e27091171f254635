package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// Mark is a high-water mark: it holds lower bounds for a server's log, snapshot and term. If the state on disk is below
// them, it has lost data.
type Mark struct {
	LogIndex  uint64 // the last entry of the log; 0 if the log was empty
	LogTerm   uint64
	LogSum    uint32 // the checksum of that entry
	SnapIndex uint64 // the last entry in the newest snapshot; 0 if there was none
	SnapTerm  uint64
	Term      uint64 // the highest stored term
	Applied   uint64 // see RecordApplied; 0 if unknown
}

// Index returns the highest index in the log or the snapshot.
func (m Mark) Index() uint64 { return max(m.LogIndex, m.SnapIndex) }

// The file has two slots, one page apart, each with its own checksum. Writes alternate between them, so that a power
// failure during a write leaves the other slot intact. That slot is at most one batch older, and never ahead of the
// log, because the mark is always lowered in both slots.
const (
	markMagic    = 0x6b72614d // "Mark"
	markSlotSize = 64
	markSlotGap  = 4096
	markFileSize = markSlotGap + markSlotSize
)

type markFile struct {
	path string
	f    durable.File

	mu    sync.Mutex
	cur   Mark
	seq   uint64
	dirty bool // written but not fsynced
}

// openOrCreateMarkFile opens or creates the file. found reports whether it existed.
func openOrCreateMarkFile(files durable.FS, path string) (m *markFile, existed bool, err error) {
	f, err := files.OpenFile(path, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		m, err = createMark(files, path)
		return m, false, err
	}
	if err != nil {
		return nil, false, err
	}
	m = &markFile{path: path, f: f}
	if err := m.load(); err != nil {
		return nil, true, errors.Join(err, f.Close())
	}
	return m, true, nil
}

func createMark(files durable.FS, path string) (*markFile, error) {
	f, err := files.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	m := &markFile{path: path, f: f}
	err = m.updateAndSync(func(*Mark) {})
	if err == nil {
		err = files.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), files.Remove(path)) // an incomplete file would count as corruption
	}
	return m, nil
}

func (m *markFile) load() error {
	b := make([]byte, markFileSize)
	if _, err := m.f.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s: %w", m.path, err)
	}
	for at := 0; at < markFileSize; at += markSlotGap {
		if mark, seq, ok := decodeMark(b[at : at+markSlotSize]); ok && seq >= m.seq {
			m.cur, m.seq = mark, seq
		}
	}
	if m.seq == 0 {
		return &durable.CorruptionError{Path: m.path, Reason: "cannot check the Raft log for truncation because both records " +
			"in this file have invalid checksums; remove the file to accept the log as is"}
	}
	return nil
}

func (m *markFile) get() Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cur
}

// update changes the mark and writes it without an fsync: the change survives a process crash, but possibly not a power
// failure.
func (m *markFile) update(change func(*Mark)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.writeSlotLocked(change)
}

// updateAndSync changes the mark in both slots and fsyncs them, so that no older mark remains.
func (m *markFile) updateAndSync(change func(*Mark)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.writeSlotLocked(change); err != nil {
		return err
	}
	if err := m.writeSlotLocked(func(*Mark) {}); err != nil {
		return err
	}
	return m.syncLocked()
}

// sync fsyncs the changes made by update.
func (m *markFile) sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirty {
		return nil
	}
	return m.syncLocked()
}

func (m *markFile) close() error {
	return errors.Join(m.sync(), m.f.Close())
}

// writeSlotLocked changes the mark and writes it to the next slot.
func (m *markFile) writeSlotLocked(change func(*Mark)) error {
	next := m.cur
	change(&next)
	seq := m.seq + 1
	if _, err := m.f.WriteAt(encodeMark(next, seq), int64(seq%2)*markSlotGap); err != nil {
		return fmt.Errorf("write %s: %w", m.path, err)
	}
	m.cur, m.seq, m.dirty = next, seq, true
	return nil
}

func (m *markFile) syncLocked() error {
	applied, err := m.clearAppliedBeforeSync()
	if err != nil {
		return err
	}
	if err := m.f.Sync(); err != nil {
		return fmt.Errorf("fsync %s: %w", m.path, err)
	}
	if err := m.rewriteAppliedAfterSync(applied); err != nil {
		return err
	}
	m.dirty = false
	return nil
}

func encodeMark(m Mark, seq uint64) []byte {
	b := make([]byte, 0, markSlotSize)
	b = binary.LittleEndian.AppendUint32(b, markMagic)
	b = binary.LittleEndian.AppendUint64(b, seq)
	b = binary.LittleEndian.AppendUint64(b, m.LogIndex)
	b = binary.LittleEndian.AppendUint64(b, m.LogTerm)
	b = binary.LittleEndian.AppendUint32(b, m.LogSum)
	b = binary.LittleEndian.AppendUint64(b, m.SnapIndex)
	b = binary.LittleEndian.AppendUint64(b, m.SnapTerm)
	b = binary.LittleEndian.AppendUint64(b, m.Term)
	b = binary.LittleEndian.AppendUint32(b, m.encodeAppliedLag())
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, durable.CRC32CTable()))
}

func decodeMark(b []byte) (m Mark, seq uint64, ok bool) {
	if binary.LittleEndian.Uint32(b) != markMagic ||
		binary.LittleEndian.Uint32(b[60:]) != crc32.Checksum(b[:60], durable.CRC32CTable()) {
		return Mark{}, 0, false
	}
	m = Mark{
		LogIndex:  binary.LittleEndian.Uint64(b[12:]),
		LogTerm:   binary.LittleEndian.Uint64(b[20:]),
		LogSum:    binary.LittleEndian.Uint32(b[28:]),
		SnapIndex: binary.LittleEndian.Uint64(b[32:]),
		SnapTerm:  binary.LittleEndian.Uint64(b[40:]),
		Term:      binary.LittleEndian.Uint64(b[48:]),
	}
	m.Applied = m.decodeAppliedLag(binary.LittleEndian.Uint32(b[56:]))
	return m, binary.LittleEndian.Uint64(b[4:]), true
}
