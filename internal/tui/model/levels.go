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

// levels is the section for the open levels of the key tree, by prefix.
type levels struct {
	part
	open map[string]*source.Level
}

// Limits for open levels: those beyond maxStreamed are not in the stream, and those beyond
// maxLevels have no blocking query but are read every levelPause.
const (
	maxStreamed = 48
	maxLevels   = 24
	levelPause  = 5 * time.Second
)

func newLevels(m *Model) section {
	return &levels{part: part{Model: m, confirmed: true}, open: map[string]*source.Level{}}
}

func (s *levels) want(in source.Interest) {
	for p := range s.open {
		if !slices.Contains(in.Prefixes, p) {
			delete(s.open, p)
			s.touch()
		}
	}
	for _, p := range in.Prefixes {
		if s.open[p] == nil {
			s.touch()
			s.open[p] = &source.Level{Prefix: p, Status: source.Status{Phase: source.Loading, Version: s.Version}}
		}
	}
	s.setVisible(len(in.Prefixes) > 0)
}

func (s *levels) topics(in source.Interest) []Topic {
	var all []Topic
	for _, prefix := range in.Prefixes[:min(len(in.Prefixes), maxStreamed)] {
		all = append(all, Topic{"level:" + prefix, func() Receiver { return &levelReceiver{s: s, prefix: prefix} }, func(p *source.Problem) { s.failOne(prefix, p) }})
	}
	return all
}

func (s *levels) readers(a *poll.Agent, in source.Interest) []reader {
	var all []reader
	for i, prefix := range in.Prefixes {
		if a.Streaming && i < maxStreamed {
			continue
		}
		all = append(all, reader{"level/" + prefix, func(ctx context.Context) {
			least := poll.MinWatchInterval
			if i >= maxLevels {
				least = levelPause
			}
			q := url.Values{"keys": {""}, "separator": {"/"}}
			fail := func(p *source.Problem) { s.failOne(prefix, p) }
			poll.Watch(ctx, a, api.KeyPath(prefix), q, least, fail, func(keys []string, stale bool) {
				s.set(prefix, childrenOf(prefix, keys), stale)
			})
		}})
	}
	return all
}

func childrenOf(prefix string, keys []string) []source.Child {
	out := make([]source.Child, 0, len(keys))
	for _, k := range keys {
		if k != prefix { // a key with the same name as its level is shown above it
			out = append(out, source.Child{Key: k, Dir: strings.HasSuffix(k, "/")})
		}
	}
	return out
}

func (s *levels) build(st, _ *source.State) {
	st.KV = source.KV{Status: s.status, Levels: maps.Clone(s.open)}
}

func (s *levels) finish(st *source.State) { st.KV = source.KV{} }

func (s *levels) set(prefix string, children []source.Child, stale bool) {
	if s.open[prefix] == nil {
		return // closed meanwhile
	}
	s.ready(stale)
	s.open[prefix] = &source.Level{Prefix: prefix, Children: children, Status: s.status}
}

// failOne records that a level could not be read.
func (s *levels) failOne(prefix string, err *source.Problem) {
	old := s.open[prefix]
	if old == nil {
		return // closed meanwhile
	}
	l := new(*old)
	if err.UnknownPath() {
		l.Phase, l.Problem = source.Unsupported, nil
		s.unsupported()
	} else {
		l.Phase, l.Problem = source.Failed, err
		if prefix == "" {
			s.fail(err)
		}
	}
	s.touch()
	l.Version = s.Version
	s.open[prefix] = l
}

// levelReceiver receives the topic of a level.
type levelReceiver struct {
	s        *levels
	prefix   string
	children []source.Child // sorted by bytes; slices that were published are not modified
}

func (t *levelReceiver) Decode(_ string, b []byte) any { return api.DecodeRow[source.Child](b) }

func (t *levelReceiver) Replace(_ []string, rows []any) {
	t.children = make([]source.Child, 0, len(rows))
	for _, row := range rows {
		if r, ok := row.(*source.Child); ok {
			t.insert(r)
		}
	}
	t.s.set(t.prefix, t.children, false)
}

func (t *levelReceiver) Put(_ string, row any) {
	if r, ok := row.(*source.Child); ok {
		t.children = slices.Clone(t.children)
		t.insert(r)
		t.s.set(t.prefix, t.children, false)
	}
}

func (t *levelReceiver) insert(r *source.Child) {
	at, ok := slices.BinarySearchFunc(t.children, r.Key, func(c source.Child, k string) int { return strings.Compare(c.Key, k) })
	if !ok {
		t.children = slices.Insert(t.children, at, *r)
	}
}

func (t *levelReceiver) Remove(key string) {
	t.children = slices.DeleteFunc(slices.Clone(t.children), func(c source.Child) bool { return c.Key == key })
	t.s.set(t.prefix, t.children, false)
}
