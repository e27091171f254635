package autopilot

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Config has the settings of autopilot. It is the one row of the table, and
// immutable once stored.
type Config struct {
	// CleanupDeadServers removes failed servers once a replacement keeps
	// the quorum safe.
	CleanupDeadServers bool `msg:"cd"`
	// LastContactThreshold is the longest time since the last message from
	// the leader with which a server still counts as healthy.
	LastContactThreshold time.Duration `msg:"lc"`
	// MaxTrailingLogs is how many entries a healthy server may lag behind.
	MaxTrailingLogs uint64 `msg:"tl"`
	// MinQuorum is how many voters must remain when failed servers are
	// removed; zero sets no minimum.
	MinQuorum uint `msg:"mq"`
	// ServerStabilizationTime is how long a new server must be healthy
	// before it gets a vote.
	ServerStabilizationTime time.Duration `msg:"st"`
	CreateIndex             uint64        `msg:"c"`
	ModifyIndex             uint64        `msg:"m"`
}

// Change is the body of the log entry that stores a Config.
type Change struct {
	Config Config `msg:"cfg"`
	// CAS stores the settings only if the row's ModifyIndex is Index.
	CAS   bool   `msg:"cas,omitempty"`
	Index uint64 `msg:"i,omitempty"`
	// IfAbsent stores the settings only if the table is empty.
	IfAbsent bool `msg:"ia,omitempty"`
}
