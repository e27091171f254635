package cli

import (
	"errors"
	"fmt"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/spf13/cobra"
)

// Exit codes. They are part of the command line's interface: scripts test them.
const (
	ExitOK             = 0
	ExitError          = 1
	ExitNoMatch        = 2
	ExitUnknown        = 3
	ExitUnhealthy      = 16
	ExitUnknownCommand = 127
	ExitInterrupted    = 130
	ExitTerminated     = 143
)

// ExitCodes is the table of all exit codes with their meanings, for help and
// the reference.
func ExitCodes() []struct {
	Code    int
	Meaning string
} {
	return []struct {
		Code    int
		Meaning string
	}{
		{ExitOK, "success, including `-h` and stopping `monitor` with Ctrl-C"},
		{ExitError, "general failure, including invalid flags or arguments and a missing subcommand"},
		{ExitNoMatch, "`members`: no members match; `check`: a check is critical (1 means warning); `diff`, `kv diff`: an " +
			"error that has no specific code, such as an invalid file"},
		{ExitUnknown, "`check`, `health`, `doctor`, `why`: the state is unknown because the data is filtered by ACLs, stale or out of sync"},
		{failure.Unavailable.ExitCode(), "detailed: the agent or datacenter is unreachable"},
		{failure.NoLeader.ExitCode(), "detailed: the cluster has no leader"},
		{failure.PermissionDenied.ExitCode(), "detailed: permission denied, or the context is read-only"},
		{failure.NotFound.ExitCode(), "detailed: the object does not exist"},
		{failure.Conflict.ExitCode(), "detailed: a check-and-set or lock operation failed due to a conflict"},
		{failure.Timeout.ExitCode(), "detailed: timeout, or the outcome of a write is unknown"},
		{ExitUnhealthy, "detailed: a member, service or check is unhealthy"},
		{ExitUnknownCommand, "unknown or missing command; nothing was done"},
		{ExitInterrupted, "interrupted by Ctrl-C"},
		{ExitTerminated, "terminated by SIGTERM"},
	}
}

// exitError is an error with additional information for Main: the exit code, a command whose usage
// to print with it, or, if err is nil, that nothing is printed.
type exitError struct {
	code int
	err  error
	help *cobra.Command
	// group is a command group. The error is followed by a hint on how to list its commands rather than by its help,
	// which would scroll the error out of sight.
	group *cobra.Command
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// Failf returns an error whose text is printed to the operator unchanged. Use it for texts that
// begin as Consul's do ("Error! ..."). It supports %w.
func Failf(format string, args ...any) error { return fmt.Errorf(format, args...) }

// FailKindf is like Failf for a failure of a known kind, which determines the detailed exit code and the class of the
// JSON error.
func FailKindf(kind failure.Kind, format string, args ...any) error {
	return failure.Newf(kind, format, args...)
}

// Usagef returns an error that is printed with the usage line of cmd. Exit code 1.
func Usagef(cmd *cobra.Command, format string, args ...any) error {
	return &exitError{code: ExitError, err: fmt.Errorf(format, args...), help: cmd}
}

// unknownCommandError returns the error for a name that is not a command of group.
func unknownCommandError(group *cobra.Command, code int, format string, args ...any) error {
	return &exitError{code: code, err: fmt.Errorf(format, args...), group: group}
}

// ErrNoMatch is returned by a command that signals an empty search result by its exit code. It prints nothing and exits
// 2.
var ErrNoMatch error = &exitError{code: ExitNoMatch}

// ErrReported is returned by a command that has already written its error to stderr. It exits 1.
var ErrReported error = &exitError{code: ExitError}

// ErrUnhealthy is returned by a ctl-only command that has reported an unhealthy object. It prints nothing more and
// exits 16.
var ErrUnhealthy error = &exitError{code: ExitUnhealthy}

// UnknownStateError returns the error of a command that cannot determine the state because of causes. It exits 3.
func UnknownStateError(causes string) error {
	return &exitError{code: ExitUnknown, err: errors.New("The state is unknown: " + causes + ".")}
}

// ErrUnreachable is returned by a ctl-only command that has reported an unreachable agent. It prints nothing more and
// exits 10.
var ErrUnreachable error = &exitError{code: failure.Unavailable.ExitCode()}

// ErrInterrupted is returned by a command that SIGINT stopped before it completed. It prints nothing and exits 130.
var ErrInterrupted error = &exitError{code: ExitInterrupted}

// ErrTerminated is like ErrInterrupted for SIGTERM. It exits 143.
var ErrTerminated error = &exitError{code: ExitTerminated}

// ExitWithCode returns an error that exits with code, for commands with their own exit codes, such as monitoring
// plugins. If err is nil, nothing is printed.
func ExitWithCode(code int, err error) error { return &exitError{code: code, err: err} }

// ExitCode returns the exit code for an error returned by a command, without detailed codes.
func ExitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code
	}
	return ExitError
}

// comparisonKey marks commands whose exit code 1 is a result, such as a difference, rather than an error.
const comparisonKey = "ctl.exit.comparison"

// ReserveExitCodeOne makes cmd exit 2 after errors that would otherwise exit 1, such as invalid flags. To exit 1, cmd
// returns ErrReported.
func ReserveExitCodeOne(cmd *cobra.Command) { setAnnotation(cmd, comparisonKey, "true") }

// UseDiffExitCodes gives cmd detailed exit codes and reserves 1 for a difference, as with diff(1). For a difference,
// cmd returns ErrReported.
func UseDiffExitCodes(cmd *cobra.Command) {
	UseDetailedExitCodes(cmd)
	ReserveExitCodeOne(cmd)
}

// detailedKey marks commands whose exit codes are always detailed.
const detailedKey = "ctl.exit.detailed"

// UseDetailedExitCodes makes cmd always use detailed exit codes. It is for commands that Consul does not
// have, where no existing script expects exit code 1.
func UseDetailedExitCodes(cmd *cobra.Command) {
	setAnnotation(cmd, detailedKey, "true")
}

const (
	exitCodesFlag = "exit-codes"
	exitCodesEnv  = "CTL_EXIT_CODES"
)

// detailedExitCodesEnabled reports whether exit codes 10 to 16 may be used.
func (f *Factory) detailedExitCodesEnabled(cmd *cobra.Command) bool {
	if cmd != nil && cmd.Annotations[detailedKey] != "" {
		return true
	}
	mode := f.exitCodes
	if mode == "" {
		mode, _ = f.LookupEnv(exitCodesEnv)
	}
	return mode == "detailed"
}
