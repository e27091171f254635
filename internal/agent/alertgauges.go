package agent

import (
	"cmp"
	"context"
	"math"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/util/disk"
)

// updateDiskGauges updates the gauges of the file system that holds dataDir. They are unknown if it cannot be read, or
// if the agent has no data directory.
func updateDiskGauges(m *metrics.Metrics, dataDir string) {
	u, err := disk.UsageOf(dataDir)
	known := dataDir != "" && err == nil
	m.Gauge("agent.disk.free_bytes").Set(valueOrNaN(float64(u.Free), known))
	m.Gauge("agent.disk.used_bytes").Set(valueOrNaN(float64(u.Used), known))
	known = known && u.InodesTotal > 0 && u.InodesTotal >= u.InodesFree
	m.Gauge("agent.disk.free_inodes").Set(valueOrNaN(float64(u.InodesFree), known))
	m.Gauge("agent.disk.used_inodes").Set(valueOrNaN(float64(u.InodesTotal-u.InodesFree), known))
}

// updateAvailabilityGauges updates the gauges that let an alert tell a fault from a small cluster or an unused feature.
func (g *serverGauges) updateAvailabilityGauges(rt *config.Runtime) {
	g.metrics.Gauge("server.has_leader").Set(boolToFloat(g.server.Leader() != ""))

	// Followers report the interval too, so that a leader without the schedule is noticed.
	schedule := snapshotSettings(rt)
	g.metrics.Gauge("snapshot.interval").Set(valueOrNaN(schedule.Interval.Seconds(), schedule.Storage != nil))

	// Servers that have left or were removed are no longer voters, so the settings provide the intended number.
	tx, _ := g.server.DB().Read()
	settings, _, settingsErr := autopilot.Get(nil, tx)
	health, err := g.server.Health(context.Background())
	expected := max(len(health.Voters), cmp.Or(int(settings.MinQuorum), rt.BootstrapExpect))
	g.metrics.Gauge("autopilot.expected_voters").Set(valueOrNaN(float64(expected), settingsErr == nil && err == nil))
}

func valueOrNaN(v float64, known bool) float64 {
	if !known {
		return math.NaN()
	}
	return v
}
