package model

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/undolog"
)

// The polling interval for LAN members, and its multiplier for WAN members.
const (
	memberPollInterval = time.Second
	wanPollFactor      = 10
)

// membersSection holds the members of the LAN and WAN gossip pools.
type membersSection struct {
	sectionBase
	lan, wan ordered.List[source.Member]
	hasWAN   bool
	changes  *undolog.Kind            // changes of lan
	rtt      map[string]time.Duration // estimated round-trip times from the agent, by node
}

func newMembersSection(m *Model) section {
	s := &membersSection{sectionBase: sectionBase{Model: m, status: source.Status{Phase: source.Loading}}}
	s.lan.Key, s.wan.Key = memberName, memberName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Members.Status },
		Clear:  func(st *source.State) { st.Members.LAN, st.Members.WAN = nil, nil },
	}
	s.changes = undolog.RecordList(&m.undoLog, m.now, &s.lan, undolog.RowSpec[source.Member]{Slice: func(st *source.State) *[]*source.Member { return &st.Members.LAN }, Equal: sameMemberDetails})
	undolog.RecordList(&m.undoLog, m.now, &s.wan, undolog.RowSpec[source.Member]{Slice: func(st *source.State) *[]*source.Member { return &st.Members.WAN }, Equal: sameMemberDetails})
	m.members = s
	return s
}

func memberName(r *source.Member) string { return r.Name }

func (s *membersSection) streamTopics(source.Interest) []Topic {
	pool := func(name string, wan bool) Topic {
		return Topic{name, func() Receiver {
			return &listReceiver[source.Member]{decode: api.DecodeMember, key: memberName,
				replaceAll: func(rows []*source.Member) { s.set(rows, wan) },
				put:        func(r *source.Member) { s.put(r, wan) },
				remove:     func(key string) { s.remove(key, wan) }}
		}, s.markFailed}
	}
	return []Topic{pool("members", false), pool("members:wan", true)}
}

// readLoops polls the coordinates and, without a stream, the members, because they have no index.
func (s *membersSection) readLoops(a *poll.Agent, _ source.Interest) []readLoop {
	all := []readLoop{{"coordinates", func(ctx context.Context) {
		if !a.Streaming || a.WaitForInitialRows(ctx) {
			s.pollCoordinates(ctx, a)
		}
	}}}
	if !a.Streaming {
		all = append(all, readLoop{"members", func(ctx context.Context) { s.pollMembers(ctx, a) }})
	}
	return all
}

// Polling intervals for coordinates, which change slowly: normally, and while several members have none.
const (
	coordinateInterval        = 30 * time.Second
	missingCoordinateInterval = 5 * time.Second
)

// pollCoordinates estimates the round-trip times. It ignores errors, because the times are optional.
func (s *membersSection) pollCoordinates(ctx context.Context, a *poll.Agent) {
	for {
		var all []*api.Coordinate
		meta, err := a.Get(ctx, "/v1/coordinate/nodes", url.Values{"stale": {""}}, &all)
		interval := coordinateInterval
		if err == nil {
			a.Update(func() {
				s.estimateRTTs(all)
				if len(all) < 2 && len(s.lan.Rows) > 1 {
					interval = missingCoordinateInterval
				}
			})
		}
		if !poll.Sleep(ctx, poll.NextInterval(interval, meta.Latency)) {
			return
		}
	}
}

// estimateRTTs sets the round-trip times from the agent to the other members.
func (s *membersSection) estimateRTTs(coords []*api.Coordinate) {
	local := slices.IndexFunc(coords, func(c *api.Coordinate) bool { return c.Node == s.Connection.Agent.Node })
	if local < 0 {
		return
	}
	s.rtt = make(map[string]time.Duration, len(coords))
	for i, c := range coords {
		if d, ok := coords[local].RTT(c); ok && i != local {
			s.rtt[c.Node] = d
		}
	}
	for _, r := range slices.Clone(s.lan.Rows) {
		if d, ok := s.rtt[r.Name]; ok && d != r.RTT {
			cur := *r // published rows are not modified
			cur.RTT = d
			s.lan.Put(&cur)
			s.markChanged()
		}
	}
}

func (s *membersSection) pollMembers(ctx context.Context, a *poll.Agent) {
	var last []*source.Member
	loaded := false // the first list may be empty, if ACLs hide all members
	for i := 0; ; i++ {
		var all []*api.Member
		meta, err := a.Get(ctx, "/v1/agent/members", nil, &all)
		if err != nil {
			a.HandleError(ctx, err, failSectionsFunc(&s.sectionBase))
		} else if cur := api.MemberRows(all); !loaded || !slices.EqualFunc(last, cur, sameGossipMember) {
			last, loaded = cur, true
			a.Update(func() { s.set(api.MemberRows(all), false) })
		}
		if a.Server && i%wanPollFactor == 0 && err == nil {
			var wan []*api.Member
			if _, err := a.Get(ctx, "/v1/agent/members", url.Values{"wan": {"1"}}, &wan); err == nil && len(wan) > 0 {
				a.Update(func() { s.set(api.MemberRows(wan), true) })
			}
		}
		if !poll.Sleep(ctx, poll.NextInterval(memberPollInterval, meta.Latency)) {
			return
		}
	}
}

func sameGossipMember(a, b *source.Member) bool {
	return a.Name == b.Name && a.State == b.State && a.Address == b.Address && a.Port == b.Port && maps.Equal(a.Tags, b.Tags)
}

func (s *membersSection) buildState(st, _ *source.State) {
	st.Members = source.Members{Status: s.status, LAN: s.lan.View()}
	if s.hasWAN {
		st.Members.WAN = s.wan.View()
	}
	updateMemberCounts(&st.Members)
}

func (s *membersSection) finishHistoricalState(st *source.State) { updateMemberCounts(&st.Members) }

// updateMemberCounts counts the members of the LAN pool.
func updateMemberCounts(m *source.Members) {
	m.Alive, m.Failed, m.Left = 0, 0, 0
	for _, r := range m.LAN {
		switch r.State {
		case "alive":
			m.Alive++
		case "failed":
			m.Failed++
		case "left", "leaving":
			m.Left++
		}
	}
}

// set replaces a pool's members. Only the LAN pool makes the section ready, because the WAN pool may arrive earlier or
// later.
func (s *membersSection) set(rows []*source.Member, wan bool) {
	if wan {
		s.hasWAN = s.hasWAN || len(rows) > 0
		s.wan.Replace(rows, func(old, cur *source.Member) { s.annotateAndEmitEvent(old, cur, true, false) })
		s.markChanged()
		return
	}
	first := s.markReady(false)
	s.lan.Replace(rows, func(old, cur *source.Member) { s.annotateAndEmitEvent(old, cur, false, first) })
	s.Raft.reevaluateVoters()
}

func (s *membersSection) put(r *source.Member, wan bool) {
	l := &s.lan
	if wan {
		l, s.hasWAN = &s.wan, true
	}
	s.annotateAndEmitEvent(l.Get(r.Name), r, wan, false)
	l.Put(r)
	s.markChanged()
	if r.Server && !wan {
		s.Raft.reevaluateVoters()
	}
}

func (s *membersSection) remove(name string, wan bool) {
	l := &s.lan
	if wan {
		l = &s.wan
	}
	if old := l.Remove(name); old != nil {
		s.annotateAndEmitEvent(old, nil, wan, false)
		s.markChanged()
		if old.Server && !wan {
			s.Raft.reevaluateVoters()
		}
	}
}

func (s *membersSection) annotateAndEmitEvent(old, cur *source.Member, wan, initialLoad bool) {
	if cur != nil && old != nil {
		cur.Since = old.Since
	}
	if cur != nil && !wan {
		if d, ok := s.rtt[cur.Name]; ok {
			cur.RTT = d
		}
	}
	was, is := "", ""
	if old != nil {
		was = old.State
	}
	if cur != nil {
		is = cur.State
	}
	if was == is || wan {
		return
	}
	if initialLoad {
		if s.outage != nil {
			s.outage.summary.MembersChanged++
			if cur != nil {
				cur.Since = s.now()
			}
		}
		return
	}
	if cur != nil {
		cur.Since = s.now()
	}
	if cur == nil {
		s.appendEvent(source.MemberChangeEvent(s.now(), old.Name, was, ""))
		return
	}
	s.appendEvent(source.MemberChangeEvent(s.now(), cur.Name, was, is))
}

// gossipStatusAndBuild returns a LAN member's state and version, or "" if the member is unknown.
func (s *membersSection) gossipStatusAndBuild(name string) (state, build string) {
	if r := s.lan.Get(name); r != nil {
		return r.State, r.Build
	}
	return "", ""
}
