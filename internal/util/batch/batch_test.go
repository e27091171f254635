package batch_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/batch"
)

// TestSplit checks that batches contain all items in order, are never empty, exceed the limit only with a single item,
// and have no room for the next one.
func TestSplit(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		limit := batch.Limit{Items: 1 + r.IntN(5), Bytes: 1 + r.IntN(20)}
		items := make([]int, r.IntN(20))
		for i := range items {
			items[i] = r.IntN(1 + r.IntN(30))
		}
		var got []int
		for b := range batch.Split(limit, items, func(size int) int { return size }) {
			got = append(got, b...)
			bytes := 0
			for _, size := range b {
				bytes += size
			}
			tooLarge := len(b) > limit.Items || len(b) > 1 && bytes > limit.Bytes
			hasRoom := len(got) < len(items) && len(b) < limit.Items && bytes+items[len(got)] <= limit.Bytes
			if len(b) == 0 || tooLarge || hasRoom {
				t.Fatalf("Split(%+v, %v) yields %v", limit, items, b)
			}
		}
		if !slices.Equal(got, items) {
			t.Fatalf("Split(%+v, %v) yields the items %v", limit, items, got)
		}
	}
}
