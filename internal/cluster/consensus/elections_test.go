package consensus

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// nopFSM is a state machine without state.
type nopFSM struct{ raft.FSM }

func (nopFSM) Apply(*raft.Log) any { return nil }

// newVoter and newNonvoter return servers whose ID is also their address.
func newVoter(id string) raft.Server {
	return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id), Suffrage: raft.Voter}
}

func newNonvoter(id string) raft.Server {
	s := newVoter(id)
	s.Suffrage = raft.Nonvoter
	return s
}

// startRaft runs server s1 of a cluster with these servers, in memory and without a network.
func startRaft(t *testing.T, servers ...raft.Server) *raft.Raft {
	t.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.LogOutput = "s1", t.Output()
	store, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	_, transport := raft.NewInmemTransport("s1")
	if err := raft.BootstrapCluster(c, store, store, snaps, transport, raft.Configuration{Servers: servers}); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(c, nopFSM{}, store, store, snaps, transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// newTestElectionPolicy returns the election policy of s1 before raft has started.
func newTestElectionPolicy(p *probation, full *diskFullState) *electionPolicy {
	c := DefaultConfig()
	c.ID, c.Logger = "s1", slog.New(slog.DiscardHandler)
	return newElectionPolicy(&c, p, func() *diskFullState { return full })
}

func TestVotesOnProbation(t *testing.T) {
	r := startRaft(t, newVoter("s1"), newVoter("s2"))
	for _, c := range []struct {
		name      string
		probation *probation
		started   bool
		term      uint64
		want      bool
	}{
		{"no probation", nil, true, 1, true},
		{"a term in which it may have voted", &probation{Term: 7}, true, 7, false},
		{"a later term, with the log it had", &probation{Term: 7}, true, 8, true},
		{"a later term, without the log it had", &probation{Index: 100, Term: 7}, true, 8, false},
		{"before raft has started", &probation{Term: 7}, false, 8, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newTestElectionPolicy(c.probation, nil)
			if c.started {
				e.raft.Store(r)
			}
			if got := e.canVoteInTerm(c.term); got != c.want {
				t.Errorf("mayVote(%d) = %t with probation %+v, want %t", c.term, got, c.probation, c.want)
			}
		})
	}
}

func TestCandidates(t *testing.T) {
	for _, c := range []struct {
		name          string
		servers       []raft.Server
		probation     *probation
		mayWin, alone bool
	}{
		{"the only server", []raft.Server{newVoter("s1")}, nil, true, true},
		{"the only voter", []raft.Server{newVoter("s1"), newNonvoter("s2")}, nil, true, true},
		{"one of two voters", []raft.Server{newVoter("s1"), newVoter("s2")}, nil, true, false},
		{"a server without a vote", []raft.Server{newNonvoter("s1"), newVoter("s2")}, nil, false, false},
		{"a server that was removed", []raft.Server{newVoter("s2")}, nil, false, false},
		{"the only server, on probation", []raft.Server{newVoter("s1")}, &probation{}, false, false},
		{"before raft has started", nil, nil, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newTestElectionPolicy(c.probation, nil)
			if c.servers != nil {
				e.raft.Store(startRaft(t, c.servers...))
			}
			if mayWin, alone := e.isEligibleVoter(), e.isOnlyVoter(); mayWin != c.mayWin || alone != c.alone {
				t.Errorf("mayWin() = %t, alone() = %t; want %t, %t", mayWin, alone, c.mayWin, c.alone)
			}
		})
	}
}

func TestAFullDiskAbstains(t *testing.T) {
	r := startRaft(t, newVoter("s1"), newVoter("s2")) // it has never heard from a leader
	stuck := &diskFullState{}
	stuck.stuck.Store(true)
	for _, c := range []struct {
		name string
		full *diskFullState
		want bool
	}{
		{"a disk with room", nil, false},
		{"a full disk, and no other server leads", &diskFullState{}, false},
		{"a disk without room for one entry", stuck, true},
	} {
		e := newTestElectionPolicy(nil, c.full)
		e.raft.Store(r)
		if got := e.fullDiskBlocksCandidacy(); got != c.want {
			t.Errorf("%s: abstains() = %t, want %t", c.name, got, c.want)
		}
	}
}

func TestVotersTakeTurnsAfterALeaderDied(t *testing.T) {
	servers := []raft.Server{newVoter("s3"), newVoter("s1"), newNonvoter("s0"), newVoter("s2"), newVoter("s4")}
	for _, c := range []struct {
		own  raft.ServerID
		want time.Duration
	}{{"s1", 0}, {"s3", campaignStagger}, {"s4", 2 * campaignStagger}} {
		if got := campaignStaggerDelay(servers, "s2", c.own); got != c.want {
			t.Errorf("turn of %s after s2 died = %s, want %s", c.own, got, c.want)
		}
	}
}

func TestVotersAgreeToOneCandidate(t *testing.T) {
	const limit = time.Second
	candidate := func(id string, index uint64) ReplaceRequest {
		return ReplaceRequest{ID: id, LastTerm: 3, LastIndex: index}
	}
	for _, c := range []struct {
		name  string
		first ReplaceRequest
		later time.Duration
		then  ReplaceRequest
		want  bool
	}{
		{"the same candidate again", candidate("s2", 7), 0, candidate("s2", 7), true},
		{"another one with a newer log", candidate("s2", 7), 0, candidate("s3", 8), true},
		{"another one with the same log and a lower ID", candidate("s2", 7), 0, candidate("s0", 7), true},
		{"another one with the same log and a higher ID", candidate("s2", 7), 0, candidate("s3", 7), false},
		{"another one later", candidate("s2", 7), limit, candidate("s3", 7), true},
		{"this server, with the same log", candidate("s3", 7), 0, candidate("s1", 7), false},
		{"this server, with a newer log", candidate("s3", 7), 0, candidate("s1", 8), true},
		{"one with a newer log than this server", candidate("s1", 7), 0, candidate("s2", 8), true},
		{"one with an older log than this server", candidate("s1", 7), 0, candidate("s0", 6), false},
		{"one with the same log and a lower ID than this server", candidate("s1", 7), 0, candidate("s0", 7), true},
		{"one with the same log and a higher ID than this server", candidate("s1", 7), 0, candidate("s2", 7), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &leaderMonitor{cfg: &Config{ID: "s1"}}
				if !s.tryPledgeSupport(c.first, limit) {
					t.Fatalf("favour(%+v) = false for the first candidate", c.first)
				}
				time.Sleep(c.later)
				if got := s.tryPledgeSupport(c.then, limit); got != c.want {
					t.Errorf("favour(%+v) = %t after %+v, want %t", c.then, got, c.first, c.want)
				}
			})
		})
	}
}
