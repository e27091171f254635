package consensus_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

// overrideVoters makes voters the configuration of the stopped server id, and returns the generation.
func overrideVoters(root, id string, voters ...string) (generation uint64, err error) {
	c := consensus.DefaultConfig()
	c.ID, c.Logger = id, slog.New(slog.DiscardHandler)
	onDisk(root)(&c)
	err = consensus.OverrideServers(c, func(_ []consensus.Server, g uint64) (list []consensus.Server, _ error) {
		generation = g
		for _, v := range voters {
			list = append(list, consensus.Server{ID: v, Address: v, Voter: true})
		}
		return list, nil
	})
	return generation, err
}

// TestSurvivorsConvergeOnTheNewestLog recovers two of five servers, one of which has missed writes.
func TestSurvivorsConvergeOnTheNewestLog(t *testing.T) {
	for _, missed := range []int{0, 1, 2, 100} {
		for _, repeats := range []int{0, 2} {
			t.Run(fmt.Sprintf("%d writes missed, override repeated %d times", missed, repeats), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testSurvivors(t, missed, repeats) })
			})
		}
	}
}

func testSurvivors(t *testing.T, missed, repeats int) {
	root, c := t.TempDir(), newCluster(t)
	c.bootstrap(5, onDisk(root))
	ahead := c.waitForLeader()
	behind := c.otherServers(ahead)[0]
	ahead.mustApply(t, "first")
	behind.assertCommands(t, "first")
	c.net.Isolate(behind.id, true)
	for i := range missed {
		ahead.mustApply(t, fmt.Sprint(i))
	}
	if err := ahead.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := ahead.machine.Commands()
	for id := range c.servers {
		c.net.Isolate(id, true)
	}
	c.stopAll()

	for generation := uint64(1); generation <= 2; generation++ {
		for range repeats { // as after a crash or a wrong list; it must not make the old log look newer
			if _, err := overrideVoters(root, behind.id, behind.id, "typo"); err != nil {
				t.Fatal(err)
			}
		}
		c = newCluster(t)
		for _, id := range []string{behind.id, ahead.id} {
			if got, err := overrideVoters(root, id, ahead.id, behind.id); err != nil || got != generation {
				t.Fatalf("override on %s: got generation %d (%v), want %d", id, got, err, generation)
			}
			c.startServer(id, onDisk(root))
		}
		c.waitForLeader().mustApply(t, "after")
		want = append(want, "after")
		for _, s := range c.servers {
			s.assertCommands(t, want...)
		}
		c.stopAll()
	}
}

func TestSoleSurvivorGrowsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		c := newThreeServerCluster(t, onDisk(root))
		c.waitForLeader().mustApply(t, "old")
		c.servers["s2"].assertCommands(t, "old")
		c.stopAll()
		if _, err := overrideVoters(root, "s2", "s2"); err != nil {
			t.Fatal(err)
		}
		c = newCluster(t)
		defer c.stopAll()
		c.startServer("s2", onDisk(root))
		leader, fresh := c.waitForLeader(), c.startServer("s4", onDisk(root))
		if err := leader.AddVoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		leader.mustApply(t, "new")
		fresh.assertCommands(t, "old", "new")
		time.Sleep(time.Second)
		want := []consensus.Server{{ID: "s2", Address: "s2", Voter: true}, {ID: "s4", Address: "s4", Voter: true}}
		if got, _, err := fresh.Configuration(); !slices.Equal(got, want) {
			t.Errorf("the new server has the configuration %v (%v), want %v", got, err, want)
		}
	})
}

func TestOverrideNeedsALog(t *testing.T) {
	if _, err := overrideVoters(t.TempDir(), "s1", "s1"); !errors.Is(err, consensus.ErrNoLog) {
		t.Errorf("got %v, want %v", err, consensus.ErrNoLog)
	}
}
