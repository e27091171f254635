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

// Pause between polls of the members, and the factor for those of the WAN pool.
const (
	memberPause = time.Second
	wanEvery    = 10
)

// members is the section for the members of the LAN and WAN gossip pools.
type members struct {
	part
	lan, wan ordered.List[source.Member]
	hasWAN   bool
	changes  *undolog.Kind            // changes of lan
	rtt      map[string]time.Duration // estimated round-trip times from the agent, by node
}

func newMembers(m *Model) section {
	s := &members{part: part{Model: m, status: source.Status{Phase: source.Loading}}}
	s.lan.Key, s.wan.Key = memberName, memberName
	s.recorded = &undolog.Section{
		Status: func(st *source.State) *source.Status { return &st.Members.Status },
		Empty:  func(st *source.State) { st.Members.LAN, st.Members.WAN = nil, nil },
	}
	s.changes = undolog.Record(&m.undoLog, m.now, &s.lan, undolog.Rows[source.Member]{In: func(st *source.State) *[]*source.Member { return &st.Members.LAN }, Same: sameMembers})
	undolog.Record(&m.undoLog, m.now, &s.wan, undolog.Rows[source.Member]{In: func(st *source.State) *[]*source.Member { return &st.Members.WAN }, Same: sameMembers})
	m.members = s
	return s
}

func memberName(r *source.Member) string { return r.Name }

func (s *members) topics(source.Interest) []Topic {
	pool := func(name string, wan bool) Topic {
		return Topic{name, func() Receiver {
			return &listReceiver[source.Member]{read: api.DecodeMember, key: memberName,
				all:     func(rows []*source.Member) { s.set(rows, wan) },
				one:     func(r *source.Member) { s.put(r, wan) },
				removed: func(key string) { s.remove(key, wan) }}
		}, s.fail}
	}
	return []Topic{pool("members", false), pool("members:wan", true)}
}

// readers polls the coordinates and, without a stream, the members, because they have no index.
func (s *members) readers(a *poll.Agent, _ source.Interest) []reader {
	all := []reader{{"coordinates", func(ctx context.Context) {
		if !a.Streaming || a.WaitForInitialRows(ctx) {
			s.pollCoordinates(ctx, a)
		}
	}}}
	if !a.Streaming {
		all = append(all, reader{"members", func(ctx context.Context) { s.poll(ctx, a) }})
	}
	return all
}

// Pause between polls of the coordinates, which change slowly, and while several members have none.
const (
	coordinatePause   = 30 * time.Second
	noCoordinatePause = 5 * time.Second
)

// pollCoordinates estimates the round-trip times. It ignores errors, because the times are optional.
func (s *members) pollCoordinates(ctx context.Context, a *poll.Agent) {
	for {
		var all []*api.Coordinate
		got, err := a.Get(ctx, "/v1/coordinate/nodes", url.Values{"stale": {""}}, &all)
		pause := coordinatePause
		if err == nil {
			a.Update(func() {
				s.estimate(all)
				if len(all) < 2 && len(s.lan.Rows) > 1 {
					pause = noCoordinatePause
				}
			})
		}
		if !poll.Sleep(ctx, poll.NextInterval(pause, got.Latency)) {
			return
		}
	}
}

// estimate sets the round-trip times from the agent to the other members.
func (s *members) estimate(all []*api.Coordinate) {
	own := slices.IndexFunc(all, func(c *api.Coordinate) bool { return c.Node == s.Connection.Agent.Node })
	if own < 0 {
		return
	}
	s.rtt = make(map[string]time.Duration, len(all))
	for i, c := range all {
		if d, ok := all[own].RTT(c); ok && i != own {
			s.rtt[c.Node] = d
		}
	}
	for _, r := range slices.Clone(s.lan.Rows) {
		if d, ok := s.rtt[r.Name]; ok && d != r.RTT {
			now := *r // published rows are not modified
			now.RTT = d
			s.lan.Put(&now)
			s.touch()
		}
	}
}

func (s *members) poll(ctx context.Context, a *poll.Agent) {
	var last []*source.Member
	loaded := false // the first list may be empty, if ACLs hide all members
	for i := 0; ; i++ {
		var all []*api.Member
		got, err := a.Get(ctx, "/v1/agent/members", nil, &all)
		if err != nil {
			a.HandleError(ctx, err, notes(&s.part))
		} else if now := api.MemberRows(all); !loaded || !slices.EqualFunc(last, now, sameMember) {
			last, loaded = now, true
			a.Update(func() { s.set(api.MemberRows(all), false) })
		}
		if a.Server && i%wanEvery == 0 && err == nil {
			var wan []*api.Member
			if _, err := a.Get(ctx, "/v1/agent/members", url.Values{"wan": {"1"}}, &wan); err == nil && len(wan) > 0 {
				a.Update(func() { s.set(api.MemberRows(wan), true) })
			}
		}
		if !poll.Sleep(ctx, poll.NextInterval(memberPause, got.Latency)) {
			return
		}
	}
}

func sameMember(a, b *source.Member) bool {
	return a.Name == b.Name && a.State == b.State && a.Address == b.Address && a.Port == b.Port && maps.Equal(a.Tags, b.Tags)
}

func (s *members) build(st, _ *source.State) {
	st.Members = source.Members{Status: s.status, LAN: s.lan.View()}
	if s.hasWAN {
		st.Members.WAN = s.wan.View()
	}
	countMembers(&st.Members)
}

func (s *members) finish(st *source.State) { countMembers(&st.Members) }

// countMembers counts the members of the LAN pool.
func countMembers(m *source.Members) {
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

// set replaces the members of a pool. Only those of the LAN pool make the section ready, because
// those of the WAN pool may arrive earlier or later.
func (s *members) set(rows []*source.Member, wan bool) {
	if wan {
		s.hasWAN = s.hasWAN || len(rows) > 0
		s.wan.Replace(rows, func(old, now *source.Member) { s.changed(old, now, true, false) })
		s.touch()
		return
	}
	first := s.ready(false)
	s.lan.Replace(rows, func(old, now *source.Member) { s.changed(old, now, false, first) })
	s.Raft.serverChanged()
}

func (s *members) put(r *source.Member, wan bool) {
	l := &s.lan
	if wan {
		l, s.hasWAN = &s.wan, true
	}
	s.changed(l.Get(r.Name), r, wan, false)
	l.Put(r)
	s.touch()
	if r.Server && !wan {
		s.Raft.serverChanged()
	}
}

func (s *members) remove(name string, wan bool) {
	l := &s.lan
	if wan {
		l = &s.wan
	}
	if old := l.Remove(name); old != nil {
		s.changed(old, nil, wan, false)
		s.touch()
		if old.Server && !wan {
			s.Raft.serverChanged()
		}
	}
}

func (s *members) changed(old, now *source.Member, wan, first bool) {
	if now != nil && old != nil {
		now.Since = old.Since
	}
	if now != nil && !wan {
		if d, ok := s.rtt[now.Name]; ok {
			now.RTT = d
		}
	}
	was, is := "", ""
	if old != nil {
		was = old.State
	}
	if now != nil {
		is = now.State
	}
	if was == is || wan {
		return
	}
	if first {
		if s.away != nil {
			s.away.sum.MembersChanged++
			if now != nil {
				now.Since = s.now()
			}
		}
		return
	}
	if now != nil {
		now.Since = s.now()
	}
	if now == nil {
		s.report(source.DescribeMember(s.now(), old.Name, was, ""))
		return
	}
	s.report(source.DescribeMember(s.now(), now.Name, was, is))
}

// seen returns the state and version of a member of the LAN pool, or "" if it is unknown.
func (s *members) seen(name string) (state, build string) {
	if r := s.lan.Get(name); r != nil {
		return r.State, r.Build
	}
	return "", ""
}
