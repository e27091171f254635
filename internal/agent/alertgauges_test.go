package agent

import (
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
)

// TestDiskGauges checks that an agent without a readable data directory reports neither a full disk nor an old value.
func TestDiskGauges(t *testing.T) {
	t.Parallel()
	m, dir := metrics.New(metrics.Config{}), t.TempDir()
	for _, dataDir := range []string{dir, filepath.Join(dir, "missing"), dir, ""} {
		updateDiskGauges(m, dataDir)
		for _, name := range []string{"agent.disk.free_bytes", "agent.disk.used_bytes"} {
			if got, wantNaN := m.Gauge(name).Value(), dataDir != dir; math.IsNaN(got) != wantNaN {
				t.Errorf("data_dir %q: %s = %v, want NaN: %t", dataDir, name, got, wantNaN)
			}
		}
	}
}

// TestReplicationThatNeverSucceeded checks that a leader reports a failure although it knows no tables yet, and stops
// reporting it when it steps down.
func TestReplicationThatNeverSucceeded(t *testing.T) {
	t.Parallel()
	m, now := metrics.New(metrics.Config{}), time.Now()
	failing := m.Gauge("leader.replication.failing", metrics.Label{Name: "resource", Value: "acl"})
	published, values := objectGauges{}, objectGauges{}
	values.addDatacenterReplication(m, map[string]endpoint.ReplicationStatus{"acl": {Failed: now}}, now)
	if published.publishValues(values); failing.Value() != 1 {
		t.Errorf("gauge on the leader = %v, want 1", failing.Value())
	}
	if published.publishValues(objectGauges{}); !math.IsNaN(failing.Value()) {
		t.Errorf("gauge on the former leader = %v, want NaN", failing.Value())
	}
}
