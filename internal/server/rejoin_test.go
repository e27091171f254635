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
			m := member("c2", gossip.StatusLeft, "node")
			own := registration(m, "dc1", "", "")
			own.Checks, own.Service = nil, &catalog.Service{Service: "web"}
			w.register(own)
			time.Sleep(w.reconcile(m))
			m.Status = status
			for began := time.Now(); time.Since(began) < 2*rejoinTime; {
				time.Sleep(w.reconcile(m))
			}
			if got := w.nodes(); !slices.Equal(got, want) {
				t.Errorf("the member becomes %v: got the nodes %q, want %q", status, got, want)
			}
		})
	}
}
