package gossip

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// AddressError is the reason why an address could not be joined.
type AddressError struct {
	// Addr is the address as it was given, followed by the resolved one if it was a name.
	Addr string
	// Err is the cause. If that is known, the text ends with what to do.
	Err error
	// Reason is one of the constants api.RejectedOtherKey, api.RejectedOtherCluster and so on, or empty if none
	// applies.
	Reason string
	// Cluster is the cluster of the agents at the address, if the join failed because it differs from this agent's;
	// otherwise empty.
	Cluster string
}

// Error implements error.
func (e AddressError) Error() string { return "Failed to join " + e.Addr + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e AddressError) Unwrap() error { return e.Err }

// JoinError has the reason for each address if none could be joined. It has no failure kind, so
// that HTTP responses have status 500 and the text, whose form is that of Consul.
type JoinError struct {
	Failures []AddressError
}

// Error implements error.
func (e *JoinError) Error() string {
	if len(e.Failures) == 0 {
		return "Failed to join: all addresses point to this agent"
	}
	var b strings.Builder
	word := "errors"
	if len(e.Failures) == 1 {
		word = "error"
	}
	fmt.Fprintf(&b, "%d %s occurred:\n", len(e.Failures), word)
	for _, f := range e.Failures[:min(maxListedAddrs, len(e.Failures))] {
		fmt.Fprintf(&b, "\t* %s\n", f)
	}
	if more := len(e.Failures) - maxListedAddrs; more > 0 {
		fmt.Fprintf(&b, "\t* and %d more\n", more)
	}
	b.WriteByte('\n')
	return b.String()
}

// maxListedAddrs is how many addresses a message or the log lists before it gives the count of the rest. There may be
// thousands, and every attempt reports them again.
const maxListedAddrs = 10

// formatTruncatedList joins at most maxListedAddrs texts.
func formatTruncatedList(texts []string, separator string) string {
	if more := len(texts) - maxListedAddrs; more > 0 {
		return strings.Join(texts[:maxListedAddrs], separator) + fmt.Sprintf(" and %d more", more)
	}
	return strings.Join(texts, separator)
}

// logJoinFailures logs at most maxListedAddrs failures, each with the attributes attrs.
func logJoinFailures(log *slog.Logger, failures []AddressError, attrs ...any) {
	for _, f := range failures[:min(maxListedAddrs, len(failures))] {
		log.Warn("failed to join address", append([]any{logging.KeyAddress, f.Addr, logging.KeyError, f.Err}, attrs...)...)
	}
	if more := len(failures) - maxListedAddrs; more > 0 {
		log.Warn("failed to join additional addresses", append([]any{"count", more}, attrs...)...)
	}
}
