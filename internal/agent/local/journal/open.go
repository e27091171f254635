package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// Found is the result of reading a file.
type Found struct {
	// Values are the values by key. The caller owns the map.
	Values map[string][]byte
	// New means that there was no file.
	New bool
	// Cut is the number of bytes that were removed from the end of the file, and CutAt their
	// offset: a write that was interrupted by the end of the process or a power cut. Its Flush
	// cannot have succeeded.
	Cut, CutAt int64
	// Damage contains an error with the offset for each damaged part of the file. Only the changes
	// in these parts are lost. The damaged file was renamed to Aside.
	Damage []error
	Aside  string
}

// Open opens the file at path, or creates it, readable only by its owner. It cuts off an incomplete
// write. It renames a damaged file and creates a new one from the undamaged frames. Found reports
// both. It fails if the file cannot be read or written, or has the format of a later version.
func Open(path string) (*Journal, *Found, error) {
	j := &Journal{path: path, open: openFile, places: map[string]place{}}
	// A process may have ended while it replaced the file.
	if err := os.Remove(j.temporary()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = j.create()
		return j, &Found{New: true, Values: map[string][]byte{}}, err
	case err != nil:
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	if len(b) > len(magic) && string(b[:len(magic)]) == magic && b[len(magic)] > version {
		return nil, nil, fmt.Errorf("open %s: it was written by a newer version of ctl (format %d, this one supports %d): run that version, or move the file away and register the services again", path, b[len(magic)], version)
	}
	found := j.read(b)
	if len(found.Damage) > 0 {
		err = j.salvage(found)
	} else {
		err = j.resume(found)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	return j, found, nil
}

// resume prepares the file that was read for writing.
func (j *Journal) resume(found *Found) error {
	f, err := j.open(j.path)
	if err != nil {
		return err
	}
	if found.Cut > 0 {
		err = f.Truncate(j.end)
	}
	// The last writes of the previous process may not be on disk yet.
	if err = errors.Join(err, f.Sync()); err != nil {
		return errors.Join(err, f.Close())
	}
	j.f, j.synced = f, j.end
	j.setCompactAt()
	return nil
}

// create creates a file without frames.
func (j *Journal) create() error { return j.replaceWith(func(*writer) error { return nil }) }

// salvage renames the damaged file and creates a new one with the values that were found.
func (j *Journal) salvage(found *Found) error {
	found.Aside = fmt.Sprintf("%s.damaged-%s", j.path, time.Now().UTC().Format("20060102T150405.000"))
	if err := os.Rename(j.path, found.Aside); err != nil {
		return err
	}
	return j.replaceWith(func(w *writer) error {
		for key, value := range found.Values {
			if err := w.put(Record{Key: key, Value: value}); err != nil {
				return err
			}
		}
		return nil
	})
}

// read reads the content of a file.
func (j *Journal) read(b []byte) *Found {
	found := &Found{Values: map[string][]byte{}}
	certain, ok := headOf(b)
	if !ok {
		found.Damage = append(found.Damage, &durable.CorruptionError{Path: j.path, Reason: "at offset 0: not the beginning of a journal"})
	}
	at := int64(min(headSize, len(b)))
	for at < int64(len(b)) {
		if f, ok := readFrame(b[at:], at); ok {
			j.apply(f, at, found.Values)
			at += f.size
			continue
		}
		next, flushed := nextFrame(b, at)
		if max(flushed, certain) <= at {
			// No frame confirms that these bytes, or any after them, were flushed.
			found.Cut, found.CutAt = int64(len(b))-at, at
			break
		}
		found.Damage = append(found.Damage, &durable.CorruptionError{
			Path: j.path, Reason: fmt.Sprintf("at offset %d: %d bytes are not what was written", at, next-at),
		})
		at = next
	}
	j.end = at
	return found
}

// apply applies a frame at an offset.
func (j *Journal) apply(f frame, at int64, values map[string][]byte) {
	for _, r := range f.records {
		if r.Value == nil {
			delete(values, r.Key)
		} else {
			values[r.Key] = r.Value
		}
	}
	j.index(f.records, at+headerSize)
}

// nextFrame returns the offset of the next valid frame after from, or the end, and the highest
// flushed offset in the frames from there on.
func nextFrame(b []byte, from int64) (next, flushed int64) {
	next = int64(len(b))
	for at := from + 1; at < int64(len(b)); {
		i := bytes.Index(b[at:], marker)
		if i < 0 {
			break
		}
		at += int64(i)
		f, ok := readFrame(b[at:], at)
		if !ok {
			at++
			continue
		}
		next, flushed = min(next, at), max(flushed, f.flushed)
		at += f.size
	}
	return next, flushed
}

func (j *Journal) temporary() string { return j.path + ".tmp" }

// setCompactAt sets the size at which the file is checked next: twice the size of its current
// records. mu is held.
func (j *Journal) setCompactAt() { j.compactAt = max(2*j.live, j.live+slack) }

// compact replaces the file. If this fails, the file grows until the next attempt. flushing and mu
// are held.
func (j *Journal) compact() {
	if j.end < max(2*j.live, j.live+slack) {
		j.setCompactAt() // the current records have grown since the limit was set
		return
	}
	if err := j.replace(); err != nil && j.broken == nil {
		j.compactAt = j.end + max(j.end/2, slack)
	}
}

func (j *Journal) dir() string { return filepath.Dir(j.path) }
