package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// The names of the files in Config.Dir.
const (
	logDir      = "wal"
	metaName    = "meta"
	markName    = "mark"
	reserveName = "reserve"
)

// KeyCurrentTerm is the name under which raft stores the current term.
const KeyCurrentTerm = "CurrentTerm"

// The names under which raft stores its newest vote: the term and the candidate.
const (
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// ErrHalfReplaced means that the end of the log was deleted, but the entries that replace it
// could not be stored. raft still expects the deleted entries, so it must be stopped. After a
// restart it reads the log again.
var ErrHalfReplaced = errors.New("conflicting log entries were deleted, but their replacements were not stored")

// errBusy is returned by ReserveSpace during a write to the log.
var errBusy = errors.New("a log write is in progress")

// Config configures a Disk.
type Config struct {
	Dir          string       // the directory of the log, its meta file and the mark; must exist
	SegmentBytes int          // size of a log file, allocated in advance; 0 means 64 MiB
	Logger       *slog.Logger // for raft-wal's messages; must be set

	// Files is the file system of Dir; nil means the operating system's.
	Files durable.FS
}

// Disk is a raft.LogStore and raft.StableStore with checksums. It supports concurrent readers and one writer. The log
// has no gaps.
//
// Reading a corrupt entry fails with a durable.CorruptionError. Appends return after the entries are fsynced.
//
// On a full disk, writes change nothing and fail with an error that disk.IsFull recognizes; reads still work. Writes
// succeed again once there is free space: see ReserveSpace.
type Disk struct {
	Config
	space  *spaceReserve
	meta   *metaFile
	mark   *markFile
	recent entryCache

	// markMissing reports that there was a log without a mark: an operator removed the mark to
	// accept the log without its check.
	markMissing bool

	mu            sync.Mutex // one writer
	checksummer   checksummer
	unstored      []*raft.Log            // only for an injected fault: entries acknowledged before they are stored
	rollbackState *types.PersistentState // raft-wal's list of segments, to restore after a failure
	replacing     bool                   // the end of the log was deleted, and no entry was stored since

	logMu sync.RWMutex // guards log; the writer also holds mu when it replaces log
	log   *walHandle
}

// Open opens the log in c.Dir, or creates it. It fails with a durable.CorruptionError if the files are corrupt, and
// with another error if they cannot be read (permissions, no space). It deletes nothing from a corrupt directory. Call
// Check before any other method.
func Open(c Config) (*Disk, error) {
	if c.SegmentBytes == 0 {
		c.SegmentBytes = wal.DefaultSegmentSize
	}
	if c.Files == nil {
		c.Files = durable.OS{}
	}
	d := &Disk{Config: c, space: newSpaceReserve(c.Files, filepath.Join(c.Dir, reserveName), c.SegmentBytes)}
	if err := os.MkdirAll(d.walDir(), 0o700); err != nil {
		return nil, err
	}
	var err error
	if d.meta, err = openMeta(d.space, filepath.Join(d.walDir(), metaName)); err != nil {
		return nil, err
	}
	if err := d.checkMetaNotLost(); err != nil {
		return nil, err
	}
	if err := d.openOrCreateMark(); err != nil {
		return nil, err
	}
	if d.log, err = d.openAndRepairWAL(); err != nil {
		_ = d.mark.close() // nothing was written
		return nil, err
	}
	err = d.ReserveSpace()
	if disk.IsFull(err) && d.hasNoEntriesOrTerm() {
		return nil, errors.Join(fmt.Errorf("not enough disk space to create a Raft log in %s: %w", c.Dir, err), d.Close())
	}
	return d, nil // on a full disk the log uses the space it has
}

// hasNoEntriesOrTerm reports whether raft has not stored anything yet.
func (d *Disk) hasNoEntriesOrTerm() bool {
	last, err := d.LastIndex()
	term, _ := d.GetUint64([]byte(KeyCurrentTerm)) // Check reports the error
	return err == nil && last == 0 && term == 0
}

func (d *Disk) openOrCreateMark() error {
	path := filepath.Join(d.Dir, markName)
	open := func() (existed bool, err error) {
		d.mark, existed, err = openOrCreateMarkFile(d.space, path)
		return existed, err
	}
	existed, err := open()
	if durable.IsCorruption(err) && !d.meta.found {
		// The first start crashed while creating the mark, before it created the log.
		if err = d.space.Remove(path); err == nil {
			existed, err = open()
		}
	}
	d.markMissing = d.meta.found && !existed
	return err
}

func (d *Disk) walDir() string { return filepath.Join(d.Dir, logDir) }

// segmentPathFor returns the path of the segment with the entry at index: the last segment that
// begins at or before it. File names begin with the first index. Without such a segment it returns
// the directory.
func (d *Disk) segmentPathFor(index uint64) string {
	files, err := filepath.Glob(filepath.Join(d.walDir(), "*.wal"))
	if err != nil {
		return d.walDir()
	}
	found := d.walDir()
	for _, f := range files { // sorted by name, and so by index
		first, _, _ := strings.Cut(filepath.Base(f), "-")
		if n, err := strconv.ParseUint(first, 10, 64); err == nil && n <= index {
			found = f
		}
	}
	return found
}

// checkMetaNotLost fails if there are segments but no meta file, because raft-wal would delete them.
func (d *Disk) checkMetaNotLost() error {
	if d.meta.found {
		return nil
	}
	lost := &durable.CorruptionError{Path: d.meta.path, Reason: "file is missing, but a log exists"}
	names, err := os.ReadDir(d.walDir())
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasSuffix(n.Name(), ".wal") {
			return lost
		}
	}
	if SalvageMark(d.Dir) != (Mark{}) {
		return lost
	}
	return nil
}

// isNonCorruptionOSError reports whether err comes from the OS (permissions, space, open files), in which case the
// content may be intact.
func isNonCorruptionOSError(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return false
	}
	return !errors.Is(err, fs.ErrNotExist) && errno != syscall.EIO
}

// IsMonotonic implements raft.MonotonicLogStore.
func (d *Disk) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (d *Disk) FirstIndex() (uint64, error) {
	d.logMu.RLock()
	defer d.logMu.RUnlock()
	return d.log.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (d *Disk) LastIndex() (uint64, error) {
	if failpoint.Enabled {
		d.mu.Lock()
		defer d.mu.Unlock()
		if n := len(d.unstored); n > 0 {
			return d.unstored[n-1].Index, nil
		}
	}
	d.logMu.RLock()
	defer d.logMu.RUnlock()
	return d.log.LastIndex()
}

// GetLog implements raft.LogStore. For an index outside the log it returns exactly
// raft.ErrLogNotFound.
func (d *Disk) GetLog(index uint64, out *raft.Log) error {
	if d.recent.get(index, out) {
		return nil
	}
	_, err := d.readEntry(index, out)
	return err
}

// readEntry reads an entry from disk and returns its checksum.
func (d *Disk) readEntry(logIndex uint64, out *raft.Log) (uint32, error) {
	d.logMu.RLock()
	defer d.logMu.RUnlock()
	return d.readEntryFrom(d.log, logIndex, out)
}

func (d *Disk) readEntryFrom(log *walHandle, index uint64, out *raft.Log) (checksum uint32, err error) {
	defer func() {
		// raft-wal panics if a length on disk is corrupt.
		if r := recover(); r != nil {
			err = &durable.CorruptionError{Path: d.segmentPathFor(index), Index: index, Reason: fmt.Sprint("cannot decode entry: ", r)}
		}
	}()
	if err := log.GetLog(index, out); err != nil {
		if err == raft.ErrLogNotFound || errors.Is(err, wal.ErrClosed) || isNonCorruptionOSError(err) { //nolint:errorlint // raft compares by identity
			return 0, err
		}
		return 0, &durable.CorruptionError{Path: d.segmentPathFor(index), Index: index, Reason: "cannot decode entry", Err: err}
	}
	checksum, problem := verifyAndStripChecksum(index, out)
	if problem != "" {
		return 0, &durable.CorruptionError{Path: d.segmentPathFor(index), Index: index, Reason: problem}
	}
	return checksum, nil
}

// StoreLog implements raft.LogStore.
func (d *Disk) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. When it returns nil, the entries are on disk. When it fails,
// the log has not changed, but the entries may be in it after a restart. After ErrHalfReplaced raft
// must be restarted. It stores none of the entries if one exceeds MaxEntryBytes.
func (d *Disk) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	for _, l := range logs {
		if err := CheckEntrySize(entryBytes(l)); err != nil {
			return fmt.Errorf("store entry %d: %w", l.Index, err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if failpoint.On(failpoint.EarlyAck) {
		late := d.unstored
		d.unstored = append([]*raft.Log(nil), logs...)
		d.recent.add(logs)
		return d.storeEntriesLocked(late)
	}
	if err := d.storeEntriesLocked(logs); err != nil {
		return err
	}
	d.recent.add(logs)
	return nil
}

func (d *Disk) storeEntriesLocked(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	sealed, s := d.checksummer.copyWithChecksums(logs)
	defer d.checksummer.releaseEntries()
	if err := d.appendReopeningIfBroken(sealed); err != nil {
		if disk.IsFull(err) {
			d.space.low.Store(true)
		}
		if d.replacing {
			err = fmt.Errorf("%w: %w", ErrHalfReplaced, err)
		}
		return err
	}
	d.replacing = false
	last := logs[len(logs)-1]
	return d.advanceMark(func(m *Mark) { m.LogIndex, m.LogTerm, m.LogSum = last.Index, last.Term, s })
}

func (d *Disk) appendReopeningIfBroken(logs []*raft.Log) error {
	if err := d.reopenIfBroken(); err != nil {
		return err
	}
	err := d.log.StoreLogs(logs)
	if errors.Is(err, wal.ErrSealed) {
		// The last segment is full, and the next could not be added to the list.
		d.log.broken = err
	}
	if err == nil || d.log.brokenReason() == nil {
		return err
	}
	if err := d.reopenIfBroken(); err != nil {
		return err
	}
	return d.log.StoreLogs(logs)
}

// advanceMark raises a value in the mark. A mark that is too low is still correct, so a full disk is not an error: the
// next change raises the value.
func (d *Disk) advanceMark(change func(*Mark)) error {
	err := d.mark.update(change)
	if disk.IsFull(err) {
		return nil
	}
	return err
}

// DeleteRange implements raft.LogStore for a range at either end of the log. It lowers and fsyncs the mark before it
// deletes entries at the end. When it fails, the log has not changed.
func (d *Disk) DeleteRange(from, to uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.storeEntriesLocked(d.unstored); err != nil {
		return err
	}
	d.unstored = nil
	d.recent.reset()
	if err := d.reopenIfBroken(); err != nil {
		return err
	}
	first, err := d.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	atEnd := to >= last && from <= last
	if atEnd {
		if from > first {
			// raft stores other entries in their place next, which must have space.
			if err := d.space.refill(); err != nil {
				return fmt.Errorf("reserve space for replacement entries: %w", err)
			}
		}
		if err := d.lowerMarkBeforeTruncate(first, from); err != nil {
			return err
		}
	}
	before, _ := d.meta.Load("") // never fails
	if err := d.log.DeleteRange(from, to); err != nil {
		d.log.broken, d.rollbackState = err, &before
		return err
	}
	d.replacing = d.replacing || atEnd && from > first
	return nil
}

// lowerMarkBeforeTruncate lowers the mark before all entries from index on are deleted.
func (d *Disk) lowerMarkBeforeTruncate(firstIndex, deleteFrom uint64) error {
	var m Mark
	if deleteFrom > firstIndex {
		var l raft.Log
		s, err := d.readEntry(deleteFrom-1, &l)
		if err != nil {
			return err
		}
		m.LogIndex, m.LogTerm, m.LogSum = l.Index, l.Term, s
	}
	return d.mark.updateAndSync(func(cur *Mark) { cur.LogIndex, cur.LogTerm, cur.LogSum = m.LogIndex, m.LogTerm, m.LogSum })
}

// Set implements raft.StableStore.
func (d *Disk) Set(key, value []byte) error { return d.meta.SetStable(key, value) }

// Get implements raft.StableStore; the value of a missing key is nil.
func (d *Disk) Get(key []byte) ([]byte, error) { return d.meta.GetStable(key) }

// SetUint64 implements raft.StableStore.
func (d *Disk) SetUint64(key []byte, value uint64) error {
	if err := d.meta.SetStable(key, binary.LittleEndian.AppendUint64(nil, value)); err != nil {
		return err
	}
	if string(key) != KeyCurrentTerm || value <= d.mark.get().Term {
		return nil
	}
	// The mark is updated after the term is stored: a mark above the term would count as corruption.
	return d.advanceMark(func(m *Mark) { m.Term = max(m.Term, value) })
}

// GetUint64 implements raft.StableStore; the value of a missing key is 0.
func (d *Disk) GetUint64(key []byte) (uint64, error) {
	b, err := d.meta.GetStable(key)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("stored %s is %d bytes long, expected 8", key, len(b))
	}
	return binary.LittleEndian.Uint64(b), nil
}

// RecordSnapshot advances the mark to an fsynced snapshot and fsyncs the mark, because raft may then delete the entries
// that the snapshot covers.
func (d *Disk) RecordSnapshot(index, term uint64) error {
	if index <= d.mark.get().SnapIndex {
		return nil
	}
	err := d.mark.updateAndSync(func(m *Mark) { m.SnapIndex, m.SnapTerm = index, term })
	if disk.IsFull(err) {
		return nil // a mark that is too low is correct, see advanceMark
	}
	return err
}

// Mark returns the current mark.
func (d *Disk) Mark() Mark { return d.mark.get() }

// Sync fsyncs the mark. If it is called about once a second, a power failure loses at most the last second of the mark.
// The log itself is always fsynced.
func (d *Disk) Sync() error { return d.mark.sync() }

// Close fsyncs the mark and closes all files.
func (d *Disk) Close() error {
	d.logMu.Lock() // waits for readers; writers have finished
	defer d.logMu.Unlock()
	return errors.Join(d.log.Close(), d.mark.close())
}

// IsLowOnSpace reports whether the disk is so full that the log has no free space beyond the reserve. The server should
// then reject new entries. It returns true until ReserveSpace succeeds, and never blocks.
func (d *Disk) IsLowOnSpace() bool { return d.space.low.Load() }

// NeedsCompaction reports whether the disk has no space for two more segments while the log has old ones that a
// snapshot could replace. It never blocks for long.
func (d *Disk) NeedsCompaction() bool {
	state, _ := d.meta.Load("") // never fails
	return len(state.Segments) > 1 && lacksSpaceForTwoSegments(d.Dir, int64(d.SegmentBytes))
}

// ReserveSpace prepares the log for new entries after the disk was full, and restores the reserve. It
// fails while there is not enough free space for both, and during a write to the log. Call it about
// once a second, so that the server accepts writes soon after space was freed.
func (d *Disk) ReserveSpace() error {
	if !d.mu.TryLock() {
		return errBusy
	}
	defer d.mu.Unlock()
	// A segment that is created meanwhile may set it again.
	if !d.space.low.Swap(false) {
		return d.space.refill()
	}
	err := d.reopenIfBroken()
	if err == nil {
		err = d.log.files.preallocateTailSegment()
	}
	if err == nil {
		err = d.space.refill()
	}
	if err != nil {
		d.space.low.Store(true)
	}
	return err
}

// SalvageMark reads the mark of a corrupt directory, so that a new, empty directory can replace it. It changes nothing.
// Values that cannot be read are zero.
func SalvageMark(dir string) Mark {
	var m Mark
	path := filepath.Join(dir, markName)
	if f, err := (durable.OS{}).OpenFile(path, os.O_RDONLY); err == nil {
		mf := &markFile{path: path, f: f}
		if mf.load() == nil {
			m = mf.cur
		}
		_ = f.Close() // opened for reading
	}
	if meta, err := openMeta(nil, filepath.Join(dir, logDir, metaName)); err == nil {
		if b := meta.content.Stable[KeyCurrentTerm]; len(b) == 8 {
			m.Term = max(m.Term, binary.LittleEndian.Uint64(b))
		}
	}
	return m
}
