package main

import (
	"os"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/simulation"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
)

// TestFindsInjectedFaults proves that random schedules find the faults of package failpoint.
// The first seed of each fault has found it before. Goroutines run in any order, so that
// it may take some further seeds.
func TestFindsInjectedFaults(t *testing.T) {
	o := options{parallel: 2, schedules: 60, timeout: 3 * time.Minute, failpoint: "any", dir: t.TempDir()}
	if err := o.buildTestBinary(t.Context()); err != nil {
		t.Fatal(err)
	}
	var err error
	if o.scratch, err = os.MkdirTemp(simulation.TmpfsDir(), "ctl-simulations-"); err != nil { //nolint:usetesting // tmpfs
		t.Fatal(err)
	}
	defer os.RemoveAll(o.scratch)
	const meetings = "join other cluster,address of other cluster"
	for _, f := range []struct {
		fault string
		seed  uint64
		only  string
	}{
		{failpoint.StaleRead, 1, ""},
		{failpoint.EarlyAck, 1, ""},
		{failpoint.LostWakeup, 1, ""},
		{failpoint.LooseApply, 1, ""},
		{failpoint.EarlyRead, 1, ""},
		{failpoint.AnyCluster, 1, meetings},
		{failpoint.LooseAbandon, 11, meetings},
		{failpoint.InheritedDeadline, 1, ""},
		{failpoint.SeparateUnlock, 1, ""},
		{failpoint.PromotedReplica, 2, "add replica"},
		{failpoint.StaleReplicaRead, 2, "add replica"},
	} {
		t.Run(f.fault, func(t *testing.T) {
			o := o
			o.failpoint, o.seed, o.only = f.fault, f.seed, f.only
			total, err := playAll(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if len(total.FailedReports()) == 0 {
				t.Errorf("%d schedules from seed %d on did not find the fault", o.schedules, f.seed)
			}
		})
	}
}
