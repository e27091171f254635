package query

import (
	"context"
	"iter"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/cpulimit"
)

// longReadRows is the number of rows after which a read counts as long. Reading them takes a fraction
// of a millisecond.
const longReadRows = 1024

// Rows yields the rows of it. A long read waits for a CPU slot (see package cpulimit), so use Rows only in a
// [ReadFunc], not in code that applies the log.
//
// It stops early if ctx is canceled while the read waits: the caller must check ctx afterwards.
func Rows[Row any](ctx context.Context, it store.Iterator) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		var slot cpulimit.Slot
		for n := 1; ; n++ {
			r := it.Next()
			if r == nil {
				return
			}
			switch {
			case n == longReadRows:
				var err error
				if slot, err = cpulimit.Acquire(ctx); err != nil {
					return
				}
				defer slot.Release()
			case n > longReadRows && n%longReadRows == 0:
				slot.Yield()
			}
			if !yield(r.(*Row)) {
				return
			}
		}
	}
}
