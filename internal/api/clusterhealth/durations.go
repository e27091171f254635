package clusterhealth

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
)

// failureDetectionTime is the time within which gossip detects a failed member.
const failureDetectionTime = 30 * time.Second

// ReadDurations sets LeaderFor and MissingFor. Without a history, as with Consul agents, they remain unknown.
func (s *Servers) ReadDurations(ctx context.Context, agent *client.Client) {
	history, _, err := agent.History(ctx, client.Options{Query: url.Values{"kind": {"member,leader"}}})
	if err != nil || history.Now.IsZero() {
		return
	}
	s.MissingFor = map[string]time.Duration{}
	var leader api.Change
	failed, deposed := map[string]time.Time{}, map[string]time.Time{}
	for _, c := range history.Changes {
		switch {
		case c.Kind == "leader":
			leader = c
			if c.After == "" {
				deposed[c.Node] = c.Time
			}
		case c.After == "alive":
			delete(failed, c.Node)
		case failed[c.Node].IsZero():
			failed[c.Node] = c.Time
		}
	}
	if !leader.Time.IsZero() && (s.Leader == nil && leader.After == "" || s.Leader != nil && leader.After != "" && s.Leader.Node == leader.Node) {
		s.LeaderFor = history.Now.Sub(leader.Time)
	}
	names := s.Removed
	for _, p := range s.Missing {
		names = append(slices.Clip(names), p.Node)
	}
	for _, name := range names {
		// Followers detect a failed leader before gossip does.
		noticed, deposedAt := failed[name], deposed[name]
		if noticed.IsZero() {
			noticed = history.Now
		}
		if early := noticed.Sub(deposedAt); early >= 0 && early < failureDetectionTime {
			noticed = deposedAt
		}
		if noticed != history.Now {
			s.MissingFor[name] = history.Now.Sub(noticed)
		}
	}
}

// DescribeMissing lists the missing servers and, if known, how long they have been missing, such as "s2 for 4 min".
func (s *Servers) DescribeMissing() []string {
	var list []string
	for _, p := range s.Missing {
		list = append(list, p.Node+DurationSuffix(s.MissingFor[p.Node]))
	}
	for _, name := range s.Removed {
		list = append(list, name+DurationSuffix(s.MissingFor[name]))
	}
	return list
}

// PendingVoters lists the non-voters that will be promoted once they have been healthy for some time, if there are
// fewer voters than wanted.
func (s *Servers) PendingVoters() []string {
	var list []string
	for _, p := range s.Raft {
		if !p.Voter && s.Wanted > s.Voters && !slices.Contains(s.ReadReplicas, p.Node) {
			list = append(list, p.Node)
		}
	}
	return list
}

// DurationSuffix formats d as a suffix such as " for 4 min". It returns "" for less than a second, which also stands
// for an unknown duration.
func DurationSuffix(d time.Duration) string {
	switch {
	case d < time.Second:
		return ""
	case d < 2*time.Minute:
		return fmt.Sprintf(" for %d s", d/time.Second)
	case d < 2*time.Hour:
		return fmt.Sprintf(" for %d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf(" for %d h", d/time.Hour)
	default:
		return fmt.Sprintf(" for %d days", d/(24*time.Hour))
	}
}
