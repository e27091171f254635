package usage

import (
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

const (
	bucketDuration = 10 * time.Second
	// windowBuckets includes the current bucket, so a window is 50 to 60 s long.
	windowBuckets = 6
)

// window is a server's usage during the last minute. Its tokens are AccessorIDs. It is safe for concurrent use.
type window struct {
	start time.Time

	mu      sync.Mutex
	buckets [windowBuckets]summary // bucket n since start is at n%windowBuckets
	current int                    // number of the newest bucket
}

// advanceLocked empties the buckets that have expired, and returns the current one and the window's length.
func (w *window) advanceLocked() (*summary, time.Duration) {
	elapsed := time.Since(w.start)
	now := int(elapsed / bucketDuration)
	for n := max(w.current+1, now-windowBuckets+1); n <= now; n++ {
		w.buckets[n%windowBuckets] = summary{}
	}
	w.current = now
	return &w.buckets[now%windowBuckets], min(elapsed, (windowBuckets-1)*bucketDuration+elapsed%bucketDuration)
}

func (w *window) add(r *report) {
	w.mu.Lock()
	defer w.mu.Unlock()
	bucket, _ := w.advanceLocked()
	bucket.total.Add(r.Total)
	for i, by := range api.TopGroupings {
		for _, row := range r.Rows[by] {
			bucket.addToTable(i, row)
		}
	}
}

// top returns the heaviest rows of the grouping with index i.
func (w *window) top(i int, column string) api.Top {
	w.mu.Lock()
	_, length := w.advanceLocked()
	top := api.Top{By: api.TopGroupings[i], Seconds: length.Seconds()}
	for b := range w.buckets {
		top.Total.Add(w.buckets[b].total)
		top.Rows = append(top.Rows, w.buckets[b].tables[i].list()...)
	}
	w.mu.Unlock()
	top.Rows = heaviest(top.Rows, column, api.MaxTopRows)
	return top
}
