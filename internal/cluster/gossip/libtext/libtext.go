// Package libtext interprets the texts of Serf and memberlist. The two libraries have no kinds of
// errors, and report in their log alone which messages they refuse, so this package matches parts
// of their texts.
//
//   - [NewLog] passes on their log, with clearer and fewer lines, and reports refused messages.
//   - [Explain] adds what to do to their errors.
//
// A new version of a library may change a text. The tests of package gossip compare agents with
// different keys, and fail then.
package libtext

import (
	"context"
	"errors"
	"strings"
)

// Reasons why one agent cannot read the messages of another, as the agent sees it that reports
// them.
const (
	OtherKey   = "other-key"    // encrypted with a key that this agent does not have
	NoKeyHere  = "no-key-here"  // encrypted, but this agent has no key
	NoKeyThere = "no-key-there" // not encrypted, but this agent has a key
	Unreadable = "unreadable"   // unknown message, perhaps encrypted
)

// Parts of texts of memberlist.
const (
	textOtherKey   = "no installed keys could decrypt"
	textNoKeyHere  = "remote state is encrypted and encryption is not configured"
	textNoKeyThere = "encryption is configured but remote state is not encrypted"
)

// gossipPorts helps to find the right port for a join.
const gossipPorts = "gossip has port 8301, and 8302 between datacenters, unless configured otherwise"

// advised is an error of a library with what to do about it.
type advised struct {
	err    error
	advice string
}

// Error implements error. The libraries end lists of errors with empty lines.
func (e *advised) Error() string {
	return strings.TrimRight(e.err.Error(), "\n") + " (" + e.advice + ")"
}

// Unwrap returns the error without the advice.
func (e *advised) Unwrap() error { return e.err }

// Explain adds to the error of a join what to do about it. The reason is set if the gossip keys
// differ.
func Explain(err error) (reason string, explained error) {
	for _, e := range []struct{ text, reason, advice string }{
		{textOtherKey, OtherKey, "it has another gossip key: compare `encrypt` and the keyring files of both agents"},
		{textNoKeyHere, NoKeyHere, "it has a gossip key and this agent has none: set `encrypt` here"},
		{textNoKeyThere, NoKeyThere, "this agent has a gossip key and that one has none: set `encrypt` there"},
		{"connection refused", "", "no agent is listening there"},
		{"received invalid msgType", "", "another service uses this port: " + gossipPorts},
		{"connection reset by peer", "", "is it the right port? " + gossipPorts},
	} {
		if strings.Contains(err.Error(), e.text) {
			return e.reason, &advised{err, e.advice}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return "", errors.New("no response (is the machine up, and is the port open in its firewall?)")
	}
	return "", err
}
