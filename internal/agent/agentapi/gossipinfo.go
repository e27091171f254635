package agentapi

import (
	"context"
	"net"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// probeAndDescribeGossip probes members. It returns nil if gossip is not running yet.
func (a *API) probeAndDescribeGossip(ctx context.Context, membersToProbe []string) (*api.GossipInfo, error) {
	probes, err := a.Gossip.Probe(ctx, membersToProbe...)
	switch {
	case failure.Is(err, failure.Unavailable):
		return nil, nil
	case err != nil:
		return nil, err
	}
	now := time.Now()
	info := &api.GossipInfo{
		Encrypted: a.Gossip.Encrypted(), Probes: []api.ProbeResult{}, Rejected: []api.GossipRejection{}, NameConflicts: []api.NameConflict{}, Joins: []api.JoinInfo{},
	}
	for _, p := range probes {
		info.Probes = append(info.Probes, newProbeInfo(p, now))
	}
	for _, r := range a.Gossip.Rejections() {
		info.Rejected = append(info.Rejected, api.GossipRejection{
			Host:       r.Host,
			Reason:     r.Reason,
			Count:      r.Count,
			SecondsAgo: now.Sub(r.Last).Seconds(),
		})
	}
	for _, c := range a.Gossip.NameConflicts() {
		info.NameConflicts = append(info.NameConflicts, api.NameConflict{
			Name: c.Name, Holder: c.Holder, Rejected: c.Rejected, SameNodeID: c.SameID,
			FirstSecondsAgo: now.Sub(c.First).Seconds(), SecondsAgo: now.Sub(c.Last).Seconds(),
		})
	}
	if a.Joins != nil {
		for _, j := range a.Joins() {
			join := api.JoinInfo{Pool: j.Pool.String(), State: j.State.String(), Attempts: j.Attempts, Failures: []api.JoinFailure{}}
			for _, f := range j.Failures {
				join.Failures = append(join.Failures, api.JoinFailure{
					Address: f.Addr,
					Error:   f.Err.Error(),
					Reason:  f.Reason,
				})
			}
			info.Joins = append(info.Joins, join)
		}
	}
	return info, nil
}

func newProbeInfo(p gossip.ProbeResult, now time.Time) api.ProbeResult {
	m := p.Member
	info := api.ProbeResult{Member: m.Name, Address: net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))), Status: int(m.Status)}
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
