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

// OpenResult describes what Open found in the file.
type OpenResult struct {
	// Values are the values by key. The caller owns the map.
	Values map[string][]byte
	// New means that there was no file.
	New bool
	// TruncatedBytes is the number of bytes that were removed from the end of the file, and TruncatedAt their offset: a
	// write that was torn by a crash or a power failure. Its Sync cannot have succeeded.
	TruncatedBytes, TruncatedAt int64
	// Corruption holds an error with the offset for each corrupt range of the file. Only the changes in these ranges
	// are lost. The corrupt file was renamed to CorruptPath.
	Corruption  []error
	CorruptPath string
}

// Open opens the file at path, or creates it, readable only by its owner. It truncates a torn write. It renames a
// corrupt file and creates a new one from the intact frames. OpenResult reports both. It fails if the file cannot be
// read or written, or has the format of a later version.
func Open(path string) (*Journal, *OpenResult, error) {
	j := &Journal{path: path, open: openFile, positions: map[string]recordPosition{}}
	// A process may have crashed while it replaced the file.
	if err := os.Remove(j.tempPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = j.createEmptyFile()
		return j, &OpenResult{New: true, Values: map[string][]byte{}}, err
	case err != nil:
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	if len(b) > len(magic) && string(b[:len(magic)]) == magic && b[len(magic)] > version {
		return nil, nil, fmt.Errorf("open %s: the file was written by a newer version of ctl (format %d, this version "+
			"supports %d); run the newer version, or move the file aside and re-register the services", path, b[len(magic)], version)
	}
	result := j.replayFrames(b)
	if len(result.Corruption) > 0 {
		err = j.salvageCorruptFile(result)
	} else {
		err = j.reopenForAppend(result)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open %s: %w", path, err)
	}
	return j, result, nil
}

// reopenForAppend prepares the file that was read for writing.
func (j *Journal) reopenForAppend(result *OpenResult) error {
	f, err := j.open(j.path)
	if err != nil {
		return err
	}
	if result.TruncatedBytes > 0 {
		err = f.Truncate(j.end)
	}
	// The last writes of the previous process may not be on disk yet.
	if err = errors.Join(err, f.Sync()); err != nil {
		return errors.Join(err, f.Close())
	}
	j.f, j.syncedOffset = f, j.end
	j.updateCompactThreshold()
	return nil
}

func (j *Journal) createEmptyFile() error {
	return j.replaceFile(func(*frameWriter) error { return nil })
}

// salvageCorruptFile renames the corrupt file and creates a new one with the values that were found.
func (j *Journal) salvageCorruptFile(result *OpenResult) error {
	result.CorruptPath = fmt.Sprintf("%s.damaged-%s", j.path, time.Now().UTC().Format("20060102T150405.000"))
	if err := os.Rename(j.path, result.CorruptPath); err != nil {
		return err
	}
	return j.replaceFile(func(w *frameWriter) error {
		for key, value := range result.Values {
			if err := w.addRecord(Record{Key: key, Value: value}); err != nil {
				return err
			}
		}
		return nil
	})
}

// replayFrames rebuilds the values and the index from a file's content.
func (j *Journal) replayFrames(b []byte) *OpenResult {
	result := &OpenResult{Values: map[string][]byte{}}
	headerSynced, ok := parseFileHeader(b)
	if !ok {
		result.Corruption = append(result.Corruption, &durable.CorruptionError{Path: j.path, Reason: "at offset 0: invalid journal header"})
	}
	off := int64(min(fileHeaderSize, len(b)))
	for off < int64(len(b)) {
		if f, ok := readFrame(b[off:], off); ok {
			j.applyFrame(f, off, result.Values)
			off += f.size
			continue
		}
		next, synced := findNextValidFrame(b, off)
		if max(synced, headerSynced) <= off {
			// No frame confirms that these bytes, or any after them, were fsynced.
			result.TruncatedBytes, result.TruncatedAt = int64(len(b))-off, off
			break
		}
		result.Corruption = append(result.Corruption, &durable.CorruptionError{
			Path: j.path, Reason: fmt.Sprintf("at offset %d: %d bytes failed verification", off, next-off),
		})
		off = next
	}
	j.end = off
	return result
}

// applyFrame applies a frame at an offset.
func (j *Journal) applyFrame(f frame, off int64, values map[string][]byte) {
	for _, r := range f.records {
		if r.Value == nil {
			delete(values, r.Key)
		} else {
			values[r.Key] = r.Value
		}
	}
	j.indexRecords(f.records, off+frameHeaderSize)
}

// findNextValidFrame returns the offset of the next valid frame after from, or the end, and the highest synced offset
// in the frames from there on.
func findNextValidFrame(b []byte, from int64) (next, maxSyncedOffset int64) {
	next = int64(len(b))
	for off := from + 1; off < int64(len(b)); {
		i := bytes.Index(b[off:], frameMarker)
		if i < 0 {
			break
		}
		off += int64(i)
		f, ok := readFrame(b[off:], off)
		if !ok {
			off++
			continue
		}
		next, maxSyncedOffset = min(next, off), max(maxSyncedOffset, f.synced)
		off += f.size
	}
	return next, maxSyncedOffset
}

func (j *Journal) tempPath() string { return j.path + ".tmp" }

// updateCompactThreshold sets the size at which the file is checked next: twice the size of its current
// records. mu is held.
func (j *Journal) updateCompactThreshold() {
	j.compactAt = max(2*j.liveBytes, j.liveBytes+minGarbageBytes)
}

// compactLocked replaces the file. If this fails, the file grows until the next attempt. syncMu and mu are held.
func (j *Journal) compactLocked() {
	if j.end < max(2*j.liveBytes, j.liveBytes+minGarbageBytes) {
		j.updateCompactThreshold() // the current records have grown since the limit was set
		return
	}
	if err := j.rewriteLiveRecords(); err != nil && j.writeErr == nil {
		j.compactAt = j.end + max(j.end/2, minGarbageBytes)
	}
}

func (j *Journal) parentDir() string { return filepath.Dir(j.path) }
