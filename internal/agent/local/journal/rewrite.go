package journal

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// targetFrameSize is the approximate size of a frame in a replaced file.
const targetFrameSize = 32 << 10

// frameWriter writes a new file.
type frameWriter struct {
	f       *os.File
	end     int64
	pending []Record
	size    int64
	j       *Journal // receives the positions of the records
}

func (w *frameWriter) addRecord(r Record) error {
	w.pending, w.size = append(w.pending, r), w.size+r.encodedSize()
	if w.size < targetFrameSize {
		return nil
	}
	return w.writePending()
}

func (w *frameWriter) writePending() error {
	if len(w.pending) == 0 {
		return nil
	}
	b, err := encodeFrame(w.pending, w.end, 0)
	if err != nil {
		return err
	}
	if _, err := w.f.Write(b); err != nil {
		return err
	}
	w.j.indexRecords(w.pending, w.end+frameHeaderSize)
	w.end += int64(len(b))
	w.pending, w.size = w.pending[:0], 0
	return nil
}

// replaceFile replaces the file by one with the records that fill writes. The new file is complete and on disk before
// it is renamed; on failure, the old one remains. It changes positions, liveBytes, end and f. The caller holds syncMu
// and mu, or is the only user of the Journal.
func (j *Journal) replaceFile(fill func(*frameWriter) error) (err error) {
	defer func() {
		if err != nil {
			_ = os.Remove(j.tempPath()) // otherwise the next Open removes it
			err = fmt.Errorf("rewrite %s: %w", j.path, err)
		}
	}()
	f, err := os.OpenFile(j.tempPath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	fresh := &Journal{path: j.path, positions: make(map[string]recordPosition, len(j.positions))}
	w := &frameWriter{f: f, end: fileHeaderSize, j: fresh}
	_, err = f.Write(make([]byte, fileHeaderSize))
	if err == nil {
		err = fill(w)
	}
	if err == nil {
		err = w.writePending()
	}
	if err == nil {
		_, err = f.WriteAt(encodeFileHeader(w.end), 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return j.installTempFile(fresh, w.end)
}

// installTempFile renames the temporary file to path and opens it for writing.
func (j *Journal) installTempFile(fresh *Journal, end int64) error {
	if j.f != nil {
		// Some operating systems cannot replace an open file. The error does not matter: the data was fsynced, or its
		// loss is the reason for replacing the file.
		_ = j.f.Close()
	}
	renameErr := os.Rename(j.tempPath(), j.path)
	f, err := j.open(j.path)
	if err = errors.Join(renameErr, err); renameErr == nil && err == nil {
		err = durable.SyncDir(j.parentDir())
	}
	if renameErr != nil && f != nil {
		j.f = f // still the old file, with its old state
		return err
	}
	if renameErr == nil {
		j.end, j.syncedOffset, j.positions, j.liveBytes = end, end, fresh.positions, fresh.liveBytes
		j.updateCompactThreshold()
	}
	if j.f = f; f == nil {
		j.f = closedFile{}
	}
	if err != nil {
		// After a power failure, either file may be at path.
		j.writeErr = fmt.Errorf("replace %s: %w", j.path, err)
		return err
	}
	j.writeErr, j.syncedMark = nil, j.last
	return nil
}

// rewriteLiveRecords writes the current records to a new file. It verifies each frame, so that corruption is not
// copied. syncMu and mu are held.
func (j *Journal) rewriteLiveRecords() error {
	if _, closed := j.f.(closedFile); closed {
		f, err := j.open(j.path)
		if err != nil {
			return err
		}
		j.f = f
	}
	return j.replaceFile(func(w *frameWriter) error {
		return j.forEachFrame(func(f frame, off int64) error {
			off += frameHeaderSize
			for _, r := range f.records {
				if p, ok := j.positions[r.Key]; ok && p.offset == off {
					if err := w.addRecord(r); err != nil {
						return err
					}
				}
				off += r.encodedSize()
			}
			return nil
		})
	})
}

// forEachFrame calls visit for each frame of the file. mu is held.
func (j *Journal) forEachFrame(visit func(f frame, off int64) error) error {
	header := make([]byte, frameHeaderSize)
	for off := int64(fileHeaderSize); off < j.end; {
		if _, err := j.f.ReadAt(header, off); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		length, ok := parsePayloadLength(header, off)
		if !ok || off+frameHeaderSize+length > j.end {
			return j.corruptionError(off)
		}
		b := make([]byte, frameHeaderSize+length) // a new buffer, because the records refer to it
		if _, err := j.f.ReadAt(b, off); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		f, ok := readFrame(b, off)
		if !ok {
			return j.corruptionError(off)
		}
		if err := visit(f, off); err != nil {
			return err
		}
		off += f.size
	}
	return nil
}

func (j *Journal) corruptionError(off int64) error {
	return &durable.CorruptionError{Path: j.path, Reason: fmt.Sprintf("at offset %d: data failed verification; the file will be "+
		"moved aside on the next start", off)}
}

// closedFile stands in for a file that could not be reopened.
type closedFile struct{}

func (closedFile) ReadAt([]byte, int64) (int, error)  { return 0, os.ErrClosed }
func (closedFile) WriteAt([]byte, int64) (int, error) { return 0, os.ErrClosed }
func (closedFile) Sync() error                        { return os.ErrClosed }
func (closedFile) Truncate(int64) error               { return os.ErrClosed }
func (closedFile) Close() error                       { return nil }
