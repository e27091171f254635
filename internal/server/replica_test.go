package server

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// autopilotState returns the state of stable servers with the IDs 0, 1 and so on, of which the first one leads. Each
// word describes a server: v is a voter and n a non-voter, r marks a read replica, and ! an unhealthy server.
func autopilotState(servers string) *raftautopilot.State {
	s := &raftautopilot.State{Leader: "0", Servers: map[raft.ServerID]*raftautopilot.ServerState{}}
	for i, word := range strings.Fields(servers) {
		id, votes := raft.ServerID(fmt.Sprint(i)), strings.Contains(word, "v")
		member := gossip.Server{RaftID: string(id), NonVoter: strings.Contains(word, "r")}
		server := &raftautopilot.ServerState{
			Server: raftautopilot.Server{NodeType: autopilotNodeType(member, []consensus.Server{{ID: string(id), Voter: votes}})},
			State:  raftautopilot.RaftNonVoter,
			Health: raftautopilot.ServerHealth{Healthy: !strings.Contains(word, "!"), StableSince: time.Now().Add(-time.Hour)},
		}
		if s.Servers[id] = server; votes {
			server.State, s.Voters = raftautopilot.RaftVoter, append(s.Voters, id)
		}
	}
	return s
}

func calculateChanges(s *raftautopilot.State) raftautopilot.RaftChanges {
	return promotionPolicy{Promoter: raftautopilot.DefaultPromoter()}.CalculatePromotionsAndDemotions(&raftautopilot.Config{}, s)
}

func TestChangesWithReadReplicas(t *testing.T) {
	t.Parallel()
	for servers, want := range map[string]string{ // promotions, demotions, new leader
		"v v v nr":   "{[] [] }",
		"v v nr":     "{[] [] }",
		"v v nr n":   "{[3] [] }",
		"v v vr":     "{[] [2] }",
		"v vr vr":    "{[] [1] }",
		"v v! vr":    "{[] [] }",
		"v v v! vr":  "{[] [3] }",
		"v v vr!":    "{[] [] }",
		"vr v! v":    "{[] [] 2}",
		"vr vr vr":   "{[] [] }",
		"vr":         "{[] [] }",
		"vr n":       "{[1] [] }",
		"v v! vr nr": "{[] [] }",
		"vr v vr nr": "{[] [] 1}",
	} {
		if got := fmt.Sprint(calculateChanges(autopilotState(servers))); got != want {
			t.Errorf("%s: got %s, want %s", servers, got, want)
		}
	}
}

func TestDemotionsRespectMinQuorum(t *testing.T) {
	t.Parallel()
	policy := promotionPolicy{Promoter: raftautopilot.DefaultPromoter()}
	for servers, want := range map[string]string{ // promotions, demotions, new leader
		"v vr":      "{[] [] }",
		"v v vr":    "{[] [] }",
		"v v vr nr": "{[] [] }",
		"v v vr n":  "{[3] [] }",
		"v v vr v":  "{[] [2] }",
		"v v vr vr": "{[] [2] }",
		"vr v v":    "{[] [] 1}",
	} {
		changes := policy.CalculatePromotionsAndDemotions(&raftautopilot.Config{MinQuorum: 3}, autopilotState(servers))
		if got := fmt.Sprint(changes); got != want {
			t.Errorf("%s with min_quorum 3: got %s, want %s", servers, got, want)
		}
	}
}

// TestChangesConverge applies the promoter's changes to random healthy clusters until there are none. Exactly the
// regular servers must then vote, unless there are only replicas.
func TestChangesConverge(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 0))
	for range 1000 {
		words := []string{[]string{"v", "vr"}[r.IntN(2)]}
		for range r.IntN(7) {
			words = append(words, []string{"v", "n", "vr", "nr"}[r.IntN(4)])
		}
		input := strings.Join(words, " ")
		for range 2 * len(words) {
			c := calculateChanges(autopilotState(strings.Join(words, " ")))
			switch {
			case len(c.Promotions) > 0:
				i := c.Promotions[0][0] - '0'
				words[i] = "v" + words[i][1:]
			case len(c.Demotions) > 0:
				i := c.Demotions[0][0] - '0'
				words[i] = "n" + words[i][1:]
			case c.Leader != "":
				i := c.Leader[0] - '0'
				words[0], words[i] = words[i], words[0]
			}
		}
		got := strings.Join(words, " ")
		if !slices.Contains(words, "v") && got == input {
			continue
		}
		if words[0] != "v" || slices.Contains(words, "n") || slices.Contains(words, "vr") {
			t.Fatalf("%s became %s, want only v and nr", input, got)
		}
	}
}

// TestReplicaChangesAreConfirmed covers decisions that autopilot made from outdated or forged tags.
func TestReplicaChangesAreConfirmed(t *testing.T) {
	t.Parallel()
	r, _ := newSingleNodeLeader(t)
	if err := r.AddNonvoter("b", "b:1", 0, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}
	check := func(name string, f raft.IndexFuture, want string) {
		t.Helper()
		if err := f.Error(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", name, err, want)
		}
	}
	with := func(responds, readReplica bool) guardedRaft {
		return guardedRaft{r, probeAs(responds, readReplica), alwaysFalse, func() uint { return 1 }}
	}
	check("promote a replica", with(true, true).AddVoter("b", "b:1", 0, time.Minute), "it is a read replica")
	check("demote a regular server", with(true, false).DemoteVoter("a", 0, time.Minute), "has not confirmed")
	check("demote a silent server", with(false, false).DemoteVoter("a", 0, time.Minute), "has not confirmed")
	check("demote the last voter", with(true, true).DemoteVoter("a", 0, time.Minute), "0 of the 0 remaining voters")
	guard := with(true, true)
	guard.minQuorum = func() uint { return 2 }
	check("demote below min_quorum", guard.DemoteVoter("b", 0, time.Minute), "min_quorum is 2")
}

// TestTagDoesNotExposeVoterToRemoval covers a failed voter with a forged tag: min_quorum must still protect it.
func TestTagDoesNotExposeVoterToRemoval(t *testing.T) {
	t.Parallel()
	for _, votes := range []bool{true, false} {
		nodeType := autopilotNodeType(gossip.Server{RaftID: "a", NonVoter: true}, []consensus.Server{{ID: "a", Voter: votes}})
		if got := (promotionPolicy{}).IsPotentialVoter(nodeType); got != votes {
			t.Errorf("tagged server with a vote: %t; counts toward min_quorum: %t", votes, got)
		}
	}
}

func TestReplicaGivesNoBootstrapPromise(t *testing.T) {
	t.Parallel()
	b := &bootstrapper{
		id:          "b",
		readReplica: true,
		raftRunning: func() bool { return true },
		hasState:    func() bool { return false },
	}
	if resp := b.handleProposal(&bootstrapRequest{Proposer: "a", Servers: []string{"a", "b"}}); resp.Promised {
		t.Errorf("got %+v, want no promise", resp)
	}
}

func TestBootstrapWaitNamesReplica(t *testing.T) {
	t.Parallel()
	var servers []gossip.Server
	for _, id := range []string{"a", "b", "c"} {
		servers = append(servers, gossip.Server{RaftID: id, Name: id, Datacenter: "dc1", Expect: 3, Status: gossip.StatusAlive})
	}
	servers[2].NonVoter = true
	const want = "not enough servers yet; c is a read replica and does not count toward bootstrap_expect"
	synctest.Test(t, func(t *testing.T) {
		if _, got := newNetwork().addServer("a", 3).selectFoundingServers(servers); got != want {
			t.Errorf("got the reason %q, want %q", got, want)
		}
	})
}

func TestReplicasDoNotOutvoteState(t *testing.T) {
	t.Parallel()
	peers := []consensus.Server{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true}, {ID: "1"}, {ID: "2"}, {ID: "3"}}
	for ids, want := range map[string]bool{"a b": true, "a 1 2 3": false, "1 2 3": false} {
		if got := isMajorityOfVoters(strings.Fields(ids), peers); got != want {
			t.Errorf("servers %s: majority is %t, want %t", ids, got, want)
		}
	}
}
