package history

import (
	"container/heap"
	"slices"
	"time"
)

// changeLog contains the changes of one kind. If there are more than limit, it removes the oldest change
// of the object that has the most: thousands of changes of flapping checks never replace the only
// change of another check.
type changeLog struct {
	limit   int
	total   int
	objects map[string]*objectHistory
	byCount objectHeap
}

// objectHistory contains the changes of one object, oldest first.
type objectHistory struct {
	key       string
	changes   []Change
	heapIndex int // in changeLog.byCount
}

func newChangeLog(limit int) *changeLog {
	return &changeLog{limit: limit, objects: map[string]*objectHistory{}}
}

// add inserts c at its time. It returns false if c is a duplicate: the object already had the state
// c.After at that time, because two servers recorded the same change.
func (l *changeLog) add(c Change) bool {
	key := c.objectKey()
	o := l.objects[key]
	if o == nil {
		o = &objectHistory{key: key}
		l.objects[key] = o
		heap.Push(&l.byCount, o)
	}
	i := len(o.changes)
	for i > 0 && o.changes[i-1].Time.After(c.Time) {
		i--
	}
	if i > 0 && o.changes[i-1].After == c.After {
		return false
	}
	if i < len(o.changes) && o.changes[i].After == c.After {
		o.changes[i] = c // the same change, recorded earlier by another server
	} else {
		o.changes = slices.Insert(o.changes, i, c)
		l.total++
	}
	heap.Fix(&l.byCount, o.heapIndex)
	for l.total > l.limit {
		l.dropOldest(l.byCount[0], 1)
	}
	return true
}

// dropOldest removes the n oldest changes of o.
func (l *changeLog) dropOldest(o *objectHistory, n int) {
	l.total -= n
	if n == len(o.changes) {
		heap.Remove(&l.byCount, o.heapIndex)
		delete(l.objects, o.key)
		return
	}
	clear(o.changes[:n])
	o.changes = o.changes[n:] // appending copies them to a new array now and then
	heap.Fix(&l.byCount, o.heapIndex)
}

func (l *changeLog) deleteBefore(before time.Time) {
	for _, o := range l.objects {
		n := 0
		for n < len(o.changes) && o.changes[n].Time.Before(before) {
			n++
		}
		if n > 0 {
			l.dropOldest(o, n)
		}
	}
}

// objectHeap is a heap of objects: the one with the most changes first, and among equals the one with
// the oldest change.
type objectHeap []*objectHistory

// Len implements heap.Interface.
func (b objectHeap) Len() int { return len(b) }

// Less implements heap.Interface.
func (b objectHeap) Less(i, j int) bool {
	x, y := b[i].changes, b[j].changes
	if len(x) != len(y) || len(x) == 0 {
		return len(x) > len(y)
	}
	return x[0].Time.Before(y[0].Time)
}

// Swap implements heap.Interface.
func (b objectHeap) Swap(i, j int) {
	b[i], b[j] = b[j], b[i]
	b[i].heapIndex, b[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (b *objectHeap) Push(x any) {
	o := x.(*objectHistory)
	o.heapIndex = len(*b)
	*b = append(*b, o)
}

// Pop implements heap.Interface.
func (b *objectHeap) Pop() any {
	last := len(*b) - 1
	o := (*b)[last]
	(*b)[last] = nil
	*b = (*b)[:last]
	return o
}
