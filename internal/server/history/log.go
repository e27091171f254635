package history

import (
	"container/heap"
	"slices"
	"time"
)

// log contains the changes of one kind. If there are more than limit, it removes the oldest change
// of the object that has the most: thousands of changes of flapping checks never replace the only
// change of another check.
type log struct {
	limit   int
	total   int
	objects map[string]*object
	most    byCount
}

// object contains the changes of one object, the oldest first.
type object struct {
	key     string
	changes []Change
	place   int // in log.most
}

func newLog(limit int) *log { return &log{limit: limit, objects: map[string]*object{}} }

// add inserts c at its time. It returns false if c is a duplicate: the object already had the state
// c.After at that time, because two servers recorded the same change.
func (l *log) add(c Change) bool {
	key := c.object()
	o := l.objects[key]
	if o == nil {
		o = &object{key: key}
		l.objects[key] = o
		heap.Push(&l.most, o)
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
	heap.Fix(&l.most, o.place)
	for l.total > l.limit {
		l.drop(l.most[0], 1)
	}
	return true
}

// drop removes the n oldest changes of o.
func (l *log) drop(o *object, n int) {
	l.total -= n
	if n == len(o.changes) {
		heap.Remove(&l.most, o.place)
		delete(l.objects, o.key)
		return
	}
	clear(o.changes[:n])
	o.changes = o.changes[n:] // appending copies them to a new array now and then
	heap.Fix(&l.most, o.place)
}

// expire removes the changes before a time.
func (l *log) expire(before time.Time) {
	for _, o := range l.objects {
		n := 0
		for n < len(o.changes) && o.changes[n].Time.Before(before) {
			n++
		}
		if n > 0 {
			l.drop(o, n)
		}
	}
}

// byCount is a heap of objects: the one with the most changes first, and among equals the one with
// the oldest change.
type byCount []*object

// Len implements heap.Interface.
func (b byCount) Len() int { return len(b) }

// Less implements heap.Interface.
func (b byCount) Less(i, j int) bool {
	x, y := b[i].changes, b[j].changes
	if len(x) != len(y) || len(x) == 0 {
		return len(x) > len(y)
	}
	return x[0].Time.Before(y[0].Time)
}

// Swap implements heap.Interface.
func (b byCount) Swap(i, j int) {
	b[i], b[j] = b[j], b[i]
	b[i].place, b[j].place = i, j
}

// Push implements heap.Interface.
func (b *byCount) Push(x any) {
	o := x.(*object)
	o.place = len(*b)
	*b = append(*b, o)
}

// Pop implements heap.Interface.
func (b *byCount) Pop() any {
	last := len(*b) - 1
	o := (*b)[last]
	(*b)[last] = nil
	*b = (*b)[:last]
	return o
}
