package source

import "time"

// Overview is the result of a one-time read of a cluster's state.
type Overview struct {
	At time.Time
	// Address is the agent that responded, or the last one that was tried. Took is the duration.
	Address string
	Took    time.Duration
	// Problem is the error if no agent responded; the other fields are not valid then.
	Problem *Problem
	Agent   Agent
	// Leader is the leader's node name, or its address if the name is unknown, or "" if there is no leader.
	// LeaderProblem is the error from this read, or nil; the other problems are analogous.
	Leader        string
	LeaderProblem *Problem
	// Alive and Members are gossip member counts, excluding members that have left.
	Alive, Members int
	MembersProblem *Problem
	// Failing is the number of failing checks, excluding maintenance checks. Checks holds the worst of them, at most
	// MaxOverviewChecks.
	Failing       int
	Checks        []*Check
	ChecksProblem *Problem
}

// MaxOverviewChecks is the maximum length of Overview.Checks.
const MaxOverviewChecks = 500
