package leader

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestDeadlineQueueMatchesLinearSearch compares the queue with a search over all deadlines.
func TestDeadlineQueueMatchesLinearSearch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var q DeadlineQueue[int, int]
	all := map[int]time.Time{}
	start := time.Unix(0, 0)
	now := start
	for step := range 20_000 {
		key := r.IntN(50)
		switch r.IntN(4) {
		case 0, 1:
			at := now.Add(time.Duration(r.IntN(1000)) * time.Second)
			q.Set(key, at, key*2)
			all[key] = at
		case 2:
			q.Remove(key)
			delete(all, key)
		default:
			now = now.Add(time.Duration(r.IntN(50)) * time.Second)
			for {
				first := time.Time{}
				for _, at := range all {
					if first.IsZero() || at.Before(first) {
						first = at
					}
				}
				if next, ok := q.Next(); ok != (len(all) > 0) || ok && !next.Equal(first) {
					t.Fatalf("step %d: next is %v, %t; want %v", step, next, ok, first)
				}
				key, value, ok := q.PopExpired(now)
				if ok != (len(all) > 0 && !first.After(now)) || ok && (!all[key].Equal(first) || value != key*2) {
					t.Fatalf("step %d: popped %d, %d, %t", step, key, value, ok)
				}
				if !ok {
					break
				}
				delete(all, key)
			}
		}
	}
}
