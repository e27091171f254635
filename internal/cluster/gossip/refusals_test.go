package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestJitterStaysNear(t *testing.T) {
	for range 1000 {
		if d := jitter(time.Second); d < 750*time.Millisecond || d > 1250*time.Millisecond {
			t.Fatalf("got %s", d)
		}
	}
	if d := jitter(1); d > 2 {
		t.Errorf("got %s", d)
	}
}

func TestRefusalsAreBounded(t *testing.T) {
	r := newRefusals()
	begin := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for i := range 3 * maxRefusals {
		r.count(fmt.Sprintf("10.0.%d.%d:%d", i/256, i%256, i), RefusedOtherKey, begin.Add(time.Duration(i)*time.Second))
		r.count("10.9.9.9:1", RefusedNoKeyThere, begin.Add(time.Duration(i)*time.Second))
	}
	list := r.list()
	if len(list) != maxRefusals || list[0].Last.Before(list[1].Last) {
		t.Fatalf("%d refusals, the first two %+v", len(list), list[:2])
	}
	if i := slices.IndexFunc(list, func(r Refusal) bool { return r.Reason == RefusedNoKeyThere }); i < 0 || list[i].Count != 3*maxRefusals {
		t.Errorf("the one that goes on is at %d of %+v", i, list)
	}
}
