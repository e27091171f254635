// Package failpoint injects faults into the product, so that the fault-injection
// harness can prove that it finds them.
//
// A failpoint is a place in the product where On guards faulty code. Failpoints exist
// only to check the harness; faults of the environment, such as a killed process or a
// cut link, come from package chaos. Rules that keep it right: a normal build contains
// no failpoint (On is a constant false there, so the compiler drops the guarded code);
// a build with the tag "failpoint" injects the faults named in the environment variable
// CTL_FAILPOINTS, separated by commas; every name is a constant here, and random
// schedules find it (go run ./internal/test/simulation/cmd -failpoint NAME), most of them in
// every test run. The faults between datacenters are found by runs with several of them
// (go run ./internal/test/chaos/datacenters/cmd -failpoint all).
package failpoint

import (
	"fmt"
	"slices"
	"strings"
)

// The faults that can be injected.
const (
	// StaleRead makes default reads answer from the asked server without
	// waiting for a read index.
	StaleRead = "stale-read"
	// EarlyAck makes the log store report entries as stored while the newest
	// batch is still only in memory.
	EarlyAck = "early-ack"
	// LostWakeup makes some blocking queries wait for their time-out although
	// their data has changed.
	LostWakeup = "lost-wakeup"
	// TrustedLeader makes a leader answer reads without confirming its leadership.
	TrustedLeader = "trusted-leader"
	// EarlyVote lets a server vote that lost its state and has not caught up.
	EarlyVote = "early-vote"
	// CertainFailure reports a write as not applied when leadership was lost
	// before its outcome was known.
	CertainFailure = "certain-failure"
	// LostEnd makes a server accept a log whose last entries are missing.
	LostEnd = "lost-end"
	// LooseApply makes a server skip some committed commands.
	LooseApply = "loose-apply"
	// EarlyRead makes a server answer default reads although it has not applied
	// the log up to the read index.
	EarlyRead = "early-read"
	// RetriedWrite makes an agent send a write again whose outcome is unknown.
	RetriedWrite = "retried-write"
	// AnyCluster makes a server accept connections of every cluster.
	AnyCluster = "any-cluster"
	// LooseAbandon makes a single server leave its cluster for another one although
	// its cluster has data.
	LooseAbandon = "loose-abandon"
	// BlindChange makes a leader change the voters without checking that enough of
	// them answer.
	BlindChange = "blind-change"
	// InheritedDeadline makes a new leader count the TTL of sessions from the start of
	// the leader before it, which is a minute ago.
	InheritedDeadline = "inherited-deadline"
	// SeparateUnlock makes the leader unlock the keys of an expired session in log
	// entries of their own, before the one that ends the session.
	SeparateUnlock = "separate-unlock"
	// OwnAnswer makes a server answer requests for a datacenter that it cannot reach from
	// its own state.
	OwnAnswer = "own-answer"
	// RemoteStaleRead makes default reads from other datacenters answer from the asked
	// server without waiting for a read index.
	RemoteStaleRead = "remote-stale-read"
	// StuckRoute makes a server send all requests for another datacenter to the same server
	// there, even if it does not answer.
	StuckRoute = "stuck-route"
	// KeptRow makes copies of the primary datacenter's state keep what was deleted there.
	KeptRow = "kept-row"
	// EarlyCopyAnswer makes a datacenter answer a change that it has passed to the primary
	// one before its own copy contains the change.
	EarlyCopyAnswer = "early-copy-answer"
)

// Names returns all faults in a fixed order.
func Names() []string {
	return append([]string{StaleRead, EarlyAck, LostWakeup, TrustedLeader, EarlyVote, CertainFailure, LostEnd, LooseApply,
		EarlyRead, RetriedWrite, AnyCluster, LooseAbandon, BlindChange, InheritedDeadline, SeparateUnlock},
		BetweenDatacenters()...)
}

// BetweenDatacenters returns the faults that concern only requests and copies between datacenters.
func BetweenDatacenters() []string {
	return []string{OwnAnswer, RemoteStaleRead, StuckRoute, KeptRow, EarlyCopyAnswer}
}

// Check returns an error unless every name in a list, separated by commas, is that of a fault. The
// empty list is valid.
func Check(list string) error {
	if list == "" {
		return nil
	}
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("unknown failpoint %q; the failpoints are %s", name, strings.Join(Names(), ", "))
		}
	}
	return nil
}
