package query

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/util/cpulimit"
)

// numbers yields pointers to 1, 2, 3 up to last.
type numbers struct{ n, last int }

func (*numbers) WatchCh() <-chan struct{} { return nil }

func (i *numbers) Next() any {
	if i.n == i.last {
		return nil
	}
	i.n++
	n := i.n
	return &n
}

func TestRowsOfLongReadsTakeTurns(t *testing.T) {
	for _, c := range []struct{ rows, stop int }{{0, 0}, {manyRows - 1, 0}, {3*manyRows + 1, 0}, {3 * manyRows, manyRows + 5}} {
		var turns []cpulimit.Turn
		for c.rows < manyRows { // a short read needs no turn
			turn, ok := cpulimit.TryBegin()
			if !ok {
				break
			}
			turns = append(turns, turn)
		}
		next := 1
		for n := range Rows[int](t.Context(), &numbers{last: c.rows}) {
			if *n != next {
				t.Fatalf("row %d is %d", next, *n)
			}
			if next == c.stop {
				break
			}
			next++
		}
		if next <= c.rows && c.stop == 0 {
			t.Errorf("%d rows of %d", next-1, c.rows)
		}
		for _, turn := range turns {
			turn.End()
		}
		turn, err := cpulimit.Begin(t.Context()) // would block if the read had kept its turn
		if err != nil {
			t.Fatal(err)
		}
		turn.End()
	}
}
