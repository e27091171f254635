package agent

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

func TestGCPercent(t *testing.T) {
	for _, c := range []struct {
		name         string
		live         uint64
		want, costly int
	}{
		{"before the first collection", 0, 200, 200},
		{"idle", 8 << 20, 200, 200},
		{"small", 16 << 20, 150, 150},
		{"100,000 keys", 68 << 20, 35, 100},
		{"a million keys", 320 << 20, 25, 40},
		{"medium", 512 << 20, 25, 25},
		{"large", 1 << 30, 12, 12},
		{"very large", 4 << 30, 8, 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := gcPercent(c.live, false); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
			if got := gcPercent(c.live, true); got != c.costly {
				t.Errorf("while collections are costly: got %d, want %d", got, c.costly)
			}
		})
	}
}

func TestHeapGrowsMoreWhileCollectionsAreCostly(t *testing.T) {
	var m memoryTuner
	h := heapStats{live: 100 << 20}
	check := func(markTime time.Duration, want int) {
		t.Helper()
		h.markTime += markTime
		if got, _ := m.observeHeap(h); got != want {
			t.Fatalf("percent after %s of marking in all = %d, want %d", h.markTime, got, want)
		}
	}
	for range 20 {
		check(costlyTime, 25)
	}
	check(2*costlyTime, 100)
	for range costlyTicks - 1 {
		check(0, 100)
	}
	check(0, 25)
	check(5*costlyTime, 25) // a long collection after a longer interval
}

func TestMemoryIsReleasedOnceAfterLoad(t *testing.T) {
	var m memoryTuner
	for i, c := range []struct {
		name string
		h    heapStats
		want bool
	}{
		{"under load", heapStats{live: 60 << 20, objects: 70 << 20, free: 10 << 20, cycles: 3}, false},
		{"still", heapStats{live: 60 << 20, objects: 70 << 20, free: 10 << 20, cycles: 4}, false},
		{"quiet", heapStats{live: 60 << 20, objects: 71 << 20, free: 10 << 20, cycles: 4}, false},
		{"quiet for long enough", heapStats{live: 60 << 20, objects: 71 << 20, free: 10 << 20, cycles: 4}, true},
		{"quiet on", heapStats{live: 60 << 20, objects: 61 << 20, cycles: 4}, false},
		{"load again", heapStats{live: 60 << 20, objects: 61 << 20, cycles: 5}, false},
		{"quiet again", heapStats{live: 60 << 20, objects: 61 << 20, cycles: 5}, false},
		{"nothing worth giving back", heapStats{live: 60 << 20, objects: 61 << 20, cycles: 5}, false},
	} {
		if _, got := m.observeHeap(c.h); got != c.want {
			t.Errorf("look %d, %s: gives back %v, want %v", i, c.name, got, c.want)
		}
	}
}

func TestLargeHeapIsNotCollectedAfterEveryBurst(t *testing.T) {
	var m memoryTuner
	h := heapStats{live: 400 << 20, objects: 400 << 20, unused: 30 << 20}
	const ticks = int(10 * time.Minute / tuneInterval)
	releases, last := 0, 0
	for tick := range ticks {
		if tick%4 == 0 && tick < ticks/2 {
			h.objects += 2 * busyBytes // 300 MiB in all
		}
		if _, release := m.observeHeap(h); release {
			releases, last, h.objects = releases+1, tick, h.live
		}
	}
	if releases > 6 || last < ticks/2 {
		t.Errorf("5 minutes with a burst every 2 s: memory was returned %d times, last at check %d; want at most 6, last after check %d",
			releases, last, ticks/2)
	}
	for burst := range 2 {
		h.objects += 200 << 20
		for idle := range burstTicks + 1 {
			// The first burst comes long after the last return, and the second one right after it.
			if _, got := m.observeHeap(h); got != (idle == []int{quietTicks, burstTicks}[burst]) {
				t.Errorf("large burst %d: returns memory after %d idle checks = %v, want %v", burst, idle, got, !got)
			}
		}
		h.objects = h.live
		m.observeHeap(h)
	}
}

// Closed connections leave garbage that is only counted at the next collection, which may be two
// minutes later on an idle agent.
func TestMemoryIsReleasedAfterConnectionsClose(t *testing.T) {
	var m memoryTuner
	parked := heapStats{live: 200 << 20, objects: 201 << 20, cycles: 9, goroutines: 20_000}
	burst := heapStats{live: 200 << 20, objects: 220 << 20, cycles: 9, goroutines: 20_000}
	closing := heapStats{live: 200 << 20, objects: 201 << 20, cycles: 9, goroutines: 9_000}
	closed := heapStats{live: 200 << 20, objects: 201 << 20, cycles: 9, goroutines: 80}
	freed := heapStats{live: 20 << 20, objects: 21 << 20, free: 1 << 20, cycles: 9, goroutines: 80}
	for i, c := range []struct {
		name string
		h    heapStats
		want bool
	}{
		{"parked", parked, false}, {"parked", parked, false}, {"parked", parked, false},
		{"a burst of answers", burst, false}, {"over", burst, false}, {"quiet after it", burst, true},
		{"quiet on", parked, false},
		{"half have gone", closing, false}, {"all have gone", closed, false},
		{"quiet", closed, false}, {"quiet for long enough", closed, true},
		{"given back", freed, false}, {"quiet on", freed, false}, {"quiet on", freed, false},
	} {
		if _, got := m.observeHeap(c.h); got != c.want {
			t.Errorf("look %d, %s: gives back %v, want %v", i, c.name, got, c.want)
		}
	}
}

func TestReleaseMemoryEmptiesPools(t *testing.T) {
	var pool sync.Pool
	freed := make(chan struct{})
	buffer := new([1 << 20]byte)
	runtime.AddCleanup(buffer, func(c chan struct{}) { close(c) }, freed)
	pool.Put(buffer)
	buffer = nil //nolint:ineffassign // the GC must not find a reference
	releaseMemoryToOS()
	select {
	case <-freed:
	case <-time.After(time.Minute):
		t.Error("a pooled buffer survived")
	}
	runtime.KeepAlive(&pool)
}
