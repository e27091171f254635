package durable

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Allocate implements File.
func (f osFile) Allocate(from, size int64) error {
	fd := int(f.Fd())
	// Some file systems allocate all free space before they fail, and for that moment other processes have no space
	// either.
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err == nil && uint64(size) > fs.Bfree*uint64(fs.Bsize) {
		return unix.ENOSPC
	}
	for {
		err := unix.Fallocate(fd, 0, from, size)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return nil
		}
		return err
	}
}

// Allocated implements File.
func (f osFile) Allocated() (int64, error) {
	const block = 512 // the unit of st_blocks on every file system
	var s unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &s)
	return s.Blocks * block, err
}

// Replace implements FS.
func (OS) Replace(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE)
	if err == nil {
		return nil
	}
	return os.Rename(from, to) // to does not exist yet, or the file system cannot exchange files
}
