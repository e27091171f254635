package cache

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sharedWatch is an object that proxies use, in decoded form. It is guarded by the store's sharedMu.
type sharedWatch struct {
	key    any
	latest any
	users  map[*func(any)]struct{}
	stop   context.CancelFunc
}

// ShareWatch implements proxycfg.Cache. Nothing is published unless Run is running.
func (s *Store) ShareWatch(key any, watch proxycfg.WatchFunc, onChange func(any)) (latest any, stop func()) {
	s.sharedMu.Lock()
	defer s.sharedMu.Unlock()
	w := s.shared[key]
	if w == nil {
		s.mu.RLock()
		defer s.mu.RUnlock()
		if s.running == nil {
			return nil, func() {}
		}
		ctx, cancel := context.WithCancel(s.running)
		w = &sharedWatch{key: key, users: map[*func(any)]struct{}{}, stop: cancel}
		s.shared[key] = w
		s.wg.Go(func() {
			watch(ctx, func(value any) {
				s.sharedMu.Lock()
				defer s.sharedMu.Unlock()
				w.latest = value
				for notify := range w.users {
					(*notify)(value)
				}
			})
		})
	}
	w.users[&onChange] = struct{}{}
	return w.latest, func() {
		s.sharedMu.Lock()
		defer s.sharedMu.Unlock()
		if delete(w.users, &onChange); len(w.users) == 0 {
			delete(s.shared, w.key)
			w.stop()
		}
	}
}

// maxPinnedBackoff bounds how long a proxy takes to notice that an unreachable server or datacenter is back.
const maxPinnedBackoff = 5 * time.Second

// WatchInstances implements proxycfg.Cache. It reads the entry that DNS and the HTTP API use, and pins it.
func (s *Store) WatchInstances(ctx context.Context, q proxycfg.InstanceQuery) iter.Seq2[[]catalog.Health, error] {
	return func(yield func([]catalog.Health, error) bool) {
		match, err := catalogapi.CompileHealthFilter(q.Filter)
		if err != nil {
			yield(nil, failure.Wrap(failure.Invalid, err))
			return
		}
		subset := subsetFilter{match: match}
		retry := backoff.New(200*time.Millisecond, maxPinnedBackoff)
		for {
			started := time.Now()
			for rows, err := range s.watchPinnedEntry(ctx, &q) {
				if q.Filter != "" {
					rows = subset.selectRows(rows)
				}
				if !yield(rows, err) {
					return
				}
			}
			if time.Since(started) > time.Minute {
				retry.Reset()
			}
			if retry.Wait(ctx) != nil {
				return
			}
		}
	}
}

// watchPinnedEntry yields the instances in q's entry until the entry is closed, q's token changes or ctx is done. It
// yields an error if the entry cannot be loaded.
func (s *Store) watchPinnedEntry(ctx context.Context, q *proxycfg.InstanceQuery) iter.Seq2[[]catalog.Health, error] {
	return func(yield func([]catalog.Health, error) bool) {
		kind, token := kindConnect, q.Token()
		if q.NonMesh {
			kind = kindService
		}
		k := instancesKey(kind, s.datacenterUnlessLocal(q.Datacenter), q.Peer, q.Service, token)
		if token == acl.AnonymousSecret {
			k.token = "" // as for DNS and HTTP clients without a token
		}
		e := s.pinEntry(k)
		if e == nil {
			return
		}
		defer s.unpinEntry(k, e)
		select {
		case <-e.loaded:
		case <-ctx.Done():
			return
		}
		if e.err != nil {
			yield(nil, client.StripStatus(e.err))
			return
		}
		var last *catalogapi.HealthResult
		for ctx.Err() == nil && q.Token() == token {
			v := e.current.Load()
			if e.isClosed() {
				return
			}
			if v.found != nil && v.found != last && !yield(v.found.Rows(), nil) {
				return
			}
			last = v.found
			backoff.SleepUntilSignal(ctx, v.next, s.cfg.Wait)
		}
	}
}

// pinEntry returns k's entry, which it starts if necessary, or nil unless Run is running. Until unpinEntry is called,
// the entry is not evicted and does not count against the limits, so that proxies and other readers cannot displace
// each other.
func (s *Store) pinEntry(k key) *entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		return nil
	}
	e := s.entries[k]
	if e == nil {
		e = &entry{}
		defer s.startEntryLocked(k, e) // once it is pinned
	}
	e.keepIfMissing.Store(true)
	if e.pins.Add(1) == 1 {
		s.pinned++
		s.bytes -= e.bytes
	}
	return e
}

// unpinEntry undoes pinEntry. The entry remains for other readers if there is room for it.
func (s *Store) unpinEntry(k key, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.pins.Add(-1) > 0 {
		return
	}
	if s.entries[k] == e {
		s.pinned--
	}
	s.bytes += e.bytes
	if len(s.entries)-s.pinned > s.cfg.MaxEntries || s.bytes > s.cfg.MaxBytes {
		s.removeEntryLocked(k, e)
	}
}

// entryBackoff is the client.Backoff for the updates of an entry. Its delays are shorter while the entry is pinned.
type entryBackoff struct {
	entry            *entry
	pinned, unpinned *backoff.Backoff
}

func newEntryBackoff(e *entry) entryBackoff {
	return entryBackoff{e, backoff.New(200*time.Millisecond, maxPinnedBackoff), backoff.New(time.Second, 30*time.Second)}
}

// Next implements client.Backoff.
func (b entryBackoff) Next() time.Duration {
	if b.entry.pins.Load() > 0 {
		return b.pinned.Next()
	}
	return b.unpinned.Next()
}

// Reset implements client.Backoff.
func (b entryBackoff) Reset() {
	b.pinned.Reset()
	b.unpinned.Reset()
}

// subsetFilter applies a filter to successive versions of a service, and evaluates it only for rows that have changed.
type subsetFilter struct {
	match func(*catalog.Health) bool
	last  map[*catalog.Service]filteredRow
}

type filteredRow struct {
	*catalog.Health
	matches bool
}

// selectRows returns the rows that match, in a new slice.
func (f *subsetFilter) selectRows(rows []catalog.Health) (selected []catalog.Health) {
	next := make(map[*catalog.Service]filteredRow, len(rows))
	for i := range rows {
		row := &rows[i]
		r, known := f.last[row.Service]
		if !known || r.Node != row.Node || !slices.Equal(r.Checks, row.Checks) {
			r.matches = f.match(row)
		}
		if next[row.Service] = (filteredRow{row, r.matches}); r.matches {
			selected = append(selected, *row)
		}
	}
	f.last = next
	return selected
}
