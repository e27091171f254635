package proxycfg

import (
	"context"
	"slices"
)

// A proxy with thousands of upstreams gets a new snapshot whenever any instance changes. An update therefore rebuilds
// only the upstreams whose objects have changed.

// dependency is an object that an upstream depends on, with the result that the upstream was built from.
type dependency struct {
	*object
	seen *result
}

// keepWatchesIfUnchanged reports whether the upstream was built from the latest results. If so, it marks its objects as
// in use.
func (b *builtUpstream) keepWatchesIfUnchanged(w *Watcher) bool {
	for _, u := range b.deps {
		if u.latest.Load() != u.seen {
			return false
		}
	}
	for _, u := range b.deps {
		if u.round = w.round; u.seen == nil {
			w.pending++
		}
	}
	return true
}

// enqueueChange records a changed object for the next update. nil means that anything may have changed.
func (w *Watcher) enqueueChange(o *object) {
	w.mu.Lock()
	w.changes = append(w.changes, o)
	w.mu.Unlock()
	w.wake()
}

// tryRebuildChangedUpstreams rebuilds the upstreams that depend on the changed objects, in a snapshot that is otherwise
// still valid. It returns false if the changes can have other effects.
func (w *Watcher) tryRebuildChangedUpstreams(ctx context.Context, changes []*object) bool {
	state := w.State.Get()
	old := state.Snapshot
	if old == nil || old.Gateway != nil || len(changes) == 0 || len(w.order) == 0 {
		return false
	}
	if w.dependents == nil {
		w.dependents = map[*object][]int{}
		for i, b := range w.order {
			w.registerAsDependent(i, b)
		}
	}
	var indexes []int
	for _, o := range changes {
		if w.dependents[o] == nil {
			return false
		}
		indexes = append(indexes, w.dependents[o]...)
	}
	s := *old
	s.Upstreams = slices.Clone(old.Upstreams)
	w.last = w.upstreams
	for _, i := range indexes {
		b := w.order[i]
		s.Upstreams[i] = w.buildUpstream(ctx, &s, b.id, b.settings)
		next := w.upstreams[b.id]
		for _, u := range b.deps {
			if !slices.ContainsFunc(next.deps, func(o dependency) bool { return o.object == u.object }) {
				return false // it may be unused now
			}
		}
		if len(next.deps) > len(b.deps) {
			w.registerAsDependent(i, next)
		}
		w.order[i] = next
	}
	if !slices.Equal(s.Upstreams, old.Upstreams) {
		w.State.Set(State{Snapshot: &s, Err: state.Err})
	}
	return true
}

// dropStaleUpstreamOrder clears w.order unless the snapshot contains exactly the last update's upstreams.
func (w *Watcher) dropStaleUpstreamOrder(s *Snapshot) {
	if s == nil || !slices.EqualFunc(s.Upstreams, w.order, func(u *Upstream, b *builtUpstream) bool { return u == b.upstream }) {
		w.order = nil
	}
}

// registerAsDependent records which objects the upstream at a snapshot index depends on.
func (w *Watcher) registerAsDependent(upstreamPosition int, b *builtUpstream) {
	for _, u := range b.deps {
		if indexes := w.dependents[u.object]; len(indexes) == 0 || indexes[len(indexes)-1] != upstreamPosition {
			w.dependents[u.object] = append(indexes, upstreamPosition)
		}
	}
}
