package snapshotapi

import (
	"testing"
	"time"
)

func TestMinIndexFromClock(t *testing.T) {
	for _, c := range []struct {
		year int
		want uint64
	}{
		{1970, 0},
		{2026, 0},
		{2027, 365 * 86_400 * 100_000},
		{9999, 1 << 52 / 100_000 * 100_000},
	} {
		if got := minRestoreIndexAt(time.Date(c.year, time.January, 1, 0, 0, 0, 0, time.UTC)); got != c.want {
			t.Errorf("clockIndex(%d) = %d, want %d", c.year, got, c.want)
		}
	}
}
