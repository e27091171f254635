package identity_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
)

func TestRaftMessagesNeedTheSameRecovery(t *testing.T) {
	var (
		none  identity.Recovery
		onlyA = identity.Recovery{Generation: 1, Voters: "a"}
		onlyB = identity.Recovery{Generation: 1, Voters: "b"}
		both  = identity.Recovery{Generation: 1, Voters: "b", NonVoters: "a"}
		again = identity.Recovery{Generation: 2, Voters: "b"}
	)
	for _, c := range []struct {
		name                 string
		own, sender          identity.Recovery // of servers a and b
		cluster              string
		raft                 bool
		accepted, superseded bool
	}{
		{"the same file", both, both, "c", true, true, false},
		{"from a removed server", onlyA, none, "c", true, false, false},
		{"to a removed server", none, onlyB, "c", true, false, true},
		{"to a server that a second recovery removed", both, again, "c", true, false, true},
		{"to a listed server that lacks the file", none, both, "c", true, false, false},
		{"different files", onlyA, onlyB, "c", true, false, false},
		{"another cluster", none, onlyB, "other", true, false, false},
		{"a call, which client agents can make too", none, onlyB, "c", false, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			s := mustOpen(t, dir, "a", false)
			if err := s.SetRecovery(c.own, true); err != nil {
				t.Fatal(err)
			}
			if err := s.Join("c", true); err != nil {
				t.Fatal(err)
			}
			s = mustOpen(t, dir, "a", false)
			err := s.AdmitPeer(identity.Peer{Cluster: c.cluster, Server: "b", Recovery: c.sender}, c.raft)
			superseded := false
			select {
			case <-s.Superseded():
				superseded = true
			default:
			}
			if (err == nil) != c.accepted || superseded != c.superseded {
				t.Errorf("got %v and superseded %t, want accepted %t and superseded %t", err, superseded, c.accepted, c.superseded)
			}
		})
	}
}

func TestNewServerAdoptsTheRecovery(t *testing.T) {
	for _, cluster := range []string{"c", ""} {
		leader := identity.Peer{Cluster: cluster, Server: "b", Recovery: identity.Recovery{Generation: 1, Voters: "b"}}
		s := mustOpen(t, t.TempDir(), "a", false)
		if err := s.AdmitPeer(leader, true); err != nil || s.LocalPeer().Recovery != leader.Recovery {
			t.Errorf("cluster %q: got %+v (%v), want %+v", cluster, s.LocalPeer().Recovery, err, leader.Recovery)
		}
		if err := s.AdmitPeer(identity.Peer{Cluster: cluster, Server: "removed"}, true); err == nil {
			t.Errorf("cluster %q: the new server accepts Raft messages of a removed one", cluster)
		}
	}
}
