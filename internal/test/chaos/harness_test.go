package chaos

import (
	"context"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// lineWriter writes progress to the test's log.
type lineWriter struct{ t *testing.T }

func (w lineWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p)
	return len(p), nil
}

// loopbackFabric returns a fabric of loopback addresses. It skips the test if the host has only 127.0.0.1, as macOS
// does by default.
func loopbackFabric(t *testing.T) Fabric {
	t.Helper()
	fabric, err := NewLoopback(3)
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return fabric
}

// Bounds for runs that must pass. They are generous, because other processes may slow the host down.
const (
	generousWakeBound    = 10 * time.Second
	generousRecoverBound = time.Minute
)

func runFake(t *testing.T, fault string, change func(*Config)) Report {
	t.Helper()
	fabric := loopbackFabric(t)
	store := httptest.NewServer(newFakeStore(fabric.BindAddr(0), fault))
	defer store.CloseClientConnections()
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := DefaultConfig()
	c.Binary, c.Dir, c.Log = binary, t.TempDir(), lineWriter{t}
	c.Seed, c.Duration = 3, time.Minute
	c.Only = []FaultKind{Kill, Pause}
	c.Env = []string{fakeEnv + "=" + store.URL}
	c.WakeBound, c.RecoverBound = time.Second, 10*time.Second
	change(&c)
	report, err := Run(t.Context(), c, fabric)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestHarnessPassesAGoodCluster(t *testing.T) {
	report := runFake(t, "", func(c *Config) { c.Kills, c.WakeBound, c.RecoverBound = 3, generousWakeBound, generousRecoverBound })
	for _, v := range report.Violations {
		t.Error(v)
	}
	if report.Operations < 100 || report.Acknowledged < 10 || report.Wakeups < 6 || report.Kills != 3 {
		t.Errorf("too few operations, writes, changes or kills: %+v", report)
	}
}

func TestHarnessFindsInjectedFaults(t *testing.T) {
	tests := []struct{ fault, invariant string }{
		{failpoint.StaleRead, workload.InvariantLinearizable},
		{failpoint.EarlyAck, workload.InvariantAcknowledged},
		{failpoint.LostWakeup, workload.InvariantWake},
	}
	for _, tt := range tests {
		t.Run(tt.fault, func(t *testing.T) {
			report := runFake(t, tt.fault, func(c *Config) { c.Only = []FaultKind{Kill} })
			mustFind(t, report, tt.invariant)
		})
	}
}

func mustFind(t *testing.T, r Report, invariant string) {
	t.Helper()
	if !slices.ContainsFunc(r.Violations, func(v workload.Violation) bool { return v.Invariant == invariant }) {
		t.Errorf("violations in %d rounds = %v, want one of %q", r.Rounds, r.Violations, invariant)
	}
}

func TestServerExitIsAnError(t *testing.T) {
	c := DefaultConfig()
	c.Binary, c.Dir, c.Kills = "/bin/false", t.TempDir(), 1
	if _, err := Run(t.Context(), c, loopbackFabric(t)); err == nil {
		t.Error("a program that ends at once passed")
	}
}

func TestConfigValidate(t *testing.T) {
	t.Parallel()
	good := DefaultConfig()
	good.Binary, good.Dir, good.Kills = "ctl", "dir", 1
	if err := good.Validate(); err != nil {
		t.Errorf("Validate of the default configuration = %v, want nil", err)
	}
	for name, change := range map[string]func(*Config){
		"no binary":   func(c *Config) { c.Binary = "" },
		"endless":     func(c *Config) { c.Kills = 0 },
		"two servers": func(c *Config) { c.Servers = 2 },
		"no clients":  func(c *Config) { c.Workers = 0 },
	} {
		bad := good
		change(&bad)
		if bad.Validate() == nil {
			t.Errorf("Validate with %s = nil, want an error", name)
		}
	}
}

// runReal runs the real binary.
func runReal(t *testing.T, change func(*Config)) Report {
	t.Helper()
	fabric := isolatingFabric(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	dir := t.TempDir()
	binary, err := agentproc.Build(ctx, dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := DefaultConfig()
	c.Binary, c.Dir, c.Log = binary, dir, lineWriter{t}
	change(&c)
	report, err := Run(ctx, c, fabric)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("seed %d: %d rounds %v, %d operations, %d acknowledged, %d unknown, %d refused, recoveries %v",
		report.Seed, report.Rounds, report.Faults, report.Operations, report.Acknowledged, report.Unknown, report.Rejected, report.Recoveries)
	return report
}

// TestIntegrationServersUnderFaults is a short run of `make long chaos`.
func TestIntegrationServersUnderFaults(t *testing.T) {
	report := runReal(t, func(c *Config) {
		c.Seed = uint64(time.Now().UnixNano()) % 1_000_000 // printed, so that the faults can be repeated
		c.Duration = time.Minute
		c.WakeBound, c.RecoverBound = generousWakeBound, generousRecoverBound
	})
	for _, v := range report.Violations {
		t.Error(v)
	}
	if report.Rounds < 5 || report.Acknowledged < 100 {
		t.Errorf("too few rounds or acknowledged writes: %+v", report)
	}
}
