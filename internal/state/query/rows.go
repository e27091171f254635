package query

import (
	"context"
	"iter"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/cpulimit"
)

// manyRows is the number of rows after which a read counts as long. Reading them takes a fraction
// of a millisecond.
const manyRows = 1024

// Rows yields the rows of it. A read of many rows waits for a turn, see package longwork. Therefore
// use it only in a [ReadFunc], not in code that applies the log.
//
// It stops early if ctx ends while the read waits: the caller must check ctx afterwards.
func Rows[Row any](ctx context.Context, it store.Iterator) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		var turn cpulimit.Turn
		for n := 1; ; n++ {
			r := it.Next()
			if r == nil {
				return
			}
			switch {
			case n == manyRows:
				var err error
				if turn, err = cpulimit.Begin(ctx); err != nil {
					return
				}
				defer turn.End()
			case n > manyRows && n%manyRows == 0:
				turn.GiveWay()
			}
			if !yield(r.(*Row)) {
				return
			}
		}
	}
}
