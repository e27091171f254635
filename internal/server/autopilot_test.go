package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftautopilot "github.com/hashicorp/raft-autopilot"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, io.ErrUnexpectedEOF }
func (noopFSM) Restore(io.ReadCloser) error         { return nil }

func alwaysFalse(raft.ServerID) bool { return false }

// probeAs returns a probe with the same result for every server.
func probeAs(responds, readReplica bool) func(raft.ServerID) (bool, bool) {
	return func(raft.ServerID) (bool, bool) { return responds, readReplica }
}

// newSingleNodeLeader returns the Raft of server "a", the leader and only server of a cluster.
func newSingleNodeLeader(t *testing.T) (*raft.Raft, raft.ServerAddress) {
	t.Helper()
	address, transport := raft.NewInmemTransport("")
	logs, c := raft.NewInmemStore(), raft.DefaultConfig()
	c.LocalID, c.LogOutput = "a", io.Discard
	r, err := raft.NewRaft(c, noopFSM{}, logs, logs, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	if err := r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: address}}}).Error(); err != nil {
		t.Fatal(err)
	}
	if !<-r.LeaderCh() {
		t.Fatal("no leader")
	}
	return r, address
}

// TestDeadOrRemovedServerGetsNoVote promotes a server that died or was removed after autopilot's
// decision.
func TestDeadOrRemovedServerGetsNoVote(t *testing.T) {
	t.Parallel()
	r, address := newSingleNodeLeader(t)
	dead := guardedRaft{r, probeAs(false, false), alwaysFalse, nil}
	if err := r.AddNonvoter("b", "b:1", 0, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}
	if err := dead.AddVoter("b", "b:1", 0, time.Minute).Error(); err == nil {
		t.Error("a server that does not answer got a vote")
	}
	if err := dead.AddVoter("a", address, 0, time.Minute).Error(); err != nil {
		t.Errorf("the address of a voter: %v", err)
	}
	if err := r.RemoveServer("b", 0, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}
	p := guardedRaft{r, probeAs(true, false), alwaysFalse, nil}
	if err := p.AddVoter("removed", "removed:1", 0, time.Minute).Error(); err == nil {
		t.Error("a server that was removed got a vote")
	}
	if err := p.AddVoter("a", address, 0, time.Minute).Error(); err != nil {
		t.Errorf("a server in the configuration: %v", err)
	}
	now := r.GetConfiguration()
	if err := now.Error(); err != nil || len(now.Configuration().Servers) != 1 {
		t.Errorf("servers %v, %v", now.Configuration().Servers, err)
	}
}

func TestServerRemovedDuringItsProbeIsNotAddedAgain(t *testing.T) {
	t.Parallel()
	r, _ := newSingleNodeLeader(t)
	if err := r.AddNonvoter("b", "b:1", 0, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}
	removeAndRespond := func(id raft.ServerID) (responds, readReplica bool) {
		return r.RemoveServer(id, 0, time.Minute).Error() == nil, false
	}
	err := guardedRaft{r, removeAndRespond, alwaysFalse, nil}.AddVoter("b", "b:1", 0, time.Minute).Error()
	if servers := r.GetConfiguration().Configuration().Servers; err == nil || len(servers) != 1 {
		t.Errorf("got the servers %v and the error %v, want only a and an error", servers, err)
	}
}

// TestReplacedServerInRaft restarts servers with new logs, IDs and addresses.
func TestReplacedServerInRaft(t *testing.T) {
	t.Parallel()
	r, address := newSingleNodeLeader(t)
	server := func(name, id, addr string) gossip.Server {
		return gossip.Server{ID: "node-" + name, RaftID: id, Name: name, Datacenter: "dc1", Addr: addr, Status: gossip.StatusAlive}
	}
	known := []gossip.Server{server("a", "a", string(address))}
	db := storetest.Open(t, clusterinfo.Module())
	storetest.Apply(t, db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: "x", Format: 2})
	s := &autopilotDelegate{
		id: "a", dc: "dc1", log: slog.New(slog.DiscardHandler), db: db,
		fetchProgress: func(_ context.Context, s gossip.Server) (*logProgress, error) {
			if s.Name == "silent" {
				return nil, failure.New(failure.Unavailable, "connection refused")
			}
			if s.Name == "old" {
				return &logProgress{Format: 1}, nil
			}
			return &logProgress{Format: 2}, nil
		},
		servers: func() []gossip.Server { return known },
		peers: func() (servers []consensus.Server, err error) {
			f := r.GetConfiguration()
			for _, s := range f.Configuration().Servers {
				servers = append(servers, consensus.Server{ID: string(s.ID), Address: string(s.Address)})
			}
			return servers, f.Error()
		},
	}
	s.pilot = sync.OnceValue(func() *raftautopilot.Autopilot {
		return raftautopilot.New(guardedRaft{r, probeAs(true, false), alwaysFalse, nil}, s)
	})
	for _, c := range []struct {
		name  string
		known []gossip.Server // besides a; the first one is added
		old   [2]string       // or the node ID and address of a replaced server
		want  string
		kind  failure.Kind
	}{
		{name: "a new server", known: []gossip.Server{server("b", "b", "b:1")}, want: "a b@b:1"},
		{name: "a server of a version that does not support the log", known: []gossip.Server{server("old", "old", "old:1")}, want: "a b@b:1", kind: failure.Conflict},
		{name: "a new log at the same address", known: []gossip.Server{server("b", "b2", "b:1")}, want: "a b2@b:1"},
		{name: "a new address", known: []gossip.Server{server("b", "b2", "b:2")}, want: "a b2@b:2"},
		{name: "a new server that does not confirm its ID", known: []gossip.Server{server("silent", "x", "b:2")},
			want: "a b2@b:2", kind: failure.Conflict},
		{name: "a new address at which the server does not confirm its ID", known: []gossip.Server{server("silent", "b2", "x:1")},
			want: "a b2@b:2", kind: failure.Conflict},
		{name: "the address of a server that gossip no longer knows", known: []gossip.Server{server("c", "c", "b:2")}, want: "a c@b:2"},
		{name: "a replaced server that is known at a new address", known: []gossip.Server{server("c", "c", "c:1")}, old: [2]string{"c", "b:2"}, want: "a c@b:2"},
		{name: "a replaced server, found by address", old: [2]string{"x", "b:2"}, want: "a"},
	} {
		known = append(known[:1:1], c.known...)
		var err error
		if c.old[0] != "" {
			err = s.removeReplacedPeer(t.Context(), c.old[0], c.old[1])
		} else {
			err = s.addOrUpdateRaftPeer(t.Context(), c.known[0])
		}
		if failure.KindOf(err) != c.kind || (err != nil) != (c.kind != 0) {
			t.Errorf("%s: error %v", c.name, err)
		}
		peers, err := s.peers()
		if err != nil {
			t.Fatal(err)
		}
		got := "a"
		for _, p := range peers {
			if p.ID != "a" {
				got += " " + p.ID + "@" + p.Address
			}
		}
		if got != c.want {
			t.Errorf("%s: peers are %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPromotions(t *testing.T) {
	t.Parallel()
	now := time.Now()
	state := func(voters int, healthy bool, since time.Duration) *raftautopilot.State {
		s := &raftautopilot.State{Servers: map[raft.ServerID]*raftautopilot.ServerState{
			"new": {State: raftautopilot.RaftNonVoter, Health: raftautopilot.ServerHealth{Healthy: healthy, StableSince: now.Add(-since)}},
		}}
		for i := range voters {
			id := raft.ServerID(strconv.Itoa(i))
			s.Voters, s.Servers[id] = append(s.Voters, id), &raftautopilot.ServerState{State: raftautopilot.RaftVoter}
		}
		return s
	}
	for _, c := range []struct {
		name  string
		state *raftautopilot.State
		want  int
	}{
		{"a third voter", state(2, true, time.Second), 1},
		{"a third voter that is unhealthy", state(2, false, time.Minute), 0},
		{"a second voter has to be stable", state(1, true, time.Second), 0},
		{"a fourth voter has to be stable", state(3, true, time.Second), 0},
		{"a stable server", state(3, true, time.Minute), 1},
	} {
		changes := promotionPolicy{Promoter: raftautopilot.DefaultPromoter()}.CalculatePromotionsAndDemotions(
			&raftautopilot.Config{ServerStabilizationTime: 10 * time.Second}, c.state)
		if len(changes.Promotions) != c.want {
			t.Errorf("%s: promotions are %v, want %d", c.name, changes.Promotions, c.want)
		}
	}
}

// TestResponsiveServersAreNotRemoved covers a server that has restarted while gossip still reports it as
// failed: its vote is needed if another server is dead.
func TestResponsiveServersAreNotRemoved(t *testing.T) {
	t.Parallel()
	v := promotionPolicy{raftautopilot.DefaultPromoter(), func(id raft.ServerID) bool { return id == "back" }}
	list := func() []*raftautopilot.Server { return []*raftautopilot.Server{{ID: "back"}, {ID: "dead"}} }
	ids := func() []raft.ServerID { return []raft.ServerID{"back", "dead"} }
	failed := &raftautopilot.FailedServers{StaleNonVoters: ids(), StaleVoters: ids(), FailedNonVoters: list(), FailedVoters: list()}
	got := v.FilterFailedServerRemovals(nil, nil, failed)
	for name, ids := range map[string][]raft.ServerID{
		"stale non-voters": got.StaleNonVoters, "stale voters": got.StaleVoters,
		"failed non-voters": {got.FailedNonVoters[0].ID}, "failed voters": {got.FailedVoters[0].ID},
	} {
		if len(ids) != 1 || ids[0] != "dead" {
			t.Errorf("%s to remove: %v, want the dead one", name, ids)
		}
	}
	if len(got.FailedVoters)+len(got.FailedNonVoters) != 2 {
		t.Errorf("failed servers to remove: %v and %v", got.FailedVoters, got.FailedNonVoters)
	}
}

// TestReplacementDoesNotRespondForTheOldServer requests the log position of a server whose address another
// server has now.
func TestReplacementDoesNotRespondForTheOldServer(t *testing.T) {
	t.Parallel()
	old := gossip.Server{RaftID: "old", Addr: "10.0.0.1:8300"}
	if p, err := (&logProgress{ID: "new", LastIndex: 7}).checkSender(old, nil); err == nil {
		t.Errorf("the new server's response counts for the old one: %+v", p)
	}
	for _, id := range []string{"old", ""} { // older versions send no ID
		if p, err := (&logProgress{ID: id, LastIndex: 7}).checkSender(old, nil); err != nil || p.LastIndex != 7 {
			t.Errorf("answer of %q: %+v, %v", id, p, err)
		}
	}
	if _, err := (*logProgress)(nil).checkSender(old, io.EOF); !errors.Is(err, io.EOF) {
		t.Errorf("no answer: %v", err)
	}
}

func TestLastVoterWaitsForAnother(t *testing.T) {
	t.Parallel()
	voter := func(id string) consensus.Server { return consensus.Server{ID: id, Voter: true} }
	for _, c := range []struct {
		name    string
		servers []consensus.Server
		member  string // gossip member besides a
		waits   bool
	}{
		{"alone", []consensus.Server{voter("a")}, "", false},
		{"a new server has no vote yet", []consensus.Server{voter("a"), {ID: "b"}}, "b", true},
		{"a new server is not in the configuration yet", []consensus.Server{voter("a")}, "b", true},
		{"the new server does not answer", []consensus.Server{voter("a"), {ID: "dead"}}, "", false},
		{"another server has a vote", []consensus.Server{voter("a"), voter("b"), {ID: "c"}}, "b", false},
		{"only a read replica would remain", []consensus.Server{voter("a"), {ID: "replica"}}, "replica", false},
		{"a read replica and a new server", []consensus.Server{voter("a"), {ID: "replica"}}, "b", true},
		{"this one is not in the configuration", []consensus.Server{{ID: "b"}}, "b", false},
	} {
		members := []gossip.Server{{RaftID: "a", Status: gossip.StatusAlive}, {RaftID: "left", Status: gossip.StatusLeft}}
		if c.member != "" {
			members = append(members, gossip.Server{RaftID: c.member, Status: gossip.StatusAlive})
		}
		probe := func(id raft.ServerID) (bool, bool) { return id != "dead", id == "replica" }
		got, err := needsSuccessor(withPendingServers(c.servers, members), "a", probe)
		if rejected := c.member == "replica"; got != c.waits || failure.Is(err, failure.Conflict) != rejected {
			t.Errorf("%s: waits %t with error %v, want %t and an error: %t", c.name, got, err, c.waits, rejected)
		}
	}
}

// TestRemovalThatWouldLoseQuorumIsRejected removes one of two voters while the other one is dead.
func TestRemovalThatWouldLoseQuorumIsRejected(t *testing.T) {
	t.Parallel()
	r, _ := newSingleNodeLeader(t)
	if err := r.AddVoter("dead", "dead:1", 0, time.Minute).Error(); err != nil {
		t.Fatal(err)
	}
	p := guardedRaft{r, func(id raft.ServerID) (bool, bool) { return id != "dead", false }, alwaysFalse, nil}
	if err := p.RemoveServer("a", 0, time.Minute).Error(); err == nil || !strings.Contains(err.Error(), "0 of the 1 remaining voters are responding") {
		t.Errorf("the only living voter was removed: %v", err)
	}
	if now := r.GetConfiguration(); now.Error() != nil || len(now.Configuration().Servers) != 2 {
		t.Errorf("servers %v, %v", now.Configuration().Servers, now.Error())
	}
}

func TestActiveServerIsNotRemoved(t *testing.T) {
	t.Parallel()
	r, _ := newSingleNodeLeader(t)
	for _, id := range []raft.ServerID{"stays", "left"} {
		if err := r.AddNonvoter(id, raft.ServerAddress(id+":1"), 0, time.Minute).Error(); err != nil {
			t.Fatal(err)
		}
	}
	p := guardedRaft{r, probeAs(true, false), func(id raft.ServerID) bool { return id == "stays" }, nil}
	if err := p.RemoveServer("stays", 0, time.Minute).Error(); err == nil {
		t.Error("a server that responds and has not left was removed")
	}
	if err := p.RemoveServer("left", 0, time.Minute).Error(); err != nil {
		t.Errorf("remove a server that has left: %v", err)
	}
}

func TestRemovalsAreSpaced(t *testing.T) {
	t.Parallel()
	p := &spacedRemovals{Promoter: raftautopilot.DefaultPromoter()}
	failed := &raftautopilot.FailedServers{StaleVoters: []raft.ServerID{"a"}}
	for pass, want := range []int{0, 0, 0, 0, 1, 0, 0, 0, 0, 1} {
		if got := len(p.FilterFailedServerRemovals(nil, nil, failed).StaleVoters); got != want {
			t.Errorf("pass %d: got %d removals, want %d", pass+1, got, want)
		}
	}
}
