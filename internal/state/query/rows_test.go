package query

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/util/cpulimit"
)

// intIterator yields pointers to 1, 2, 3 up to last.
type intIterator struct{ n, last int }

func (*intIterator) WatchCh() <-chan struct{} { return nil }

func (i *intIterator) Next() any {
	if i.n == i.last {
		return nil
	}
	i.n++
	n := i.n
	return &n
}

func TestLongReadsAreCPULimited(t *testing.T) {
	for _, c := range []struct{ rows, stop int }{{0, 0}, {longReadRows - 1, 0}, {3*longReadRows + 1, 0}, {3 * longReadRows, longReadRows + 5}} {
		var slots []cpulimit.Slot
		for c.rows < longReadRows { // a short read needs no slot
			slot, ok := cpulimit.TryAcquire()
			if !ok {
				break
			}
			slots = append(slots, slot)
		}
		next := 1
		for n := range Rows[int](t.Context(), &intIterator{last: c.rows}) {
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
		for _, slot := range slots {
			slot.Release()
		}
		slot, err := cpulimit.Acquire(t.Context()) // would block if the read had kept its slot
		if err != nil {
			t.Fatal(err)
		}
		slot.Release()
	}
}
