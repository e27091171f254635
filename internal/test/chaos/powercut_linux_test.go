package chaos

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

func runPowerCutTest(t *testing.T, tags string, change func(*PowerCutConfig)) (PowerCutReport, error) {
	t.Helper()
	testenv.RequireRoot(t)
	_, err := os.Stat("/dev/loop-control")
	testenv.Require(t, err)
	dir, err := os.MkdirTemp("/dev/shm", "powercut-") //nolint:usetesting // tmpfs
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	binary, err := agentproc.Build(t.Context(), dir, tags)
	if err != nil {
		t.Fatal(err)
	}
	c := PowerCutConfig{
		Binary: binary, Dir: dir, Seed: uint64(time.Now().UnixNano()) % 1_000_000, // printed
		Cuts: 4, Controls: 5, Servers: 3, RecoverBound: generousRecoverBound, Log: lineWriter{t},
	}
	change(&c)
	report, err := RunPowerCuts(t.Context(), c, loopbackFabric(t))
	t.Log(report)
	if report.ControlLost > 0 {
		t.Errorf("the control program lost %d writes: this machine cannot test power cuts", report.ControlLost)
	}
	return report, err
}

// TestIntegrationPowerCuts is a short run of `go run ./internal/test/chaos/cmd -powercuts 200`.
func TestIntegrationPowerCuts(t *testing.T) {
	report, err := runPowerCutTest(t, "", func(*PowerCutConfig) {})
	if err != nil {
		t.Error(err)
	}
	for _, lost := range report.Lost {
		t.Error(lost)
	}
	if report.Acknowledged < 20 {
		t.Errorf("only %d writes were acknowledged", report.Acknowledged)
	}
}

// TestIntegrationPowerCutsFindEarlyAcks proves that power cuts find a server that acknowledges a write before fsyncing
// it. The servers may also notice the loss themselves; then they do not vote, and the cluster does not serve.
func TestIntegrationPowerCutsFindEarlyAcks(t *testing.T) {
	report, err := runPowerCutTest(t, "failpoint", func(c *PowerCutConfig) {
		c.Controls, c.Cuts, c.Seed, c.RecoverBound = 0, 6, 1, 20*time.Second
		c.Env = []string{"CTL_FAILPOINTS=" + failpoint.EarlyAck}
	})
	if len(report.Lost) == 0 && !errors.Is(err, ErrNotServing) {
		t.Errorf("%d cuts did not find the fault: %v", report.Cuts, err)
	}
}
