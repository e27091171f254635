package datacenters

import (
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationDatacentersUnderFaults is a short run of `make long datacenters`.
func TestIntegrationDatacentersUnderFaults(t *testing.T) {
	testenv.RequireNamespaces(t)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := DefaultConfig()
	c.Binary, c.Dir, c.Log = binary, dir, logWriter{t}
	c.Seed = uint64(time.Now().UnixNano()) % 1_000_000 // printed, so that the faults can be repeated
	c.Rounds, c.FaultKinds = 2, []FaultKind{Cut, OneWay}
	c.MinHold, c.MaxHold = time.Second, 2*time.Second
	c.ResponseBound, c.RecoverBound, c.WakeBound = time.Minute, 2*time.Minute, time.Minute
	report, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", report)
	for _, v := range report.Violations {
		t.Error(v)
	}
	if report.Operations < 100 || report.Acknowledged < 10 || report.Wakeups < 2 {
		t.Errorf("too few operations, writes or changes: %+v", report)
	}
}

// logWriter writes progress to the test's log.
type logWriter struct{ t *testing.T }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p)
	return len(p), nil
}
