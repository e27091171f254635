package consensus

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// A caller that arrives during a query must not get its result, which may be older than the call.
func TestCallersShareOnlyLaterQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharedQuery[int]()
		requested, release := 0, make(chan struct{})
		go s.run(t.Context(), func(ctx context.Context) (int, error) {
			requested++
			n := requested
			<-release
			return n, nil
		})
		got := make([]int, 3)
		var wg sync.WaitGroup
		join := func(caller int) {
			wg.Go(func() {
				var err error
				if got[caller], err = s.awaitNextResult(t.Context(), nil); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		join(0) // the first query is running
		join(1)
		join(2)
		close(release)
		wg.Wait()
		if want := []int{1, 2, 2}; !slices.Equal(got, want) {
			t.Errorf("the callers got the results of queries %v, want %v", got, want)
		}
	})
}
