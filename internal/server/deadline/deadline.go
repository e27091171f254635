// Package deadline contains a queue of deadlines of objects that the leader ends, such as sessions.
package deadline

import (
	"container/heap"
	"time"
)

// Queue contains at most one deadline for each key. The zero value is empty. It must not be used by
// several goroutines at the same time.
type Queue[K comparable, V any] struct {
	of   map[K]*item[K, V]
	heap items[K, V]
}

type item[K comparable, V any] struct {
	at    time.Time
	key   K
	value V
	place int // index in the heap
}

// Set adds the deadline of a key, with a value, or replaces it.
func (q *Queue[K, V]) Set(key K, at time.Time, value V) {
	if x := q.of[key]; x != nil {
		x.at, x.value = at, value
		heap.Fix(&q.heap, x.place)
		return
	}
	if q.of == nil {
		q.of = map[K]*item[K, V]{}
	}
	x := &item[K, V]{at: at, key: key, value: value}
	q.of[key] = x
	heap.Push(&q.heap, x)
}

// Get returns the value of a key; ok is false if it has no deadline.
func (q *Queue[K, V]) Get(key K) (value V, ok bool) {
	if x := q.of[key]; x != nil {
		return x.value, true
	}
	return value, false
}

// Remove removes the deadline of a key, if there is one.
func (q *Queue[K, V]) Remove(key K) {
	if x := q.of[key]; x != nil {
		delete(q.of, key)
		heap.Remove(&q.heap, x.place)
	}
}

// Next returns the earliest deadline; ok is false if there is none.
func (q *Queue[K, V]) Next() (at time.Time, ok bool) {
	if len(q.heap) == 0 {
		return time.Time{}, false
	}
	return q.heap[0].at, true
}

// Pop removes and returns the value with the earliest deadline if it is not after now.
func (q *Queue[K, V]) Pop(now time.Time) (key K, value V, ok bool) {
	if len(q.heap) == 0 || q.heap[0].at.After(now) {
		return key, value, false
	}
	x := heap.Pop(&q.heap).(*item[K, V])
	delete(q.of, x.key)
	return x.key, x.value, true
}

// items implements heap.Interface.
type items[K comparable, V any] []*item[K, V]

func (h items[K, V]) Len() int           { return len(h) }
func (h items[K, V]) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h items[K, V]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}

func (h *items[K, V]) Push(x any) {
	i := x.(*item[K, V])
	i.place = len(*h)
	*h = append(*h, i)
}

func (h *items[K, V]) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return last
}
