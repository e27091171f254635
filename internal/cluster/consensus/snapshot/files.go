package snapshot

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
)

// fileSink is a sink of raft's FileSnapshotStore that removes its files when it fails. raft's own
// sink leaves them if it cannot write the last bytes: on a full disk one directory for each
// attempt.
type fileSink struct {
	raft.SnapshotSink
	store *Store
	// state is the file of the state, opened a second time. raft does not close it after a
	// failed write, and an open file would keep its disk space.
	state *os.File
}

// Write implements io.Writer.
func (f fileSink) Write(b []byte) (int, error) {
	n, err := f.SnapshotSink.Write(b)
	return n, f.store.reportIfDiskFull(err)
}

// Close implements io.Closer. If it returns an error, it has removed the snapshot, which would
// otherwise count after a restart.
func (f fileSink) Close() error {
	err := f.SnapshotSink.Close()
	if err != nil {
		if _, missing := os.Stat(f.dirPath()); missing == nil && durable.SyncDir(f.store.dir) == nil {
			err = nil // only the removal of older snapshots failed, which the next snapshot repeats
		}
	}
	if err != nil {
		err = errors.Join(err, f.state.Truncate(0), os.RemoveAll(f.dirPath()))
	}
	return f.store.reportIfDiskFull(errors.Join(err, f.closeAndRemoveUnfinished()))
}

// Cancel implements raft.SnapshotSink.
func (f fileSink) Cancel() error {
	_ = f.SnapshotSink.Cancel() // closeAndRemoveUnfinished removes the remaining files
	return errors.Join(f.state.Truncate(0), f.closeAndRemoveUnfinished())
}

// closeAndRemoveUnfinished removes the files of an unfinished snapshot.
func (f fileSink) closeAndRemoveUnfinished() error {
	s := f.store
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.writing, f.ID()+tmpSuffix)
	return errors.Join(f.state.Close(), s.removeUnfinished())
}

func (f fileSink) dirPath() string { return filepath.Join(f.store.dir, f.ID()) }

// reportIfDiskFull calls Config.OnDiskFull if err is caused by a full disk, and returns err.
func (s *Store) reportIfDiskFull(err error) error {
	if s.c.OnDiskFull != nil && disk.IsFull(err) {
		s.c.OnDiskFull()
	}
	return err
}

// createFileSink creates a sink in raft's store.
func (s *Store) createFileSink(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inner, err := s.inner.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, s.reportIfDiskFull(errors.Join(err, s.removeUnfinished()))
	}
	name := inner.ID() + tmpSuffix
	state, err := os.OpenFile(filepath.Join(s.dir, name, stateName), os.O_WRONLY, 0)
	if err != nil {
		return nil, errors.Join(err, inner.Cancel(), s.removeUnfinished())
	}
	s.writing[name] = true
	return fileSink{inner, s, state}, nil
}

// removeUnfinished removes unfinished snapshots that are not being written. mu is held, or no other
// goroutine uses the Store yet.
func (s *Store) removeUnfinished() error {
	names, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		if strings.HasSuffix(n.Name(), tmpSuffix) && !s.writing[n.Name()] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, n.Name())))
		}
	}
	return err
}
