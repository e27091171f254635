package consensus_test

import (
	"testing"
	"testing/synctest"
)

// TestNewVoterBecomesLeader isolates the leader of three servers before one of the others knows
// that the third is a voter now. The third must still get its vote.
func TestNewVoterBecomesLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		first := c.waitForLeader()
		last := c.otherServers(first)[0]
		removed := c.otherServers(first)[1]
		s4 := c.startServer("s4")
		if err := first.AddNonvoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		if err := first.RemoveServer(t.Context(), removed.id); err != nil {
			t.Fatal(err)
		}
		c.net.Isolate(removed.id, true)
		first.mustApply(t, "x")
		last.assertCommands(t, "x")
		c.net.Isolate(last.id, true)
		if err := first.AddVoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		s4.assertCommands(t, "x")
		c.net.Isolate(first.id, true)
		c.net.Isolate(last.id, false)
		c.net.Isolate(first.id, true)
		l := c.waitForLeader(first.id)
		if l != s4 {
			t.Errorf("%s leads without the newest entry", l.id)
		}
		l.mustApply(t, "y")
		last.assertCommands(t, "x", "y")
	})
}
