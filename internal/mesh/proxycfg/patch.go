package proxycfg

import (
	"context"
	"slices"
)

// A proxy with thousands of upstreams gets a new snapshot whenever an instance of one of them changes. An update therefore
// creates only the upstreams whose objects have changed.

// use is an object that determines an upstream, with the result from which the upstream was created.
type use struct {
	*object
	seen *result
}

// current reports whether the newest results are those from which the upstream was created. If so, its objects remain in use.
func (b *built) current(w *Watcher) bool {
	for _, u := range b.uses {
		if u.newest.Load() != u.seen {
			return false
		}
	}
	for _, u := range b.uses {
		if u.round = w.round; u.seen == nil {
			w.pending++
		}
	}
	return true
}

// woken adds an object to the changes for the next update. nil means that everything may have changed.
func (w *Watcher) woken(f *follower) {
	w.mu.Lock()
	w.changes = append(w.changes, f)
	w.mu.Unlock()
	w.wake()
}

// patch replaces the upstreams that changed objects determine, in a snapshot that is otherwise still valid. It returns false
// if the changes can have other effects.
func (w *Watcher) patch(ctx context.Context, changes []*follower) bool {
	state := w.State.Get()
	old := state.Snapshot
	if old == nil || old.Gateway != nil || len(changes) == 0 || len(w.order) == 0 {
		return false
	}
	if w.users == nil {
		w.users = map[*follower][]int{}
		for i, b := range w.order {
			w.use(i, b)
		}
	}
	var places []int
	for _, f := range changes {
		if w.users[f] == nil {
			return false
		}
		places = append(places, w.users[f]...)
	}
	s := *old
	s.Upstreams = slices.Clone(old.Upstreams)
	w.last = w.upstreams
	for _, i := range places {
		b := w.order[i]
		s.Upstreams[i] = w.upstream(ctx, &s, b.id, b.settings)
		next := w.upstreams[b.id]
		for _, u := range b.uses {
			if !slices.ContainsFunc(next.uses, func(o use) bool { return o.object == u.object }) {
				return false // it may be unused now
			}
		}
		if len(next.uses) > len(b.uses) {
			w.use(i, next)
		}
		w.order[i] = next
	}
	if !slices.Equal(s.Upstreams, old.Upstreams) {
		w.State.Set(State{Snapshot: &s, Err: state.Err})
	}
	return true
}

// ordered records whether a snapshot contains the upstreams of the last update.
func (w *Watcher) ordered(s *Snapshot) {
	if s == nil || !slices.EqualFunc(s.Upstreams, w.order, func(u *Upstream, b *built) bool { return u == b.upstream }) {
		w.order = nil
	}
}

// use records the objects that determine the upstream at a place of the snapshot.
func (w *Watcher) use(place int, b *built) {
	for _, u := range b.uses {
		if places := w.users[u.follower]; len(places) == 0 || places[len(places)-1] != place {
			w.users[u.follower] = append(places, place)
		}
	}
}
