package consensus

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
)

// loggedError is an error that the Node has already logged.
type loggedError struct{ error }

func (l loggedError) Unwrap() error { return l.error }

// raftLogger is raft's logger. When the Node stops, it closes its connections, and raft logs errors for the RPCs in
// flight. raftLogger logs these at debug level, because a normal shutdown is not an error. It is safe for concurrent
// use.
type raftLogger struct {
	hclog.Logger
	closed atomic.Bool
}

// Error implements hclog.Logger.
func (p *raftLogger) Error(msg string, args ...any) {
	if p.hasExpectedError(args) {
		p.Debug(msg, args...)
		return
	}
	p.Logger.Error(msg, args...)
}

// Warn implements hclog.Logger. After a restart, raft warns about entries that were restored before
// it started; Warn logs that at debug level.
func (p *raftLogger) Warn(msg string, args ...any) {
	if msg == "skipping application of old log" {
		p.Debug(msg, args...)
		return
	}
	p.Logger.Warn(msg, args...)
}

// hasExpectedError reports whether the Node itself caused the error in args, or has already logged it. It
// compares the text of net.ErrClosed, because raft's transport does not keep the type of the error.
func (p *raftLogger) hasExpectedError(logArgs []any) bool {
	for _, a := range logArgs {
		err, ok := a.(error)
		if !ok {
			continue
		}
		if _, known := errors.AsType[loggedError](err); known || p.closed.Load() && strings.Contains(err.Error(), net.ErrClosed.Error()) {
			return true
		}
	}
	return false
}
