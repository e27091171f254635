package agent

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Growth of the heap between two garbage collections. Go's default, doubling the live heap,
// collects a small heap far too often under load and lets a large one use twice its size. Here a
// small heap may grow by a fixed size, a larger one by a quarter, and one above half a GiB by a fixed
// size again, so that saving a snapshot of a large state needs little memory. While collections are
// costly, a heap below half a GiB may grow by that fixed size, too, but at most double. Go adds the same
// percentage of the stacks. After a period of load, unused memory is returned to the system.
const (
	minHeadroomBytes   = 24 << 20
	midPercent         = 25
	largeHeadroomBytes = 128 << 20
	minPercent         = 8 // less would collect a heap of several GiB too often
	maxPercent         = 200
	tuneInterval       = 500 * time.Millisecond
	// Collections count as costly if they have used more than costlyTime of CPU time per check since the previous one,
	// and for costlyTicks checks after that. A lower value uses memory sooner; a higher one uses more CPU.
	costlyTime    = tuneInterval / 10
	costlyTicks   = 10
	costlyPercent = 100
	// quietTicks is the number of idle checks after which memory is returned, and idleBytes the
	// minimum amount.
	quietTicks = 2
	idleBytes  = 8 << 20
	// Returning memory takes two collections, whose cost grows with the live heap. So the next return waits for one check
	// per delayBytes of it, which limits that cost to about 1 % of a CPU. Otherwise a server with a large catalog would
	// collect its whole heap twice after every short burst of requests.
	// The first smallHeapBytes cause no delay. Once the heap has grown by midPercent, the delay ends after burstTicks idle
	// checks, which a pause between two requests rarely reaches.
	burstTicks     = 10
	delayBytes     = 2 << 20
	smallHeapBytes = 64 << 20
	// busyBytes is the allocation between two checks above which the agent is not idle. The exit of enough goroutines
	// to hold idleBytes also counts as activity, because no collection has freed their memory yet. Each holds about
	// goroutineBytes, including its connection's buffers.
	busyBytes      = 1 << 20
	goroutineBytes = 8 << 10
	// startupPeriod is the time after startup during which GC runs less often, because the agent may replay a large
	// log.
	startupPeriod = 3 * time.Second
)

// gcPercent returns the GC percentage for a live heap of this size.
func gcPercent(liveHeapBytes uint64, gcIsCostly bool) int {
	if liveHeapBytes == 0 {
		return maxPercent
	}
	small, large := int(minHeadroomBytes*100/liveHeapBytes), int(largeHeadroomBytes*100/liveHeapBytes)
	mid := midPercent
	if gcIsCostly {
		mid = costlyPercent
	}
	return min(max(small, min(mid, large), minPercent), maxPercent)
}

// memoryTuner compares the heap with the previous check.
type memoryTuner struct {
	percent        int
	cycles         uint64 // number of collections so far
	objects        uint64 // bytes of objects at the last check
	lastGoroutines uint64 // goroutines at the last check
	maxGoroutines  uint64 // maximum since memory was last returned
	quiet          int    // number of consecutive idle checks
	delay          int    // number of further checks before memory may be returned again
	costly         int    // number of further checks at which collections count as costly
	markTime       time.Duration
	ticks          int // checks since markTime last changed, which happens at the end of a collection
}

// heapStats is the state of the heap at a check; sizes are in bytes.
type heapStats struct {
	live, objects, free, unused, cycles, goroutines uint64
	// markTime is the CPU time of all collections so far, excluding idle-priority marking.
	markTime time.Duration
}

// observeHeap processes a check and returns the GC percentage to set, and whether to return memory to the
// system.
func (t *memoryTuner) observeHeap(h heapStats) (percent int, release bool) {
	t.quiet++
	manyExited := h.goroutines*goroutineBytes+idleBytes < t.lastGoroutines*goroutineBytes
	if h.cycles != t.cycles || h.objects > t.objects+busyBytes || manyExited {
		t.quiet = 0
	}
	garbage := h.objects - min(h.live, h.objects)
	switch t.delay = max(0, t.delay-1); {
	case manyExited:
		t.delay = 0
	case t.delay > 0 && t.quiet == 0 && garbage+h.free > h.live*midPercent/100:
		t.delay = burstTicks
	}
	if t.delay > 0 && t.quiet == quietTicks {
		t.quiet-- // it stays due
	}
	t.costly = max(0, t.costly-1)
	t.ticks++
	if h.markTime-t.markTime > time.Duration(t.ticks)*costlyTime {
		t.costly = costlyTicks
	}
	if h.markTime != t.markTime {
		t.ticks = 0
	}
	t.cycles, t.objects, t.lastGoroutines, t.markTime = h.cycles, h.objects, h.goroutines, h.markTime
	t.maxGoroutines = max(t.maxGoroutines, h.goroutines)
	exitedBytes := (t.maxGoroutines - h.goroutines) * goroutineBytes
	release = t.quiet == quietTicks && garbage+h.free+h.unused+exitedBytes > idleBytes
	if release {
		t.maxGoroutines, t.delay = h.goroutines, int((h.live-min(h.live, smallHeapBytes))/delayBytes)
	}
	return gcPercent(h.live, t.costly > 0), release
}

// runGCTuner checks the heap periodically until ctx is canceled. It does nothing if the operator has set GOGC.
func runGCTuner(ctx context.Context, ready func()) error {
	ready()
	if os.Getenv("GOGC") != "" {
		<-ctx.Done()
		return nil
	}
	var t memoryTuner
	debug.SetGCPercent(maxPercent)
	t.percent = maxPercent
	tick := time.NewTicker(tuneInterval)
	defer tick.Stop()
	select {
	case <-time.After(startupPeriod):
	case <-ctx.Done():
		return nil
	}
	for {
		percent, release := t.observeHeap(readHeapStats())
		if percent != t.percent {
			debug.SetGCPercent(percent)
			t.percent = percent
		}
		if release {
			releaseMemoryToOS()
			after := readHeapStats()
			t.cycles, t.markTime = after.cycles, after.markTime // the collections by releaseMemoryToOS are not activity
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// releaseMemoryToOS returns unused memory to the OS. It runs two collections: the first empties the sync.Pools, which
// hold the buffers of closed connections, for example.
func releaseMemoryToOS() {
	runtime.GC()
	debug.FreeOSMemory()
}

func readHeapStats() heapStats {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
		{Name: "/sched/goroutines:goroutines"},
		{Name: "/cpu/classes/gc/mark/assist:cpu-seconds"},
		{Name: "/cpu/classes/gc/mark/dedicated:cpu-seconds"},
	}
	metrics.Read(samples)
	v := func(i int) uint64 { return samples[i].Value.Uint64() }
	markTime := time.Duration((samples[6].Value.Float64() + samples[7].Value.Float64()) * float64(time.Second))
	return heapStats{
		live:       v(0),
		objects:    v(1),
		free:       v(2),
		unused:     v(3),
		cycles:     v(4),
		goroutines: v(5),
		markTime:   markTime,
	}
}
