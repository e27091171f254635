package metrics

import (
	"encoding/json"
	"io"
	"math"
)

// A Snapshot is the JSON of /v1/agent/metrics. It describes the last complete interval or, in the
// first interval, the current one. Its slices are never nil. It contains all gauges and counters,
// but only the samples that were observed in the interval, because they have no mean otherwise.
type Snapshot struct {
	Timestamp string // start of the interval
	Gauges    []GaugeValue
	Points    []PointValue // always empty; clients expect the field
	Counters  []SampledValue
	Samples   []SampledValue
}

// A GaugeValue is one series of a gauge.
type GaugeValue struct {
	Name   string
	Value  float64
	Labels map[string]string
}

// A PointValue is unused; it exists because clients decode it.
type PointValue struct {
	Name   string
	Points []float64
}

// A SampledValue is one series of a counter or a sample in an interval.
type SampledValue struct {
	Name   string
	Count  uint64  // number of observations or, for a counter, of additions
	Rate   float64 // Sum per second
	Sum    float64
	Min    float64
	Max    float64
	Mean   float64
	Stddev float64
	Labels map[string]string
}

// Snapshot returns the last complete interval.
func (m *Metrics) Snapshot() *Snapshot { return m.snapshotWithHost(m.hostname) }

// snapshotWithHost returns the last complete interval, with host in the names of gauges.
func (m *Metrics) snapshotWithHost(host string) *Snapshot {
	gauges := m.prefix + "."
	if host != "" {
		gauges += host + "."
	}
	s := &Snapshot{Gauges: []GaugeValue{}, Points: []PointValue{}, Counters: []SampledValue{}, Samples: []SampledValue{}}
	m.mu.Lock()
	complete, at := !m.prevIntervalStart.IsZero(), m.prevIntervalStart
	if !complete {
		at = m.intervalStart
	}
	m.mu.Unlock()
	s.Timestamp = at.UTC().String()
	m.forEachExported(func(f exportedFamily) {
		name := m.prefix + "." + f.def.Name
		for _, x := range f.list {
			switch f.def.Kind {
			case CounterKind:
				s.Counters = append(s.Counters, newSampledValue(name, x.labels, x.counter.intervalAggregate(complete)))
			case GaugeKind:
				if v := x.gauge.Value(); !math.IsNaN(v) && !math.IsInf(v, 0) {
					s.Gauges = append(s.Gauges, GaugeValue{gauges + f.def.Name, v, labelMap(x.labels)})
				}
			case SampleKind:
				if a := x.sample.stats.intervalAggregate(complete); a.count > 0 {
					s.Samples = append(s.Samples, newSampledValue(name, x.labels, a))
				}
			}
		}
	})
	return s
}

// WriteJSON writes the Snapshot as JSON.
func (m *Metrics) WriteJSON(w io.Writer) error { return json.NewEncoder(w).Encode(m.Snapshot()) }

func newSampledValue(name string, labels []Label, a aggregate) SampledValue {
	return SampledValue{
		Name: name, Count: a.count, Rate: a.sum / Interval.Seconds(), Sum: a.sum,
		Min: a.min, Max: a.max, Mean: a.mean(), Stddev: a.stddev(), Labels: labelMap(labels),
	}
}

func labelMap(labels []Label) map[string]string {
	out := make(map[string]string, len(labels))
	for _, l := range labels {
		out[l.Name] = l.Value
	}
	return out
}
