package journal

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// frameTarget is the approximate size of a frame in a replaced file.
const frameTarget = 32 << 10

// writer writes a new file.
type writer struct {
	f       *os.File
	end     int64
	pending []Record
	size    int64
	j       *Journal // receives the positions of the records
}

func (w *writer) put(r Record) error {
	w.pending, w.size = append(w.pending, r), w.size+r.size()
	if w.size < frameTarget {
		return nil
	}
	return w.write()
}

func (w *writer) write() error {
	if len(w.pending) == 0 {
		return nil
	}
	b, err := frameOf(w.pending, w.end, 0)
	if err != nil {
		return err
	}
	if _, err := w.f.Write(b); err != nil {
		return err
	}
	w.j.index(w.pending, w.end+headerSize)
	w.end += int64(len(b))
	w.pending, w.size = w.pending[:0], 0
	return nil
}

// replaceWith replaces the file by one with the records that fill writes. The new file is complete
// and on disk before it is renamed; if it fails, the old one remains. It changes places, live, end
// and f. The caller holds flushing and mu, or is the only user of the Journal.
func (j *Journal) replaceWith(fill func(*writer) error) (err error) {
	defer func() {
		if err != nil {
			_ = os.Remove(j.temporary()) // otherwise the next Open removes it
			err = fmt.Errorf("rewrite %s: %w", j.path, err)
		}
	}()
	f, err := os.OpenFile(j.temporary(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	fresh := &Journal{path: j.path, places: make(map[string]place, len(j.places))}
	w := &writer{f: f, end: headSize, j: fresh}
	_, err = f.Write(make([]byte, headSize))
	if err == nil {
		err = fill(w)
	}
	if err == nil {
		err = w.write()
	}
	if err == nil {
		_, err = f.WriteAt(head(w.end), 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return j.adopt(fresh, w.end)
}

// adopt renames the temporary file to path and opens it for writing.
func (j *Journal) adopt(fresh *Journal, end int64) error {
	if j.f != nil {
		// Some systems cannot replace an open file. The error does not matter: the data was
		// flushed, or its loss is the reason for replacing the file.
		_ = j.f.Close()
	}
	renamed := os.Rename(j.temporary(), j.path)
	f, err := j.open(j.path)
	if err = errors.Join(renamed, err); renamed == nil && err == nil {
		err = durable.SyncDir(j.dir())
	}
	if renamed != nil && f != nil {
		j.f = f // still the old file, with its old state
		return err
	}
	if renamed == nil {
		j.end, j.synced, j.places, j.live = end, end, fresh.places, fresh.live
		j.setCompactAt()
	}
	if j.f = f; f == nil {
		j.f = closedFile{}
	}
	if err != nil {
		// After a power cut, either file may be at path.
		j.broken = fmt.Errorf("replace %s: %w", j.path, err)
		return err
	}
	j.broken, j.flushed = nil, j.last
	return nil
}

// replace writes the current records to a new file. It checks each frame, so that damage is not
// copied. flushing and mu are held.
func (j *Journal) replace() error {
	if _, closed := j.f.(closedFile); closed {
		f, err := j.open(j.path)
		if err != nil {
			return err
		}
		j.f = f
	}
	return j.replaceWith(func(w *writer) error {
		return j.eachFrame(func(f frame, at int64) error {
			at += headerSize
			for _, r := range f.records {
				if p, ok := j.places[r.Key]; ok && p.at == at {
					if err := w.put(r); err != nil {
						return err
					}
				}
				at += r.size()
			}
			return nil
		})
	})
}

// eachFrame calls visit for each frame of the file. mu is held.
func (j *Journal) eachFrame(visit func(f frame, at int64) error) error {
	header := make([]byte, headerSize)
	for at := int64(headSize); at < j.end; {
		if _, err := j.f.ReadAt(header, at); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		length, ok := payloadOf(header, at)
		if !ok || at+headerSize+length > j.end {
			return j.damageAt(at)
		}
		b := make([]byte, headerSize+length) // a new buffer, because the records refer to it
		if _, err := j.f.ReadAt(b, at); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		f, ok := readFrame(b, at)
		if !ok {
			return j.damageAt(at)
		}
		if err := visit(f, at); err != nil {
			return err
		}
		at += f.size
	}
	return nil
}

func (j *Journal) damageAt(at int64) error {
	return &durable.CorruptionError{Path: j.path, Reason: fmt.Sprintf("at offset %d: not the data that was written; the file is moved away at the next start", at)}
}

// closedFile replaces a file that could not be opened again.
type closedFile struct{}

func (closedFile) ReadAt([]byte, int64) (int, error)  { return 0, os.ErrClosed }
func (closedFile) WriteAt([]byte, int64) (int, error) { return 0, os.ErrClosed }
func (closedFile) Sync() error                        { return os.ErrClosed }
func (closedFile) Truncate(int64) error               { return os.ErrClosed }
func (closedFile) Close() error                       { return nil }
