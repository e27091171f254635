package logging

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DefaultFileName is the name of the live file if log_file is a directory. In Consul it is
// consul.log.
const DefaultFileName = "ctl.log"

const (
	filePerm = 0o640
	dirPerm  = 0o750
	// rotateRetry is the interval between attempts to archive a file that cannot be renamed. Until
	// then, lines are written to the live file.
	rotateRetry = time.Minute
)

// ResolveFilePath returns the live file for a log_file setting: DefaultFileName in the directory if the setting ends in
// a separator or is an existing directory, otherwise the path itself. Consul rejects an existing directory without the
// separator.
func ResolveFilePath(setting string) string {
	if setting == "" {
		return ""
	}
	if os.IsPathSeparator(setting[len(setting)-1]) {
		return filepath.Join(setting, DefaultFileName)
	}
	if st, err := os.Stat(setting); err == nil && st.IsDir() {
		return filepath.Join(setting, DefaultFileName)
	}
	return filepath.Clean(setting)
}

// rotatingFile is the sink that writes the log file and archives it. The live file always has the
// configured name. Archives are named <base>-<unix nanoseconds><ext>, with .log if the name has no
// extension.
type rotatingFile struct {
	path        string
	displayName string // "log file", for reports
	configKey   string // the setting that names the file
	perm        fs.FileMode
	maxBytes    int64
	maxAge      time.Duration
	keep        int

	report  reporter                           // to the other outputs
	gapLine func(lines int, why string) []byte // returns the line written in place of lost lines
	onLost  func(lost int)                     // called for lines that could not be written; may be nil

	live    io.WriteCloser // nil if it could not be opened
	regular bool           // devices and pipes are never archived
	size    int64
	opened  time.Time
	retryAt time.Time // time of the next attempt to rotate after a failure
	partial bool      // the last write ended in the middle of a line
	lost    int       // lines that could not be written since the last success
}

func openRotatingFile(c Config) (*rotatingFile, error) {
	f := &rotatingFile{
		path:        ResolveFilePath(c.File),
		displayName: "log file",
		configKey:   "log_file",
		perm:        filePerm,
		maxBytes:    int64(c.RotateBytes),
		maxAge:      c.RotateDuration,
		keep:        c.RotateMaxFiles,
	}
	return f, f.openAndPruneArchives()
}

// openAndPruneArchives creates the directory and opens the live file for the first time.
func (f *rotatingFile) openAndPruneArchives() error {
	if err := os.MkdirAll(filepath.Dir(f.path), dirPerm); err != nil {
		return err
	}
	if err := f.open(); err != nil {
		return err
	}
	if err := f.pruneArchives(); err != nil {
		_ = f.live.Close()
		return err
	}
	return nil
}

// open opens the live file for appending and determines its size.
func (f *rotatingFile) open() error {
	live, err := os.OpenFile(f.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, f.perm)
	if err != nil {
		return err
	}
	st, err := live.Stat()
	if err != nil {
		_ = live.Close()
		return err
	}
	f.live, f.size, f.opened, f.regular = live, st.Size(), time.Now(), st.Mode().IsRegular()
	return nil
}

// write implements sink. Lines that fit into one file are written at once.
func (f *rotatingFile) write(lines []queuedLine, dropped int, _ <-chan struct{}) {
	if dropped > 0 {
		f.report(slog.LevelWarn, f.displayName+" writes are too slow, dropped some lines", slog.String(KeyFile, f.path), slog.Int("lines", dropped))
		note := f.gapLine(dropped, "log lines dropped because writes to this file were too slow")
		lines[0].line = slices.Concat(note, lines[0].line) // the note does not count as a line
	}
	var chunk []byte
	count := 0
	for _, q := range lines {
		if f.needsRotation(int64(len(chunk))) {
			f.writeChunk(chunk, count)
			chunk, count = chunk[:0], 0
			f.rotate()
		}
		chunk = append(chunk, q.line...)
		count++
	}
	f.writeChunk(chunk, count)
}

// needsRotation reports whether the file must be archived before the next line. pending is the number of
// bytes that will be written before that line.
func (f *rotatingFile) needsRotation(pending int64) bool {
	if !f.regular || f.live == nil {
		return false
	}
	now := time.Now()
	full := f.maxBytes > 0 && f.size+pending >= f.maxBytes
	old := f.maxAge > 0 && now.Sub(f.opened) >= f.maxAge
	return (full || old) && !now.Before(f.retryAt)
}

// writeChunk writes chunk, which contains count lines. An error is reported once on the other outputs,
// until a write succeeds again.
func (f *rotatingFile) writeChunk(chunk []byte, count int) {
	if count == 0 {
		return
	}
	if f.live == nil {
		if err := f.open(); err != nil {
			f.recordWriteFailure(err, count)
			return
		}
	}
	var head []byte
	if f.partial {
		head = []byte{'\n'}
	}
	if f.lost > 0 {
		head = append(head, f.gapLine(f.lost, "log lines lost because this file could not be written")...)
	}
	n, err := f.live.Write(append(head, chunk...))
	f.size += int64(n)
	if err != nil {
		if n > 0 {
			f.partial = true
		}
		f.recordWriteFailure(err, count)
		return
	}
	if f.lost > 0 {
		f.report(slog.LevelInfo, f.displayName+" is writable again", slog.String(KeyFile, f.path), slog.Int("lines_lost", f.lost))
	}
	f.partial, f.lost = false, 0
}

func (f *rotatingFile) recordWriteFailure(err error, lostLines int) {
	if f.lost == 0 {
		f.report(slog.LevelError, f.displayName+" is not writable, dropping lines until it recovers; free up disk space or change "+f.configKey,
			slog.String(KeyFile, f.path), slog.Any(KeyError, err))
	}
	f.lost += lostLines
	if f.onLost != nil {
		f.onLost(lostLines)
	}
}

// rotate archives the live file, deletes old archives, and opens a new file. If the file cannot be
// renamed, it stays the live file.
func (f *rotatingFile) rotate() {
	now := time.Now()
	_ = f.live.Close() // its writes succeeded; Windows cannot rename an open file
	f.live = nil
	err := os.Rename(f.path, f.unusedArchivePath(now))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // the file was deleted: only a new one is needed
	}
	if err == nil {
		err = f.pruneArchives()
	}
	if err != nil {
		f.retryAt = now.Add(rotateRetry)
		f.report(slog.LevelWarn, f.displayName+" rotation failed and the file will keep growing; retrying in one minute",
			slog.String(KeyFile, f.path), slog.Any(KeyError, err))
	}
	_ = f.open() // writeChunk retries and reports the error
}

// archiveAffixes returns the prefix and extension of archive names.
func (f *rotatingFile) archiveAffixes() (prefix, ext string) {
	base := filepath.Base(f.path)
	ext = filepath.Ext(base)
	prefix = strings.TrimSuffix(base, ext) + "-"
	if ext == "" {
		ext = ".log"
	}
	return prefix, ext
}

// unusedArchivePath returns an unused name, so that no archive is overwritten even if the clock did not
// advance.
func (f *rotatingFile) unusedArchivePath(now time.Time) string {
	prefix, ext := f.archiveAffixes()
	for ns := now.UnixNano(); ; ns++ {
		name := filepath.Join(filepath.Dir(f.path), prefix+strconv.FormatInt(ns, 10)+ext)
		if _, err := os.Lstat(name); err != nil { // unused, or Rename returns the error
			return name
		}
	}
}

// pruneArchives deletes the oldest archives beyond the configured number.
func (f *rotatingFile) pruneArchives() error {
	if f.keep == 0 {
		return nil
	}
	stamps, err := f.listArchiveTimestamps()
	if err != nil {
		return fmt.Errorf("prune archives: %w", err)
	}
	prefix, ext := f.archiveAffixes()
	var errs []error
	for _, ns := range stamps[:max(0, len(stamps)-max(0, f.keep))] {
		name := filepath.Join(filepath.Dir(f.path), prefix+strconv.FormatInt(ns, 10)+ext)
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// listArchiveTimestamps returns the time stamps of this file's archives, oldest first. Files with similar names
// are ignored.
func (f *rotatingFile) listArchiveTimestamps() ([]int64, error) {
	list, err := os.ReadDir(filepath.Dir(f.path))
	if err != nil {
		return nil, err
	}
	prefix, ext := f.archiveAffixes()
	var stamps []int64
	for _, d := range list {
		s, hasPrefix := strings.CutPrefix(d.Name(), prefix)
		s, hasSuffix := strings.CutSuffix(s, ext)
		if !hasPrefix || !hasSuffix || !d.Type().IsRegular() {
			continue
		}
		if ns, err := strconv.ParseInt(s, 10, 64); err == nil && strconv.FormatInt(ns, 10) == s {
			stamps = append(stamps, ns)
		}
	}
	slices.Sort(stamps)
	return stamps, nil
}

// close implements sink.
func (f *rotatingFile) close() error {
	if f.live == nil {
		return nil
	}
	return f.live.Close()
}
