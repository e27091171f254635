package serflog

import (
	"bytes"
	"io"
	"log"
	"log/slog"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// repeatInterval is the minimum time between two identical lines about the same host.
	repeatInterval = time.Minute
	// maxRecent limits the number of lines whose time is kept, because any host can cause one.
	maxRecent = 1024
)

// rewrites replaces lines that are unclear or have the wrong level. The first entry whose text is
// in a line applies.
var rewrites = []struct {
	text   string // part of the library's line
	line   string // logged instead, followed by the "from=…" of the library's line
	reason string // why a message was rejected; empty if none was
	every  bool   // whether every such line is logged, not one in repeatInterval for each host
}{
	{"Shutdown without a Leave", "[DEBUG] serf: shutting down without leaving", "", true},
	{textOtherKey + " the message", "[ERR] memberlist: gossip rejected: message is encrypted with an unknown key (compare " +
		"`encrypt` and the keyring files on both agents)", api.RejectedOtherKey, false},
	{textNoKeyHere, "[ERR] memberlist: gossip rejected: message is encrypted, but this agent has no gossip encryption key " +
		"(set `encrypt` to the key that the other agents use)", api.RejectedNoLocalKey, false},
	{textNoKeyThere, "[ERR] memberlist: gossip rejected: message is not encrypted, but this agent uses gossip encryption (set " +
		"`encrypt` on the other agent)", api.RejectedNoRemoteKey, false},
	{"cannot decrypt empty payload", "[ERR] memberlist: gossip rejected: empty message", api.RejectedUnreadable, false},
	{"msg type (", "[ERR] memberlist: gossip rejected: unknown message type (it may be encrypted, and this agent has no " +
		"gossip encryption key)", api.RejectedUnreadable, false},
}

// frequentLines are substrings of lines about rejected members. The libraries log them for every message from such a
// member.
var frequentLines = []string{
	"ignoring alive message for",
	"Failed push/pull merge",
	"Conflicting address for",
	"Name conflict for",
	"Got ping for unexpected node",
}

// libraryLog is the writer behind the libraries' logger.
type libraryLog struct {
	next     io.Writer
	onReject func(from, reason string)

	mu   sync.Mutex
	last map[string]time.Time // when a line was last logged
}

// NewLogger returns the logger for Serf and memberlist, which logs to l. It calls onReject for every message that they
// reject, with the sender's address (host:port) and the reason.
func NewLogger(l *slog.Logger, onReject func(from, reason string)) *log.Logger {
	return log.New(&libraryLog{next: logging.NewStdLogger(l).Writer(), onReject: onReject, last: make(map[string]time.Time)}, "", 0)
}

// Write implements io.Writer. log.Logger calls it once for each line.
func (w *libraryLog) Write(line []byte) (int, error) {
	for _, r := range rewrites {
		if !bytes.Contains(line, []byte(r.text)) {
			continue
		}
		out := []byte(r.line)
		if i := bytes.LastIndex(line, []byte(" from=")); i >= 0 {
			source := bytes.TrimRight(line[i:], "\n")
			out = append(out, source...)
			if r.reason != "" {
				w.onReject(string(bytes.TrimPrefix(source, []byte(" from="))), r.reason)
			}
		}
		if !r.every && w.seenRecentlyOrRecord(r.text, line) {
			return len(line), nil
		}
		_, err := w.next.Write(append(out, '\n'))
		return len(line), err
	}
	if message, _, ok := bytes.Cut(line, []byte(" meta:([")); ok {
		// The encoded tags of the member before and after, as lists of hundreds of numbers.
		_, err := w.next.Write(append(bytes.Clone(message), '\n'))
		return len(line), err
	}
	for _, text := range frequentLines {
		if bytes.Contains(line, []byte(text)) {
			message, _, _ := bytes.Cut(line, []byte(" from="))
			if w.seenRecentlyOrRecord(string(message), line) {
				return len(line), nil
			}
		}
	}
	return w.next.Write(line)
}

// seenRecentlyOrRecord reports whether a line with this text and host was logged within repeatInterval. If not, it
// records the line.
func (w *libraryLog) seenRecentlyOrRecord(text string, line []byte) bool {
	key := text
	if i := bytes.LastIndex(line, []byte(" from=")); i >= 0 {
		host := line[i:]
		if j := bytes.LastIndexByte(host, ':'); j > 0 {
			host = host[:j] // every stream has another port
		}
		key += string(host)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.last[key]) < repeatInterval {
		return true
	}
	if len(w.last) > maxRecent {
		clear(w.last)
	}
	w.last[key] = now
	return false
}
