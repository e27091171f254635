// Package clusterhealth reads the state of a cluster that package clusterstate evaluates, from the
// HTTP API of a ctl or Consul agent.
//
// Gossip needs seconds to notice that a server has ended, and autopilot removes a failed server from
// Raft soon after that. Therefore the answers of the servers themselves count, and the number of
// servers that the cluster is meant to have.
package clusterhealth

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// alive is the status of live members, as numbered by Serf.
const alive = 1

// Servers is the state of the voting servers.
type Servers struct {
	health.Servers
	// Raft lists the servers of the Raft configuration.
	Raft []*health.Server
	// Leader is the leader; nil if there is none.
	Leader *health.Server

	// Set by ReadTimes; 0 is unknown.

	// LeaderFor is how long the leader leads or, without one, how long there has been none.
	LeaderFor time.Duration
	// MissingFor is how long the servers in Missing and Removed are missing, by name.
	MissingFor map[string]time.Duration
}

// Times of a read. Together they leave time for the rest of a command, which must end within 3 seconds.
const (
	// patience is how long a consistent read may take. Without a leader, or during an election, the
	// servers hold it back for seconds.
	patience = 1500 * time.Millisecond
	// staleAfter is the time after which the state of any server is requested, too. It is shorter than the
	// second for which a server waits for another one that does not answer.
	staleAfter = 200 * time.Millisecond
	// electionTime is how long a new leader is awaited if enough servers are alive to elect one.
	electionTime = 1800 * time.Millisecond
	// electionPause is the interval at which the leader is read in that time.
	electionPause = 100 * time.Millisecond
)

// ReadServers reads and judges the state of the servers. members are those that the agent reports,
// filtered is true if ACLs hide some of them, and leader is false if the agent knows no leader. If a
// leader has just been lost, ReadServers waits up to electionTime for the next one.
func ReadServers(ctx context.Context, get Get, members []*api.AgentMember, filtered, leader bool) (*Servers, error) {
	until := time.Now().Add(electionTime)
	var settings struct{ MinQuorum int }
	// The settings are unknown to a cluster without a leader since its start: then bootstrap_expect
	// decides.
	_ = get(ctx, "/v1/operator/autopilot/configuration?stale", &settings)

	pool := make([]health.Member, len(members))
	for i, m := range members {
		pool[i] = health.Member{Name: m.Name, Alive: m.Status == alive, Tags: m.Tags}
	}
	read := func(ctx context.Context, path string) (*Servers, error) {
		var raft struct{ Servers []*health.Server }
		if err := get(ctx, path, &raft); err != nil {
			return nil, err
		}
		return newServers(health.Judge(raft.Servers, pool, settings.MinQuorum, filtered), raft.Servers), nil
	}
	s, err := readEither(ctx, read, leader)
	if err != nil {
		return nil, err
	}
	for s.Quorum() && s.Leader == nil && time.Now().Before(until) && ctx.Err() == nil {
		var address string
		if err := get(ctx, "/v1/status/leader?stale", &address); err != nil {
			return s, nil // the state is known, except for the leader
		}
		s.setLeader(func(p *health.Server) bool { return p.Address == address })
		if s.Leader == nil {
			backoff.Sleep(ctx, electionPause)
		}
	}
	return s, nil
}

// readEither returns the state that the leader confirms or, if that takes too long, that of any server.
// The agent may still report a leader that has just ended.
func readEither(ctx context.Context, read func(context.Context, string) (*Servers, error), leader bool) (*Servers, error) {
	const path = "/v1/operator/raft/configuration"
	if !leader {
		return read(ctx, path+"?stale")
	}
	type result struct {
		*Servers
		err error
	}
	confirmed := make(chan result, 1)
	quick, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	go func() { // ends with quick
		s, err := read(quick, path)
		confirmed <- result{s, err}
	}()
	timer := time.NewTimer(staleAfter)
	defer timer.Stop()
	var first *result
	select {
	case r := <-confirmed:
		if refusal, ok := errors.AsType[api.StatusError](r.err); ok && refusal.Code < 500 {
			return nil, r.err
		}
		if r.err == nil && r.Quorum() {
			return r.Servers, nil
		}
		first = &r
	case <-timer.C:
	}
	stale, err := read(ctx, path+"?stale")
	if err == nil && stale.Quorum() {
		return stale, nil
	}
	// A busy server may answer too late once: two responses must show that there is no quorum.
	if first == nil {
		r := <-confirmed
		first = &r
	}
	if first.err == nil && (err != nil || first.Quorum()) {
		return first.Servers, nil
	}
	return stale, err
}

// newServers returns the state with the leader that the servers report.
func newServers(judged *health.Servers, raft []*health.Server) *Servers {
	s := &Servers{Servers: *judged, Raft: raft}
	s.setLeader(func(p *health.Server) bool { return p.Leader })
	return s
}

// setLeader sets the leader to the server for which is returns true, unless that one does not run: the
// others report it for a moment after its end.
func (s *Servers) setLeader(is func(*health.Server) bool) {
	for _, p := range s.Raft {
		if is(p) && !slices.Contains(s.Missing, p) {
			s.Leader = p
		}
	}
}
