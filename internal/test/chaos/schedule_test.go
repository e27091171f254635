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
