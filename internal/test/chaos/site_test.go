package chaos

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationSchedules is a short run of `make long schedules`: the same few schedules every time, with short
// delays.
func TestIntegrationSchedules(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := ScheduleConfig{
		Binary: binary,
		Extra:  map[string]any{"autopilot": map[string]any{"server_stabilization_time": "1s"}},
		Limits: DefaultLimits(),
	}
	c.Limits.Settle, c.Limits.Detect = time.Second, 5*time.Second
	// All at once, regardless of -parallel: they mostly wait.
	var playing sync.WaitGroup
	defer playing.Wait()
	for _, seed := range []uint64{1, 23, 45} {
		fabric, c := isolatingFabric(t, Hosts), c
		c.Dir = t.TempDir()
		playing.Go(func() { playSeed(t, seed, c, fabric) })
	}
}

func playSeed(t *testing.T, seed uint64, c ScheduleConfig, f Fabric) {
	s := schedule.Generate(seed, Supports).SpeedUp(10)
	s.Pace = 20 * time.Millisecond
	report, err := PlaySchedule(t.Context(), s, c, f)
	if err != nil {
		t.Error(err)
	}
	t.Logf("%v%s\n%v: done %v, not done %v, %d acknowledged writes", s, strings.Join(report.Timeline, "\n"),
		report.Real, report.Done, report.Skipped, report.Writes)
	for _, v := range report.Violations {
		t.Errorf("%.2000s\nrepeat: go run ./internal/test/chaos/cmd -schedules 1 -seed %d -hasten 10", v.Error(), seed)
	}
}

// isolatingFabric returns a fabric that can isolate its n servers.
func isolatingFabric(t *testing.T, n int) Fabric {
	t.Helper()
	testenv.RequireNamespaces(t)
	fabric, err := NewFabric(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := fabric.Close(); err != nil {
			t.Error(err)
		}
	})
	return fabric
}
