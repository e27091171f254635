package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// StateMachine applies log entries. In addition to raft's contract:
//
//   - ApplyBatch also receives configuration entries, and AppliedIndex counts them.
//   - AppliedIndex returns the index of the latest entry whose changes are visible to readers.
//     WaitApplied blocks until AppliedIndex is at least index or ctx is done. Both are safe for
//     concurrent use.
//   - A response that is an error means that the command was rejected. If its kind is
//     failure.Unsupported, this version does not know the command, and Run fails before further
//     entries are applied.
//   - Restore receives verified bytes. A snapshot stream must not begin with the magic bytes of
//     package snapshot.
type StateMachine interface {
	raft.BatchingFSM
	AppliedIndex() uint64
	WaitApplied(ctx context.Context, index uint64) error
}

// Peers sends RPCs to other servers. Its methods are safe for concurrent use and return when ctx is done.
type Peers interface {
	// ReadIndex calls [Node.HandleReadIndex] on the server at leaderAddr.
	ReadIndex(ctx context.Context, leaderAddr string, r ReadIndexRequest) (ReadIndexResponse, error)
	// Term calls [Node.HandleTerm] on the server at addr.
	Term(ctx context.Context, addr string, r TermRequest) (TermReply, error)
	// Replace calls [Node.HandleReplace] on the server at addr.
	Replace(ctx context.Context, addr string, r ReplaceRequest) (ReplaceReply, error)
}

// Transport is a transport for raft's messages, with pre-votes.
type Transport interface {
	raft.Transport
	raft.WithPreVote
}

// CorruptionPolicy determines how a server starts if its stored state is corrupt.
type CorruptionPolicy uint8

const (
	// Resync renames the corrupt directory and starts with an empty one. The server neither votes nor becomes a
	// candidate until it has recovered all entries that it had before. This requires other servers that have the data.
	Resync CorruptionPolicy = iota
	// FailStart makes Run return the corruption error. It is meant for a single-server cluster.
	FailStart
)

// Config configures a Node. Start with DefaultConfig.
type Config struct {
	// ID identifies the server. It never changes, and no other server may have it.
	ID string
	// Dir is the directory for the log and the snapshots. Run creates it if it is missing. No other
	// process may use it. If Dir is empty, everything is in memory.
	Dir string
	// OnCorruption is the policy for corrupt files in Dir.
	OnCorruption CorruptionPolicy

	// Stream dials and accepts the connections for raft's messages. Run closes it. Its address must be the one at which
	// other servers reach this one. Dial receives an address of the form id@host:port, and must fail if a different
	// server responds.
	Stream raft.StreamLayer
	// Transport replaces Stream in tests.
	Transport Transport
	// Peers may be nil in a single-server cluster.
	Peers Peers
	// Address, if set, returns the current address of the server id, or "" if it is unknown. The address in the Raft
	// configuration may be stale. Without Address, a majority of servers whose addresses have changed could never elect
	// the leader needed to correct the configuration.
	Address func(id string) string
	// Machine applies the log. Only the Node may change it until Run returns.
	Machine StateMachine
	// Logger must be set.
	Logger *slog.Logger

	// PreserveFiles, if set, writes files that must not be lost to the new directory that replaces a corrupt Dir.
	PreserveFiles func(dir string) error

	// NoOp is the command that a new leader applies first. It changes nothing.
	NoOp []byte
	// FirstCommand, if set, returns the command that a new leader applies instead of NoOp. It must be idempotent.
	FirstCommand func() []byte

	// Reloadable has the settings that [Node.Reload] can change.
	Reloadable Reloadable
	// LeaderLease is how long a server remains leader without responses from a majority. It is at most the heartbeat
	// timeout. Reads do not rely on it.
	LeaderLease time.Duration
	// CommitTimeout is how often the leader sends the commit index while there are no writes.
	CommitTimeout time.Duration
	// PreVoteDisabled makes a candidate raise its term without a pre-vote.
	PreVoteDisabled bool
	// MaxAppendEntries is the maximum number of entries in a batch; at most 1024.
	MaxAppendEntries int
	// SegmentBytes is the size of a log file; 0 means 64 MiB.
	SegmentBytes int
	// RetainSnapshots is the number of snapshots to keep.
	RetainSnapshots int

	// HoldTimeout is how long ReadBarrier waits for a leader.
	HoldTimeout time.Duration
	// EnqueueTimeout is how long Apply waits until a busy leader accepts the command.
	EnqueueTimeout time.Duration
	// StallLimit is how long a log write may take before this server steps down as leader.
	StallLimit time.Duration
	// MaxInFlightBytes limits the total size of the commands in flight.
	MaxInFlightBytes int64
	// StopTimeout bounds shutdown, including the leadership transfer.
	StopTimeout time.Duration
}

// Reloadable has the settings that may change while a Node runs.
type Reloadable struct {
	// HeartbeatTimeout is how long a follower waits for a message from the leader before it becomes
	// a candidate. The actual time is random, up to twice this value.
	HeartbeatTimeout time.Duration
	// ElectionTimeout is how long a candidate waits for votes; at least
	// HeartbeatTimeout.
	ElectionTimeout time.Duration
	// SnapshotInterval is how often raft checks whether a snapshot is due.
	SnapshotInterval time.Duration
	// SnapshotThreshold is the number of entries since the last snapshot after which the next is
	// due.
	SnapshotThreshold uint64
	// TrailingLogs is the number of entries before a snapshot that remain in the log, so that a
	// follower that was down for a short time needs no snapshot.
	TrailingLogs uint64
}

// DefaultConfig returns the configuration for raft_multiplier 1. The caller must set ID, Dir,
// Stream, Machine and Logger.
func DefaultConfig() Config {
	return Config{
		NoOp: []byte{0},
		Reloadable: Reloadable{
			HeartbeatTimeout:  time.Second,
			ElectionTimeout:   time.Second,
			SnapshotInterval:  30 * time.Second,
			SnapshotThreshold: 16384,
			TrailingLogs:      10240,
		},
		LeaderLease:      time.Second,
		CommitTimeout:    50 * time.Millisecond,
		MaxAppendEntries: 512,
		RetainSnapshots:  2,
		HoldTimeout:      7 * time.Second,
		EnqueueTimeout:   10 * time.Second,
		StallLimit:       5 * time.Second,
		MaxInFlightBytes: 64 << 20,
		StopTimeout:      5 * time.Second,
	}
}

// Validate returns an error if a field is missing or out of range.
func (c *Config) Validate() error {
	switch {
	case c.Machine == nil:
		return errors.New("consensus: no state machine")
	case c.Logger == nil:
		return errors.New("consensus: no logger")
	case c.Stream == nil && c.Transport == nil:
		return errors.New("consensus: no stream layer")
	case c.RetainSnapshots < 1:
		return errors.New("consensus: at least one snapshot must be retained")
	case c.StallLimit <= 0, c.HoldTimeout <= 0, c.EnqueueTimeout <= 0, c.StopTimeout <= 0, c.MaxInFlightBytes <= 0:
		return errors.New("consensus: limits must be positive")
	case len(c.NoOp) == 0:
		return errors.New("consensus: missing no-op command")
	}
	if err := raft.ValidateConfig(c.raftConfig()); err != nil {
		return fmt.Errorf("consensus: %w", err)
	}
	return nil
}

// raftConfig returns the configuration for hashicorp/raft, without a logger.
func (c *Config) raftConfig() *raft.Config {
	r := raft.DefaultConfig()
	r.LocalID = raft.ServerID(c.ID)
	r.HeartbeatTimeout = c.Reloadable.HeartbeatTimeout
	r.ElectionTimeout = c.Reloadable.ElectionTimeout
	r.SnapshotInterval = c.Reloadable.SnapshotInterval
	r.SnapshotThreshold = c.Reloadable.SnapshotThreshold
	r.TrailingLogs = c.Reloadable.TrailingLogs
	r.LeaderLeaseTimeout = c.LeaderLease
	r.CommitTimeout = c.CommitTimeout
	r.MaxAppendEntries = c.MaxAppendEntries
	r.BatchApplyCh = true
	r.ShutdownOnRemove = false // the agent decides whether to stop
	r.PreVoteDisabled = c.PreVoteDisabled
	r.NoLegacyTelemetry = true
	if c.Dir == "" {
		r.TrailingLogs = min(r.TrailingLogs, memoryTrailing)
	}
	return r
}
