package consensus

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
)

// logged is an error that the Node has already logged.
type logged struct{ error }

func (l logged) Unwrap() error { return l.error }

// raftLogger is the logger for raft. When the Node stops, it closes its connections, and raft logs
// errors for the calls in progress. raftLogger logs these at debug level, because a normal stop is
// no error. Safe for concurrent use.
type raftLogger struct {
	hclog.Logger
	closed atomic.Bool
}

// Error implements hclog.Logger.
func (p *raftLogger) Error(msg string, args ...any) {
	if p.expected(args) {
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

// expected reports whether the Node itself caused the error in args, or has already logged it. It
// compares the text of net.ErrClosed, because raft's transport does not keep the type of the error.
func (p *raftLogger) expected(args []any) bool {
	for _, a := range args {
		err, ok := a.(error)
		if !ok {
			continue
		}
		if _, known := errors.AsType[logged](err); known || p.closed.Load() && strings.Contains(err.Error(), net.ErrClosed.Error()) {
			return true
		}
	}
	return false
}
