package connlimit

import "sync"

// Quota tracks how much of a resource each caller holds. The zero value is ready to use and safe for concurrent use.
type Quota struct {
	mu   sync.Mutex
	held map[string]int64
}

// Acquire adds n to what a caller holds. It reports false and adds nothing if the sum would exceed limit.
func (q *Quota) Acquire(caller string, n, limit int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.held[caller]+n > limit {
		return false
	}
	if q.held == nil {
		q.held = map[string]int64{}
	}
	q.held[caller] += n
	return true
}

// Release subtracts n from what a caller holds.
func (q *Quota) Release(caller string, n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[caller] - n; held > 0 {
		q.held[caller] = held
	} else {
		delete(q.held, caller)
	}
}
