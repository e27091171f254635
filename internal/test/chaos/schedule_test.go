package chaos

import (
	"reflect"
	"testing"
)

func TestScheduleDependsOnSeedOnly(t *testing.T) {
	t.Parallel()
	draw := func(seed uint64) []Fault {
		s := NewSchedule(seed, nil)
		out := make([]Fault, 500)
		for i := range out {
			out[i] = s.Next()
		}
		return out
	}
	first := draw(1)
	if !reflect.DeepEqual(first, draw(1)) {
		t.Error("the same seed gave other faults")
	}
	if reflect.DeepEqual(first, draw(2)) {
		t.Error("another seed gave the same faults")
	}
	seen := map[string]bool{}
	for _, f := range first {
		seen[string(f.Kind)+" "+string(f.Target)] = true
		if f.Hold <= 0 || f.Before <= 0 {
			t.Errorf("%v: Hold = %v, Before = %v, want both above 0", f, f.Hold, f.Before)
		}
	}
	if len(seen) != len(faultMix) {
		t.Errorf("500 faults are of %d kinds, want all %d", len(seen), len(faultMix))
	}
}

func TestScheduleUsesOnlyAllowedKinds(t *testing.T) {
	t.Parallel()
	s := NewSchedule(1, []FaultKind{Kill, Isolate}, Isolate)
	for range 200 {
		if f := s.Next(); f.Kind != Kill {
			t.Fatalf("%v, want kills only", f)
		}
	}
}

// TestRunRejectsEmptySchedule selects only faults that cannot be injected.
func TestRunRejectsEmptySchedule(t *testing.T) {
	t.Parallel()
	fabric, err := NewLoopback(3)
	if err != nil {
		t.Fatal(err)
	}
	defer fabric.Close()
	for kind, want := range map[FaultKind]string{
		"kil":   `chaos: there is no fault "kil"; the faults are [kill pause isolate restart transfer]`,
		Isolate: "chaos: the faults [isolate] need Linux, root and iproute2",
	} {
		c := DefaultConfig()
		c.Binary, c.Dir, c.Kills, c.Only = "ctl", t.TempDir(), 1, []FaultKind{kind}
		if _, err := Run(t.Context(), c, fabric); err == nil || err.Error() != want {
			t.Errorf("Run with only %q: got %v, want %s", kind, err, want)
		}
	}
}
