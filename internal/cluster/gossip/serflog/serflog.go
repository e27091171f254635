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
const gossipPorts = "gossip has port 8301, and 8302 between datacenters, unless configured otherwise"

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
		{textOtherKey, api.RejectedOtherKey, "it has another gossip key: compare `encrypt` and the keyring files of both agents"},
		{textNoKeyHere, api.RejectedNoLocalKey, "it has a gossip key and this agent has none: set `encrypt` here"},
		{textNoKeyThere, api.RejectedNoRemoteKey, "this agent has a gossip key and that one has none: set `encrypt` there"},
		{"connection refused", "", "no agent is listening there"},
		{"received invalid msgType", "", "another service uses this port: " + gossipPorts},
		{"connection reset by peer", "", "is it the right port? " + gossipPorts},
	} {
		if strings.Contains(err.Error(), e.text) {
			return e.reason, &hintedError{err, e.advice}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return "", errors.New("no response (is the machine up, and is the port open in its firewall?)")
	}
	return "", err
}
