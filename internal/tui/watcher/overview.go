package watcher

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// ReadOverview reads the state of a cluster once, within ctx's deadline. It tries the endpoints in order, giving each a
// share of the time.
func ReadOverview(ctx context.Context, cfg Config) *source.Overview {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	var s *source.Overview
	for i, ep := range cfg.Endpoints {
		attemptCtx, stop := ctx, context.CancelFunc(func() {})
		if deadline, ok := ctx.Deadline(); ok {
			share := time.Until(deadline) / time.Duration(len(cfg.Endpoints)-i)
			attemptCtx, stop = context.WithTimeout(ctx, share)
		}
		s = readAgentOverview(attemptCtx, tuiapi.NewClient(ep, cfg.Datacenter, cfg.TokenSource, cfg.Now))
		stop()
		if s.Problem == nil || ctx.Err() != nil {
			break
		}
	}
	return s
}

// readAgentOverview reads from one agent: first /v1/agent/self, then all other data concurrently.
func readAgentOverview(ctx context.Context, c *tuiapi.Client) *source.Overview {
	s := &source.Overview{Address: c.Endpoint.Name, At: c.Now()}
	var self tuiapi.AgentSelf
	m, err := c.GetBlocking(ctx, "/v1/agent/self", nil, &self)
	s.Took = m.Latency
	if err != nil && source.KindOf(err) != source.Denied {
		s.Problem = source.AsProblem(err, c.Now())
		return s
	}
	s.Agent = self.ToAgent(c.Endpoint)
	var leader string
	var members []*source.Member
	states := []string{api.Critical, api.Warning}
	checks := make([][]*tuiapi.Check, len(states))
	problems := make([]*source.Problem, len(states))
	var wg sync.WaitGroup
	wg.Go(func() {
		_, err := c.GetBlocking(ctx, "/v1/status/leader", nil, &leader)
		s.LeaderProblem = source.AsProblem(err, c.Now())
	})
	wg.Go(func() {
		var all []*tuiapi.Member
		_, err := c.GetBlocking(ctx, "/v1/agent/members", nil, &all)
		s.MembersProblem = source.AsProblem(err, c.Now())
		members = tuiapi.MemberRows(all)
	})
	for i, state := range states {
		wg.Go(func() {
			_, err := c.GetBlocking(ctx, "/v1/health/state/"+state, url.Values{"stale": {""}}, &checks[i])
			problems[i] = source.AsProblem(err, c.Now())
		})
	}
	wg.Wait()
	setLeaderAndMemberCounts(s, leader, members)
	s.ChecksProblem = cmp.Or(problems...)
	for _, all := range checks {
		for _, j := range all {
			if !j.IsMaintenance() {
				s.Checks = append(s.Checks, j.ToRow())
			}
		}
	}
	s.Failing = len(s.Checks)
	slices.SortFunc(s.Checks, source.CompareChecks)
	s.Checks = s.Checks[:min(len(s.Checks), source.MaxOverviewChecks)]
	return s
}

// setLeaderAndMemberCounts counts the members and determines the name of the leader.
func setLeaderAndMemberCounts(s *source.Overview, leaderAddr string, members []*source.Member) {
	s.Leader = leaderAddr
	host, _, _ := net.SplitHostPort(leaderAddr)
	for _, m := range members {
		if m.State == "left" {
			continue
		}
		s.Members++
		if m.State == "alive" {
			s.Alive++
		}
		if m.Server && host != "" && m.Address == host && strings.HasSuffix(leaderAddr, ":"+cmp.Or(m.Tags["port"], "8300")) {
			s.Leader = m.Name
		}
	}
}
