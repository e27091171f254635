package metrics

import (
	"math"
	"sync/atomic"
	"time"
)

// A Counter counts upwards. Metrics.Counter creates it. Its methods may be called concurrently, and
// never block or allocate.
type Counter struct {
	ones  atomic.Uint64 // number of Inc calls since the start
	stats stats         // calls of Add

	mark, last uint64 // ones at the start of this interval, and their number in the last one; guarded by Metrics.mu
}

func newCounter(interval *atomic.Uint32) *Counter {
	c := &Counter{}
	c.stats.initSlots(interval)
	return c
}

// Inc adds one.
func (c *Counter) Inc() { c.ones.Add(1) }

// Add adds n. It ignores negative and infinite values and NaN.
func (c *Counter) Add(n float64) {
	if n == 1 {
		c.ones.Add(1)
		return
	}
	if n >= 0 && n <= math.MaxFloat64 {
		c.stats.observe(n)
	}
}

// Total returns the count since the start.
func (c *Counter) Total() float64 { return float64(c.ones.Load()) + c.stats.sum.load() }

func (c *Counter) rotateInterval(next uint32) {
	now := c.ones.Load()
	c.last, c.mark = now-c.mark, now
	c.stats.rotateInterval(next)
}

// intervalAggregate returns the summary of the last complete interval or, if complete is false, of the
// current one.
func (c *Counter) intervalAggregate(complete bool) aggregate {
	ones := c.last
	if !complete {
		ones = c.ones.Load() - c.mark
	}
	a := c.stats.intervalAggregate(complete)
	if ones == 0 {
		return a
	}
	n := float64(ones)
	if a.count == 0 {
		a.min, a.max = 1, 1
	}
	return aggregate{a.count + ones, a.sum + n, a.squares + n, min(a.min, 1), max(a.max, 1)}
}

// A Gauge contains the current value of a metric. Metrics.Gauge creates it. Its methods may be
// called concurrently, and never block or allocate.
type Gauge struct {
	value atomicFloat
}

// newGauge returns a gauge with the value 0, or NaN if the value is unknown at the start.
func newGauge(startAsNaN bool) *Gauge {
	g := &Gauge{}
	if startAsNaN {
		g.value.store(math.NaN())
	}
	return g
}

// Set replaces the value. NaN means that it is unknown; the JSON omits it.
func (g *Gauge) Set(v float64) { g.value.store(v) }

// Value returns the value.
func (g *Gauge) Value() float64 { return g.value.load() }

// A Sample summarizes observations, most of them times in milliseconds. Metrics.Sample creates it.
// Its methods may be called concurrently, and never block or allocate.
type Sample struct {
	stats   stats
	buckets buckets // since the start, each modulo 2³²

	// Copies of buckets from the start of the last two quantile windows; nil means no observations. Guarded by
	// Metrics.mu.
	older, newer *[bucketCount]uint32
	age          int // number of intervals since newer was copied
}

func newSample(interval *atomic.Uint32) *Sample {
	s := &Sample{}
	s.stats.initSlots(interval)
	return s
}

// Observe records one value, a time in milliseconds unless the metric's help names another unit. It
// ignores infinite values and NaN.
func (s *Sample) Observe(v float64) {
	if !(v >= -math.MaxFloat64 && v <= math.MaxFloat64) {
		return
	}
	s.buckets.observe(v)
	s.stats.observe(v)
}

// Since records the time since start.
func (s *Sample) Since(start time.Time) {
	s.Observe(float64(time.Since(start)) / float64(time.Millisecond))
}

// quantileWindow is the number of intervals between two copies of the buckets, so that quantiles
// describe the last one to two minutes.
const quantileWindow = 6

func (s *Sample) rotateInterval(next uint32) {
	s.stats.rotateInterval(next)
	if s.age++; s.age < quantileWindow {
		return
	}
	s.age = 0
	if s.stats.count.Load() == 0 {
		return // do not allocate memory for samples without observations, which are the majority
	}
	mark := s.older
	if mark == nil {
		mark = new([bucketCount]uint32)
	}
	for i := range mark {
		mark[i] = s.buckets[i].Load()
	}
	s.older, s.newer = s.newer, mark
}

// recentQuantiles returns the quantiles qs of the observations in the last one to two minutes, with an error of up to
// about 6%. All are NaN if there are no observations.
func (s *Sample) recentQuantiles(qs []float64) []float64 {
	var counts [bucketCount]uint32
	for i := range counts {
		counts[i] = s.buckets[i].Load()
		if s.older != nil {
			counts[i] -= s.older[i]
		}
	}
	return estimateQuantiles(&counts, qs)
}

// aggregate is the summary of an interval.
type aggregate struct {
	count        uint64
	sum, squares float64
	min, max     float64 // zero if count is zero
}

func (a aggregate) mean() float64 {
	if a.count == 0 {
		return 0
	}
	return a.sum / float64(a.count)
}

// stddev returns the standard deviation of the sample.
func (a aggregate) stddev() float64 {
	if a.count < 2 {
		return 0
	}
	n := float64(a.count)
	v := (n*a.squares - a.sum*a.sum) / (n * (n - 1))
	return math.Sqrt(max(v, 0)) // rounding may make it negative
}

// intervalSlots is the number of intervals that are stored separately: the current one, the last complete
// one, and an empty one for the next. A recorder that was delayed by up to one interval therefore
// still writes to the slot of its own interval.
const intervalSlots = 3

// stats summarizes observations. Count, sum and squares are never reset; those of an interval are
// the difference from its start. This is not possible for minimum and maximum, which are stored for
// each interval.
type stats struct {
	interval      *atomic.Uint32 // Metrics.interval
	count         atomic.Uint64
	sum, squares  atomicFloat
	mins, maxes   [intervalSlots]atomicFloat
	mark, current aggregate // values at the start of the last interval, and of this one; guarded by Metrics.mu
}

func (s *stats) initSlots(interval *atomic.Uint32) {
	s.interval = interval
	for i := range intervalSlots {
		s.resetSlot(i)
	}
}

func (s *stats) resetSlot(slot int) {
	s.mins[slot].store(math.Inf(1))
	s.maxes[slot].store(math.Inf(-1))
}

func (s *stats) observe(v float64) {
	i := s.interval.Load() % intervalSlots
	s.mins[i].storeMin(v)
	s.maxes[i].storeMax(v)
	s.sum.add(v)
	s.squares.add(v * v)
	s.count.Add(1)
}

func (s *stats) currentTotals() aggregate {
	return aggregate{count: s.count.Load(), sum: s.sum.load(), squares: s.squares.load()}
}

// rotateInterval makes next the current interval.
func (s *stats) rotateInterval(next uint32) {
	s.mark, s.current = s.current, s.currentTotals()
	s.resetSlot(int((next + 1) % intervalSlots))
}

// intervalAggregate returns the summary of the last complete interval or, if complete is false, of the
// current one.
func (s *stats) intervalAggregate(complete bool) aggregate {
	from, to, i := s.current, s.currentTotals(), s.interval.Load()
	if complete {
		from, to, i = s.mark, s.current, i+intervalSlots-1
	}
	a := aggregate{count: to.count - from.count, sum: to.sum - from.sum, squares: to.squares - from.squares}
	if a.count > 0 {
		a.min, a.max = s.mins[i%intervalSlots].load(), s.maxes[i%intervalSlots].load()
		if a.min > a.max { // its recorder was interrupted between two intervals
			a.min, a.max = a.mean(), a.mean()
		}
	}
	return a
}

type atomicFloat struct{ bits atomic.Uint64 }

func (f *atomicFloat) load() float64   { return math.Float64frombits(f.bits.Load()) }
func (f *atomicFloat) store(v float64) { f.bits.Store(math.Float64bits(v)) }

func (f *atomicFloat) add(d float64) {
	for {
		old := f.bits.Load()
		if f.bits.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+d)) {
			return
		}
	}
}

func (f *atomicFloat) storeMin(v float64) {
	for {
		old := f.bits.Load()
		if math.Float64frombits(old) <= v || f.bits.CompareAndSwap(old, math.Float64bits(v)) {
			return
		}
	}
}

func (f *atomicFloat) storeMax(v float64) {
	for {
		old := f.bits.Load()
		if math.Float64frombits(old) >= v || f.bits.CompareAndSwap(old, math.Float64bits(v)) {
			return
		}
	}
}
