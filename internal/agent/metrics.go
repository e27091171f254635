package agent

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// initMetrics creates the agent's metrics.
func (a *Agent) initMetrics(rt *config.Runtime) error {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	c := metricSettings(&rt.Telemetry, host)
	c.Logger = a.componentLogger("agent.metrics")
	a.metrics = metrics.New(c)
	version, pre := buildinfo.Get().SplitVersion()
	labels := []metrics.Label{{Name: "version", Value: version}, {Name: "pre_release", Value: pre}}
	a.metrics.Gauge("version", labels...).Set(1)
	if err := metrics.BridgeGoMetrics(a.metrics); err != nil {
		return fmt.Errorf("collect library metrics: %w", err)
	}
	return nil
}

// metricSettings converts the telemetry settings t for a host.
func metricSettings(t *config.Telemetry, host string) metrics.Config {
	filter, _ := metrics.ParseFilter(t.PrefixFilter, t.FilterDefault)
	c := metrics.Config{Prefix: t.MetricsPrefix, Filter: filter}
	for _, s := range []metrics.Sink{
		{Protocol: metrics.Statsd, Address: t.StatsdAddr},
		{Protocol: metrics.Statsite, Address: t.StatsiteAddr},
		{
			Protocol: metrics.DogStatsD,
			Address:  t.DogstatsdAddr,
			Tags:     t.DogstatsdTags,
		},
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

// routeMetrics creates a sample for each HTTP route on its first request. It implements httpapi.Metrics.
type routeMetrics struct{ m *metrics.Metrics }

// Route implements httpapi.Metrics.
func (r routeMetrics) Route(method, path string) httpapi.Observer {
	return routeObserver(sync.OnceValue(func() *metrics.Sample {
		return r.m.Sample("api.http", metrics.Label{Name: "method", Value: method}, metrics.Label{Name: "path", Value: path})
	}))
}

// routeObserver returns the sample of a route.
type routeObserver func() *metrics.Sample

// Observe implements httpapi.Observer.
func (sample routeObserver) Observe(_ int, d time.Duration) {
	sample().Observe(float64(d) / float64(time.Millisecond))
}
