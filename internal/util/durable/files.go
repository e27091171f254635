package durable

import (
	"io"
	"os"
)

// FS is the file system for a server's log. OS is the real one. Tests use one that becomes full at a certain byte.
type FS interface {
	// OpenFile is os.OpenFile; a new file is readable only by its owner.
	OpenFile(path string, flag int) (File, error)
	// Replace renames the file from to to, atomically. If the system can exchange files, the
	// old file at to is then at from.
	Replace(from, to string) error
	Remove(path string) error
	// SyncDir fsyncs the directory dir.
	SyncDir(dir string) error
}

// File is an open file in an FS.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Sync() error
	Truncate(size int64) error
	// Allocate reserves disk space for size bytes at offset from, so that writes there do not fail on a full disk. It
	// reserves all of it or nothing. disk.IsFull recognizes its error if there is not enough space. On systems without
	// preallocation it does nothing.
	Allocate(from, size int64) error
	// Allocated returns the file's allocated disk space in bytes. For a file without holes, this is about the offset up
	// to which it has space.
	Allocated() (int64, error)
}

// OS is the operating system's file system.
type OS struct{}

type osFile struct{ *os.File }

// OpenFile implements FS.
func (OS) OpenFile(path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// Remove implements FS.
func (OS) Remove(path string) error { return os.Remove(path) }

// SyncDir implements FS.
func (OS) SyncDir(dir string) error { return SyncDir(dir) }
