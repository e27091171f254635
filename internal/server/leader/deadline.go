package leader

import (
	"container/heap"
	"time"
)

// DeadlineQueue is a priority queue for objects that a leader task expires, such as sessions. It holds at most one
// deadline for each key. The zero value is empty. It is not safe for concurrent use.
type DeadlineQueue[K comparable, V any] struct {
	byKey map[K]*item[K, V]
	heap  itemHeap[K, V]
}

type item[K comparable, V any] struct {
	deadline time.Time
	key      K
	value    V
	index    int // index in the heap
}

// Set adds or replaces the deadline and value of a key.
func (q *DeadlineQueue[K, V]) Set(key K, at time.Time, value V) {
	if x := q.byKey[key]; x != nil {
		x.deadline, x.value = at, value
		heap.Fix(&q.heap, x.index)
		return
	}
	if q.byKey == nil {
		q.byKey = map[K]*item[K, V]{}
	}
	x := &item[K, V]{deadline: at, key: key, value: value}
	q.byKey[key] = x
	heap.Push(&q.heap, x)
}

// Get returns the value of a key; ok is false if it has no deadline.
func (q *DeadlineQueue[K, V]) Get(key K) (value V, ok bool) {
	if x := q.byKey[key]; x != nil {
		return x.value, true
	}
	return value, false
}

// Remove removes the deadline of a key, if there is one.
func (q *DeadlineQueue[K, V]) Remove(key K) {
	if x := q.byKey[key]; x != nil {
		delete(q.byKey, key)
		heap.Remove(&q.heap, x.index)
	}
}

// Next returns the earliest deadline; ok is false if there is none.
func (q *DeadlineQueue[K, V]) Next() (at time.Time, ok bool) {
	if len(q.heap) == 0 {
		return time.Time{}, false
	}
	return q.heap[0].deadline, true
}

// PopExpired removes and returns the value with the earliest deadline if it is not after now.
func (q *DeadlineQueue[K, V]) PopExpired(now time.Time) (key K, value V, ok bool) {
	if len(q.heap) == 0 || q.heap[0].deadline.After(now) {
		return key, value, false
	}
	x := heap.Pop(&q.heap).(*item[K, V])
	delete(q.byKey, x.key)
	return x.key, x.value, true
}

// itemHeap implements heap.Interface.
type itemHeap[K comparable, V any] []*item[K, V]

func (h itemHeap[K, V]) Len() int           { return len(h) }
func (h itemHeap[K, V]) Less(i, j int) bool { return h[i].deadline.Before(h[j].deadline) }
func (h itemHeap[K, V]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *itemHeap[K, V]) Push(x any) {
	i := x.(*item[K, V])
	i.index = len(*h)
	*h = append(*h, i)
}

func (h *itemHeap[K, V]) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return last
}
