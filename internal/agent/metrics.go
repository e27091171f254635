package agent

import (
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// newMetrics creates the agent's metrics.
func newMetrics(rt *config.Runtime, log *slog.Logger) *telemetry.Metrics {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	c := metricSettings(&rt.Telemetry, host)
	c.Logger = log
	m := telemetry.New(c)
	version, pre := buildinfo.Get().Number()
	m.Gauge("version", telemetry.Label{Name: "version", Value: version}, telemetry.Label{Name: "pre_release", Value: pre}).Set(1)
	return m
}

// metricSettings converts the telemetry settings t for a host.
func metricSettings(t *config.Telemetry, host string) telemetry.Config {
	filter, _ := telemetry.ParseFilter(t.PrefixFilter, t.FilterDefault)
	c := telemetry.Config{Prefix: t.MetricsPrefix, Filter: filter}
	for _, s := range []telemetry.Sink{
		{Protocol: telemetry.Statsd, Address: t.StatsdAddr},
		{Protocol: telemetry.Statsite, Address: t.StatsiteAddr},
		{Protocol: telemetry.DogStatsD, Address: t.DogstatsdAddr, Tags: t.DogstatsdTags},
	} {
		if s.Address != "" {
			c.Sinks = append(c.Sinks, s)
		}
	}
	if !t.DisableHostname {
		c.Hostname = strings.ReplaceAll(host, ".", "_")
	}
	return c
}

// routeMetrics creates a sample for each HTTP route. It implements httpapi.Metrics.
type routeMetrics struct{ m *telemetry.Metrics }

// Route implements httpapi.Metrics.
func (r routeMetrics) Route(method, path string) httpapi.Observer {
	return routeObserver{r.m.Sample("api.http", telemetry.Label{Name: "method", Value: method}, telemetry.Label{Name: "path", Value: path})}
}

type routeObserver struct{ sample *telemetry.Sample }

// Observe implements httpapi.Observer.
func (o routeObserver) Observe(_ int, d time.Duration) {
	o.sample.Observe(float64(d) / float64(time.Millisecond))
}
