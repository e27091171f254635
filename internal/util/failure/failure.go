// Package failure defines error kinds and the HTTP status and exit code of each.
//
// Behavior depends on an error's kind, never on its text. RPC responses carry the kind. Messages that HTTP API clients
// match on are constants in texts.go and appear nowhere else.
package failure

import (
	"context"
	"errors"
	"fmt"
)

// Kind classifies an error. The numeric values are sent between agents, so they are never reused.
type Kind uint8

// The kinds of errors.
const (
	// Internal is a fault in ctl, or an error without a kind: status 500.
	Internal Kind = iota
	// BadRequest is input that the HTTP API cannot parse: status 400.
	BadRequest
	// Invalid is input that was parsed but failed validation: status 500, as in Consul. Clients match on the text.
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
	// RateLimited is a request rejected because there were too many: status 429.
	RateLimited
	// NoLeader means that the cluster has no leader, or that a request for the leader reached another server. The
	// request was definitely not applied, so it is safe to retry: status 500.
	NoLeader
	// NoPath means that the requested datacenter does not exist: status 500.
	NoPath
	// Unavailable means that the receiver could not be reached or is shutting
	// down, and the request was certainly not applied: status 503.
	Unavailable
	// OutcomeUnknown is a write whose result was lost. It may have been applied, or may be applied later, so ctl never
	// retries it automatically: status 503 with the header X-Ctl-Outcome: unknown.
	OutcomeUnknown
	// Timeout is a read that did not complete before its deadline: status 504.
	Timeout
	// Unsupported is a feature that this version or configuration lacks: status 501.
	Unsupported
	// NotStored means that the servers cannot store a write because their disks are
	// full. The write was certainly not applied, and an immediate retry fails again:
	// status 507.
	NotStored
	// NoServer means that all servers in the requested datacenter have been unreachable for some time. The request was
	// definitely not applied, and an immediate retry fails again: status 500.
	NoServer
	kindCount
)

type kindInfo struct {
	name     string
	status   int // HTTP status; a literal, because the state packages must not import net/http
	exitCode int
}

// kindTable is indexed by Kind. Exit codes above 2 are used only if the user requested detailed exit codes.
var kindTable = [kindCount]kindInfo{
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
	return kindTable[k].name
}

// ParseKind returns the kind whose String is name. It reports false for a name that this agent does not know.
func ParseKind(name string) (Kind, bool) {
	for k := range kindCount {
		if kindTable[k].name == name {
			return k, true
		}
	}
	return Internal, false
}

// KindOfStatus returns the kind of an HTTP response that has only a status: the first kind with that status, or
// Internal if there is none.
func KindOfStatus(status int) Kind {
	for k := range kindCount {
		if kindTable[k].status == status {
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
	return kindTable[k].status
}

// ExitCode returns the exit code of the kind for commands with detailed exit codes.
// Other commands exit with 1 after every failure.
func (k Kind) ExitCode() int {
	if k >= kindCount {
		return 1
	}
	return kindTable[k].exitCode
}

// Retryable reports whether a request that failed with this kind was definitely not applied and is safe to retry, on
// another server if there is one.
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

// New returns an error of kind k with the message msg.
func New(k Kind, msg string) error { return &Error{Kind: k, Msg: msg} }

// Newf returns an error of kind k with a formatted message. errors.Is and errors.As find the operand of a %w verb.
func Newf(k Kind, format string, args ...any) error {
	return &Error{Kind: k, Err: fmt.Errorf(format, args...)}
}

// Wrap attaches kind k to err without changing its message. It returns nil if err is nil.
func Wrap(k Kind, err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: k, Err: err}
}

// KindOf returns the kind of the outermost Error in err's chain. A canceled or expired
// context is Timeout; any other error, and nil, is Internal.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return Timeout
	}
	return Internal
}

// Is reports whether err is of kind k.
func Is(err error, k Kind) bool { return err != nil && KindOf(err) == k }
