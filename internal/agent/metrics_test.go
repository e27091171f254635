package agent

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
)

// TestMetricSettings checks that gauge names contain the hostname unless that is disabled. Consul before 1.18 only
// added it if a metrics server was set.
func TestMetricSettings(t *testing.T) {
	t.Parallel()
	statsd := []metrics.Sink{{Protocol: metrics.Statsd, Address: "s:8125"}}
	for _, c := range []struct {
		name  string
		set   config.Telemetry
		host  string
		sinks []metrics.Sink
	}{
		{name: "defaults", host: "a_example"},
		{name: "without the host", set: config.Telemetry{DisableHostname: true}},
		{name: "statsd", set: config.Telemetry{StatsdAddr: "s:8125"}, host: "a_example", sinks: statsd},
		{name: "statsd, without the host", set: config.Telemetry{StatsdAddr: "s:8125", DisableHostname: true}, sinks: statsd},
		{name: "all", set: config.Telemetry{StatsdAddr: "s:8125", StatsiteAddr: "t:1", DogstatsdAddr: "d:1", DogstatsdTags: []string{"x"}}, host: "a_example",
			sinks: append(statsd[:1:1], metrics.Sink{Protocol: metrics.Statsite, Address: "t:1"}, metrics.Sink{Protocol: metrics.DogStatsD, Address: "d:1", Tags: []string{"x"}})},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got := metricSettings(&c.set, "a.example")
			if got.Hostname != c.host {
				t.Errorf("host %q, want %q", got.Hostname, c.host)
			}
			if d := cmp.Diff(got.Sinks, c.sinks); d != "" {
				t.Errorf("sinks, got - want +:\n%s", d)
			}
		})
	}
}
