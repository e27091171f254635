// Package failure defines the kinds of errors, and the HTTP status and the exit code
// of each kind.
//
// Behaviour depends on the kind of an error, never on its text. RPC answers carry the
// kind. Texts that clients of the HTTP API compare are constants in texts.go and
// stand nowhere else.
package failure

import (
	"context"
	"errors"
	"fmt"
)

// Kind is the kind of an error. Agents send the numbers to each other, so a number
// is never reused.
type Kind uint8

// The kinds of errors.
const (
	// Internal is a fault in ctl, or an error without a kind: status 500.
	Internal Kind = iota
	// BadRequest is input that the HTTP API cannot parse: status 400.
	BadRequest
	// Invalid is input that was parsed but breaks a rule: status 500, as Consul
	// answers. Clients compare the text.
	Invalid
	// NotFound is an object that does not exist: status 404.
	NotFound
	// PermissionDenied is a request that the token does not permit: status 403.
	PermissionDenied
	// Conflict is a request that contradicts the current state, such as a
	// check-and-set with an old index: status 409.
	Conflict
	// TooLarge is a body, value or key above a configured limit: status 413.
	TooLarge
	// RateLimited is a request refused because there were too many: status 429.
	RateLimited
	// NoLeader means that the cluster has no leader, or that a request for the
	// leader reached another server. The request was certainly not applied, so it
	// may be sent again: status 500.
	NoLeader
	// NoPath means that the requested datacenter does not exist: status 500.
	NoPath
	// Unavailable means that the receiver could not be reached or is shutting
	// down, and the request was certainly not applied: status 503.
	Unavailable
	// OutcomeUnknown is a write whose result was lost. It may have been applied, or
	// may be applied later, so ctl never repeats it by itself: status 503 with the
	// header X-Ctl-Outcome: unknown.
	OutcomeUnknown
	// Timeout is a read that did not end before its deadline: status 504.
	Timeout
	// Unsupported is a feature that this version or configuration lacks: status 501.
	Unsupported
	// NotStored means that the servers cannot store a write because their disks are
	// full. The write was certainly not applied, and an immediate retry fails again:
	// status 507.
	NotStored
	// NoServer means that no server of the requested datacenter can be reached, and
	// that this has been so for some time. The request was certainly not applied, and
	// an immediate retry fails again: status 500.
	NoServer
	kindCount
)

type row struct {
	name   string
	status int // HTTP status; a number, because the rules of nouns must not import net/http
	exit   int
}

// table is indexed by Kind. Exit codes above 2 are used only if the user asked for
// detailed exit codes.
var table = [kindCount]row{
	Internal:         {"internal", 500, 1},
	BadRequest:       {"bad-request", 400, 1},
	Invalid:          {"invalid", 500, 1},
	NotFound:         {"not-found", 404, 13},
	PermissionDenied: {"permission-denied", 403, 12},
	Conflict:         {"conflict", 409, 14},
	TooLarge:         {"too-large", 413, 1},
	RateLimited:      {"rate-limited", 429, 1},
	NoLeader:         {"no-leader", 500, 11},
	NoPath:           {"no-path", 500, 10},
	Unavailable:      {"unavailable", 503, 10},
	OutcomeUnknown:   {"outcome-unknown", 503, 15},
	Timeout:          {"timeout", 504, 15},
	Unsupported:      {"unsupported", 501, 1},
	NotStored:        {"not-stored", 507, 1},
	NoServer:         {"no-server", 500, 10},
}

// String returns the name of the kind in logs and JSON errors. Names never change.
func (k Kind) String() string {
	if k >= kindCount {
		return fmt.Sprintf("kind-%d", uint8(k))
	}
	return table[k].name
}

// KindNamed returns the kind whose String is name. It reports false for a name that this agent does not know.
func KindNamed(name string) (Kind, bool) {
	for k := range kindCount {
		if table[k].name == name {
			return k, true
		}
	}
	return Internal, false
}

// KindOfStatus returns the kind of an HTTP answer that has only a status: the first kind with that
// status, or Internal if there is none.
func KindOfStatus(status int) Kind {
	for k := range kindCount {
		if table[k].status == status {
			return k
		}
	}
	return Internal
}

// HTTPStatus returns the HTTP status of the kind. For a kind that only newer agents
// know it is 500.
func (k Kind) HTTPStatus() int {
	if k >= kindCount {
		return 500
	}
	return table[k].status
}

// ExitCode returns the exit code of the kind for commands with detailed exit codes.
// Other commands exit with 1 after every failure.
func (k Kind) ExitCode() int {
	if k >= kindCount {
		return 1
	}
	return table[k].exit
}

// Retryable reports whether a request that failed with this kind was certainly
// not applied and may be sent again, to another server if there is one.
func (k Kind) Retryable() bool { return k == NoLeader || k == Unavailable }

// Error is an error with a kind. Its text is Msg, followed by a colon and the text of
// the cause if there is one.
type Error struct {
	Kind Kind
	Msg  string
	Err  error // the cause; may be nil
}

// Error implements error.
func (e *Error) Error() string {
	switch {
	case e.Err == nil:
		return e.Msg
	case e.Msg == "":
		return e.Err.Error()
	default:
		return e.Msg + ": " + e.Err.Error()
	}
}

// Unwrap returns the cause, for errors.Is and errors.As.
func (e *Error) Unwrap() error { return e.Err }

// New returns an error of the kind with the text msg.
func New(k Kind, msg string) error { return &Error{Kind: k, Msg: msg} }

// Newf returns an error of the kind with a formatted text. errors.Is and errors.As find
// the operand of a %w verb.
func Newf(k Kind, format string, args ...any) error {
	return &Error{Kind: k, Err: fmt.Errorf(format, args...)}
}

// Wrap gives err the kind without changing its text. It returns nil for nil.
func Wrap(k Kind, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: k, Err: err}
}

// KindOf returns the kind of the outermost Error in err's chain. A context whose
// deadline has passed is Timeout; any other error, and nil, is Internal.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return Timeout
	}
	return Internal
}

// Is reports whether err is of the kind.
func Is(err error, k Kind) bool { return err != nil && KindOf(err) == k }
