package clusterhealth

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// change is a change in the history of the cluster.
type change struct {
	Time                      time.Time
	Kind, Node, Before, After string
}

// noticeTime is the time in which gossip notices that a member has ended.
const noticeTime = 30 * time.Second

// ReadTimes reads for how long the leader leads and servers are missing. Without a history, as with
// agents of Consul, the times remain unknown.
func (s *Servers) ReadTimes(ctx context.Context, get Get) {
	var history struct {
		// Now is the time at the server: clocks may differ.
		Now     time.Time
		Changes []change // the oldest first
	}
	if get(ctx, "/v1/ctl/changes?kind=member,leader", &history) != nil || history.Now.IsZero() {
		return
	}
	s.MissingFor = map[string]time.Duration{}
	var leader change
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
		// Its followers notice the end of a leader before gossip does.
		noticed, ended := failed[name], deposed[name]
		if noticed.IsZero() {
			noticed = history.Now
		}
		if early := noticed.Sub(ended); early >= 0 && early < noticeTime {
			noticed = ended
		}
		if noticed != history.Now {
			s.MissingFor[name] = history.Now.Sub(noticed)
		}
	}
}

// Lacking lists the servers that are missing, with the time for which they are if it is known, such as
// "s2 for 4 min".
func (s *Servers) Lacking() []string {
	var list []string
	for _, p := range s.Missing {
		list = append(list, p.Node+For(s.MissingFor[p.Node]))
	}
	for _, name := range s.Removed {
		list = append(list, name+For(s.MissingFor[name]))
	}
	return list
}

// Joining lists the servers that will get a vote once they have been healthy for some time, if there are fewer
// voters than wanted.
func (s *Servers) Joining() []string {
	var list []string
	for _, p := range s.Raft {
		if !p.Voter && s.Wanted > s.Voters {
			list = append(list, p.Node)
		}
	}
	return list
}

// For returns the duration as the end of a phrase, such as " for 4 min". It returns "" for less than a
// second, which also stands for an unknown duration.
func For(d time.Duration) string {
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
