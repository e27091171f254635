package operatorapi

import "time"

// Health is autopilot's view of the cluster; it is zero before its first round.
type Health struct {
	// Healthy is true if all servers are healthy.
	Healthy bool
	// FailureTolerance is the number of voters that can fail without losing the quorum.
	FailureTolerance int
	// Leader is the leader's ID.
	Leader string
	// Voters are the IDs of the voting servers.
	Voters []string
	// Servers lists the leader first, then voters, then the others.
	Servers []ServerHealth
}

// ServerHealth is autopilot's view of a server.
type ServerHealth struct {
	ID, Name, Address, Version string
	// NodeStatus is the status in gossip: alive, left, failed or unknown.
	NodeStatus string
	// Status is the role in Raft: leader, voter or non-voter.
	Status string
	// LastContact is the time since the server's last contact with the leader.
	LastContact time.Duration
	// LastTerm and LastIndex identify the server's last log entry.
	LastTerm, LastIndex    uint64
	Healthy, Voter, Leader bool
	// StableSince is the time at which Healthy last changed.
	StableSince time.Time
	Meta        map[string]string
}
