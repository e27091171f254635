package model

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// kvLevelsSection holds the open levels of the KV tree, by prefix.
type kvLevelsSection struct {
	sectionBase
	open map[string]*source.Level
}

// Limits for open levels: those beyond maxStreamedLevels are not streamed, and those beyond maxWatchedLevels are read
// at most once per levelPollInterval.
const (
	maxStreamedLevels = 48
	maxWatchedLevels  = 24
	levelPollInterval = 5 * time.Second
)

func newKVLevelsSection(m *Model) section {
	return &kvLevelsSection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}, open: map[string]*source.Level{}}
}

func (s *kvLevelsSection) applyInterest(in source.Interest) {
	for p := range s.open {
		if !slices.Contains(in.Prefixes, p) {
			delete(s.open, p)
			s.markChanged()
		}
	}
	for _, p := range in.Prefixes {
		if s.open[p] == nil {
			s.markChanged()
			s.open[p] = &source.Level{Prefix: p, Status: source.Status{Phase: source.Loading, Version: s.Version}}
		}
	}
	s.setVisible(len(in.Prefixes) > 0)
}

func (s *kvLevelsSection) streamTopics(in source.Interest) []Topic {
	var all []Topic
	for _, prefix := range in.Prefixes[:min(len(in.Prefixes), maxStreamedLevels)] {
		all = append(all, Topic{"level:" + prefix, func() Receiver { return &levelReceiver{s: s, prefix: prefix} }, func(p *source.Problem) { s.markLevelFailed(prefix, p) }})
	}
	return all
}

func (s *kvLevelsSection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	var all []readLoop
	for i, prefix := range in.Prefixes {
		if a.Streaming && i < maxStreamedLevels {
			continue
		}
		all = append(all, readLoop{"level/" + prefix, func(ctx context.Context) {
			minInterval := poll.MinWatchInterval
			if i >= maxWatchedLevels {
				minInterval = levelPollInterval
			}
			q := url.Values{"keys": {""}, "separator": {"/"}}
			fail := func(p *source.Problem) { s.markLevelFailed(prefix, p) }
			poll.Watch(ctx, a, api.KeyPath(prefix), q, minInterval, fail, func(keys []string, stale bool) {
				s.set(prefix, childrenFromKeys(prefix, keys), stale)
			})
		}})
	}
	return all
}

func childrenFromKeys(prefix string, keys []string) []source.Child {
	out := make([]source.Child, 0, len(keys))
	for _, k := range keys {
		if k != prefix { // a key with the same name as its level is shown above it
			out = append(out, source.Child{Key: k, Dir: strings.HasSuffix(k, "/")})
		}
	}
	return out
}

func (s *kvLevelsSection) buildState(st, _ *source.State) {
	st.KV = source.KV{Status: s.status, Levels: maps.Clone(s.open)}
}

func (s *kvLevelsSection) finishHistoricalState(st *source.State) { st.KV = source.KV{} }

func (s *kvLevelsSection) set(prefix string, children []source.Child, stale bool) {
	if s.open[prefix] == nil {
		return // closed in the meantime
	}
	s.markReady(stale)
	s.open[prefix] = &source.Level{Prefix: prefix, Children: children, Status: s.status}
}

// markLevelFailed records that a level could not be read.
func (s *kvLevelsSection) markLevelFailed(prefix string, problem *source.Problem) {
	old := s.open[prefix]
	if old == nil {
		return // closed in the meantime
	}
	l := new(*old)
	if problem.IsUnknownPath() {
		l.Phase, l.Problem = source.Unsupported, nil
		s.markUnsupported()
	} else {
		l.Phase, l.Problem = source.Failed, problem
		if prefix == "" {
			s.markFailed(problem)
		}
	}
	s.markChanged()
	l.Version = s.Version
	s.open[prefix] = l
}

// levelReceiver receives the topic of a level.
type levelReceiver struct {
	s        *kvLevelsSection
	prefix   string
	children []source.Child // in byte order; published slices are not modified
}

func (t *levelReceiver) Decode(_ string, b []byte) any { return api.DecodeRow[source.Child](b) }

func (t *levelReceiver) Replace(_ []string, rows []any) {
	t.children = make([]source.Child, 0, len(rows))
	for _, row := range rows {
		if r, ok := row.(*source.Child); ok {
			t.insertChild(r)
		}
	}
	t.s.set(t.prefix, t.children, false)
}

func (t *levelReceiver) Put(_ string, row any) {
	if r, ok := row.(*source.Child); ok {
		t.children = slices.Clone(t.children)
		t.insertChild(r)
		t.s.set(t.prefix, t.children, false)
	}
}

func (t *levelReceiver) insertChild(r *source.Child) {
	at, ok := slices.BinarySearchFunc(t.children, r.Key, func(c source.Child, k string) int { return strings.Compare(c.Key, k) })
	if !ok {
		t.children = slices.Insert(t.children, at, *r)
	}
}

func (t *levelReceiver) Remove(key string) {
	t.children = slices.DeleteFunc(slices.Clone(t.children), func(c source.Child) bool { return c.Key == key })
	t.s.set(t.prefix, t.children, false)
}
