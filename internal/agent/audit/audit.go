// Package audit writes the audit log of an agent: a file with a line for each request of a client: who did what with
// which result.
//
// Lines never contain secrets or values. Which parts of a request are written is a list of names, so that new ones stay out.
// Names in a body come from the value that the handler decoded, on whichever agent it ran. Every part of a line is bounded.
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

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config contains the settings of a Log.
type Config struct {
	// Path and Mode are those of the file.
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
	lines *logging.Lines
}

// Open opens the file.
func Open(c Config) (*Log, error) {
	l := &Log{cfg: c}
	var err error
	l.lines, err = logging.OpenLines(logging.LinesConfig{
		Name: "audit log", Key: "audit.sink.path", Path: c.Path, Mode: c.Mode,
		RotateBytes: c.RotateBytes, RotateDuration: c.RotateDuration, RotateMaxFiles: c.RotateMaxFiles,
		Logger: c.Logger, Lost: c.Lost,
		Missing: func(lines int) []byte { return encode(line{Time: stamp(time.Now()), Node: c.Node, Lost: lines}) },
	})
	if err != nil {
		return nil, fmt.Errorf("audit log: audit.sink.path: %w", err)
	}
	return l, nil
}

// Close writes the lines that are waiting and closes the file.
func (l *Log) Close() error { return l.lines.Close() }

// line is a line of the file. Its members are documented in docs/how-to/access-control.md.
type line struct {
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

// unknown is written instead of an accessor if the token of a request does not exist.
const unknown = "unknown"

// Begin determines who sends a request. The returned function writes the line.
func (l *Log) Begin(ctx context.Context, token string) func(*httpapi.AuditEvent) {
	who := line{Node: l.cfg.Node, Accessor: unknown}
	if auth, err := l.cfg.Authz.Resolve(ctx, token); err == nil {
		who.Accessor = "" // without access control
		if s, ok := auth.(authz.Subject); ok {
			who.Accessor = cmp.Or(s.Subject(), acl.AnonymousToken)
		}
		if d, ok := auth.(authz.Describer); ok {
			who.Name = shorten(d.Description(), maxName)
		}
	}
	return func(e *httpapi.AuditEvent) {
		who.Time, who.From, who.Route, who.Status = stamp(e.Time), e.RemoteAddr, e.Pattern, e.Status
		who.Method = shorten(e.Method, maxText)
		if strings.HasPrefix(e.Pattern, "/v1/acl/token/") && e.Value != "" && l.isSecret(ctx, e.Value) {
			e.Value = "a secret instead of an accessor"
		}
		who.Object, who.Options = object(e), options(e.Query)
		l.lines.Write(encode(who))
	}
}

// isSecret reports whether text is the secret of a token. Secrets and accessors look the same, and people mistake them.
func (l *Log) isSecret(ctx context.Context, text string) bool {
	auth, err := l.cfg.Authz.Resolve(ctx, text)
	_, known := auth.(authz.Subject)
	return err == nil && known
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

func encode(l line) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(l) // cannot fail: the line contains only texts and numbers
	return b.Bytes()
}
