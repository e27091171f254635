// Package audit writes an agent's audit log: a file with one line per client request that records who did what, with
// which result.
//
// Lines never contain secrets or values. An allowlist selects the request fields that are logged, so that new ones stay
// out. Names in a body come from the value that the handler decoded, on whichever agent it ran. Every field of a line
// is bounded.
package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config contains the settings of a Log.
type Config struct {
	// Path and Mode are the file's path and permissions.
	Path string
	Mode fs.FileMode
	// RotateBytes, RotateDuration and RotateMaxFiles are like those of logging.Config.
	RotateBytes    int
	RotateDuration time.Duration
	RotateMaxFiles int
	// Node is the name of this agent.
	Node string
	// Authz determines who sent a request.
	Authz authz.Resolver
	// Logger receives reports about a file that cannot be written.
	Logger *slog.Logger
	// Lost is called with the number of lines that could not be written.
	Lost func(lines int)
}

// Log is an audit log. It may be used concurrently.
type Log struct {
	cfg   Config
	lines *logging.LineFile
}

// Open opens the file.
func Open(c Config) (*Log, error) {
	l := &Log{cfg: c}
	var err error
	l.lines, err = logging.OpenLineFile(logging.LineFileConfig{
		Name: "audit log", Key: "audit.sink.path", Path: c.Path, Mode: c.Mode,
		RotateBytes: c.RotateBytes, RotateDuration: c.RotateDuration, RotateMaxFiles: c.RotateMaxFiles,
		Logger: c.Logger, OnLost: c.Lost,
		GapLine: func(lines int) []byte {
			return encodeLine(logLine{Time: formatTimestamp(time.Now()), Node: c.Node, Lost: lines})
		},
	})
	if err != nil {
		return nil, fmt.Errorf("audit log: audit.sink.path: %w", err)
	}
	return l, nil
}

// Close writes the buffered lines and closes the file.
func (l *Log) Close() error { return l.lines.Close() }

// logLine is a line of the file. Its fields are documented in docs/how-to/acls.md.
type logLine struct {
	Time     string `json:"time"`
	Node     string `json:"node"`
	Accessor string `json:"accessor,omitempty"`
	Name     string `json:"name,omitempty"`
	From     string `json:"from,omitempty"`
	Method   string `json:"method,omitempty"`
	Route    string `json:"route,omitempty"`
	Object   string `json:"object,omitempty"`
	Options  string `json:"options,omitempty"`
	Status   int    `json:"status,omitempty"`
	Lost     int    `json:"lost,omitempty"`
}

// unknownAccessor is written instead of an accessor if the token of a request does not exist.
const unknownAccessor = "unknown"

// Begin determines who sends a request. The returned function writes the line.
func (l *Log) Begin(ctx context.Context, token string) func(*httpapi.AuditEvent) {
	entry := logLine{Node: l.cfg.Node, Accessor: unknownAccessor}
	if auth, err := l.cfg.Authz.Resolve(ctx, token); err == nil {
		entry.Accessor = "" // ACLs are off
		if s, ok := auth.(authz.Subject); ok {
			entry.Accessor = cmp.Or(s.Subject(), api.AnonymousAccessorID)
		}
		if d, ok := auth.(authz.Describer); ok {
			entry.Name = truncateText(d.Description(), maxName)
		}
	}
	return func(e *httpapi.AuditEvent) {
		entry.Time, entry.From, entry.Route, entry.Status = formatTimestamp(e.Time), e.RemoteAddr, e.Pattern, e.Status
		entry.Method = truncateText(e.Method, maxText)
		if strings.HasPrefix(e.Pattern, "/v1/acl/token/") && e.Value != "" && l.isTokenSecret(ctx, e.Value) {
			e.Value = "redacted SecretID"
		}
		entry.Object, entry.Options = describeRequestTarget(e), formatAllowlistedParams(e.Query)
		l.lines.Write(encodeLine(entry))
	}
}

// isTokenSecret reports whether text is a token's secret. Secrets and accessors look the same, and people confuse them.
func (l *Log) isTokenSecret(ctx context.Context, text string) bool {
	auth, err := l.cfg.Authz.Resolve(ctx, text)
	_, known := auth.(authz.Subject)
	return err == nil && known
}

func formatTimestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

func encodeLine(l logLine) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(l) // cannot fail: the line contains only strings and numbers
	return b.Bytes()
}
