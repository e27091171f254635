package consensus_test

import (
	"testing"
	"testing/synctest"
)

// TestNewVoterBecomesLeader isolates the leader of three servers before one of the others knows
// that the third is a voter now. The third must still get its vote.
func TestNewVoterBecomesLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := three(t)
		defer c.stopAll()
		first := c.leader()
		last := c.others(first)[0]
		removed := c.others(first)[1]
		s4 := c.start("s4")
		if err := first.AddNonvoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		if err := first.RemoveServer(t.Context(), removed.id); err != nil {
			t.Fatal(err)
		}
		c.net.Isolate(removed.id, true)
		first.apply(t, "x")
		last.mustSee(t, "x")
		c.net.Isolate(last.id, true)
		if err := first.AddVoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		s4.mustSee(t, "x")
		c.net.Isolate(first.id, true)
		c.net.Isolate(last.id, false)
		c.net.Isolate(first.id, true)
		l := c.leader(first.id)
		if l != s4 {
			t.Errorf("%s leads without the newest entry", l.id)
		}
		l.apply(t, "y")
		last.mustSee(t, "x", "y")
	})
}
