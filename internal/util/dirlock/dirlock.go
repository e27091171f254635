// Package dirlock lets one process own a directory.
//
// The agent locks its data directory, because two agents that share one would write to the same log. The lock does not
// synchronize goroutines, and on a network file system it is only as reliable as that file system's locks.
//
// The operating system holds the lock and releases it when the process exits for any reason. The lock file and the PID
// in it remain; without the lock they have no meaning.
package dirlock

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// FileName is the name of the lock file inside the directory.
const FileName = "lock"

// errHeld is what tryLock returns when another process has the lock.
var errHeld = errors.New("held by another process")

// A Lock is a directory owned by this process until Unlock.
type Lock struct{ file *os.File }

// Acquire locks dir, which must exist and be writable. If dir is already locked, by another process or by this one, it
// fails as Conflict and names the holder's PID if known. It waits only for a process that was killed and is still
// exiting; afterward that process has also released its ports.
func Acquire(dir string) (*Lock, error) {
	path := filepath.Join(dir, FileName)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	pid, known := readHolderPID(f)
	if known {
		waitIfExiting(pid)
	}
	if err := tryLock(f); err != nil {
		holder := "another process"
		if known {
			holder = fmt.Sprintf("pid %d", pid)
		}
		_ = f.Close() // nothing was written
		if !errors.Is(err, errHeld) {
			return nil, fmt.Errorf("lock data directory %s: %w", dir, err)
		}
		return nil, failure.Newf(failure.Conflict,
			"data directory %s is locked by %s; stop that process, or use a different data_dir for this agent", dir, holder)
	}
	if err := writeHolderPID(f); err != nil {
		_ = f.Close() // releases the lock
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return &Lock{file: f}, nil
}

// Unlock releases the lock. It does not delete the file, because two processes
// could then lock different files of the same name. A second call does nothing.
func (l *Lock) Unlock() error {
	if l.file == nil {
		return nil
	}
	f := l.file
	l.file = nil
	return f.Close()
}

// writeHolderPID writes this process's PID at the start of the file. On Windows the locked byte is far beyond it, so
// that other processes can read the PID.
func writeHolderPID(f *os.File) error {
	if err := f.Truncate(0); err != nil {
		return err
	}
	_, err := f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// readHolderPID returns the PID in the file, or false if there is none.
func readHolderPID(f *os.File) (pid int, known bool) {
	b := make([]byte, 32)
	n, _ := f.ReadAt(b, 0) // an empty file has no PID
	pid, err := strconv.Atoi(strings.TrimSpace(string(b[:n])))
	return pid, err == nil
}
