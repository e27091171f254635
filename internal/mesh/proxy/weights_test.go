package proxy

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

func TestInstancesAreChosenByWeight(t *testing.T) {
	t.Parallel()
	e := &proxycfg.Endpoints{Instances: []proxycfg.Endpoint{
		{Address: "a", Passing: true, Weight: 1}, {Address: "b", Passing: true, Weight: 3}, {Address: "c", Weight: 100}, {Address: "d", AgentDown: true, Weight: 100},
	}}
	const draws = 20000
	first := map[string]int{}
	for range draws {
		all := usableInstancesByWeight(e, upstreamTarget{})
		if len(all) != 3 || all[2].address != "d:0" {
			t.Fatalf("instances %v, want the 2 healthy ones before that with a lost agent", all)
		}
		first[all[0].address]++
	}
	// The standard deviation is 0.3 %.
	if share := float64(first["b:0"]) / draws; share < 0.72 || share > 0.78 {
		t.Errorf("the instance with 3 of 4 shares of the weight is first in %.1f %%, want 75 %%", 100*share)
	}
}
