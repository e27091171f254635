package snapshot

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// The file names used by raft's FileSnapshotStore, and the directory for corrupt snapshots.
const (
	snapshotsDir = "snapshots"
	stateName    = "state.bin"
	metaName     = "meta.json"
	tmpSuffix    = ".tmp"
	// raft creates and removes a file with this name when it opens the store. One is kept for this
	// purpose, because a full disk may have no space for another file.
	testName      = "permTest"
	quarantineDir = "damaged-snapshots"
)

// Config configures a Store.
type Config struct {
	Dir    string       // must exist; the snapshots are in a directory inside
	Retain int          // number of snapshots to keep; at least 1
	Logger *slog.Logger // for raft's messages; must be set

	// OnStored is called after a snapshot was fsynced, before raft deletes the entries that it covers. If it returns an
	// error, the snapshot fails. It may be nil.
	OnStored func(index, term uint64) error

	// OnDiskFull is called when the disk has no space for a snapshot. It must not block. It may be nil.
	OnDiskFull func()

	// OnCorrupt is called after a corrupt snapshot was quarantined. It must not block, and may be called concurrently.
	// It may be nil.
	OnCorrupt func(*durable.CorruptionError)
}

// Store is an on-disk raft.SnapshotStore with checksums. It is safe for concurrent use.
type Store struct {
	c     Config
	inner *raft.FileSnapshotStore
	dir   string

	mu      sync.Mutex
	writing map[string]bool // the directories of snapshots that are being written
}

// Open opens the store in c.Dir, or creates it. It removes snapshots that a crash left unfinished.
func Open(c Config) (*Store, error) {
	s := &Store{c: c, dir: filepath.Join(c.Dir, snapshotsDir), writing: map[string]bool{}}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	if err := s.removeUnfinished(); err != nil {
		return nil, err
	}
	spare := filepath.Join(c.Dir, testName)
	_ = os.Rename(spare, filepath.Join(s.dir, testName)) // the file does not exist at the first start
	var err error
	s.inner, err = raft.NewFileSnapshotStoreWithLogger(c.Dir, c.Retain, logging.NewHCLogger(c.Logger))
	if f, err := os.OpenFile(spare, os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		_ = f.Close() // empty
	}
	return s, err
}

// Verify reads all snapshots in full, concurrently, and quarantines corrupt ones. It returns the newest intact one, or
// nil if there is none.
func (s *Store) Verify() (*raft.SnapshotMeta, error) {
	names, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var checks errgroup.Group
	for _, n := range names {
		if n.IsDir() {
			checks.Go(func() error {
				_, err := s.verifyOrQuarantine(n.Name())
				return err
			})
		}
	}
	if err := checks.Wait(); err != nil {
		return nil, err
	}
	metas, err := s.inner.List()
	if err != nil || len(metas) == 0 {
		return nil, err
	}
	return metas[0], nil
}

// verifyOrQuarantine verifies a snapshot. If it is corrupt, it is quarantined and the corruption is returned. The error
// is for other failures.
func (s *Store) verifyOrQuarantine(id string) (*durable.CorruptionError, error) {
	err := s.verifySnapshot(id)
	var d *durable.CorruptionError
	if !errors.As(err, &d) {
		return nil, err
	}
	return d, s.quarantineSnapshot(id, d)
}

func (s *Store) quarantineSnapshot(id string, d *durable.CorruptionError) error {
	quarantined := filepath.Join(s.c.Dir, quarantineDir)
	if err := os.MkdirAll(quarantined, 0o700); err != nil {
		return err
	}
	to := filepath.Join(quarantined, id)
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(s.dir, id), to); err != nil {
		return fmt.Errorf("quarantine corrupt snapshot: %w", err)
	}
	if s.c.OnCorrupt != nil {
		s.c.OnCorrupt(d)
	}
	return nil
}

// verifySnapshot returns a durable.CorruptionError if the snapshot is corrupt, and another error if it cannot be read.
func (s *Store) verifySnapshot(id string) error {
	path := filepath.Join(s.dir, id, metaName)
	corruption := func(what string, err error) error {
		var errno syscall.Errno
		if errors.As(err, &errno) && !errors.Is(err, fs.ErrNotExist) && errno != syscall.EIO {
			return err // an OS error: the content may be intact
		}
		return &durable.CorruptionError{Path: path, Reason: what, Err: err}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return corruption("cannot read file", err)
	}
	var meta struct {
		raft.SnapshotMeta
		CRC []byte // raft's own checksum of the state
	}
	if err := json.Unmarshal(b, &meta); err != nil {
		return corruption("cannot decode file", err)
	}
	if meta.ID != id {
		return corruption(fmt.Sprintf("unexpected snapshot ID %q", meta.ID), nil)
	}
	path = filepath.Join(s.dir, id, stateName)
	f, err := os.Open(path)
	if err != nil {
		return corruption("cannot read file", err)
	}
	defer f.Close() // read-only
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() != meta.Size {
		return corruption(fmt.Sprintf("file is %d bytes, but meta.json specifies %d", info.Size(), meta.Size), nil)
	}
	crc := crc64.New(crc64.MakeTable(crc64.ECMA))
	if err := verifyFrame(io.TeeReader(f, crc), headerFromMeta(&meta.SnapshotMeta)); err != nil {
		return corruption("snapshot verification failed", err)
	}
	if !bytes.Equal(crc.Sum(nil), meta.CRC) {
		return corruption("state does not match the checksum in meta.json", nil)
	}
	return nil
}

// Create implements raft.SnapshotStore. If the snapshot fails, here or in the sink, its files are
// removed.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	inner, err := s.createFileSink(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	// raft creates the files with the umask of the process, and does not change their modes later.
	tmp := filepath.Join(s.dir, inner.ID()+tmpSuffix)
	for path, mode := range map[string]fs.FileMode{"": 0o700, metaName: 0o600, stateName: 0o600} {
		if err := os.Chmod(filepath.Join(tmp, path), mode); err != nil {
			return nil, errors.Join(err, inner.Cancel())
		}
	}
	return newFramingSink(inner, Header{version, index, term, conf, confIndex}, s.notifyStored), nil
}

func (s *Store) notifyStored(h Header) error {
	if s.c.OnStored == nil {
		return nil
	}
	return s.c.OnStored(h.Index, h.Term)
}

// List implements raft.SnapshotStore. The newest snapshot is first. List reads only the headers;
// Open verifies the rest.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.inner.List()
	if err != nil {
		return nil, err
	}
	good := metas[:0]
	for _, m := range metas {
		if s.fileHeaderMatchesMeta(m) {
			good = append(good, m)
			continue
		}
		if _, err := s.verifyOrQuarantine(m.ID); err != nil {
			return nil, err
		}
	}
	return good, nil
}

func (s *Store) fileHeaderMatchesMeta(m *raft.SnapshotMeta) bool {
	f, err := os.Open(filepath.Join(s.dir, m.ID, stateName))
	if err != nil {
		return false
	}
	defer f.Close() // read-only
	h, _, err := NewReader(f)
	return err == nil && h.equal(headerFromMeta(m))
}

// Open implements raft.SnapshotStore. It reads the snapshot twice, the first time to verify it. If the snapshot is
// corrupt, Open quarantines it and fails with a durable.CorruptionError.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	d, err := s.verifyOrQuarantine(id)
	if err != nil {
		return nil, nil, err
	}
	if d != nil {
		return nil, nil, d
	}
	return s.inner.Open(id)
}

// OpenVerified opens the frame of a snapshot that [Store.Verify] has just read, without reading it twice. The caller
// must use [NewReader], and discard the state unless that reader reaches io.EOF.
func (s *Store) OpenVerified(id string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(s.dir, id, stateName))
}
