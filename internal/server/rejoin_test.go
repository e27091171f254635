package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// An agent that restarts after a leave can register its services before gossip reports it to the leader. The same
// registration can also be the last write of an agent that has left for good.
func TestRegistrationAfterALeaveWaitsForGossip(t *testing.T) {
	for status, want := range map[gossip.Status][]string{gossip.StatusAlive: {"c2 passing +web"}, gossip.StatusLeft: nil} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t)
			m := newMember("c2", gossip.StatusLeft, "node")
			own := memberRegistration(m, "dc1", "", "")
			own.Checks, own.Service = nil, &catalog.Service{Service: "web"}
			w.registerNode(own)
			time.Sleep(w.mustReconcile(m))
			m.Status = status
			for start := time.Now(); time.Since(start) < 2*rejoinGracePeriod; {
				time.Sleep(w.mustReconcile(m))
			}
			if got := w.describeNodes(); !slices.Equal(got, want) {
				t.Errorf("the member becomes %v: got the nodes %q, want %q", status, got, want)
			}
		})
	}
}
