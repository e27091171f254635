// Package undolog records the changes to a source.State, so that historical states can be restored.
//
// Each change contains the old value. Undoing the changes after a point in time, newest first, restores the state at
// that time. The log is bounded in size and age. It does no locking: a Log is guarded by its owner, and a [Recording]
// is immutable.
package undolog

import (
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// maxRows is the maximum number of rows in the undo log; typical rows take about 4 MiB in total. The log also drops
// changes older than source.EventRetention.
const maxRows = 10_000

// Log contains the changes to all sections, oldest first. A change costs one comparison of two rows.
type Log struct {
	chunks []*chunk
	rows   int
	// since is the time from which the log is complete.
	since    time.Time
	numKinds int
	// sections are the sections that have changes in the log.
	sections []*Section
	// finish completes a historical state after changes have been undone.
	finish func(*source.State)
	// serverHistory contains the states before since, from the servers' history, or is nil.
	serverHistory *Recording
}

// chunk is a sequence of changes that are removed together. Changes are only appended, so copies of
// the slice remain valid.
type chunk struct {
	changes []Change
	rows    int
}

// maxChunkRows is the maximum number of rows in a chunk, except for larger single changes.
const maxChunkRows = 128

// Kind is the kind of a change, with the function that undoes it.
type Kind struct {
	index int // index in Undo.owned
	undo  func(u *Undo, c *Change)
	// Navigation means that the visible object has changed, not the cluster.
	Navigation bool
	// statusOf is the section whose status this kind changes, or nil.
	statusOf *Section
}

// Change contains the old and the new value; for rows, nil means that it did not exist.
type Change struct {
	At   time.Time
	Kind *Kind
	Old  any
	New  any
}

// Section provides access to a section's data in a State.
type Section struct {
	// Status returns the section's status; Clear removes its data for times when it was not known yet.
	Status func(*source.State) *source.Status
	Clear  func(*source.State)
	kind   *Kind // for status changes
}

// isClusterChange reports whether the cluster has changed, as opposed to the visible object. The first read of a
// section counts, so that the step before the next change shows the data of that read, not an empty section.
func (c *Change) isClusterChange() bool {
	if st, ok := c.Old.(source.Status); ok {
		return st.Phase == source.Loading
	}
	return !c.Kind.Navigation
}

// Add appends a change whose old value consists of the given number of rows. Each change counts as at least one.
func (p *Log) Add(c Change, rows int) {
	rows = max(1, rows)
	last := len(p.chunks) - 1
	if last < 0 || p.chunks[last].rows+rows > maxChunkRows {
		p.chunks = append(p.chunks, &chunk{changes: make([]Change, 0, maxChunkRows)})
		last++
	}
	to := p.chunks[last]
	to.changes = append(to.changes, c)
	to.rows += rows
	p.rows += rows
	if p.serverHistory != nil && p.rows+p.serverHistory.rows > maxRows {
		p.serverHistory = nil
	}
	for p.rows > maxRows && len(p.chunks) > 1 {
		p.dropOldestChunk()
	}
	for len(p.chunks) > 1 && c.At.Sub(p.chunks[0].lastChangeTime()) > source.EventRetention {
		p.dropOldestChunk()
	}
}

func (c *chunk) lastChangeTime() time.Time { return c.changes[len(c.changes)-1].At }

// dropOldestChunk removes the oldest chunk. The state at the time of its last change remains available.
func (p *Log) dropOldestChunk() {
	p.serverHistory = nil // there must be no gap
	p.since = p.chunks[0].lastChangeTime()
	p.rows -= p.chunks[0].rows
	p.chunks = slices.Delete(p.chunks, 0, 1)
}

// NewKind creates a kind of change.
func (p *Log) NewKind(undo func(u *Undo, c *Change)) *Kind {
	p.numKinds++
	return &Kind{index: p.numKinds - 1, undo: undo}
}

// Start starts recording at the given time. sections are those that have changes in the log. finish completes a
// historical state after changes have been undone; it may be called concurrently.
func (p *Log) Start(at time.Time, sections []*Section, finish func(*source.State)) {
	p.since, p.sections, p.finish = at, sections, finish
	for _, k := range sections {
		k.kind = p.NewKind(func(u *Undo, c *Change) {
			st := k.Status(u.State)
			version := st.Version
			*st, _ = c.Old.(source.Status)
			st.Version = version
			if st.At.IsZero() {
				k.Clear(u.State)
			}
		})
		k.kind.statusOf = k
	}
}

// AddStatus adds a change of a section's status.
func (p *Log) AddStatus(at time.Time, section *Section, old source.Status) {
	p.Add(Change{At: at, Kind: section.kind, Old: old}, 1)
}

// PrependHistory sets the states that precede the recorded ones, up to the time until. It does nothing if there would
// be a gap.
func (p *Log) PrependHistory(history *Recording, until time.Time) {
	if !p.since.After(until) {
		p.serverHistory, p.since = history, until
	}
}

// RowSpec describes the rows of a list in a State.
type RowSpec[R any] struct {
	// Slice returns the rows.
	Slice func(*source.State) *[]*R
	// Equal reports whether two rows are equal for the purposes of the log.
	Equal func(a, b *R) bool
	// DisplayOrder compares rows for display; nil means key order.
	DisplayOrder func(a, b *R) int
}

// RecordList adds every future change of l to the log, timestamped by now.
func RecordList[R any](p *Log, now func() time.Time, l *ordered.List[R], spec RowSpec[R]) *Kind {
	key := l.Key
	k := p.NewKind(nil)
	k.undo = func(u *Undo, c *Change) {
		rows := spec.Slice(u.State)
		if !u.owned[k.index] {
			u.owned[k.index] = true
			*rows = slices.Clone(*rows)
			if spec.DisplayOrder != nil {
				slices.SortFunc(*rows, func(a, b *R) int { return strings.Compare(key(a), key(b)) })
				SortAfterUndo(u, spec)
			}
		}
		old, _ := c.Old.(*R)
		now, _ := c.New.(*R)
		all := ordered.List[R]{Key: key, Rows: *rows}
		if old != nil {
			all.Put(old)
		} else if now != nil {
			all.Remove(key(now))
		}
		*rows = all.Rows
	}
	l.Changed = func(old, next *R) {
		if old == nil || next == nil || !spec.Equal(old, next) {
			p.Add(Change{At: now(), Kind: k, Old: old, New: next}, 1)
		}
	}
	return k
}

// SortAfterUndo sorts the rows into display order once all changes have been undone.
func SortAfterUndo[R any](u *Undo, spec RowSpec[R]) {
	u.finalizers = append(u.finalizers, func() {
		rows := spec.Slice(u.State)
		*rows = slices.SortedFunc(slices.Values(*rows), spec.DisplayOrder)
	})
}

// Recording is an immutable snapshot of the undo log, which provides historical states.
type Recording struct {
	state    *source.State // the current state
	now      time.Time
	chunks   [][]Change
	since    time.Time
	sections []*Section
	numKinds int
	finish   func(*source.State)
	// serverHistory is the recording of the time before since, or nil. rows is the number of rows in chunks.
	serverHistory *Recording
	rows          int
}

// Recording returns the recording up to the current state.
func (p *Log) Recording(current *source.State, now time.Time) *Recording {
	r := &Recording{state: current, now: now, since: p.since, sections: p.sections, numKinds: p.numKinds, finish: p.finish}
	if oldest := now.Add(-source.EventRetention); oldest.After(r.since) {
		r.since = oldest
	}
	for _, c := range p.chunks {
		r.chunks = append(r.chunks, c.changes)
	}
	if e := p.serverHistory; e != nil && r.since.Equal(p.since) {
		r.serverHistory = e.withEventsAndRetention(r.state.Recent, now)
	}
	return r
}

// RecordingFromChanges returns a recording that leads up to the state last. changes, oldest first, were not recorded by
// the log but use its kinds.
func (p *Log) RecordingFromChanges(last *source.State, since time.Time, changes []Change) *Recording {
	return &Recording{
		state: last, now: last.AsOf, since: since, sections: p.sections, numKinds: p.numKinds, finish: p.finish,
		chunks: slices.Collect(slices.Chunk(changes, maxChunkRows)), rows: len(changes),
	}
}

// Since returns the time of the earliest state.
func (r *Recording) Since() time.Time { return r.since }

// withEventsAndRetention returns a copy of the recording with the given events, and without states that are too old at
// now.
func (r *Recording) withEventsAndRetention(events source.Recent, now time.Time) *Recording {
	state, rec := *r.state, *r
	state.Recent, rec.state = events, &state
	if oldest := now.Add(-source.EventRetention); oldest.After(r.since) {
		rec.since = oldest
	}
	return &rec
}

func (r *Recording) lastChangeTime() time.Time {
	if n := len(r.chunks); n > 0 {
		if at := r.chunks[n-1][len(r.chunks[n-1])-1].At; at.After(r.since) {
			return at
		}
	}
	return r.since
}

// walkBackward calls visit for each change, newest first, until it returns false.
func (r *Recording) walkBackward(visit func(*Change) bool) {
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

// previousStepTime returns the time of the change that precedes the last step up to from.
func (r *Recording) previousStepTime(from time.Time) (to time.Time, ok bool) {
	if !from.After(r.since) {
		if r.serverHistory != nil {
			return r.serverHistory.previousStepTime(from)
		}
		return r.since, false
	}
	var newest, last time.Time // of the step that is undone
	r.walkBackward(func(c *Change) bool {
		switch {
		case !c.isClusterChange() || c.At.After(from):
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
	case r.serverHistory == nil:
		to = r.since // before the first change
	case newest.IsZero():
		return r.serverHistory.previousStepTime(r.since)
	default:
		to = r.serverHistory.lastChangeTime()
	}
	return to, !newest.IsZero() && last.After(r.since)
}

// nextStepTime returns the time at which the first step after from is complete.
func (r *Recording) nextStepTime(from time.Time) (to time.Time, ok bool) {
	if r.serverHistory != nil && from.Before(r.since) {
		if to, ok := r.serverHistory.nextStepTime(from); ok {
			return to, true
		}
		from = r.since
	}
	var first time.Time
	for _, chunk := range r.chunks[max(0, sort.Search(len(r.chunks), func(i int) bool { return r.chunks[i][len(r.chunks[i])-1].At.After(from) })):] {
		for i := range chunk {
			c := &chunk[i]
			switch {
			case !c.isClusterChange() || !c.At.After(from):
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

// StateAt returns the state at a point in time, or the earliest recorded one.
func (r *Recording) StateAt(at time.Time) *source.State {
	if at.Before(r.since) {
		if r.serverHistory != nil {
			return r.serverHistory.StateAt(at)
		}
		at = r.since
	}
	state := *r.state
	state.AsOf = at
	u := Undo{State: &state, owned: make([]bool, r.numKinds), idleSince: map[*Section]time.Time{}}
	u.undoChangesAfterAsOf(r)
	r.finish(&state)
	return &state
}

// Step implements source.Feed.StepHistory.
func (r *Recording) Step(from time.Time, backward bool) (to time.Time, ok bool) {
	if from.IsZero() {
		from = r.now
	}
	if backward {
		return r.previousStepTime(from)
	}
	return r.nextStepTime(from)
}

// Undo is a State in which changes are being undone.
type Undo struct {
	State *source.State
	// owned contains, for each kind of change, whether its rows have been copied and sorted by
	// their keys.
	owned []bool
	// idleSince maps the sections that were not visible at that time to when they became idle.
	idleSince  map[*Section]time.Time
	finalizers []func() // functions to call after all changes have been undone
}

// MarkReplaced records that the rows of kind k were replaced by others, in key order.
func (u *Undo) MarkReplaced(k *Kind) { u.owned[k.index] = false }

// undoChangesAfterAsOf undoes all changes after State.AsOf.
func (u *Undo) undoChangesAfterAsOf(rec *Recording) {
	at := u.State.AsOf
	rec.walkBackward(func(c *Change) bool {
		if c.At.After(at) {
			c.Kind.undo(u, c)
			return true
		}
		// Older changes only determine when sections became idle.
		if k := c.Kind.statusOf; k != nil && k.Status(u.State).Phase == source.Idle && u.idleSince[k].IsZero() {
			u.idleSince[k] = c.At
		}
		return true
	})
	for _, k := range rec.sections {
		switch st := k.Status(u.State); st.Phase {
		case source.Ready:
			st.At = at
		case source.Idle:
			if since := u.idleSince[k]; !st.At.IsZero() && !since.IsZero() {
				st.At = since
			}
		default: // no data
		}
	}
	for _, do := range u.finalizers {
		do()
	}
}
