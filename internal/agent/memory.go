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
	roomBytes  = 24 << 20
	midPercent = 25
	largeBytes = 128 << 20
	minPercent = 8 // less would collect a heap of several GiB too often
	maxPercent = 200
	tuneEvery  = 500 * time.Millisecond
	// Collections are costly if they have taken more than costlyTime of processor time for each check since
	// the one before, and for costlyTicks checks after that. Lower uses memory sooner; higher uses processor time.
	costlyTime    = tuneEvery / 10
	costlyTicks   = 10
	costlyPercent = 100
	// quietTicks is the number of idle checks after which memory is returned, and idleBytes the
	// minimum amount.
	quietTicks = 2
	idleBytes  = 8 << 20
	// busyBytes is the allocation between two checks above which the agent is not idle. The end of
	// many goroutines that held idleBytes also counts as activity, each with about goroutineBytes
	// including its connection's buffers, because no collection has freed this memory yet.
	busyBytes      = 1 << 20
	goroutineBytes = 8 << 10
	// startTime is the time after the start during which collections are reduced, because the agent
	// may replay a large log.
	startTime = 3 * time.Second
)

// gcPercent returns the GC percentage for a live heap of this size.
func gcPercent(live uint64, costly bool) int {
	if live == 0 {
		return maxPercent
	}
	small, large := int(roomBytes*100/live), int(largeBytes*100/live)
	mid := midPercent
	if costly {
		mid = costlyPercent
	}
	return min(max(small, min(mid, large), minPercent), maxPercent)
}

// memoryTuner compares the heap with the previous check.
type memoryTuner struct {
	percent int
	cycles  uint64 // number of collections so far
	objects uint64 // bytes of objects at the last check
	last    uint64 // goroutines at the last check
	most    uint64 // maximum since memory was last returned
	quiet   int    // number of idle checks in a row
	costly  int    // number of further checks at which collections count as costly
	marking time.Duration
	ticks   int // since marking has changed, which happens at the end of a collection
}

// heap is the state of the heap at a check; sizes are in bytes.
type heap struct {
	live, objects, free, unused, cycles, goroutines uint64
	// marking is the time of all collections so far, without that on processors that had nothing else to do.
	marking time.Duration
}

// step processes a check and returns the GC percentage to set, and whether to return memory to the
// system.
func (t *memoryTuner) step(h heap) (percent int, release bool) {
	t.quiet++
	if h.cycles != t.cycles || h.objects > t.objects+busyBytes || h.goroutines*goroutineBytes+idleBytes < t.last*goroutineBytes {
		t.quiet = 0
	}
	t.costly = max(0, t.costly-1)
	t.ticks++
	if h.marking-t.marking > time.Duration(t.ticks)*costlyTime {
		t.costly = costlyTicks
	}
	if h.marking != t.marking {
		t.ticks = 0
	}
	t.cycles, t.objects, t.last, t.marking = h.cycles, h.objects, h.goroutines, h.marking
	t.most = max(t.most, h.goroutines)
	garbage := h.objects - min(h.live, h.objects)
	ended := (t.most - h.goroutines) * goroutineBytes
	release = t.quiet == quietTicks && garbage+h.free+h.unused+ended > idleBytes
	if release {
		t.most = h.goroutines
	}
	return gcPercent(h.live, t.costly > 0), release
}

// tuneMemory checks the heap periodically until ctx ends. It does nothing if the operator has set
// GOGC.
func tuneMemory(ctx context.Context, ready func()) error {
	ready()
	if os.Getenv("GOGC") != "" {
		<-ctx.Done()
		return nil
	}
	var t memoryTuner
	debug.SetGCPercent(maxPercent)
	t.percent = maxPercent
	tick := time.NewTicker(tuneEvery)
	defer tick.Stop()
	select {
	case <-time.After(startTime):
	case <-ctx.Done():
		return nil
	}
	for {
		percent, release := t.step(readHeap())
		if percent != t.percent {
			debug.SetGCPercent(percent)
			t.percent = percent
		}
		if release {
			giveBack()
			after := readHeap()
			t.cycles, t.marking = after.cycles, after.marking // the collections by giveBack are not activity
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// giveBack returns unused memory to the system. It runs two collections: the first releases the
// content of pools, such as the buffers of closed connections.
func giveBack() {
	runtime.GC()
	debug.FreeOSMemory()
}

func readHeap() heap {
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
	marking := time.Duration((samples[6].Value.Float64() + samples[7].Value.Float64()) * float64(time.Second))
	return heap{live: v(0), objects: v(1), free: v(2), unused: v(3), cycles: v(4), goroutines: v(5), marking: marking}
}
