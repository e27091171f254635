package metrics

import (
	"sync"
	"time"

	gometrics "github.com/hashicorp/go-metrics"
)

// BridgeGoMetrics makes m receive the metrics that raft, serf and memberlist record through the
// global variable of hashicorp/go-metrics, the only global metrics state in ctl. The process calls
// it once. The last call is effective: several agents in one test process share its Metrics.
func BridgeGoMetrics(m *Metrics) error {
	_, err := gometrics.NewGlobal(
		&gometrics.Config{TimerGranularity: time.Millisecond, FilterDefault: true},
		newBridge(m))
	return err
}

// maxBridged is the maximum number of keys that a bridge stores. Some contain the names of user
// events, which any client may send. Further keys are exported only if they are in the table.
const maxBridged = 2000

// bridge is the sink for go-metrics. It finds a series with one lookup, without allocation.
type bridge struct {
	counters seriesCache[*Counter]
	gauges   seriesCache[*Gauge]
	samples  seriesCache[*Sample]
}

func newBridge(m *Metrics) *bridge {
	return &bridge{
		counters: seriesCache[*Counter]{m: m, kind: CounterKind, pick: func(s *series) *Counter { return s.counter }},
		gauges:   seriesCache[*Gauge]{m: m, kind: GaugeKind, pick: func(s *series) *Gauge { return s.gauge }},
		samples:  seriesCache[*Sample]{m: m, kind: SampleKind, pick: func(s *series) *Sample { return s.sample }},
	}
}

// seriesCache maps the keys of go-metrics to the series of one kind.
type seriesCache[T any] struct {
	m    *Metrics
	kind Kind
	pick func(*series) T

	mu    sync.RWMutex
	byKey map[string]T
}

func (b *seriesCache[T]) getOrCreateSeries(key []string, labels []gometrics.Label) T {
	var buf [256]byte
	k := appendKey(buf[:0], key, labels)
	b.mu.RLock()
	t, ok := b.byKey[string(k)]
	b.mu.RUnlock()
	if ok {
		return t
	}
	return b.addSeries(string(k), key, labels)
}

// addSeries determines the series of a new key. If the table has the name with another kind, it is not
// exported: a change in a library must not stop the agent.
func (b *seriesCache[T]) addSeries(k string, key []string, labels []gometrics.Label) T {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t, ok := b.byKey[k]; ok {
		return t
	}
	name := joinKey(key)
	if _, ok := findDefinition(name); !ok && len(b.byKey) >= maxBridged {
		b.m.dropped.Inc()
		return b.pick(&b.m.discard)
	}
	converted := make([]Label, len(labels))
	for i, l := range labels {
		converted[i] = Label(l)
	}
	s, err := b.m.getOrCreateSeries(name, b.kind, converted)
	if err != nil {
		b.m.dropped.Inc()
		s = &b.m.discard
	}
	if b.byKey == nil {
		b.byKey = map[string]T{}
	}
	t := b.pick(s)
	b.byKey[k] = t
	return t
}

func appendKey(b []byte, key []string, labels []gometrics.Label) []byte {
	for _, part := range key {
		b = append(append(b, part...), '.')
	}
	for _, l := range labels {
		b = append(append(append(append(b, 0), l.Name...), 0), l.Value...)
	}
	return b
}

// joinKey joins the parts of a key with dots. It truncates keys that are longer than any name in the
// table.
func joinKey(key []string) string {
	b := appendKey(nil, key, nil)
	b = b[:max(len(b)-1, 0)]
	return string(b[:min(len(b), maxNameBytes)])
}

const maxNameBytes = 200

// SetGauge implements the sink of go-metrics, like the following methods.
func (b *bridge) SetGauge(key []string, v float32) {
	b.gauges.getOrCreateSeries(key, nil).Set(float64(v))
}

// SetGaugeWithLabels implements the sink.
func (b *bridge) SetGaugeWithLabels(key []string, v float32, l []gometrics.Label) {
	b.gauges.getOrCreateSeries(key, l).Set(float64(v))
}

// SetPrecisionGauge implements the sink.
func (b *bridge) SetPrecisionGauge(key []string, v float64) {
	b.gauges.getOrCreateSeries(key, nil).Set(v)
}

// SetPrecisionGaugeWithLabels implements the sink.
func (b *bridge) SetPrecisionGaugeWithLabels(key []string, v float64, l []gometrics.Label) {
	b.gauges.getOrCreateSeries(key, l).Set(v)
}

// EmitKey implements the sink. No library in use calls it.
func (b *bridge) EmitKey([]string, float32) {}

// IncrCounter implements the sink.
func (b *bridge) IncrCounter(key []string, v float32) {
	b.counters.getOrCreateSeries(key, nil).Add(float64(v))
}

// IncrCounterWithLabels implements the sink.
func (b *bridge) IncrCounterWithLabels(key []string, v float32, l []gometrics.Label) {
	b.counters.getOrCreateSeries(key, l).Add(float64(v))
}

// AddSample implements the sink.
func (b *bridge) AddSample(key []string, v float32) {
	b.samples.getOrCreateSeries(key, nil).Observe(float64(v))
}

// AddSampleWithLabels implements the sink.
func (b *bridge) AddSampleWithLabels(key []string, v float32, l []gometrics.Label) {
	b.samples.getOrCreateSeries(key, l).Observe(float64(v))
}
