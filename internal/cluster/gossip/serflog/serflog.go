// Package serflog interprets Serf's and memberlist's error and log messages. The two libraries have no typed errors,
// and report rejected messages only in their log, so this package matches substrings.
//
//   - [NewLogger] forwards their log, with clearer and fewer lines, and reports rejected messages.
//   - [ExplainJoinError] adds advice to their errors.
//
// A new version of a library may change a message. Package gossip's tests, which join agents with different keys, then
// fail.
package serflog

import (
	"context"
	"errors"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// Substrings of memberlist's messages.
const (
	textOtherKey   = "no installed keys could decrypt"
	textNoKeyHere  = "remote state is encrypted and encryption is not configured"
	textNoKeyThere = "encryption is configured but remote state is not encrypted"
)

// gossipPorts helps to find the right port for a join.
const gossipPorts = "the default gossip ports are 8301 (LAN) and 8302 (WAN)"

// hintedError is a library error with advice on how to fix it.
type hintedError struct {
	err    error
	advice string
}

// Error implements error. The libraries end lists of errors with empty lines.
func (e *hintedError) Error() string {
	return strings.TrimRight(e.err.Error(), "\n") + " (" + e.advice + ")"
}

// Unwrap returns the error without the advice.
func (e *hintedError) Unwrap() error { return e.err }

// ExplainJoinError adds advice to a join error. reason is set if the gossip keys differ.
func ExplainJoinError(err error) (reason string, explained error) {
	for _, e := range []struct{ text, reason, advice string }{
		{textOtherKey, api.RejectedOtherKey, "the remote agent uses a different gossip encryption key; compare `encrypt` and " +
			"the keyring files on both agents"},
		{textNoKeyHere, api.RejectedNoLocalKey, "the remote agent uses gossip encryption; set `encrypt` on this agent"},
		{textNoKeyThere, api.RejectedNoRemoteKey, "the remote agent does not use gossip encryption; set `encrypt` on that agent"},
		{"connection refused", "", "no agent is listening at that address"},
		{"received invalid msgType", "", "another service is using this port; " + gossipPorts},
		{"connection reset by peer", "", "check the port; " + gossipPorts},
	} {
		if strings.Contains(err.Error(), e.text) {
			return e.reason, &hintedError{err, e.advice}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return "", errors.New("no response (check that the host is up and that its firewall allows the port)")
	}
	return "", err
}
