package agentapi

import (
	"context"
	"net"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// gossipInfo describes gossip connectivity to other members, and rejected messages.
type gossipInfo struct {
	Encrypted bool
	Probes    []probeInfo
	Refused   []rejectionInfo
	// NameConflicts are the agents that were rejected recently because another agent has their name.
	NameConflicts []nameConflictInfo
	// Joins describes retry_join and, if it is configured, retry_join_wan.
	Joins []joinInfo
}

// probeInfo is the result of probing one member.
type probeInfo struct {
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

// rejectionInfo describes messages from one host that this agent cannot decrypt or decode.
type rejectionInfo struct {
	Host       string
	Reason     string // other-key, no-key-here, no-key-there or unreadable
	Count      uint64
	SecondsAgo float64 // since the last one
}

// nameConflictInfo describes a name that two running agents use.
type nameConflictInfo struct {
	Name            string // of the rejected agent
	Holder, Refused string // gossip addresses, host:port
	// SameNodeID is true if both agents have the same node ID: either the agent has just moved, or its data_dir was
	// copied.
	SameNodeID      bool
	FirstSecondsAgo float64
	SecondsAgo      float64 // since it was last rejected
}

type joinInfo struct {
	Pool     string // lan or wan
	State    string // idle, trying, alone, joined or gave-up
	Attempts int
	Failures []joinFailure // of the last attempt, by address
}

type joinFailure struct {
	Address string
	Error   string
	Reason  string // as in rejectionInfo, as seen by this agent; other-cluster, copied-data-dir or name-kept; or empty
}

// describeGossip probes members. It returns nil if gossip is not running yet.
func (a *API) describeGossip(ctx context.Context, members []string) (*gossipInfo, error) {
	probes, err := a.Gossip.Probe(ctx, members...)
	switch {
	case failure.Is(err, failure.Unavailable):
		return nil, nil
	case err != nil:
		return nil, err
	}
	now := time.Now()
	info := &gossipInfo{
		Encrypted: a.Gossip.Encrypted(), Probes: []probeInfo{}, Refused: []rejectionInfo{}, NameConflicts: []nameConflictInfo{}, Joins: []joinInfo{},
	}
	for _, p := range probes {
		info.Probes = append(info.Probes, newProbeInfo(p, now))
	}
	for _, r := range a.Gossip.Rejections() {
		info.Refused = append(info.Refused, rejectionInfo{r.Host, r.Reason, r.Count, now.Sub(r.Last).Seconds()})
	}
	for _, c := range a.Gossip.NameConflicts() {
		info.NameConflicts = append(info.NameConflicts, nameConflictInfo{
			Name: c.Name, Holder: c.Holder, Refused: c.Rejected, SameNodeID: c.SameID,
			FirstSecondsAgo: now.Sub(c.First).Seconds(), SecondsAgo: now.Sub(c.Last).Seconds(),
		})
	}
	if a.Joins != nil {
		for _, j := range a.Joins() {
			join := joinInfo{Pool: j.Pool.String(), State: j.State.String(), Attempts: j.Attempts, Failures: []joinFailure{}}
			for _, f := range j.Failures {
				join.Failures = append(join.Failures, joinFailure{f.Addr, f.Err.Error(), f.Reason})
			}
			info.Joins = append(info.Joins, join)
		}
	}
	return info, nil
}

func newProbeInfo(p gossip.ProbeResult, now time.Time) probeInfo {
	m := p.Member
	info := probeInfo{Member: m.Name, Address: net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))), Status: int(m.Status)}
	if p.PingError != nil {
		info.PingError = p.PingError.Error()
	} else {
		seconds := p.RTT.Seconds()
		info.PingSeconds = &seconds
	}
	if p.StreamError != nil {
		info.StreamError = p.StreamError.Error()
	}
	if !p.LastPacket.IsZero() {
		ago := max(0, now.Sub(p.LastPacket).Seconds())
		info.HeardSecondsAgo = &ago
	}
	return info
}
