package model

import (
	"context"
	"fmt"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// keySection is the section for the key whose value is visible.
type keySection struct {
	sectionBase
	value    source.Key
	versions []source.KeyVersion
}

func newKeySection(m *Model) section {
	return &keySection{sectionBase: sectionBase{Model: m, leaderConfirmed: true}}
}

func (s *keySection) applyInterest(in source.Interest) {
	if in.Key != s.value.Key {
		s.value, s.versions = source.Key{Key: in.Key}, nil
		s.resetLoadStatus()
	}
	s.setVisible(in.Key != "")
}

func (s *keySection) streamTopics(in source.Interest) []Topic {
	if in.Key == "" {
		return nil
	}
	return []Topic{{"key:" + in.Key, func() Receiver { return &keyReceiver{s, in.Key} }, s.markFailed}}
}

func (s *keySection) readLoops(a *poll.Agent, in source.Interest) []readLoop {
	if in.Key == "" {
		return nil
	}
	// The change stream has only the current version.
	versions := readLoop{"key-history/" + in.Key, func(ctx context.Context) {
		poll.Watch(ctx, a, api.KeyPath(in.Key), url.Values{"history": {""}}, poll.MinWatchInterval, func(*source.Problem) {}, func(all []*api.KeyVersion, _ bool) {
			s.setKeyHistory(in.Key, all)
		})
	}}
	if a.Streaming {
		return []readLoop{versions}
	}
	return []readLoop{versions, {"key/" + in.Key, func(ctx context.Context) {
		poll.Watch(ctx, a, api.KeyPath(in.Key), nil, poll.MinWatchInterval, failSectionsFunc(&s.sectionBase), func(all []*api.KVEntry, stale bool) {
			k := source.Key{Key: in.Key}
			if len(all) > 0 {
				k = all[0].ToRow()
			}
			s.set(k, stale)
		})
	}}}
}

func (s *keySection) buildState(st, _ *source.State) {
	st.Key = s.value
	st.Key.Status, st.Key.History = s.status, s.versions
}

func (s *keySection) finishHistoricalState(st *source.State) { st.Key = source.Key{} }

func (s *keySection) setKeyHistory(key string, versions []*api.KeyVersion) {
	if s.value.Key != key {
		return
	}
	s.versions = nil
	for _, v := range versions {
		s.versions = append(s.versions, v.ToRow())
	}
	s.markChanged()
}

func (s *keySection) set(k source.Key, stale bool) {
	if s.value.Key != k.Key {
		return
	}
	old, first := s.value, s.markReady(stale)
	k.Status = source.Status{}
	s.value = k
	switch {
	case first || old.ModifyIndex == k.ModifyIndex && old.Found == k.Found:
	case !k.Found:
		s.AddEvent(source.EventKV, source.Warn, k.Key, "was deleted")
	default:
		s.AddEvent(source.EventKV, source.Info, k.Key, fmt.Sprintf("was updated (%d bytes)", len(k.Value)))
	}
}

// keyReceiver receives a key's topic, which has one row.
type keyReceiver struct {
	s    *keySection
	name string
}

func (t *keyReceiver) Decode(_ string, b []byte) any { return api.DecodeRow[api.KVEntry](b) }

func (t *keyReceiver) Replace(_ []string, rows []any) {
	if len(rows) == 0 {
		t.Remove("")
		return
	}
	t.Put("", rows[len(rows)-1])
}

func (t *keyReceiver) Put(_ string, row any) {
	if r, ok := row.(*api.KVEntry); ok {
		t.s.set(r.ToRow(), false)
	}
}

func (t *keyReceiver) Remove(string) { t.s.set(source.Key{Key: t.name}, false) }
