package metrics

import (
	"cmp"
	"fmt"
	"io"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// newRegistry returns a registry with the series of m and the standard go_* and process_* metrics.
func newRegistry(m *Metrics) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collector{m},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// WritePrometheus writes all metrics in format, sorted by name. It holds no lock while writing. The prefix and the
// filter do not apply to go_* and process_*.
func (m *Metrics) WritePrometheus(w io.Writer, format expfmt.Format) error {
	families, err := m.registry.Gather()
	if err != nil {
		return fmt.Errorf("gather metrics: %w", err)
	}
	encoder := expfmt.NewEncoder(w, format)
	for _, f := range families {
		if err := encoder.Encode(f); err != nil {
			return err
		}
	}
	return nil
}

// collector reads the series of a Metrics when they are scraped.
type collector struct{ m *Metrics }

// Describe implements prometheus.Collector. It describes nothing, because libraries add metrics at run time.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.m.forEachExported(func(f exportedFamily) {
		for _, s := range f.list {
			desc := prometheus.NewDesc(f.promName, cmp.Or(f.def.Help, f.promName), nil, labelMap(s.labels))
			metric, err := s.toPrometheus(desc)
			if err != nil {
				metric = prometheus.NewInvalidMetric(desc, err)
			}
			out <- metric
		}
	})
}

// summaryQuantiles are the quantiles that Consul's dashboards query.
var summaryQuantiles = []float64{0.5, 0.9, 0.99}

func (s *series) toPrometheus(desc *prometheus.Desc) (prometheus.Metric, error) {
	switch {
	case s.counter != nil:
		return prometheus.NewConstMetric(desc, prometheus.CounterValue, s.counter.Total())
	case s.gauge != nil:
		return prometheus.NewConstMetric(desc, prometheus.GaugeValue, s.gauge.Value())
	}
	quantiles := map[float64]float64{}
	for i, v := range s.sample.recentQuantiles(summaryQuantiles) {
		quantiles[summaryQuantiles[i]] = v
	}
	all := s.sample.stats.currentTotals()
	return prometheus.NewConstSummary(desc, all.count, all.sum, quantiles)
}

// prometheusName converts a dotted name to a metric name that every version of Prometheus accepts.
func prometheusName(name string) string { return model.EscapeName(name, model.UnderscoreEscaping) }
