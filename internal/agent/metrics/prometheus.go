package metrics

import (
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

// summaryQuantiles are the quantiles that Consul's dashboards query.
var summaryQuantiles = []float64{0.5, 0.9, 0.99}

// WritePrometheus writes all metrics in the Prometheus text format, version 0.0.4, sorted by name. It fails only if w
// does, and holds no lock while writing.
func (m *Metrics) WritePrometheus(w io.Writer) error {
	b := make([]byte, 0, 32<<10)
	m.forEachExported(func(f exportedFamily) { b = f.appendPrometheusText(b) })
	_, err := w.Write(b)
	return err
}

func (f exportedFamily) appendPrometheusText(b []byte) []byte {
	help := f.def.Help
	if help == "" {
		help = f.def.Name
	}
	b = append(append(append(b, "# HELP "...), f.promName...), ' ')
	b = append(append(b, helpEscapes.Replace(help)...), '\n')
	b = append(append(append(b, "# TYPE "...), f.promName...), ' ')
	b = append(append(b, f.def.Kind.prometheusType()...), '\n')
	for _, s := range f.list {
		switch f.def.Kind {
		case CounterKind:
			b = appendPrometheusLine(b, f.promName, "", s.labels, s.counter.Total())
		case GaugeKind:
			b = appendPrometheusLine(b, f.promName, "", s.labels, s.gauge.Value())
		case SampleKind:
			b = s.appendSummary(b, f.promName)
		}
	}
	return b
}

func (s *series) appendSummary(b []byte, name string) []byte {
	labels := append(slices.Clip(s.labels), Label{Name: "quantile"})
	for i, v := range s.sample.recentQuantiles(summaryQuantiles) {
		labels[len(labels)-1].Value = strconv.FormatFloat(summaryQuantiles[i], 'g', -1, 64)
		b = appendPrometheusLine(b, name, "", labels, v)
	}
	all := s.sample.stats.currentTotals()
	b = appendPrometheusLine(b, name, "_sum", s.labels, all.sum)
	return appendPrometheusLine(b, name, "_count", s.labels, float64(all.count))
}

func appendPrometheusLine(b []byte, name, suffix string, labels []Label, v float64) []byte {
	b = append(append(b, name...), suffix...)
	for i, l := range labels {
		if i == 0 {
			b = append(b, '{')
		} else {
			b = append(b, ',')
		}
		b = append(append(b, prometheusLabelName(l.Name)...), '=', '"')
		b = append(append(b, labelEscapes.Replace(l.Value)...), '"')
	}
	if len(labels) > 0 {
		b = append(b, '}')
	}
	b = append(b, ' ')
	switch {
	case math.IsInf(v, 0): // only gauges: the other kinds ignore infinite values
		b = strconv.AppendFloat(b, v, 'g', -1, 64)
	case v == math.Trunc(v) && math.Abs(v) < 1e15: // counts without exponent
		b = strconv.AppendInt(b, int64(v), 10)
	default:
		b = strconv.AppendFloat(b, v, 'g', -1, 64)
	}
	return append(b, '\n')
}

var (
	helpEscapes  = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
	labelEscapes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
)

// prometheusName converts a dotted name to a valid Prometheus metric name.
func prometheusName(name string) string { return sanitizePrometheusName(name, true) }

// prometheusLabelName is like prometheusName for labels, which cannot contain a colon.
func prometheusLabelName(name string) string { return sanitizePrometheusName(name, false) }

func sanitizePrometheusName(name string, allowColon bool) string {
	out := strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '_', r == ':' && allowColon:
			return r
		default:
			return '_'
		}
	}, name)
	if out == "" || out[0] >= '0' && out[0] <= '9' {
		return "_" + out
	}
	return out
}
