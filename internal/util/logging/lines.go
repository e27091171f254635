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

// LinesConfig contains the settings of [Lines].
type LinesConfig struct {
	// Name is what the file is, such as "audit log", and Key the key of the configuration that names it: both are for reports
	// about it.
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
	// Lost is called with the number of lines that will never be in the file.
	Lost func(lines int)
	// Missing returns the line that is written in their place.
	Missing func(lines int) []byte
}

// Lines is a rotating file for lines that are not log messages. It may be used concurrently.
type Lines struct {
	cfg      LinesConfig
	out      *output
	reported atomic.Int64 // Unix time of the last report about dropped lines
}

// reportEvery is the minimum number of seconds between two reports about dropped lines.
const reportEvery = 60

// OpenLines opens the file.
func OpenLines(c LinesConfig) (*Lines, error) {
	l := &Lines{cfg: c}
	f := &rotatingFile{
		path: filepath.Clean(c.Path), what: c.Name, key: c.Key, perm: c.Mode,
		maxBytes: int64(c.RotateBytes), maxAge: c.RotateDuration, keep: c.RotateMaxFiles,
		report: func(level slog.Level, msg string, attrs ...slog.Attr) {
			c.Logger.LogAttrs(context.Background(), level, msg, attrs...)
		},
		missing: func(lines int, _ string) []byte { return c.Missing(lines) },
		count:   c.Lost,
	}
	if err := f.create(); err != nil {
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
func (l *Lines) Write(line []byte) {
	dropped := l.out.queue.push(queued{line: line})
	if dropped == 0 {
		return
	}
	l.cfg.Lost(dropped)
	last, now := l.reported.Load(), time.Now().Unix()
	if now-last >= reportEvery && l.reported.CompareAndSwap(last, now) {
		l.cfg.Logger.Error(l.cfg.Name+" is too slow, lines are lost until it is faster", KeyFile, l.cfg.Path)
	}
}

// Close writes the lines that are waiting, for at most a few seconds, and closes the file.
func (l *Lines) Close() error { return l.out.close(l.cfg.Name) }
