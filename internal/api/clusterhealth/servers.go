// Package clusterhealth reads the cluster state that package health evaluates, from the HTTP API of a ctl or Consul
// agent. Its functions take a client that reports errors with [client.ConsulStatusError].
//
// Gossip takes seconds to detect a failed server, and autopilot removes that server from Raft soon afterward. The
// package therefore relies on the servers' own responses and on the expected cluster size.
package clusterhealth

import (
	"context"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/hashicorp/consul/api"
)

// statusAlive is Serf's status code for live members.
const statusAlive = 1

// Servers is the state of the voting servers.
type Servers struct {
	health.Servers
	// Raft lists the servers of the Raft configuration.
	Raft []*health.Server
	// Leader is the leader; nil if there is none.
	Leader *health.Server
	// MinQuorum is autopilot's min_quorum; 0 if it is unset or cannot be read.
	MinQuorum int `json:"-"`

	// Set by ReadDurations; 0 means unknown.

	// LeaderFor is how long the leader has been in office or, without one, how long there has been none.
	LeaderFor time.Duration
	// MissingFor is how long each server in Missing and Removed has been missing, by name.
	MissingFor map[string]time.Duration
}

// Read timeouts. Together they leave time for the rest of a command, which must finish within 3 seconds.
const (
	// consistentReadTimeout limits a consistent read. Without a leader, or during an election, the servers block it for
	// seconds.
	consistentReadTimeout = 1500 * time.Millisecond
	// staleFallbackDelay is the delay after which a stale read is sent as well. It is shorter than the one second that
	// a server waits for an unresponsive peer.
	staleFallbackDelay = 200 * time.Millisecond
	// electionWait is how long to wait for a new leader if enough servers are alive to elect one.
	electionWait = 1800 * time.Millisecond
	// leaderPollInterval is how often the leader is polled during electionWait.
	leaderPollInterval = 100 * time.Millisecond
)

// ReadServers reads and evaluates the state of the servers. members are those that the agent reports, aclFiltered is
// true if ACLs hide some of them, and hasLeader is false if the agent knows no leader. If the leader has just been
// lost, ReadServers waits up to electionWait for the next one.
func ReadServers(
	ctx context.Context, agent *client.Client, members []*api.AgentMember, aclFiltered, hasLeader bool,
) (*Servers, error) {
	deadline := time.Now().Add(electionWait)
	var settings struct{ MinQuorum int }
	// A cluster that has never had a leader has no autopilot configuration; bootstrap_expect applies then.
	_, _ = agent.Get(ctx, "/v1/operator/autopilot/configuration", staleRead, &settings)

	pool := make([]health.Member, len(members))
	for i, m := range members {
		pool[i] = health.Member{Name: m.Name, Alive: m.Status == statusAlive, Tags: m.Tags}
	}
	read := func(ctx context.Context, o client.Options) (*Servers, error) {
		var raft struct{ Servers []*health.Server }
		if _, err := agent.Get(ctx, "/v1/operator/raft/configuration", o, &raft); err != nil {
			return nil, err
		}
		return newServers(health.EvaluateServers(raft.Servers, pool, settings.MinQuorum, aclFiltered), raft.Servers), nil
	}
	s, err := readWithStaleFallback(ctx, read, hasLeader)
	if err != nil {
		return nil, err
	}
	s.MinQuorum = settings.MinQuorum
	for s.HasQuorum() && s.Leader == nil && time.Now().Before(deadline) && ctx.Err() == nil {
		var address string
		if _, err := agent.Get(ctx, "/v1/status/leader", staleRead, &address); err != nil {
			return s, nil // the state is known, except for the leader
		}
		s.setLeaderUnlessMissing(func(p *health.Server) bool { return p.Address == address })
		if s.Leader == nil {
			backoff.Sleep(ctx, leaderPollInterval)
		}
	}
	return s, nil
}

// readWithStaleFallback returns the state from a consistent read or, if that takes too long, from a stale read. The
// agent may still report a leader that has just failed.
func readWithStaleFallback(
	ctx context.Context, read func(context.Context, client.Options) (*Servers, error), hasLeader bool,
) (*Servers, error) {
	if !hasLeader {
		return read(ctx, staleRead)
	}
	type result struct {
		*Servers
		err error
	}
	confirmed := make(chan result, 1)
	consistentCtx, cancel := context.WithTimeout(ctx, consistentReadTimeout)
	defer cancel()
	go func() { // exits when consistentCtx is done
		s, err := read(consistentCtx, client.Options{})
		confirmed <- result{s, err}
	}()
	timer := time.NewTimer(staleFallbackDelay)
	defer timer.Stop()
	var first *result
	select {
	case r := <-confirmed:
		if status := client.StatusCode(r.err); status != 0 && status < 500 {
			return nil, r.err
		}
		if r.err == nil && r.HasQuorum() {
			return r.Servers, nil
		}
		first = &r
	case <-timer.C:
	}
	stale, err := read(ctx, staleRead)
	if err == nil && stale.HasQuorum() {
		return stale, nil
	}
	// A busy server may respond too late once: two responses must show that there is no quorum.
	if first == nil {
		r := <-confirmed
		first = &r
	}
	if first.err == nil && (err != nil || first.HasQuorum()) {
		return first.Servers, nil
	}
	return stale, err
}

// newServers returns the state with the leader that the servers report.
func newServers(evaluated *health.Servers, raft []*health.Server) *Servers {
	s := &Servers{Servers: *evaluated, Raft: raft}
	s.setLeaderUnlessMissing(func(p *health.Server) bool { return p.Leader })
	return s
}

// setLeaderUnlessMissing sets the leader to the server that satisfies match, unless that server is down: the others
// briefly keep reporting a failed leader.
func (s *Servers) setLeaderUnlessMissing(match func(*health.Server) bool) {
	for _, p := range s.Raft {
		if match(p) && !slices.Contains(s.Missing, p) {
			s.Leader = p
		}
	}
}
