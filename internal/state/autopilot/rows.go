package autopilot

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Config is the autopilot configuration. It is the table's only row, and immutable once stored.
type Config struct {
	// CleanupDeadServers removes failed servers once a replacement keeps
	// the quorum safe.
	CleanupDeadServers bool `msg:"cd"`
	// LastContactThreshold is the maximum time since the last contact with the leader for a server to count as healthy.
	LastContactThreshold time.Duration `msg:"lc"`
	// MaxTrailingLogs is how many entries a healthy server may lag behind.
	MaxTrailingLogs uint64 `msg:"tl"`
	// MinQuorum is how many voters must remain when failed servers are
	// removed; zero sets no minimum.
	MinQuorum uint `msg:"mq"`
	// ServerStabilizationTime is how long a new server must be healthy before it is promoted to voter.
	ServerStabilizationTime time.Duration `msg:"st"`
	CreateIndex             uint64        `msg:"c"`
	ModifyIndex             uint64        `msg:"m"`
	// These settings have no effect. They are stored because clients compare them with what they wrote.
	RedundancyZoneTag       string `msg:"rz,omitempty"`
	DisableUpgradeMigration bool   `msg:"du,omitempty"`
	UpgradeVersionTag       string `msg:"uv,omitempty"`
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
