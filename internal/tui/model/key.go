package model

import (
	"context"
	"fmt"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// key is the section for the key whose value is visible.
type key struct {
	part
	value source.Key
	past  []source.KeyVersion
}

func newKey(m *Model) section { return &key{part: part{Model: m, confirmed: true}} }

func (s *key) want(in source.Interest) {
	if in.Key != s.value.Key {
		s.value, s.past = source.Key{Key: in.Key}, nil
		s.forget()
	}
	s.setVisible(in.Key != "")
}

func (s *key) topics(in source.Interest) []Topic {
	if in.Key == "" {
		return nil
	}
	return []Topic{{"key:" + in.Key, func() Receiver { return &keyReceiver{s, in.Key} }, s.fail}}
}

func (s *key) readers(a *poll.Agent, in source.Interest) []reader {
	if in.Key == "" {
		return nil
	}
	// The change stream has only the current version.
	past := reader{"key-history/" + in.Key, func(ctx context.Context) {
		poll.Watch(ctx, a, api.KeyPath(in.Key), url.Values{"history": {""}}, poll.MinWatchInterval, func(*source.Problem) {}, func(all []*api.KeyVersion, _ bool) {
			s.remember(in.Key, all)
		})
	}}
	if a.Streaming {
		return []reader{past}
	}
	return []reader{past, {"key/" + in.Key, func(ctx context.Context) {
		poll.Watch(ctx, a, api.KeyPath(in.Key), nil, poll.MinWatchInterval, notes(&s.part), func(all []*api.KVEntry, stale bool) {
			k := source.Key{Key: in.Key}
			if len(all) > 0 {
				k = all[0].ToRow()
			}
			s.set(k, stale)
		})
	}}}
}

func (s *key) build(st, _ *source.State) {
	st.Key = s.value
	st.Key.Status, st.Key.History = s.status, s.past
}

func (s *key) finish(st *source.State) { st.Key = source.Key{} }

// remember sets the versions of the key.
func (s *key) remember(key string, all []*api.KeyVersion) {
	if s.value.Key != key {
		return
	}
	s.past = nil
	for _, v := range all {
		s.past = append(s.past, v.ToRow())
	}
	s.touch()
}

func (s *key) set(k source.Key, stale bool) {
	if s.value.Key != k.Key {
		return
	}
	old, first := s.value, s.ready(stale)
	k.Status = source.Status{}
	s.value = k
	switch {
	case first || old.ModifyIndex == k.ModifyIndex && old.Found == k.Found:
	case !k.Found:
		s.Event(source.EventKV, source.Warn, k.Key, "was deleted")
	default:
		s.Event(source.EventKV, source.Info, k.Key, fmt.Sprintf("was written, %d bytes", len(k.Value)))
	}
}

// keyReceiver receives the topic of a key, which has one row.
type keyReceiver struct {
	s    *key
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
