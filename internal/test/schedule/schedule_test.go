package schedule

import (
	"reflect"
	"slices"
	"testing"
)

func TestScheduleDependsOnSeedOnly(t *testing.T) {
	t.Parallel()
	kinds := map[Kind]bool{}
	for seed := range uint64(400) {
		s := Generate(seed, nil)
		if !reflect.DeepEqual(s, Generate(seed, nil)) {
			t.Fatalf("seed %d gives two schedules", seed)
		}
		if len(s.Operations) < 3 || len(s.Faults) < 3 || s.Workers < 2 || s.Workers > 4 {
			t.Errorf("too little happens in %v", s)
		}
		for _, x := range slices.Concat(s.Operations, s.Faults) {
			kinds[x.Kind] = true
		}
	}
	if want := len(operations) + len(faults) + len(replicaOperations) + len(replicaFaults); len(kinds) != want {
		t.Errorf("400 schedules have %d kinds, want all %d", len(kinds), want)
	}
}
