package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestJitterStaysNear(t *testing.T) {
	for range 1000 {
		if d := addJitter(time.Second); d < 750*time.Millisecond || d > 1250*time.Millisecond {
			t.Fatalf("got %s", d)
		}
	}
	if d := addJitter(1); d > 2 {
		t.Errorf("got %s", d)
	}
}

func TestRejectionsAreBounded(t *testing.T) {
	r := newRejectionTracker()
	begin := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for i := range 3 * maxRejections {
		r.record(fmt.Sprintf("10.0.%d.%d:%d", i/256, i%256, i), api.RejectedOtherKey, begin.Add(time.Duration(i)*time.Second))
		r.record("10.9.9.9:1", api.RejectedNoRemoteKey, begin.Add(time.Duration(i)*time.Second))
	}
	list := r.list()
	if len(list) != maxRejections || list[0].Last.Before(list[1].Last) {
		t.Fatalf("%d refusals, the first two %+v", len(list), list[:2])
	}
	if i := slices.IndexFunc(list, func(r Rejection) bool { return r.Reason == api.RejectedNoRemoteKey }); i < 0 || list[i].Count != 3*maxRejections {
		t.Errorf("the one that goes on is at %d of %+v", i, list)
	}
}
