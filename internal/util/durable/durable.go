// Package durable writes small checksummed files, and defines the error for corrupt files.
//
// It is not for large or frequently written files: every write costs a new file, two fsyncs and a rename. A file is
// renamed into place only after its content is on disk, so a checksum mismatch always means corruption, never a write
// that a crash interrupted. Write returns after the rename is on disk, too.
package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
)

// CorruptionError reports stored state that differs from what was written. A server must not serve requests or vote
// with such state.
type CorruptionError struct {
	Path   string // the corrupt file or directory
	Index  uint64 // the first log index that may be corrupt; 0 if unknown
	Reason string // a description of the corruption for the operator
	Err    error  // the cause; may be nil
}

// Error implements error.
func (d *CorruptionError) Error() string {
	s := "corrupt " + d.Path
	if d.Index > 0 {
		s += fmt.Sprintf(" at index %d", d.Index)
	}
	s += ": " + d.Reason
	if d.Err != nil {
		s += ": " + d.Err.Error()
	}
	return s
}

// Unwrap returns the cause, for errors.Is and errors.As.
func (d *CorruptionError) Unwrap() error { return d.Err }

// IsCorruption reports whether err is or wraps a CorruptionError.
func IsCorruption(err error) bool {
	var d *CorruptionError
	return errors.As(err, &d)
}

const (
	magic   = "ctlfile1"
	sumSize = 4
)

// CRC32CTable returns the table for CRC-32C, which amd64 and arm64 compute in hardware.
func CRC32CTable() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Write stores payload in the file at path, readable only by its owner. When it returns nil, the content survives a
// power loss. When it fails, the old file remains.
func Write(path string, payload []byte) error { return WriteFS(OS{}, path, payload) }

// WriteFS is like Write on the file system fs. It keeps the old file as path + ".tmp". The next WriteFS reuses that
// file's space, so on a full disk it needs no free space unless the payload has grown.
func WriteFS(fs FS, path string, payload []byte) error {
	b := make([]byte, 0, len(magic)+len(payload)+sumSize)
	b = append(append(b, magic...), payload...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, CRC32CTable()))
	tmp := path + ".tmp"
	err := writeAndSync(fs, tmp, b)
	if err == nil {
		err = fs.Replace(tmp, path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return fs.SyncDir(filepath.Dir(path))
}

func writeAndSync(fs FS, path string, b []byte) error {
	f, err := fs.OpenFile(path, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = f.Truncate(int64(len(b)))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Read returns the payload of the file at path. It fails with a CorruptionError if the content differs from what Write
// stored, and with fs.ErrNotExist if there is no such file.
func Read(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(b) < len(magic)+sumSize || !bytes.HasPrefix(b, []byte(magic)) {
		return nil, &CorruptionError{Path: path, Reason: "truncated or not written by ctl"}
	}
	body, sum := b[:len(b)-sumSize], b[len(b)-sumSize:]
	if crc32.Checksum(body, CRC32CTable()) != binary.LittleEndian.Uint32(sum) {
		return nil, &CorruptionError{Path: path, Reason: "checksum mismatch"}
	}
	return body[len(magic):], nil
}
