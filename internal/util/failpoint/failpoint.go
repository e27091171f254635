// Package failpoint injects faults into the product, so that the fault-injection harness can prove that it finds them.
//
// A failpoint is a place in the product where On guards faulty code. Failpoints exist only to check the harness;
// environmental faults, such as a killed process or a network partition, come from package chaos. Invariants: a normal
// build contains no failpoint (On is a constant false there, so the compiler drops the guarded code); a build with the
// tag "failpoint" injects the faults named in the comma-separated environment variable CTL_FAILPOINTS; every name is a
// constant here, and random schedules find it (go run ./internal/test/simulation/cmd -failpoint NAME), most of them in
// every test run. Cross-datacenter faults are found by multi-datacenter runs (go run
// ./internal/test/chaos/datacenters/cmd -failpoint all).
package failpoint

import (
	"fmt"
	"slices"
	"strings"
)

// The faults that can be injected.
const (
	// StaleRead makes the queried server serve default reads without waiting for a read index.
	StaleRead = "stale-read"
	// EarlyAck makes the log store report entries as stored while the newest
	// batch is still only in memory.
	EarlyAck = "early-ack"
	// LostWakeup makes some blocking queries wait for their timeout although their data has changed.
	LostWakeup = "lost-wakeup"
	// TrustedLeader makes a leader serve reads without confirming its leadership.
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
	// EarlyRead makes a server serve default reads although it has not applied the log up to the read index.
	EarlyRead = "early-read"
	// RetriedWrite makes an agent retry a write whose outcome is unknown.
	RetriedWrite = "retried-write"
	// AnyCluster makes a server accept connections from any cluster.
	AnyCluster = "any-cluster"
	// LooseAbandon makes a single server leave its cluster for another one although
	// its cluster has data.
	LooseAbandon = "loose-abandon"
	// BlindChange makes a leader change the voters without checking that enough of them respond.
	BlindChange = "blind-change"
	// InheritedDeadline makes a new leader count session TTLs from the start of the previous leader, a minute earlier.
	InheritedDeadline = "inherited-deadline"
	// SeparateUnlock makes the leader unlock an expired session's keys in separate log entries, before the one that
	// destroys the session.
	SeparateUnlock = "separate-unlock"
	// PromotedReplica makes the leader promote read replicas like other servers.
	PromotedReplica = "promoted-replica"
	// StaleReplicaRead makes a read replica serve default reads without waiting for a read index.
	StaleReplicaRead = "stale-replica-read"
	// LocalResponse makes a server serve requests for an unreachable datacenter from its own state.
	LocalResponse = "own-answer"
	// RemoteStaleRead makes the queried server serve default reads from other datacenters without waiting for a read
	// index.
	RemoteStaleRead = "remote-stale-read"
	// StuckRoute makes a server send all requests for another datacenter to the same server there, even if it does not
	// respond.
	StuckRoute = "stuck-route"
	// KeptRow makes replicas of the primary datacenter's state keep what was deleted there.
	KeptRow = "kept-row"
	// EarlyReplicaResponse makes a datacenter acknowledge a write that it forwarded to the primary before its own
	// replica contains it.
	EarlyReplicaResponse = "early-copy-answer"
)

// Names returns all faults in a fixed order.
func Names() []string {
	return append([]string{StaleRead, EarlyAck, LostWakeup, TrustedLeader, EarlyVote, CertainFailure, LostEnd, LooseApply,
		EarlyRead, RetriedWrite, AnyCluster, LooseAbandon, BlindChange, InheritedDeadline, SeparateUnlock,
		PromotedReplica, StaleReplicaRead},
		CrossDatacenterNames()...)
}

// CrossDatacenterNames returns the faults that concern only requests and replication between datacenters.
func CrossDatacenterNames() []string {
	return []string{LocalResponse, RemoteStaleRead, StuckRoute, KeptRow, EarlyReplicaResponse}
}

// ValidateNames returns an error unless every name in a comma-separated list is a known fault. The empty list is valid.
func ValidateNames(list string) error {
	if list == "" {
		return nil
	}
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("unknown failpoint %q; valid failpoints are %s", name, strings.Join(Names(), ", "))
		}
	}
	return nil
}
