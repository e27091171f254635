package metrics

import (
	"math"
	"sync/atomic"
)

// Each power of two is divided into eight buckets. They cover 2⁻¹⁰ (a microsecond, if values are
// milliseconds) to 2³⁴ (16 GiB, if they are bytes). Values outside this range are counted in the
// first or last bucket.
const (
	lowestExponent   = -10
	highestExponent  = 34
	bucketsPerOctave = 8
	bucketCount      = (highestExponent-lowestExponent)*bucketsPerOctave + 1
)

// buckets contains the number of observations in each bucket, modulo 2³².
type buckets [bucketCount]atomic.Uint32

func (b *buckets) observe(v float64) { b[bucketIndex(v)].Add(1) }

// bucketIndex returns the bucket of v, which is determined by the exponent and the top three bits of
// the fraction of the float64.
func bucketIndex(v float64) int {
	if v < 1.0/(1<<-lowestExponent) {
		return 0
	}
	const first = (1023 + lowestExponent) * bucketsPerOctave
	return min(int(math.Float64bits(v)>>49)-first+1, bucketCount-1)
}

// bucketLowerBound returns the smallest value of a bucket. The first bucket starts at zero.
func bucketLowerBound(bucket int) float64 {
	if bucket == 0 {
		return 0
	}
	const first = (1023 + lowestExponent) * bucketsPerOctave
	return math.Float64frombits(uint64(bucket-1+first) << 49)
}

// estimateQuantiles returns, for each quantile in qs, the middle of the bucket that contains it, or NaN if there are no
// observations.
func estimateQuantiles(counts *[bucketCount]uint32, qs []float64) []float64 {
	var total uint64
	for _, n := range counts {
		total += uint64(n)
	}
	out := make([]float64, len(qs))
	for i, q := range qs {
		out[i] = estimateQuantile(counts, total, q)
	}
	return out
}

func estimateQuantile(counts *[bucketCount]uint32, total uint64, q float64) float64 {
	if total == 0 {
		return math.NaN()
	}
	rank := max(uint64(math.Ceil(q*float64(total))), 1)
	var seen uint64
	for i, n := range counts {
		if seen += uint64(n); seen >= rank {
			return (bucketLowerBound(i) + bucketLowerBound(i+1)) / 2
		}
	}
	return math.NaN() // cannot happen: counts is a copy
}
