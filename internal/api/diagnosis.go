package api

import "time"

// Diagnosis is the response of /v1/ctl/diagnose: measurements that only the agent itself can make.
// Consul has no such route.
type Diagnosis struct {
	Time time.Time
	// DataDir is null if the agent stores no data on disk.
	DataDir *DataDirInfo
	// Gossip is null if gossip is not running yet.
	Gossip *GossipInfo
}

// DataDirInfo describes an agent's data directory and its disk.
type DataDirInfo struct {
	Path string
	// FreeBytes is the space that is available to the agent's user.
	FreeBytes, TotalBytes uint64
	// FsyncSeconds is the time to write and fsync a 4 KiB block, the median of three runs; null if that failed.
	FsyncSeconds *float64
	// Error is the reason if a measurement failed.
	Error string
}

// GossipInfo describes gossip connectivity to other members, and rejected messages.
type GossipInfo struct {
	Encrypted bool
	Probes    []ProbeResult
	Rejected  []GossipRejection `json:"Refused"`
	// NameConflicts are the agents that were rejected recently because another agent has their name.
	NameConflicts []NameConflict
	// Joins describes retry_join and, if it is configured, retry_join_wan.
	Joins []JoinInfo
}

// ProbeResult is the result of probing one member.
type ProbeResult struct {
	Member  string
	Address string // host:port
	Status  int    // as in /v1/agent/members
	// PingSeconds is the round-trip time over UDP; null if there was no response, for the reason in
	// PingError.
	PingSeconds *float64
	PingError   string
	// StreamError is the reason if a TCP connection to its port failed; otherwise it is empty.
	StreamError string
	// HeardSecondsAgo is the time since the last packet from its address; null if there was none.
	HeardSecondsAgo *float64
}

// Failed reports whether the member was unreachable over UDP or TCP.
func (p *ProbeResult) Failed() bool { return p.PingError != "" || p.StreamError != "" }

// GossipRejection describes messages from one host that this agent cannot decrypt or decode.
type GossipRejection struct {
	Host       string
	Reason     string // other-key, no-key-here, no-key-there or unreadable
	Count      uint64
	SecondsAgo float64 // since the last one
}

// NameConflict describes a name that two running agents use.
type NameConflict struct {
	Name     string // of the rejected agent
	Holder   string // gossip address, host:port
	Rejected string `json:"Refused"` // gossip address, host:port
	// SameNodeID is true if both agents have the same node ID: either the agent has just moved, or its data_dir was
	// copied.
	SameNodeID      bool
	FirstSecondsAgo float64
	SecondsAgo      float64 // since it was last rejected
}

// JoinInfo describes the attempts to join a gossip pool.
type JoinInfo struct {
	Pool     string // lan or wan
	State    string // idle, trying, alone, joined or gave-up
	Attempts int
	Failures []JoinFailure // of the last attempt, by address
}

// JoinFailure is a failed attempt to join an address.
type JoinFailure struct {
	Address string
	Error   string
	Reason  string // as in GossipRejection, as seen by this agent; other-cluster, copied-data-dir or name-kept; or empty
}
