package logging

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"
)

const (
	syslogTag     = "ctl"
	syslogRetry   = 10 * time.Second
	syslogTimeout = time.Second // timeout of one dial or write, because a daemon may hang
)

// facilities are the names and codes of RFC 5424, 6.2.1.
var facilities = map[string]int{
	"KERN": 0, "USER": 1, "MAIL": 2, "DAEMON": 3, "AUTH": 4, "SYSLOG": 5, "LPR": 6, "NEWS": 7,
	"UUCP": 8, "CRON": 9, "AUTHPRIV": 10, "FTP": 11, "LOCAL0": 16, "LOCAL1": 17, "LOCAL2": 18,
	"LOCAL3": 19, "LOCAL4": 20, "LOCAL5": 21, "LOCAL6": 22, "LOCAL7": 23,
}

// syslogPaths are the sockets of syslog daemons on Linux, macOS and the BSDs.
var syslogPaths = []string{"/dev/log", "/var/run/syslog", "/var/run/log"}

// syslogWriter is the sink that sends lines to the local syslog daemon. log/syslog of the standard
// library is not used, because its writes have no deadline: a hanging daemon would block Close.
type syslogWriter struct {
	facility int
	paths    []string
	report   reporter // to the other outputs
	format   func(slog.Level, string, ...slog.Attr) []byte

	conn    net.Conn
	network string // of conn: a datagram is one line; in a stream, lines end with a newline
	down    bool   // the daemon is missing, and this was reported
}

// newSyslogWriter checks the facility; it does not connect.
func newSyslogWriter(facility string, paths []string) (*syslogWriter, error) {
	if facility == "" {
		facility = "LOCAL0"
	}
	code, ok := facilities[strings.ToUpper(facility)]
	if !ok {
		return nil, fmt.Errorf("syslog_facility: invalid syslog facility %q; use LOCAL0 to LOCAL7, DAEMON or USER", facility)
	}
	if paths == nil {
		paths = syslogPaths
	}
	return &syslogWriter{facility: code, paths: paths}, nil
}

// connectOrWarn connects to the daemon before the first line, so that a warning appears at the
// start.
func (w *syslogWriter) connectOrWarn() {
	if err := w.connect(); err != nil {
		w.warnNoDaemonOnce(err)
	}
}

func (w *syslogWriter) connect() error {
	if w.conn != nil {
		return nil
	}
	var errs []error
	for _, path := range w.paths {
		for _, network := range []string{"unixgram", "unix"} {
			conn, err := net.DialTimeout(network, path, syslogTimeout)
			if err == nil {
				w.conn, w.network = conn, network
				return nil
			}
			errs = append(errs, err)
		}
	}
	if len(errs) == 0 {
		return errors.New("no syslog socket found on this system")
	}
	return errs[0]
}

// warnNoDaemonOnce reports once that there is no daemon, with a suggestion.
func (w *syslogWriter) warnNoDaemonOnce(err error) {
	if w.down {
		return
	}
	w.down = true
	w.report(slog.LevelWarn, "syslog daemon is unreachable, buffering lines and retrying (other log outputs are unaffected); "+
		"start a syslog daemon or set enable_syslog to false", slog.Any(KeyError, err))
}

// write implements sink. It retries until the lines are written or quit is closed; meanwhile the
// queue drops its oldest lines.
func (w *syslogWriter) write(lines []queuedLine, dropped int, quit <-chan struct{}) {
	if dropped > 0 {
		note := w.format(slog.LevelWarn, "log lines dropped because syslog did not accept them", slog.Int("lines", dropped))
		w.writeLineWithRetry(queuedLine{note, slog.LevelWarn}, quit)
	}
	for _, q := range lines {
		if !w.writeLineWithRetry(q, quit) {
			return
		}
	}
}

// writeLineWithRetry reports whether the line was written. It retries until quit is closed.
func (w *syslogWriter) writeLineWithRetry(q queuedLine, quit <-chan struct{}) bool {
	for {
		err := w.connect()
		if err == nil {
			if err = w.send(q); err == nil {
				if w.down {
					w.down = false
					w.report(slog.LevelInfo, "connected to the syslog daemon")
				}
				return true
			}
			_ = w.conn.Close() // the daemon may have been restarted
			w.conn = nil
			if err = w.connect(); err == nil {
				if err = w.send(q); err == nil {
					return true
				}
			}
		}
		w.warnNoDaemonOnce(err)
		if !sleepUnlessQuit(syslogRetry, quit) {
			return false
		}
	}
}

// send writes one message in the format of RFC 3164, which local daemons expect.
func (w *syslogWriter) send(q queuedLine) error {
	body := stripTimeAndLevel(q.line)
	if len(q.line) > 0 && q.line[0] == '{' {
		body = q.line // JSON is sent unmodified
	}
	m := fmt.Appendf(nil, "<%d>%s %s[%d]: %s", w.facility<<3|syslogSeverity(q.level), time.Now().Format(time.Stamp), syslogTag, os.Getpid(), body)
	if w.network == "unixgram" {
		m = m[:len(m)-1]
	}
	if err := w.conn.SetWriteDeadline(time.Now().Add(syslogTimeout)); err != nil {
		return err
	}
	_, err := w.conn.Write(m)
	return err
}

// syslogSeverity returns the number of a level in RFC 5424.
func syslogSeverity(l slog.Level) int {
	switch LevelName(l) {
	case "ERROR":
		return 3
	case "WARN":
		return 4
	case "INFO":
		return 6
	default:
		return 7
	}
}

// sleepUnlessQuit waits for d. It returns false if quit is closed first.
func sleepUnlessQuit(d time.Duration, quit <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-quit:
		return false
	}
}

// close implements sink.
func (w *syslogWriter) close() error {
	if w.conn == nil {
		return nil
	}
	return w.conn.Close()
}
