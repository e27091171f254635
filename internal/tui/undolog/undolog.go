// Package undolog records the changes of a source.State, so that earlier states can be restored.
//
// Each change contains the old value. Undoing the changes after a point in time, the newest first, restores the state at that
// time. The log has a limited size and age. It does no locking: a Log is guarded by its owner, and a [Recording] is immutable.
package undolog

import (
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// maxBytes is the maximum size of the undo log in bytes. It also contains only changes of the
// last KeepEvents.
const maxBytes = 4 << 20

// Log contains the changes of all sections, the oldest first. A change costs the comparison of two rows.
type Log struct {
	chunks []*chunk
	bytes  int
	// since is the time from which on the log is complete.
	since time.Time
	kinds int
	// recorded are the sections that have changes in the log.
	recorded []*Section
	// finish completes an earlier state after changes have been undone.
	finish func(*source.State)
	// earlier are the states before since, from the history of the servers, or nil.
	earlier *Recording
}

// chunk is a sequence of changes that are removed together. Changes are only appended, so copies of
// the slice remain valid.
type chunk struct {
	changes []Change
	bytes   int
}

// Maximum size of a chunk, and therefore the amount by which the log may exceed its limit, except
// for larger single changes.
const (
	chunkChanges = 128
	chunkBytes   = 64 << 10
)

// Kind is the kind of a change, with the function that undoes it.
type Kind struct {
	n    int // index in Undo.owned
	undo func(u *Undo, c *Change)
	// Navigation means that the visible object has changed, not the cluster.
	Navigation bool
	// status is the section for changes of its status, otherwise nil.
	status *Section
}

// Change contains the old and the new value; for rows, nil means that it did not exist.
type Change struct {
	At   time.Time
	Kind *Kind
	Old  any
	Now  any
}

// Section provides access to a section's data in a State.
type Section struct {
	// Status returns the section's status; Empty removes its data, because it was not known yet.
	Status func(*source.State) *source.Status
	Empty  func(*source.State)
	kind   *Kind // for changes of the status
}

// observed reports whether the cluster has changed, in contrast to the visible object. The first
// read of a section counts: the step before the next change then shows the data of that read, not
// an empty section.
func (c *Change) observed() bool {
	if st, ok := c.Old.(source.Status); ok {
		return st.Phase == source.Loading
	}
	return !c.Kind.Navigation
}

// bytesOfChange is the size of a change without its values.
const bytesOfChange = 64

// Add appends a change whose values have n bytes.
func (p *Log) Add(c Change, n int) {
	n += bytesOfChange
	last := len(p.chunks) - 1
	if last < 0 || len(p.chunks[last].changes) == chunkChanges || p.chunks[last].bytes+n > chunkBytes && p.chunks[last].bytes > 0 {
		p.chunks = append(p.chunks, &chunk{changes: make([]Change, 0, chunkChanges)})
		last++
	}
	to := p.chunks[last]
	to.changes = append(to.changes, c)
	to.bytes += n
	p.bytes += n
	if p.earlier != nil && p.bytes+p.earlier.bytes > maxBytes {
		p.earlier = nil
	}
	for p.bytes > maxBytes && len(p.chunks) > 1 {
		p.drop()
	}
	for len(p.chunks) > 1 && c.At.Sub(p.chunks[0].last()) > source.EventRetention {
		p.drop()
	}
}

func (c *chunk) last() time.Time { return c.changes[len(c.changes)-1].At }

// drop removes the oldest chunk. The state at the time of its last change remains available.
func (p *Log) drop() {
	p.earlier = nil // there must be no gap
	p.since = p.chunks[0].last()
	p.bytes -= p.chunks[0].bytes
	p.chunks = slices.Delete(p.chunks, 0, 1)
}

// Kind creates a kind of change.
func (p *Log) Kind(undo func(u *Undo, c *Change)) *Kind {
	p.kinds++
	return &Kind{n: p.kinds - 1, undo: undo}
}

// Begin starts recording at a time. sections are those that have changes in the log. finish completes an earlier state after
// changes have been undone; it may be called concurrently.
func (p *Log) Begin(at time.Time, sections []*Section, finish func(*source.State)) {
	p.since, p.recorded, p.finish = at, sections, finish
	for _, k := range sections {
		k.kind = p.Kind(func(u *Undo, c *Change) {
			st := k.Status(u.State)
			version := st.Version
			*st, _ = c.Old.(source.Status)
			st.Version = version
			if st.At.IsZero() {
				k.Empty(u.State)
			}
		})
		k.kind.status = k
	}
}

// AddStatus adds a change of a section's status.
func (p *Log) AddStatus(at time.Time, of *Section, old source.Status) {
	p.Add(Change{At: at, Kind: of.kind, Old: old}, 128)
}

// Precede sets the states before the recorded ones, which end at a time. It does nothing if there would be a gap.
func (p *Log) Precede(earlier *Recording, until time.Time) {
	if !p.since.After(until) {
		p.earlier, p.since = earlier, until
	}
}

// Rows describes the rows of a list in a State.
type Rows[R any] struct {
	// In returns the rows.
	In func(*source.State) *[]*R
	// Same reports whether the difference between two rows is not recorded.
	Same func(a, b *R) bool
	// Shown is the order of the rows; nil is that of their keys.
	Shown func(a, b *R) int
}

// Record adds the changes of a list to a log, with the time that now returns.
func Record[R any](p *Log, now func() time.Time, l *ordered.List[R], as Rows[R]) *Kind {
	key := l.Key
	k := p.Kind(nil)
	k.undo = func(u *Undo, c *Change) {
		rows := as.In(u.State)
		if !u.owned[k.n] {
			u.owned[k.n] = true
			*rows = slices.Clone(*rows)
			if as.Shown != nil {
				slices.SortFunc(*rows, func(a, b *R) int { return strings.Compare(key(a), key(b)) })
				Reorder(u, as)
			}
		}
		old, _ := c.Old.(*R)
		now, _ := c.Now.(*R)
		all := ordered.List[R]{Key: key, Rows: *rows}
		if old != nil {
			all.Put(old)
		} else if now != nil {
			all.Remove(key(now))
		}
		*rows = all.Rows
	}
	l.Changed = func(old, next *R) {
		n := 0
		switch {
		case old == nil:
		case next != nil && as.Same(old, next):
			return
		default:
			n = source.SizeOf(old)
		}
		p.Add(Change{At: now(), Kind: k, Old: old, Now: next}, n)
	}
	return k
}

// Reorder sorts rows in their displayed order after all changes have been undone.
func Reorder[R any](u *Undo, as Rows[R]) {
	u.last = append(u.last, func() {
		rows := as.In(u.State)
		*rows = slices.SortedFunc(slices.Values(*rows), as.Shown)
	})
}

// Recording is an immutable copy of the undo log, which provides earlier states.
type Recording struct {
	state    *source.State // the current state
	now      time.Time
	chunks   [][]Change
	since    time.Time
	recorded []*Section
	kinds    int
	finish   func(*source.State)
	// earlier is the recording of the time before since, or nil. bytes is the size of its changes.
	earlier *Recording
	bytes   int
}

// Recording returns the recording up to the current state.
func (p *Log) Recording(current *source.State, now time.Time) *Recording {
	r := &Recording{state: current, now: now, since: p.since, recorded: p.recorded, kinds: p.kinds, finish: p.finish}
	if oldest := now.Add(-source.EventRetention); oldest.After(r.since) {
		r.since = oldest
	}
	for _, c := range p.chunks {
		r.chunks = append(r.chunks, c.changes)
	}
	if e := p.earlier; e != nil && r.since.Equal(p.since) {
		r.earlier = e.with(r.state.Recent, now)
	}
	return r
}

// Derived returns a recording that ends with a state, from changes that were not recorded by the log but have its kinds, the
// oldest first. Their values have n bytes.
func (p *Log) Derived(last *source.State, since time.Time, changes []Change, n int) *Recording {
	return &Recording{
		state: last, now: last.AsOf, since: since, recorded: p.recorded, kinds: p.kinds, finish: p.finish,
		chunks: slices.Collect(slices.Chunk(changes, chunkChanges)), bytes: n + len(changes)*bytesOfChange,
	}
}

// Since returns the time of the earliest state.
func (r *Recording) Since() time.Time { return r.since }

// with returns the recording with the current events, and without states that are too old at a time.
func (r *Recording) with(events source.Recent, now time.Time) *Recording {
	state, with := *r.state, *r
	state.Recent, with.state = events, &state
	if oldest := now.Add(-source.EventRetention); oldest.After(r.since) {
		with.since = oldest
	}
	return &with
}

// newest returns the time of the last change.
func (r *Recording) newest() time.Time {
	if n := len(r.chunks); n > 0 {
		if at := r.chunks[n-1][len(r.chunks[n-1])-1].At; at.After(r.since) {
			return at
		}
	}
	return r.since
}

// back calls visit for each change, the newest first, until it returns false.
func (r *Recording) back(visit func(*Change) bool) {
	for _, chunk := range slices.Backward(r.chunks) {
		for k := range slices.Backward(chunk) {
			if !visit(&chunk[k]) {
				return
			}
		}
	}
}

// Changes within stepGap of each other are one step, which lasts at most stepLength.
const (
	stepGap    = 50 * time.Millisecond
	stepLength = time.Second
)

// stepBack returns the time of the change before the last step until from.
func (r *Recording) stepBack(from time.Time) (to time.Time, ok bool) {
	if !from.After(r.since) {
		if r.earlier != nil {
			return r.earlier.stepBack(from)
		}
		return r.since, false
	}
	var newest, last time.Time // of the step that is undone
	r.back(func(c *Change) bool {
		switch {
		case !c.observed() || c.At.After(from):
			return true
		case c.At.Before(r.since):
			return false
		case newest.IsZero():
			newest, last = c.At, c.At
			return true
		case last.Sub(c.At) <= stepGap && newest.Sub(c.At) <= stepLength:
			last = c.At
			return true
		}
		to = c.At
		return false
	})
	switch {
	case !to.IsZero():
	case r.earlier == nil:
		to = r.since // before the first change
	case newest.IsZero():
		return r.earlier.stepBack(r.since)
	default:
		to = r.earlier.newest()
	}
	return to, !newest.IsZero() && last.After(r.since)
}

// stepForward returns the time of the last change of the first step after from.
func (r *Recording) stepForward(from time.Time) (to time.Time, ok bool) {
	if r.earlier != nil && from.Before(r.since) {
		if to, ok := r.earlier.stepForward(from); ok {
			return to, true
		}
		from = r.since
	}
	var first time.Time
	for _, chunk := range r.chunks[max(0, sort.Search(len(r.chunks), func(i int) bool { return r.chunks[i][len(r.chunks[i])-1].At.After(from) })):] {
		for i := range chunk {
			c := &chunk[i]
			switch {
			case !c.observed() || !c.At.After(from):
			case first.IsZero():
				first, to = c.At, c.At
			case c.At.Sub(to) <= stepGap && c.At.Sub(first) <= stepLength:
				to = c.At
			default:
				return to, true // there are later changes
			}
		}
	}
	return time.Time{}, false // the next state is the current one
}

// At returns the state at a point in time, or the earliest recorded one.
func (r *Recording) At(at time.Time) *source.State {
	if at.Before(r.since) {
		if r.earlier != nil {
			return r.earlier.At(at)
		}
		at = r.since
	}
	state := *r.state
	state.AsOf = at
	u := Undo{State: &state, owned: make([]bool, r.kinds), idle: map[*Section]time.Time{}}
	u.undo(r)
	r.finish(&state)
	return &state
}

// Step implements source.Feed.Step.
func (r *Recording) Step(from time.Time, back bool) (to time.Time, ok bool) {
	if from.IsZero() {
		from = r.now
	}
	if back {
		return r.stepBack(from)
	}
	return r.stepForward(from)
}

// Undo is a State in which changes are being undone.
type Undo struct {
	State *source.State
	// owned contains, for each kind of change, whether its rows have been copied and sorted by
	// their keys.
	owned []bool
	// idle contains the sections that were not visible at that time, with the time since when.
	idle map[*Section]time.Time
	last []func() // functions to call after all changes have been undone
}

// Replaced means that the rows of a kind were replaced by others, in the order of their keys.
func (u *Undo) Replaced(k *Kind) { u.owned[k.n] = false }

// undo undoes all changes after State.AsOf.
func (u *Undo) undo(rec *Recording) {
	at := u.State.AsOf
	rec.back(func(c *Change) bool {
		if c.At.After(at) {
			c.Kind.undo(u, c)
			return true
		}
		// Earlier changes only determine since when sections were not visible.
		if k := c.Kind.status; k != nil && k.Status(u.State).Phase == source.Idle && u.idle[k].IsZero() {
			u.idle[k] = c.At
		}
		return true
	})
	for _, k := range rec.recorded {
		switch st := k.Status(u.State); st.Phase {
		case source.Ready:
			st.At = at
		case source.Idle:
			if since := u.idle[k]; !st.At.IsZero() && !since.IsZero() {
				st.At = since
			}
		default: // no data
		}
	}
	for _, do := range u.last {
		do()
	}
}
