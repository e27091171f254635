// Package logging formats log lines and writes them to the console, a rotated file, syslog and the readers of the
// monitor stream.
//
// [LineFile] is a file for lines that are not log messages, such as the audit log. All code logs through a *slog.Logger
// that was passed to it; there is no global logger. Rules:
//
//   - A record is one line: control characters are escaped, so logged data cannot imitate another
//     line.
//   - The text after the level has the form "component: message: key=value", which Consul
//     operators search for.
//   - Only the console is written in the caller's goroutine. A full or hanging disk, an
//     unresponsive syslog daemon or a slow monitor cannot block the agent.
//   - Dropped lines are counted and reported.
//   - Secrets and stored values are never logged. The callers are responsible for that.
//
// log_file, log_rotate_* and log_level behave as in the public description of Consul's agent configuration; comments
// describe the differences.
package logging

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// DefaultComponent is the component of the logger that Logs.Logger returns, and of the lines that
// this package logs itself.
const DefaultComponent = "agent"

// Config specifies the log outputs and format.
type Config struct {
	Level string // a name ParseLevel knows; empty is INFO
	JSON  bool   // one JSON object per line instead of text, on every output

	// File is the live log file, or a directory in which the file DefaultFileName is created: an
	// existing one, or a path that ends in a separator. Missing directories are created. Empty
	// means no file.
	File string
	// RotateBytes is the size from which the file is archived before the next write. Zero means no
	// limit.
	RotateBytes int
	// RotateDuration is the age from which the file is archived before the next write. Zero means
	// no limit.
	RotateDuration time.Duration
	// RotateMaxFiles is the number of archives to keep: 0 keeps all, -1 none.
	RotateMaxFiles int

	Syslog         bool
	SyslogFacility string // empty is LOCAL0

	// Console receives each line with one Write, in the goroutine that logs. The calls are never
	// concurrent. Nil means no console. Its errors are ignored.
	Console io.Writer

	syslogPaths []string // for tests; nil means the standard sockets
}

// Logs owns the outputs. Create it with Open and release it with Close. It and the loggers created from it are safe for
// concurrent use. After Close, loggers write only to the console.
type Logs struct {
	json     bool
	minLevel slog.LevelVar // the lowest level of all outputs, for Enabled

	consoleMu sync.Mutex
	console   io.Writer

	file   *output // nil if there is none
	syslog *output // nil if there is none

	mu    sync.Mutex // guards level changes and the list of subscriptions
	level slog.LevelVar
	subs  atomic.Pointer[[]*Subscription] // replaced, never modified
	done  bool
}

// Open opens the outputs. It fails if the level or the facility is unknown or the file cannot be
// opened; the error names the configuration key. A missing syslog daemon is not an error: Open logs
// a warning to the other outputs, keeps the newest megabyte of lines for syslog, and tries to
// connect until it succeeds.
func Open(c Config) (*Logs, error) {
	level := slog.LevelInfo
	if c.Level != "" {
		var err error
		if level, err = ParseLevel(c.Level); err != nil {
			return nil, err
		}
	}
	l := &Logs{json: c.JSON, console: c.Console}
	l.subs.Store(&[]*Subscription{})
	l.level.Set(level)
	l.minLevel.Set(level)
	var sys *syslogWriter
	if c.Syslog {
		var err error
		if sys, err = newSyslogWriter(c.SyslogFacility, c.syslogPaths); err != nil {
			return nil, err
		}
	}
	if c.File != "" {
		f, err := openRotatingFile(c)
		if err != nil {
			return nil, fmt.Errorf("log_file: %w", err)
		}
		l.file = newOutput(f, maxFileBacklog)
		f.report = l.newReporter(l.file)
		f.gapLine = func(lines int, why string) []byte {
			return l.formatInternalLine(slog.LevelWarn, why, slog.Int("lines", lines))
		}
		l.file.start()
	}
	if sys != nil {
		l.syslog = newOutput(sys, maxSyslogBacklog)
		sys.report, sys.format = l.newReporter(l.syslog), l.formatInternalLine
		sys.connectOrWarn()
		l.syslog.start()
	}
	return l, nil
}

// Logger returns the root logger. Components derive theirs with With(KeyComponent, "agent.server").
func (l *Logs) Logger() *slog.Logger {
	return slog.New(&handler{logs: l, component: DefaultComponent})
}

// Level returns the name of the current level.
func (l *Logs) Level() string { return LevelName(l.level.Level()) }

// SetLevel changes the level of console, file and syslog, but not that of subscriptions. An unknown
// name is an error and changes nothing.
func (l *Logs) SetLevel(name string) error {
	level, err := ParseLevel(name)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.level.Set(level)
	l.updateMinLevel()
	return nil
}

// updateMinLevel recomputes the lowest level of all outputs. l.mu must be held.
func (l *Logs) updateMinLevel() {
	minLevel := l.level.Level()
	for _, s := range *l.subs.Load() {
		minLevel = min(minLevel, s.level)
	}
	l.minLevel.Set(minLevel)
}

// Close writes the queued lines and closes the file, syslog and every subscription. If an output is still writing after
// a few seconds, Close returns an error that names it. Further calls do nothing.
func (l *Logs) Close() error {
	l.mu.Lock()
	done := l.done
	l.done = true
	l.mu.Unlock()
	if done {
		return nil
	}
	for _, s := range *l.subs.Load() {
		s.Close()
	}
	var errs []error
	if l.syslog != nil {
		errs = append(errs, l.syslog.close("syslog"))
	}
	if l.file != nil {
		errs = append(errs, l.file.close("log file"))
	}
	return errors.Join(errs...)
}

// dispatchEntry passes a record to every output whose level includes it, except one.
func (l *Logs) dispatchEntry(e *entry, except *output) {
	if e.level >= l.level.Level() {
		if l.console != nil {
			l.consoleMu.Lock()
			_, _ = l.console.Write(e.formatLine(l.json)) // there is no other output to report it on
			l.consoleMu.Unlock()
		}
		for _, o := range []*output{l.file, l.syslog} {
			if o != nil && o != except {
				o.queue.push(queuedLine{e.formatLine(l.json), e.level})
			}
		}
	}
	for _, s := range *l.subs.Load() {
		if e.level >= s.level {
			s.queue.push(queuedLine{e.formatLine(s.json), e.level})
		}
	}
}

// reporter logs a message from this package itself.
type reporter func(level slog.Level, msg string, attrs ...slog.Attr)

// newReporter returns a reporter that logs to every output except the one whose failure it reports.
func (l *Logs) newReporter(except *output) reporter {
	return func(level slog.Level, msg string, attrs ...slog.Attr) {
		l.dispatchEntry(l.newInternalEntry(level, msg, attrs), except)
	}
}

// formatInternalLine formats a message from this package itself for one output.
func (l *Logs) formatInternalLine(level slog.Level, msg string, attrs ...slog.Attr) []byte {
	return l.newInternalEntry(level, msg, attrs).formatLine(l.json)
}

func (l *Logs) newInternalEntry(level slog.Level, msg string, attrs []slog.Attr) *entry {
	r := slog.NewRecord(time.Now(), level, msg, 0)
	r.AddAttrs(attrs...)
	return newEntry(&handler{component: DefaultComponent}, r)
}

// handler is the slog.Handler of the loggers that Logs creates.
type handler struct {
	logs      *Logs
	component string
	group     string      // names separated by dots, with a dot at the end; or empty
	attrs     []slog.Attr // without groups: the keys contain their names
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= h.logs.minLevel.Level()
}

// Handle implements slog.Handler. It never fails.
func (h *handler) Handle(_ context.Context, r slog.Record) error {
	h.logs.dispatchEntry(newEntry(h, r), nil)
	return nil
}

// WithAttrs implements slog.Handler. A KeyComponent outside any group replaces the component.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *h
	flat := entry{attrs: slices.Clip(h.attrs)}
	for _, a := range attrs {
		if c.group == "" && a.Key == KeyComponent {
			c.component = a.Value.Resolve().String()
			continue
		}
		flat.addAttr(c.group, a)
	}
	c.attrs = flat.attrs
	return &c
}

// WithGroup implements slog.Handler. The name of a group becomes a prefix of the keys, followed by
// a dot.
func (h *handler) WithGroup(name string) slog.Handler {
	if name == "" {
		return h
	}
	c := *h
	c.group = h.group + name + "."
	return &c
}
