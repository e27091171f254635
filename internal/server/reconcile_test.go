package server

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func newMember(name string, status gossip.Status, role string) gossip.Member {
	m := gossip.Member{Name: name, Addr: "10.0.0." + name[len(name)-1:], Port: 8301, Status: status, Tags: map[string]string{
		"dc": "dc1", "id": "id-" + name, "role": role, "build": "1.21.4:abc",
	}}
	if role == "consul" {
		m.Tags["port"], m.Tags["vsn"] = "8300", "2"
	}
	return m
}

func TestReconcile(t *testing.T) {
	const server, client = "consul", "node"
	for _, c := range []struct {
		name    string
		before  []gossip.Member
		extra   *catalog.Registration
		members []gossip.Member
		want    []string
		peers   []string
		writes  int
	}{
		{"new members", nil, nil,
			[]gossip.Member{newMember("s1", gossip.StatusAlive, server), newMember("c2", gossip.StatusAlive, client)},
			[]string{"c2 passing", "s1 passing +consul"}, []string{"+s1"}, 2},
		{"nothing new", []gossip.Member{newMember("c2", gossip.StatusAlive, client)}, nil,
			[]gossip.Member{newMember("c2", gossip.StatusAlive, client)},
			[]string{"c2 passing"}, nil, 0},
		{"a member fails", []gossip.Member{newMember("s1", gossip.StatusAlive, server)}, nil,
			[]gossip.Member{newMember("s1", gossip.StatusFailed, server)},
			[]string{"s1 critical +consul"}, nil, 1},
		{"an invented server that has failed", nil, nil,
			[]gossip.Member{newMember("s2", gossip.StatusFailed, server)}, nil, nil, 0},
		{"a failed client does not become a server", []gossip.Member{newMember("c2", gossip.StatusAlive, client)}, nil,
			[]gossip.Member{newMember("c2", gossip.StatusFailed, server)}, []string{"c2 critical"}, nil, 1},
		{"an unconfirmed server", []gossip.Member{newMember("c2", gossip.StatusAlive, client)}, nil,
			[]gossip.Member{newMember("c2", gossip.StatusNone, server), newMember("s3", gossip.StatusNone, server)},
			[]string{"c2 passing"}, nil, 0},
		{"a member comes back", []gossip.Member{newMember("c2", gossip.StatusFailed, client)}, nil,
			[]gossip.Member{newMember("c2", gossip.StatusAlive, client)},
			[]string{"c2 passing"}, nil, 1},
		{"a server leaves", []gossip.Member{newMember("s1", gossip.StatusAlive, server)}, nil,
			[]gossip.Member{newMember("s1", gossip.StatusLeft, server)},
			nil, []string{"-s1"}, 1},
		{"a member is forgotten", []gossip.Member{newMember("c2", gossip.StatusAlive, client)}, nil,
			nil, nil, nil, 1},
		{"a node registered by hand stays", nil,
			&catalog.Registration{Node: catalog.Node{Node: "ext", Address: "192.0.2.1"}},
			nil, []string{"ext "}, nil, 0},
		{"a member of another datacenter", nil, nil,
			[]gossip.Member{func() gossip.Member { m := newMember("s1", gossip.StatusAlive, server); m.Tags["dc"] = "dc2"; return m }()},
			nil, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixture(t)
			w.mustReconcile(c.before...)
			if c.extra != nil {
				w.registerNode(c.extra)
			}
			w.writes, w.peers = 0, nil
			w.mustReconcile(c.members...)
			if w.writes != c.writes {
				t.Errorf("%d writes, want %d", w.writes, c.writes)
			}
			if diff := cmp.Diff(c.peers, w.peers); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(c.want, w.describeNodes()); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// fixture is a reconciler with a database. It records changes of Raft peers instead of making them.
type fixture struct {
	*reconciler
	t          *testing.T
	index      uint64
	writes     int
	peers      []string
	raft       []consensus.Server
	log        strings.Builder
	rejectNode string // name of the member whose registration fails
}

func newFixture(t *testing.T) *fixture {
	w := &fixture{t: t}
	w.reconciler = &reconciler{
		id: "id-s1", dc: "dc1", db: storetest.Open(t, catalog.Module()), log: slog.New(slog.NewTextHandler(&w.log, nil)),
		apply: func(_ context.Context, typ uint8, body codec.Message) (any, error) {
			if r, ok := body.(*catalog.Registration); ok && r.Node.Node == w.rejectNode {
				return nil, failure.New(failure.Invalid, "registration refused")
			}
			w.index++
			w.writes++
			return storetest.TryApply(t, w.db, w.index, typ, body)
		},
		addPeer:            func(_ context.Context, s gossip.Server) error { w.peers = append(w.peers, "+"+s.Name); return nil },
		removePeer:         func(_ context.Context, s gossip.Server) error { w.peers = append(w.peers, "-"+s.Name); return nil },
		responds:           func(context.Context, string, string) bool { return true },
		raftPeers:          func() ([]consensus.Server, error) { return w.raft, nil },
		forceLeave:         func(name string) { w.peers = append(w.peers, "left "+name) },
		removeReplacedPeer: func(_ context.Context, id, addr string) error { w.peers = append(w.peers, "-"+id+"@"+addr); return nil },
	}
	w.resetForTerm()
	return w
}

func (w *fixture) mustReconcile(members ...gossip.Member) (wait time.Duration) {
	w.t.Helper()
	wait, err := w.reconciler.reconcileMembers(w.t.Context(), members)
	w.forceLeaves.Wait()
	if err != nil {
		w.t.Fatal(err)
	}
	return wait
}

func (w *fixture) registerNode(r *catalog.Registration) {
	w.index++
	storetest.Apply(w.t, w.db, w.index, catalog.TypeRegister, r)
}

// describeNodes returns each node with the states of its checks and its first service.
func (w *fixture) describeNodes() []string {
	w.t.Helper()
	tx, _ := w.db.Read()
	nodes, _, err := catalog.Nodes(nil, tx)
	if err != nil {
		w.t.Fatal(err)
	}
	var got []string
	for _, n := range nodes {
		line := n.Node + " "
		checks, _, err := catalog.NodeChecks(nil, tx, n.Node)
		if err != nil {
			w.t.Fatal(err)
		}
		for _, ch := range checks {
			line += ch.Status
		}
		if _, services, _, _ := catalog.NodeServices(nil, tx, n.Node); len(services) > 0 {
			line += fmt.Sprint(" +", services[0].Service)
		}
		got = append(got, line)
	}
	slices.Sort(got)
	return got
}

// withAddrAndTags returns a copy of the member with other tags and, unless it is "", another address.
func withAddrAndTags(m gossip.Member, addr string, tags ...string) gossip.Member {
	m.Tags = maps.Clone(m.Tags)
	for i := 0; i < len(tags); i += 2 {
		m.Tags[tags[i]] = tags[i+1]
	}
	if addr != "" {
		m.Addr = addr
	}
	return m
}

// TestReplacedMember restarts members with another ID, address, name or role.
func TestReplacedMember(t *testing.T) {
	const server, client = "consul", "node"
	alive, failed := gossip.StatusAlive, gossip.StatusFailed
	web := &catalog.Service{ID: "web", Service: "web"}
	for _, c := range []struct {
		name   string
		before gossip.Member
		after  []gossip.Member
		want   []string // node, its ID and address, and its service
		peers  []string
		passes bool // the service web is never without a passing node
	}{
		{"a client with a new id", newMember("c2", alive, client), []gossip.Member{withAddrAndTags(newMember("c2", alive, client), "", "id", "new")},
			[]string{"c2 new 10.0.0.2 web"}, nil, true},
		{"a server with a new id", newMember("s2", alive, server), []gossip.Member{withAddrAndTags(newMember("s2", alive, server), "", "id", "new")},
			[]string{"s2 new 10.0.0.2 consul web"}, []string{"-id-s2@10.0.0.2:8300", "+s2"}, true},
		{"a server with a new log", newMember("s2", alive, server), []gossip.Member{withAddrAndTags(newMember("s2", alive, server), "", "raft_id", "new")},
			[]string{"s2 id-s2 10.0.0.2 consul web"}, []string{"+s2"}, true},
		{"a failed server with a new id", newMember("s2", failed, server), []gossip.Member{withAddrAndTags(newMember("s2", alive, server), "", "id", "new")},
			[]string{"s2 new 10.0.0.2 consul web"}, []string{"-id-s2@10.0.0.2:8300", "+s2"}, false},
		{"a failed client with a new id and address", newMember("c2", failed, client), []gossip.Member{withAddrAndTags(newMember("c2", alive, client), "10.0.0.9", "id", "new")},
			[]string{"c2 new 10.0.0.9"}, nil, false},
		{"a failed server with a new id and address", newMember("s2", failed, server), []gossip.Member{withAddrAndTags(newMember("s2", alive, server), "10.0.0.9", "id", "new")},
			[]string{"s2 new 10.0.0.9 consul"}, []string{"-id-s2@10.0.0.2:8300", "+s2"}, false},
		{"a server at a new address", newMember("s2", alive, server), []gossip.Member{withAddrAndTags(newMember("s2", alive, server), "10.0.0.9")},
			[]string{"s2 id-s2 10.0.0.9 consul web"}, []string{"-id-s2@10.0.0.2:8300", "+s2"}, true},
		{"a server that becomes a client", newMember("s2", alive, server), []gossip.Member{newMember("s2", alive, client)},
			[]string{"s2 id-s2 10.0.0.2 web"}, []string{"-id-s2@10.0.0.2:8300"}, true},
		{"a client that becomes a server", newMember("c2", alive, client), []gossip.Member{newMember("c2", alive, server)},
			[]string{"c2 id-c2 10.0.0.2 consul web"}, []string{"+c2"}, true},
		{"a client with a new name", newMember("c2", alive, client),
			[]gossip.Member{withAddrAndTags(newMember("new2", alive, client), "", "id", "id-c2"), newMember("c2", failed, client)},
			[]string{"new2 id-c2 10.0.0.2"}, nil, false},
		{"a server with a new name", newMember("s2", alive, server),
			[]gossip.Member{withAddrAndTags(newMember("new2", alive, server), "", "id", "id-s2"), newMember("s2", gossip.StatusLeft, server)},
			[]string{"new2 id-s2 10.0.0.2 consul"}, []string{"+new2"}, false},
		{"a client with a new name and id", newMember("c2", alive, client), []gossip.Member{newMember("c2", failed, client), newMember("new2", alive, client)},
			[]string{"c2 id-c2 10.0.0.2 web", "new2 id-new2 10.0.0.2"}, []string{"left c2"}, false},
		{"a name in another letter case", newMember("c2", alive, client), []gossip.Member{newMember("C2", alive, client), newMember("c2", failed, client)},
			[]string{"C2 id-C2 10.0.0.2 web"}, nil, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixture(t)
			running := c.before
			running.Status = alive
			w.mustReconcile(running)
			w.mustReconcile(c.before)
			w.registerNode(&catalog.Registration{Node: catalog.Node{Node: c.before.Name}, SkipNodeUpdate: true, Service: web})
			w.peers = nil
			apply := w.apply
			w.apply = func(ctx context.Context, typ uint8, body codec.Message) (any, error) {
				v, err := apply(ctx, typ, body)
				tx, _ := w.db.Read()
				found, _ := catalog.InstanceHealths(tx, catalog.Target{Service: "web"})
				if c.passes && (len(found) != 1 || !found[0].Passing()) {
					t.Errorf("after write %d the service has no passing instance", w.writes)
				}
				return v, err
			}
			w.mustReconcile(c.after...)
			writes := w.writes
			w.mustReconcile(c.after...)
			if w.writes != writes {
				t.Errorf("%d more writes although nothing changed", w.writes-writes)
			}
			tx, _ := w.db.Read()
			nodes, _, _ := catalog.Nodes(nil, tx)
			var got []string
			for _, n := range nodes {
				line := n.Node + " " + n.ID + " " + n.Address
				_, services, _, _ := catalog.NodeServices(nil, tx, n.Node)
				for _, s := range services {
					line += " " + s.ID
				}
				got = append(got, line)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(c.peers, slices.Compact(w.peers)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestFailureOfOneMemberDoesNotDelayOthers reconciles a member that cannot be registered together with
// another one.
func TestFailureOfOneMemberDoesNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		w.rejectNode = "c2"
		bad, good := newMember("c2", gossip.StatusAlive, "node"), newMember("c3", gossip.StatusAlive, "node")
		for range 60 {
			time.Sleep(min(time.Second, w.mustReconcile(bad, good)))
		}
		if got := w.describeNodes(); !slices.Equal(got, []string{"c3 passing"}) {
			t.Fatalf("nodes are %q", got)
		}
		if got := strings.Count(w.log.String(), "registration refused"); got != 1 || !strings.Contains(w.log.String(), "node=c2 address=10.0.0.2") {
			t.Errorf("the failure was logged %d times, want once with name and address:\n%s", got, w.log.String())
		}
		if wait := w.mustReconcile(bad, good); wait > maxBackoff {
			t.Errorf("the next attempt is after %s, want at most %s", wait, maxBackoff)
		}
		good.Status = gossip.StatusFailed
		w.mustReconcile(bad, good)
		if got := w.describeNodes(); !slices.Equal(got, []string{"c3 critical"}) {
			t.Errorf("after a failure nodes are %q", got)
		}
		w.rejectNode = ""
		bad.Addr = "10.0.0.22" // a changed member is retried immediately
		w.mustReconcile(bad, good)
		if got := w.describeNodes(); !slices.Equal(got, []string{"c2 passing", "c3 critical"}) {
			t.Errorf("at the end nodes are %q", got)
		}
	})
}

// TestNameConflict reports another host with the name of a healthy node, which gossip does for a moment if both start
// at the same time.
func TestNameConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		first := newMember("c2", gossip.StatusAlive, "node")
		second := withAddrAndTags(first, "10.0.0.9", "id", "other")
		w.mustReconcile(first)
		w.registerNode(&catalog.Registration{Node: catalog.Node{Node: "c2"}, SkipNodeUpdate: true, Service: &catalog.Service{ID: "web", Service: "web"}})
		for _, status := range []gossip.Status{gossip.StatusAlive, gossip.StatusFailed} {
			second.Status = status
			for range 10 {
				w.mustReconcile(second)
				time.Sleep(time.Second)
			}
			if got := w.describeNodes(); !slices.Equal(got, []string{"c2 passing +web"}) {
				t.Fatalf("while the second machine is %s, nodes are %q", status, got)
			}
		}
		w.mustReconcile(first)
		second.Status = gossip.StatusAlive
		for start := time.Now(); time.Since(start) < 2*nameConflictTimeout; {
			time.Sleep(w.mustReconcile(second))
		}
		if got := w.describeNodes(); !slices.Equal(got, []string{"c2 passing"}) {
			t.Errorf("after the first machine stopped, nodes are %q", got)
		}
	})
}

// TestNameConflictOfServer reports another host with the name of a healthy server, which must stay in Raft and in the
// catalog.
func TestNameConflictOfServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		first := newMember("s2", gossip.StatusAlive, "consul")
		w.mustReconcile(first)
		w.peers = nil
		for _, role := range []string{"consul", "node"} {
			w.mustReconcile(withAddrAndTags(newMember("s2", gossip.StatusAlive, role), "10.0.0.9", "id", "other"))
			if got := w.describeNodes(); !slices.Equal(got, []string{"s2 passing +consul"}) || len(w.peers) > 0 {
				t.Errorf("another machine with the role %s: nodes are %q, changes of Raft are %q", role, got, w.peers)
			}
		}
	})
}

// TestFailedNodeWithNameFromOtherCluster removes a member that shares its name with a member of another cluster.
func TestFailedNodeWithNameFromOtherCluster(t *testing.T) {
	w := newFixture(t)
	self := withAddrAndTags(newMember("s1", gossip.StatusAlive, "consul"), "", "cluster", "a")
	w.mustReconcile(self, withAddrAndTags(newMember("c2", gossip.StatusAlive, "node"), "", "cluster", "a"))
	w.mustReconcile(self, withAddrAndTags(newMember("c2", gossip.StatusAlive, "node"), "", "cluster", "b"))
	if got := w.describeNodes(); !slices.Equal(got, []string{"s1 passing +consul"}) {
		t.Errorf("nodes are %q, want only that of the own cluster", got)
	}
}

// TestReapContinuesAfterRejection removes two members, one of which cannot be deregistered.
func TestReapContinuesAfterRejection(t *testing.T) {
	w := newFixture(t)
	w.mustReconcile(newMember("c2", gossip.StatusAlive, "node"), newMember("c3", gossip.StatusAlive, "node"))
	apply := w.apply
	w.apply = func(ctx context.Context, typ uint8, body codec.Message) (any, error) {
		if r, ok := body.(*catalog.Removal); ok && r.Node == "c2" {
			return nil, failure.New(failure.Invalid, "deregistration refused")
		}
		return apply(ctx, typ, body)
	}
	if _, err := w.reconciler.reconcileMembers(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "reap node c2") {
		t.Errorf("the error is %v, want that of node c2", err)
	}
	if got := w.describeNodes(); !slices.Equal(got, []string{"c2 passing"}) {
		t.Errorf("nodes are %q", got)
	}
}

// TestFailedMemberIsRemovedOnce reconciles again while a failed member is being removed.
func TestFailedMemberIsRemovedOnce(t *testing.T) {
	w := newFixture(t)
	removed, calls := make(chan struct{}), make(chan string, 10)
	w.forceLeave = func(name string) { calls <- name; <-removed }
	for range 5 {
		if _, err := w.reconciler.reconcileMembers(t.Context(), []gossip.Member{newMember("c2", gossip.StatusFailed, "node"), newMember("new2", gossip.StatusAlive, "node")}); err != nil {
			t.Fatal(err)
		}
	}
	close(removed)
	w.forceLeaves.Wait()
	if len(calls) != 1 {
		t.Errorf("%d removals were started, want 1", len(calls))
	}
}

// TestNodesStayUntilMembersReconnect restarts the only server, which becomes the leader before it has found
// its clients again.
func TestNodesStayUntilMembersReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		c2, c3 := newMember("c2", gossip.StatusAlive, "node"), newMember("c3", gossip.StatusAlive, "node")
		w.mustReconcile(c2, c3)
		w.resetForTerm()
		wait := w.mustReconcile()
		if got := w.describeNodes(); len(got) != 2 || wait > absentGracePeriod {
			t.Fatalf("immediately nodes are %q, the next comparison is after %s", got, wait)
		}
		time.Sleep(time.Second)
		w.mustReconcile(c2)
		time.Sleep(absentGracePeriod)
		w.mustReconcile(c2)
		if got := w.describeNodes(); !slices.Equal(got, []string{"c2 passing"}) {
			t.Errorf("later nodes are %q", got)
		}
	})
}

// TestAbsentNodes starts the reconciler, as after a restart or a restore, with a healthy node that gossip does not
// know.
func TestAbsentNodes(t *testing.T) {
	s2 := newMember("s2", gossip.StatusAlive, "consul")
	never, always := func(int) bool { return false }, func(int) bool { return true }
	for _, c := range []struct {
		name     string
		responds func(probe int) bool
		members  []gossip.Member
		want     string // node and address after ten seconds
	}{
		{"a dead node fails", never, nil, "s2 critical +consul 10.0.0.2"},
		{"a node that runs has time to rejoin", always, nil, "s2 passing +consul 10.0.0.2"},
		{"two lost probes in a row are tolerated", func(n int) bool { return n%3 == 0 }, nil, "s2 passing +consul 10.0.0.2"},
		{"a node that dies before it rejoins fails", func(n int) bool { return n == 1 }, nil, "s2 critical +consul 10.0.0.2"},
		{"gossip decides about a member", never, []gossip.Member{s2}, "s2 passing +consul 10.0.0.2"},
		{"a new server gets the name of a dead one", never,
			[]gossip.Member{withAddrAndTags(s2, "10.0.0.9", "id", "new")}, "s2 passing +consul 10.0.0.9"},
		{"a new server waits for the name of one that runs", always,
			[]gossip.Member{withAddrAndTags(s2, "10.0.0.9", "id", "new")}, "s2 passing +consul 10.0.0.2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t)
				w.mustReconcile(s2)
				probes := 0
				w.responds = func(context.Context, string, string) bool { probes++; return c.responds(probes) }
				w.rosterComplete, w.observeDuration = func() bool { return true }, func(time.Time) {}
				w.members = func() ([]gossip.Member, <-chan struct{}) { return c.members, nil }
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if err := w.run(ctx); err != nil {
					t.Fatal(err)
				}
				if got := strings.Join(append(w.describeNodes(), w.nodeAddress("s2")), " "); got != c.want {
					t.Errorf("got %q after %d probes, want %q", got, probes, c.want)
				}
			})
		})
	}
}

func TestReconcileStopsIfNoWriteIsPossible(t *testing.T) {
	w := newFixture(t)
	tried := 0
	w.apply = func(context.Context, uint8, codec.Message) (any, error) {
		tried++
		return nil, failure.New(failure.NoLeader, "no leader")
	}
	_, err := w.reconciler.reconcileMembers(t.Context(), []gossip.Member{newMember("c1", gossip.StatusAlive, "node"), newMember("c2", gossip.StatusAlive, "node")})
	if !failure.Is(err, failure.NoLeader) || tried != 1 {
		t.Errorf("tried %d times, error %v", tried, err)
	}
}

// TestMemberThatKeepsLeavingIsAPeer covers a force-leave of a server that has restarted already: gossip
// reports it as leaving from then on.
func TestMemberThatKeepsLeavingIsAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		s2 := newMember("s2", gossip.StatusLeaving, "consul")
		wait := w.mustReconcile(s2)
		if len(w.peers) > 0 || wait > leaveTimeout {
			t.Fatalf("immediately peers change by %q, the next comparison is after %s", w.peers, wait)
		}
		time.Sleep(wait)
		if w.mustReconcile(s2); !slices.Equal(w.peers, []string{"+s2"}) {
			t.Errorf("after %s peers change by %q, want s2 added", wait, w.peers)
		}
	})
}

func TestGossipDoesNotChangeExternalNodes(t *testing.T) {
	statuses := []gossip.Status{gossip.StatusAlive, gossip.StatusLeaving, gossip.StatusFailed, gossip.StatusLeft}
	for _, c := range []struct {
		name, externalID string
		member           gossip.Member
	}{
		{"its name", "", newMember("db9", 0, "node")},
		{"its name in another letter case", "", newMember("DB9", 0, "node")},
		{"its name and no ID", "", withAddrAndTags(newMember("db9", 0, "node"), "192.0.2.1", "id", "")},
		{"its name and another ID", "ext", newMember("db9", 0, "node")},
		{"its name and address", "ext", withAddrAndTags(newMember("db9", 0, "node"), "192.0.2.1")},
		{"its name, ID and address", "ext", withAddrAndTags(newMember("db9", 0, "node"), "192.0.2.1", "id", "ext")},
		{"its ID", "ext", withAddrAndTags(newMember("other9", 0, "node"), "", "id", "ext")},
		{"its ID in another letter case", "ext", withAddrAndTags(newMember("other9", 0, "node"), "", "id", "EXT")},
		{"a server with its name", "", newMember("db9", 0, "consul")},
	} {
		for _, status := range statuses {
			m := c.member
			m.Status = status
			if m.Tags["role"] == "consul" && isAliveOrLeaving(&m) {
				m.Status = gossip.StatusNone // as the roster reports it
			}
			t.Run(c.name+"/"+status.String(), func(t *testing.T) {
				w := newFixture(t)
				w.registerNode(&catalog.Registration{
					Node:    catalog.Node{Node: "db9", ID: c.externalID, Address: "192.0.2.1"},
					Service: &catalog.Service{ID: "db", Service: "db"},
				})
				w.mustReconcile(m)
				w.mustReconcile() // the member is reaped
				if got := w.describeNodes(); w.writes != 0 || !slices.Equal(got, []string{"db9  +db"}) {
					t.Errorf("got %d writes and the nodes %q, want the external node unchanged", w.writes, got)
				}
			})
		}
	}
}

// nodeAddress returns the address of a node, or "" if it does not exist.
func (w *fixture) nodeAddress(name string) string {
	tx, _ := w.db.Read()
	if n, _ := catalog.NodeByName(tx, name); n != nil {
		return n.Address
	}
	return ""
}

func TestGossipDoesNotReplaceUnresponsiveRaftPeer(t *testing.T) {
	alive, failed := gossip.StatusAlive, gossip.StatusFailed
	client := newMember("s2", alive, "node")
	for name, members := range map[string][]gossip.Member{
		"a client at its address":        {client},
		"a client at another address":    {withAddrAndTags(client, "10.0.0.9")},
		"a client with another ID":       {withAddrAndTags(client, "10.0.0.9", "id", "x")},
		"a client with its name in caps": {withAddrAndTags(newMember("S2", alive, "node"), "10.0.0.9")},
		"a client with its ID":           {withAddrAndTags(newMember("c9", alive, "node"), "", "id", "ID-S2")},
		"a failed client with its ID":    {withAddrAndTags(newMember("c9", failed, "node"), "", "id", "id-s2")},
		"a client that left":             {newMember("s2", gossip.StatusLeft, "node")},
		"another name at its address":    {newMember("c2", alive, "node"), newMember("s2", failed, "consul")},
		"another server that left":       {withAddrAndTags(newMember("s2", gossip.StatusLeft, "consul"), "", "id", "x")},
		"no member":                      nil,
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.raft = []consensus.Server{{ID: "id-s2", Address: "10.0.0.2:8300"}}
			w.mustReconcile(newMember("s2", alive, "consul"))
			w.mustReconcile(newMember("s2", failed, "consul"))
			w.peers = nil
			w.mustReconcile(members...)
			if got := w.describeNodes(); !slices.Contains(got, "s2 critical +consul") || w.nodeAddress("s2") != "10.0.0.2" || len(w.peers) > 0 {
				t.Errorf("got the nodes %q, s2 at %q and the Raft changes %q, want s2 unchanged", got, w.nodeAddress("s2"), w.peers)
			}
		})
	}
}

func TestServerBecomesAClientAfterItsRemovalFromRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		w.raft = []consensus.Server{{ID: "id-s2", Address: "10.0.0.2:8300"}}
		w.mustReconcile(newMember("s2", gossip.StatusAlive, "consul"))
		client := newMember("s2", gossip.StatusAlive, "node")
		time.Sleep(w.mustReconcile(client))
		w.raft = nil
		w.mustReconcile(client)
		if got, want := w.describeNodes(), []string{"s2 passing"}; !slices.Equal(got, want) {
			t.Errorf("got the nodes %q, want %q", got, want)
		}
	})
}

// TestExistingMemberDoesNotMoveAnExternalNode registers a node whose name a forged member already has.
func TestExistingMemberDoesNotMoveAnExternalNode(t *testing.T) {
	forged := newMember("db9", gossip.StatusAlive, "node")
	atNode := withAddrAndTags(forged, "192.0.2.1")
	for name, steps := range map[string][]gossip.Member{
		"unchanged":                    {forged},
		"with another ID":              {withAddrAndTags(forged, "", "id", "x")},
		"after a visit to its address": {atNode, forged},
		"after a visit with a new ID":  {atNode, withAddrAndTags(atNode, "", "id", "x"), withAddrAndTags(forged, "", "id", "x")},
		"after it left":                {newMember("db9", gossip.StatusLeft, "node"), forged},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.mustReconcile(forged)
			w.registerNode(&catalog.Registration{
				Node:    catalog.Node{Node: "db9", Address: "192.0.2.1"},
				Service: &catalog.Service{ID: "db", Service: "db"},
			})
			for _, m := range steps {
				w.mustReconcile(m)
			}
			if got := w.nodeAddress("db9"); got != "192.0.2.1" {
				t.Errorf("got the address %q, want the registered one", got)
			}
		})
	}
}

// TestOverwrittenAgentNodeTracksGossip registers an agent's node through the catalog API, which removes its ID and
// metadata.
func TestOverwrittenAgentNodeTracksGossip(t *testing.T) {
	w := newFixture(t)
	w.mustReconcile(newMember("c2", gossip.StatusAlive, "node"))
	w.registerNode(&catalog.Registration{Node: catalog.Node{Node: "c2", Address: "10.0.0.2"}})
	w.mustReconcile(newMember("c2", gossip.StatusFailed, "node"))
	if got, want := w.describeNodes(), []string{"c2 critical"}; !slices.Equal(got, want) {
		t.Errorf("got the nodes %q, want %q", got, want)
	}
}

func TestNodeRegisteredByItsAgentGetsSerfHealth(t *testing.T) {
	w := newFixture(t)
	w.registerNode(&catalog.Registration{
		Node: catalog.Node{Node: "c2", ID: "id-c2", Address: "10.0.0.2", Meta: catalog.Labels{segmentKey: ""}},
	})
	w.mustReconcile(newMember("c2", gossip.StatusAlive, "node"))
	if got, want := w.describeNodes(), []string{"c2 passing"}; !slices.Equal(got, want) {
		t.Errorf("got the nodes %q, want %q", got, want)
	}
}

// TestReconcileWaitsForTheRoster starts a leader that has not probed the other servers yet, while gossip reports that
// one left.
func TestReconcileWaitsForTheRoster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t)
		s2 := newMember("s2", gossip.StatusAlive, "consul")
		w.mustReconcile(s2)
		probed := time.Now().Add(time.Second)
		w.peers, w.observeDuration = nil, func(time.Time) {}
		w.rosterComplete = func() bool { return time.Now().After(probed) }
		w.members = func() ([]gossip.Member, <-chan struct{}) {
			if w.rosterComplete() {
				return []gossip.Member{s2}, nil
			}
			return []gossip.Member{newMember("s2", gossip.StatusLeft, "consul")}, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := w.run(ctx); err != nil {
			t.Fatal(err)
		}
		if want := []string{"+s2"}; !slices.Equal(w.peers, want) {
			t.Errorf("got the Raft changes %q, want %q", w.peers, want)
		}
	})
}

func TestConsulServiceListsEnabledGRPCPorts(t *testing.T) {
	meta := newConsulServiceEntry(gossip.Member{}, gossip.Server{GRPCPort: 8502}).Meta
	if _, hasTLS := meta["grpc_tls_port"]; hasTLS || meta["grpc_port"] != "8502" {
		t.Errorf("got %v, want grpc_port 8502 and no grpc_tls_port", meta)
	}
}
