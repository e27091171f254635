package logging

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"
)

// LineFileConfig configures a [LineFile].
type LineFileConfig struct {
	// Name describes the file, such as "audit log", and Key is the setting that names it. Both appear in reports about
	// it.
	Name, Key string
	// Path is the live file. Missing directories are created.
	Path string
	// Mode is the mode of the file.
	Mode fs.FileMode
	// RotateBytes, RotateDuration and RotateMaxFiles are like those of Config.
	RotateBytes    int
	RotateDuration time.Duration
	RotateMaxFiles int
	// Logger receives reports about a file that is too slow or cannot be written.
	Logger *slog.Logger
	// OnLost is called with the number of lines that will never be in the file.
	OnLost func(lines int)
	// GapLine returns the line that is written in their place.
	GapLine func(lines int) []byte
}

// LineFile is a rotating file for lines that are not log messages. It is safe for concurrent use.
type LineFile struct {
	cfg      LineFileConfig
	out      *output
	reported atomic.Int64 // Unix time of the last report about dropped lines
}

// dropReportSeconds is the minimum number of seconds between two reports about dropped lines.
const dropReportSeconds = 60

// OpenLineFile opens the file.
func OpenLineFile(c LineFileConfig) (*LineFile, error) {
	l := &LineFile{cfg: c}
	f := &rotatingFile{
		path: filepath.Clean(c.Path), displayName: c.Name, configKey: c.Key, perm: c.Mode,
		maxBytes: int64(c.RotateBytes), maxAge: c.RotateDuration, keep: c.RotateMaxFiles,
		report: func(level slog.Level, msg string, attrs ...slog.Attr) {
			c.Logger.LogAttrs(context.Background(), level, msg, attrs...)
		},
		gapLine: func(lines int, _ string) []byte { return c.GapLine(lines) },
		onLost:  c.OnLost,
	}
	if err := f.openAndPruneArchives(); err != nil {
		return nil, err
	}
	if f.regular { // an older file may have another mode
		if err := os.Chmod(f.path, c.Mode); err != nil {
			_ = f.close()
			return nil, err
		}
	}
	l.out = newOutput(f, maxFileBacklog)
	l.out.start()
	return l, nil
}

// Write adds a line, which ends with a newline and is not modified afterwards. It never waits for the file.
func (l *LineFile) Write(line []byte) {
	dropped := l.out.queue.push(queuedLine{line: line})
	if dropped == 0 {
		return
	}
	l.cfg.OnLost(dropped)
	last, now := l.reported.Load(), time.Now().Unix()
	if now-last >= dropReportSeconds && l.reported.CompareAndSwap(last, now) {
		l.cfg.Logger.Error(l.cfg.Name+" writes are too slow, dropping lines until they catch up", KeyFile, l.cfg.Path)
	}
}

// Close writes the queued lines, for at most a few seconds, and closes the file.
func (l *LineFile) Close() error { return l.out.close(l.cfg.Name) }
