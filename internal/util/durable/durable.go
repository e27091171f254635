// Package durable writes small files with a checksum, and defines the error for damaged
// files.
//
// It is not for large or frequently written files: every write costs a new file, two flushes
// and a rename. A file gets its name only after its content is on disk, so a wrong checksum
// always means damage, never a write that a crash interrupted. Write returns after the name is
// on disk, too.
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

// Damage is the error for stored state that differs from the state that was written. A server
// must not answer requests or vote with such state.
type Damage struct {
	Path  string // the damaged file or directory
	Index uint64 // the first log index that may be damaged; 0 if unknown
	What  string // a description of the damage for the operator
	Err   error  // the cause; may be nil
}

// Error implements error.
func (d *Damage) Error() string {
	s := "damaged " + d.Path
	if d.Index > 0 {
		s += fmt.Sprintf(" at index %d", d.Index)
	}
	s += ": " + d.What
	if d.Err != nil {
		s += ": " + d.Err.Error()
	}
	return s
}

// Unwrap returns the cause, for errors.Is and errors.As.
func (d *Damage) Unwrap() error { return d.Err }

// IsDamage reports whether err is or wraps a Damage.
func IsDamage(err error) bool {
	var d *Damage
	return errors.As(err, &d)
}

const (
	magic   = "ctlfile1"
	sumSize = 4
)

// Castagnoli returns the table of CRC-32C, which amd64 and arm64 compute in
// hardware.
func Castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Write stores payload in the file at path, readable only by its owner. When it returns nil,
// the content survives a power cut. When it fails, the old file remains.
func Write(path string, payload []byte) error { return WriteTo(OS{}, path, payload) }

// WriteTo is Write for the file system fs. It keeps the old file as path + ".tmp". The next
// WriteTo reuses the space of that file, so on a full disk it needs no free space unless the
// payload has grown.
func WriteTo(fs Files, path string, payload []byte) error {
	b := make([]byte, 0, len(magic)+len(payload)+sumSize)
	b = append(append(b, magic...), payload...)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, Castagnoli()))
	tmp := path + ".tmp"
	err := writeFlushed(fs, tmp, b)
	if err == nil {
		err = fs.Replace(tmp, path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return fs.SyncDir(filepath.Dir(path))
}

func writeFlushed(fs Files, path string, b []byte) error {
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

// Read returns the payload of the file at path. It fails with a Damage if the content differs
// from what Write stored, and with fs.ErrNotExist if there is no such file.
func Read(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(b) < len(magic)+sumSize || !bytes.HasPrefix(b, []byte(magic)) {
		return nil, &Damage{Path: path, What: "truncated, or not a file of ctl"}
	}
	body, sum := b[:len(b)-sumSize], b[len(b)-sumSize:]
	if crc32.Checksum(body, Castagnoli()) != binary.LittleEndian.Uint32(sum) {
		return nil, &Damage{Path: path, What: "checksum does not match"}
	}
	return body[len(magic):], nil
}
