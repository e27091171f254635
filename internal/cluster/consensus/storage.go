package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
	"github.com/ctl-sh/ctl/internal/cluster/consensus/snapshot"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Limits for an in-memory log. It is much shorter than an on-disk one, because it costs memory and only has to serve
// followers that were down briefly.
const (
	memoryTrailing = 512
	memoryEntries  = 16384
	memoryBytes    = 16 << 20
)

// storage has the stores for the log, the term, the vote and the snapshots.
type storage struct {
	logs   raft.LogStore
	stable raft.StableStore
	snaps  raft.SnapshotStore

	disk            *raftlog.Disk   // nil in memory
	files           *snapshot.Store // snaps on disk; nil in memory
	memory          *raftlog.Memory // nil on disk
	probation       *probation      // nil when this server is allowed to vote
	log             *slog.Logger
	retakeSnapshot  chan struct{} // buffer of one: a snapshot was corrupt, take another
	snapshotNoSpace atomic.Bool   // the disk had no space for a snapshot, and no entry was appended since
}

func openOrQuarantineStorage(c *Config, log *slog.Logger) (*storage, error) {
	if c.Dir == "" {
		m := &raftlog.Memory{}
		return &storage{log: log, logs: m, stable: m, snaps: snapshot.NewMemory(), memory: m, retakeSnapshot: make(chan struct{}, 1)}, nil
	}
	if err := swapInReplacementDir(c.Dir); err != nil {
		return nil, err
	}
	s, err := openDiskStorage(c, log)
	var d *durable.CorruptionError
	if !errors.As(err, &d) {
		return s, err
	}
	if c.OnCorruption == FailStart {
		return nil, fmt.Errorf("%w; cannot start because there are no other servers to replicate from; restore the directory "+
			"from a backup, or move %s aside to start with no data", err, c.Dir)
	}
	archived, err := quarantineCorruptDir(c.Dir, d, c.PreserveFiles)
	if err != nil {
		return nil, err
	}
	log.Error("Raft data is corrupt; starting with no data. This server will not vote until it has caught up with "+
		"the leader",
		logging.KeyError, d, "archived_to", archived)
	return openDiskStorage(c, log)
}

// openDiskStorage opens and verifies the stores, before raft uses them.
func openDiskStorage(c *Config, log *slog.Logger) (_ *storage, err error) {
	start := time.Now()
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	s := &storage{log: log, retakeSnapshot: make(chan struct{}, 1)}
	if s.probation, err = loadProbation(c.Dir); err != nil {
		return nil, err
	}
	s.disk, err = raftlog.Open(raftlog.Config{Dir: c.Dir, SegmentBytes: c.SegmentBytes, Logger: log})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.disk.Close())
		}
	}()
	snaps, err := snapshot.Open(snapshot.Config{
		Dir: c.Dir, Retain: c.RetainSnapshots, Logger: log, OnStored: s.disk.RecordSnapshot,
		OnDiskFull: func() { s.snapshotNoSpace.Store(true) },
		OnCorrupt: func(d *durable.CorruptionError) {
			log.Error("quarantined corrupt snapshot", logging.KeyError, d)
			trySignal(s.retakeSnapshot)
		},
	})
	if err != nil {
		return nil, err
	}
	var newest raftlog.EntryID
	meta, err := snaps.Verify()
	if err != nil {
		return nil, err
	}
	if meta != nil {
		newest = raftlog.EntryID{Index: meta.Index, Term: meta.Term}
	}
	report, err := s.disk.Check(newest)
	if err != nil {
		return nil, err
	}
	if report.MarkMissing {
		log.Warn("Raft log high-water mark is missing, assuming the log is complete", logging.KeyPath, c.Dir)
	}
	log.Info("verified Raft data", "snapshot", newest.Index, "first", report.First, "last", report.Last,
		"trimmed", report.Trimmed, logging.KeyDuration, time.Since(start))
	s.logs, s.stable, s.snaps, s.files = s.disk, s.disk, snaps, snaps
	return s, nil
}

func (s *storage) close() error {
	if s.disk == nil {
		return nil
	}
	return s.disk.Close()
}

// syncHighWaterMark fsyncs the mark of an on-disk log.
func (s *storage) syncHighWaterMark() {
	if s.disk == nil {
		return
	}
	if err := s.disk.Sync(); err != nil {
		s.log.Warn("failed to fsync the Raft log high-water mark", logging.KeyError, err)
	}
}

// persistAppliedIndex records on disk that entries up to index are about to be applied.
func (s *storage) persistAppliedIndex(index uint64) {
	if s.disk == nil {
		return
	}
	if err := s.disk.RecordApplied(index); err != nil {
		s.log.Warn("failed to record the applied index", logging.KeyIndex, index, logging.KeyError, err)
	}
}

// memoryLogNeedsSnapshot reports whether an in-memory log has grown too large, or another server was added and there is
// no snapshot for it.
func (s *storage) memoryLogNeedsSnapshot(r *raft.Raft) bool {
	if s.memory == nil {
		return false
	}
	if entries, bytes := s.memory.Size(); entries > memoryEntries || bytes > memoryBytes {
		return true
	}
	if first, _ := s.memory.FirstIndex(); first <= 1 || len(r.GetConfiguration().Configuration().Servers) < 2 {
		return false
	}
	kept, err := s.snaps.List()
	return err == nil && len(kept) == 0
}

// trySignal does a non-blocking send on ch, which has a buffer of one.
func trySignal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// probation is the condition under which a server that has lost its state is allowed to vote again. It is stored in a
// file so that it survives a restart.
type probation struct {
	Index  uint64 // the log had entries up to this index, or more
	Term   uint64 // the server may have voted in terms up to this one
	Reason string

	path string
}

const probationName = "probation"

func loadProbation(dir string) (*probation, error) {
	p := &probation{path: filepath.Join(dir, probationName)}
	b, err := durable.Read(p.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(b, p)
	}
	if err != nil {
		// This is not reported as corruption, because a new quarantine would lose the Index and Term in this file.
		return nil, fmt.Errorf("cannot determine when this server can safely vote again: %s; remove the server from the "+
			"cluster, move %s aside, and restart it to rejoin", err, dir)
	}
	return p, nil
}

// removeFile ends the probation.
func (p *probation) removeFile() error {
	if err := os.Remove(p.path); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(p.path))
}

// quarantineCorruptDir renames the corrupt directory and replaces it with an empty one that contains a probation. It
// returns the corrupt directory's new name.
func quarantineCorruptDir(dir string, d *durable.CorruptionError, preserveFiles func(dir string) error) (string, error) {
	m := raftlog.SalvageMark(dir)
	p := probation{Index: m.Index(), Term: max(m.Term, m.LogTerm, m.SnapTerm), Reason: d.Error()}
	if old, err := loadProbation(dir); err != nil {
		return "", err
	} else if old != nil {
		p.Index, p.Term = max(p.Index, old.Index), max(p.Term, old.Term)
	}
	b, err := json.Marshal(p)
	if err != nil {
		return "", err
	}
	next := dir + ".new"
	if err := os.MkdirAll(next, 0o700); err != nil {
		return "", err
	}
	if err := durable.Write(filepath.Join(next, probationName), b); err != nil {
		return "", err
	}
	if preserveFiles != nil {
		if err := preserveFiles(next); err != nil {
			return "", err
		}
	}
	archived, err := ArchiveDir(dir, "damaged")
	if err != nil {
		return "", err
	}
	return archived, swapInReplacementDir(dir)
}

// ArchiveDir renames dir, the directory of a stopped Node, to dir.<reason>-<time>, and returns the new name.
func ArchiveDir(dir, reason string) (string, error) {
	archived, err := unusedPath(dir + "." + reason + "-" + time.Now().UTC().Format("20060102T150405Z"))
	if err != nil {
		return "", err
	}
	if err := os.Rename(dir, archived); err != nil {
		return "", fmt.Errorf("archive the Raft directory: %w", err)
	}
	return archived, nil
}

// swapInReplacementDir renames the prepared directory to dir after the corrupt one was renamed. It also completes a
// quarantine that a crash interrupted.
func swapInReplacementDir(dir string) error {
	next := dir + ".new"
	if _, err := os.Stat(next); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Stat(dir); err == nil {
		return os.RemoveAll(next) // crashed before the corrupt directory was renamed: the corruption is detected again
	}
	if err := os.Rename(next, dir); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

func unusedPath(name string) (string, error) {
	try := name
	for n := 2; ; n++ {
		_, err := os.Lstat(try)
		if errors.Is(err, fs.ErrNotExist) {
			return try, nil
		}
		if err != nil {
			return "", err
		}
		try = fmt.Sprintf("%s-%d", name, n)
	}
}
