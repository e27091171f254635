// Package ordered provides lists that hand out immutable slices of their rows, so that readers need no lock.
package ordered

import (
	"slices"
	"strings"
)

// List contains rows, sorted by their keys.
//
// Replacing a row takes a binary search and, once after each View, a copy of the slice of pointers.
// With 5,000 rows and sixty views per second, this uses less than a thousandth of a core.
type List[R any] struct {
	Key    func(*R) string
	Rows   []*R
	shared bool // Rows was returned by View and must not be modified
	// Changed, if set, is called for each row that is replaced, added or removed, after the first
	// Replace.
	Changed     func(old, cur *R)
	initialized bool // Replace was called
}

// View returns the rows in order. The caller must not modify the slice.
func (l *List[R]) View() []*R {
	l.shared = true
	return l.Rows
}

func (l *List[R]) searchKey(key string) (int, bool) {
	return slices.BinarySearchFunc(l.Rows, key, func(r *R, k string) int { return strings.Compare(l.Key(r), k) })
}

// Get returns the row with the key, or nil.
func (l *List[R]) Get(key string) *R {
	if i, ok := l.searchKey(key); ok {
		return l.Rows[i]
	}
	return nil
}

func (l *List[R]) cloneIfShared() {
	if l.shared {
		l.Rows, l.shared = slices.Clone(l.Rows), false
	}
}

// Put inserts or replaces the row with its key, and returns the old one, or nil.
func (l *List[R]) Put(r *R) (old *R) {
	l.cloneIfShared()
	i, ok := l.searchKey(l.Key(r))
	if ok {
		old, l.Rows[i] = l.Rows[i], r
	} else {
		l.Rows = slices.Insert(l.Rows, i, r)
	}
	l.notifyChanged(old, r)
	return old
}

// UpdateSilently replaces the row with the same key by an equivalent one with more details. It does not call Changed.
func (l *List[R]) UpdateSilently(r *R) {
	if i, ok := l.searchKey(l.Key(r)); ok {
		l.cloneIfShared()
		l.Rows[i] = r
	}
}

func (l *List[R]) notifyChanged(old, cur *R) {
	if l.Changed != nil && l.initialized {
		l.Changed(old, cur)
	}
}

// Reset removes all rows so that the list can be reused for different data.
func (l *List[R]) Reset() { l.Rows, l.shared, l.initialized = nil, false, false }

// Remove removes the row with the key and returns it, or nil.
func (l *List[R]) Remove(key string) (old *R) {
	i, ok := l.searchKey(key)
	if !ok {
		return old
	}
	l.cloneIfShared()
	old = l.Rows[i]
	l.Rows = slices.Delete(l.Rows, i, i+1)
	l.notifyChanged(old, nil)
	return old
}

// Replace replaces all rows and takes ownership of the slice. If several rows have the same key, the last one is kept.
// It calls diff, if set, for each row that is new (old is nil), removed (cur is nil) or present in both.
func (l *List[R]) Replace(rows []*R, diff func(old, cur *R)) {
	slices.SortStableFunc(rows, func(a, b *R) int { return strings.Compare(l.Key(a), l.Key(b)) })
	out := rows[:0]
	for i, r := range rows {
		if i+1 < len(rows) && l.Key(rows[i+1]) == l.Key(r) {
			continue
		}
		out = append(out, r)
	}
	clear(rows[len(out):])
	before := l.Rows
	l.Rows, l.shared = out, false
	if diff == nil && (l.Changed == nil || !l.initialized) {
		l.initialized = true
		return
	}
	each := func(old, cur *R) {
		if diff != nil {
			diff(old, cur)
		}
		l.notifyChanged(old, cur)
	}
	i, j := 0, 0
	for i < len(before) || j < len(out) {
		switch {
		case j == len(out) || i < len(before) && l.Key(before[i]) < l.Key(out[j]):
			each(before[i], nil)
			i++
		case i == len(before) || l.Key(out[j]) < l.Key(before[i]):
			each(nil, out[j])
			j++
		default:
			each(before[i], out[j])
			i, j = i+1, j+1
		}
	}
	l.initialized = true
}

// Ranking contains rows in an order that depends on their content.
type Ranking[R any] struct {
	Order  func(a, b *R) int // 0 only for the same row
	rows   []*R
	shared bool
}

// View returns the rows in order. The caller must not modify the slice.
func (r *Ranking[R]) View() []*R {
	r.shared = true
	return r.rows
}

// First returns the first row, or nil.
func (r *Ranking[R]) First() *R {
	if len(r.rows) == 0 {
		return nil
	}
	return r.rows[0]
}

// Update removes old and inserts cur; either may be nil.
func (r *Ranking[R]) Update(old, cur *R) {
	if r.shared {
		r.rows, r.shared = slices.Clone(r.rows), false
	}
	if old != nil {
		if i, ok := slices.BinarySearchFunc(r.rows, old, r.Order); ok {
			r.rows = slices.Delete(r.rows, i, i+1)
		}
	}
	if cur != nil {
		i, _ := slices.BinarySearchFunc(r.rows, cur, r.Order)
		r.rows = slices.Insert(r.rows, i, cur)
	}
}

// Replace replaces all rows with a copy of the slice.
func (r *Ranking[R]) Replace(rows []*R) {
	r.rows, r.shared = slices.Clone(rows), false
	slices.SortFunc(r.rows, r.Order)
}

// Ring holds the newest items. It never overwrites an element that View has returned.
type Ring[T any] struct {
	Max   int
	items []T
	start int
}

// View returns the items, the oldest first. The caller must not modify the slice.
func (r *Ring[T]) View() []T { return r.items[r.start:len(r.items):len(r.items)] }

// Add adds an item, and removes the oldest one if there are too many.
func (r *Ring[T]) Add(item T) {
	if len(r.items)-r.start >= r.Max {
		r.start++
	}
	if len(r.items) == cap(r.items) {
		// With 50% spare capacity, the items are copied only once per Max/2 additions.
		kept := make([]T, 0, max(16, min(2*(len(r.items)-r.start), r.Max+r.Max/2)+1))
		r.items, r.start = append(kept, r.items[r.start:]...), 0
	}
	r.items = append(r.items, item)
}

// DropWhile removes the oldest items while expired returns true.
func (r *Ring[T]) DropWhile(expired func(*T) bool) (dropped bool) {
	for r.start < len(r.items) && expired(&r.items[r.start]) {
		r.start++
		dropped = true
	}
	return dropped
}
