package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/consensus/consensustest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestMain ignores goroutines that wait for a raft future. If raft stops just after queuing a command, the future never
// resolves, and raft offers no way to cancel the wait.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

// server is a Node with its state machine.
type server struct {
	*consensus.Node
	id      string
	machine *consensustest.FSM
	stop    func() error // stops the Node and returns the error of Run
	wait    func() error // waits until Run returns on its own
}

// cluster is a set of servers on an in-memory network.
type cluster struct {
	t       testing.TB
	net     *consensustest.Network
	servers map[string]*server
	logger  *slog.Logger
	prepare func(*server) // called before a server runs; may be nil
}

func newCluster(t testing.TB) *cluster {
	var w io.Writer = io.Discard
	if os.Getenv("CTL_TEST_LOG") != "" {
		w = os.Stderr
	}
	return &cluster{t: t, net: consensustest.NewNetwork(), servers: map[string]*server{}, logger: slog.New(slog.NewTextHandler(w, nil))}
}

// startServer runs a server and waits until it is ready.
func (c *cluster) startServer(id string, change ...func(*consensus.Config)) *server {
	c.t.Helper()
	s, err := c.tryStartServer(id, change...)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

func (c *cluster) tryStartServer(id string, change ...func(*consensus.Config)) (*server, error) {
	c.t.Helper()
	s := &server{id: id, machine: &consensustest.FSM{}}
	cfg := consensus.DefaultConfig()
	cfg.ID, cfg.Machine = id, s.machine
	cfg.Logger = c.logger.With("server", id)
	cfg.Transport, cfg.Peers = c.net.Join(id)
	for _, f := range change {
		f(&cfg)
	}
	if cfg.Stream != nil {
		cfg.Transport = nil
	}
	var err error
	if s.Node, err = consensus.New(cfg); err != nil {
		return nil, err
	}
	if c.prepare != nil {
		c.prepare(s)
	}
	c.net.Serve(id, s.Node)
	ctx, cancel := context.WithCancel(context.Background())
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- s.Run(ctx, func() { close(ready) }) }()
	s.wait = func() error { err := <-done; done <- err; return err }
	s.stop = func() error { cancel(); return s.wait() }
	select {
	case <-ready:
	case err := <-done:
		cancel()
		return nil, err
	}
	c.servers[id] = s
	return s, nil
}

// stopAll stops all servers. The test fails if one does not stop.
func (c *cluster) stopAll() {
	c.t.Helper()
	for id, s := range c.servers {
		if err := s.stop(); err != nil {
			c.t.Errorf("stop %s: %v", id, err)
		}
		time.Sleep(time.Second) // fake time: the others notice that the server has stopped
	}
	time.Sleep(time.Minute) // fake time: raft's in-memory transport waits for missing responses
}

// newThreeServerCluster starts and bootstraps s1, s2, s3.
func newThreeServerCluster(t testing.TB, change ...func(*consensus.Config)) *cluster {
	t.Helper()
	c := newCluster(t)
	bootstrapThree(t, c, change...)
	return c
}

func bootstrapThree(t testing.TB, c *cluster, change ...func(*consensus.Config)) {
	t.Helper()
	c.bootstrap(3, change...)
}

// bootstrap starts and bootstraps n servers: s1, s2 and so on.
func (c *cluster) bootstrap(n int, change ...func(*consensus.Config)) {
	c.t.Helper()
	var list []consensus.Server
	for i := range n {
		id := fmt.Sprint("s", i+1)
		c.startServer(id, change...)
		list = append(list, consensus.Server{ID: id, Address: id, Voter: true})
	}
	for _, s := range c.servers {
		if err := s.Bootstrap(list); err != nil && !failure.Is(err, failure.Conflict) {
			c.t.Fatal(err)
		}
	}
}

// waitTimeout bounds how long tests wait for an expected state, mostly in fake time.
const waitTimeout = time.Minute

// waitForLeadershipChange waits until a server not in exclude is a ready leader, and returns it.
func (c *cluster) waitForLeader(exclude ...string) *server {
	c.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for time.Now().Before(deadline) {
		for id, s := range c.servers {
			if l := s.Leadership().Get(); l.Ready && !slices.Contains(exclude, id) {
				return s
			}
		}
		s := c.servers["s1"]
		for _, s = range c.servers {
			break
		}
		_, changed := s.Leadership().Watch()
		select {
		case <-changed:
		case <-time.After(5 * time.Millisecond):
		}
	}
	c.t.Fatalf("no leader within %s", waitTimeout)
	return nil
}

func (c *cluster) otherServers(of *server) []*server {
	var out []*server
	for _, s := range c.servers {
		if s != of {
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b *server) int { return int(a.id[1]) - int(b.id[1]) })
	return out
}

func (s *server) mustApply(t testing.TB, cmd string) uint64 {
	t.Helper()
	_, index, err := s.Apply(t.Context(), []byte(cmd))
	if err != nil {
		t.Fatalf("apply %q on %s: %v", cmd, s.id, err)
	}
	return index
}

func (s *server) assertCommands(t testing.TB, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if _, err := s.ReadBarrier(ctx); err != nil {
		t.Errorf("read on %s: %v", s.id, err)
	}
	if got := s.machine.Commands(); !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", s.id, got, want)
	}
}

func TestElectsReplicatesAndSurvivesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		if took := time.Since(start); took > 200*time.Millisecond {
			t.Errorf("the first election took %s", took)
		}
		if l.id != "s1" {
			t.Errorf("%s leads, want the lowest ID", l.id)
		}
		for i := range 10 {
			l.mustApply(t, fmt.Sprint(i))
		}
		want := l.machine.Commands()
		for _, s := range c.servers {
			s.assertCommands(t, want...)
		}
		c.net.Isolate(l.id, true)
		n := c.waitForLeader(l.id)
		n.mustApply(t, "after")
		want = append(want, "after")
		c.net.Isolate(l.id, false)
		for _, s := range c.servers {
			s.assertCommands(t, want...)
		}
		if l.Leadership().Get().IsLeader {
			t.Error("the old leader still leads")
		}
	})
}

func TestSoleServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		s := c.startServer("s1")
		if s.HasState() {
			t.Error("an empty server has state")
		}
		start := time.Now()
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
			t.Fatal(err)
		}
		c.waitForLeader()
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("led after %s", took)
		}
		s.mustApply(t, "x")
		s.assertCommands(t, "x")
		if _, _, err := s.Apply(t.Context(), []byte("!")); !errors.Is(err, consensustest.ErrRejected) {
			t.Errorf("Apply of a refused command = %v", err)
		}
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); !failure.Is(err, failure.Conflict) {
			t.Errorf("second Bootstrap = %v", err)
		}
		if !s.HasState() {
			t.Error("no state after bootstrap")
		}
	})
}

func TestApplyErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		for _, s := range c.otherServers(l) {
			if _, _, err := s.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.NoLeader) {
				t.Errorf("Apply on a follower = %v", err)
			}
		}
		// While the leader is isolated, only its own log has the entry, which may be committed
		// later or not.
		c.net.Isolate(l.id, true)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, _, err := l.Apply(ctx, []byte("isolated")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("Apply whose caller gave up = %v", err)
		}
		if _, _, err := l.Apply(t.Context(), []byte("isolated too")); !failure.Is(err, failure.OutcomeUnknown) {
			t.Errorf("Apply whose leader was deposed = %v", err)
		}
		if _, _, err := l.Apply(t.Context(), []byte("x")); !failure.Is(err, failure.NoLeader) {
			t.Errorf("Apply after that = %v", err)
		}
		c.waitForLeader(l.id)
		c.net.Isolate(l.id, false)
		l.assertCommands(t)
	})
}

// TestOversizedCommandKeepsTheLeader proposes an entry that the log store would reject, which makes Raft step down.
func TestOversizedCommandKeepsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		before := l.Leadership().Get().Term
		if _, _, err := l.Apply(t.Context(), make([]byte, 64<<20-10)); !failure.Is(err, failure.TooLarge) {
			t.Errorf("got the error %v, want TooLarge", err)
		}
		l.mustApply(t, "x")
		if now := l.Leadership().Get(); !now.IsLeader || now.Term != before {
			t.Errorf("got the leadership %+v, want the leader of term %d", now, before)
		}
	})
}

func TestStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		l := c.waitForLeader()
		l.mustApply(t, "x")
		start := time.Now()
		if err := l.stop(); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > 500*time.Millisecond {
			t.Errorf("the leader's stop took %s", took)
		}
		next := c.waitForLeader(l.id)
		if took := time.Since(start); took > 500*time.Millisecond {
			t.Errorf("the next leader was elected %s after the stop", took)
		}
		next.mustApply(t, "y")
		if _, _, err := l.Apply(t.Context(), []byte("z")); !failure.Is(err, failure.Unavailable) {
			t.Errorf("Apply on a stopped node = %v", err)
		}
		if _, err := l.ReadIndex(t.Context()); !failure.Is(err, failure.Unavailable) {
			t.Errorf("ReadIndex on a stopped node = %v", err)
		}
		if l.Leadership().Get().IsLeader {
			t.Error("a stopped node leads")
		}
		c.stopAll()
	})
}

func TestMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "x")
		c.startServer("s4")
		if err := l.AddNonvoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		c.servers["s4"].assertCommands(t, "x")
		if err := l.AddVoter(t.Context(), "s4", "s4"); err != nil {
			t.Fatal(err)
		}
		assertConfiguration(t, l, "s1+ s2+ s3+ s4+")
		if err := l.DemoteVoter(t.Context(), "s4"); err != nil {
			t.Fatal(err)
		}
		assertConfiguration(t, l, "s1+ s2+ s3+ s4-")
		if err := l.RemoveServer(t.Context(), "s4"); err != nil {
			t.Fatal(err)
		}
		assertConfiguration(t, l, "s1+ s2+ s3+")
		if err := l.TransferLeadership(t.Context(), "s3"); err != nil {
			t.Fatal(err)
		}
		if n := c.waitForLeader(l.id); n.id != "s3" {
			t.Errorf("%s leads, want s3", n.id)
		}
		if err := l.RemoveServer(t.Context(), "s2"); !failure.Is(err, failure.NoLeader) {
			t.Errorf("change on a follower = %v", err)
		}
		if err := c.waitForLeader().TransferLeadership(t.Context(), "s9"); !failure.Is(err, failure.Invalid) {
			t.Errorf("transfer to an unknown server = %v", err)
		}
	})
}

func assertConfiguration(t *testing.T, s *server, want string) {
	t.Helper()
	list, index, err := s.Configuration()
	if err != nil || index == 0 {
		t.Fatalf("configuration at index %d, %v", index, err)
	}
	got := ""
	for _, m := range list {
		got += map[bool]string{true: m.ID + "+ ", false: m.ID + "- "}[m.Voter]
	}
	if got != want+" " {
		t.Errorf("configuration %q, want %q", got, want)
	}
}

// A follower gets a snapshot if the leader's log no longer has the entries that it needs.
func TestSnapshotCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t, func(c *consensus.Config) { c.Reloadable.TrailingLogs = 4 })
		defer c.stopAll()
		l := c.waitForLeader()
		lagging := c.otherServers(l)[0]
		c.net.Isolate(lagging.id, true)
		for i := range 50 {
			l.mustApply(t, fmt.Sprint(i))
		}
		if err := l.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if index := lastSnapshotIndex(l); index < 40 {
			t.Fatalf("the snapshot covers %d", index)
		}
		want := l.machine.Commands()
		c.net.Isolate(lagging.id, false)
		lagging.assertCommands(t, want...)
	})
}

func lastSnapshotIndex(s *server) (index uint64) {
	fmt.Sscan(s.Stats()["last_snapshot_index"], &index)
	return index
}

func TestStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		l.mustApply(t, "x")
		st := l.Stats()
		for _, k := range []string{
			"applied_index", "commit_index", "fsm_pending", "last_contact", "last_log_index", "last_log_term",
			"last_snapshot_index", "last_snapshot_term", "latest_configuration", "latest_configuration_index",
			"num_peers", "protocol_version", "protocol_version_max", "protocol_version_min",
			"snapshot_version_max", "snapshot_version_min", "state", "term",
		} {
			if _, ok := st[k]; !ok {
				t.Errorf("no %s", k)
			}
		}
		if st["state"] != "Leader" || st["num_peers"] != "2" || st["applied_index"] != st["commit_index"] {
			t.Errorf("stats %v", st)
		}
		time.Sleep(time.Second) // until both followers have a message from the leader
		if l.LastContact() != 0 || c.otherServers(l)[0].LastContact() > time.Second {
			t.Errorf("last contact: %s on the leader, %s on a follower", l.LastContact(), c.otherServers(l)[0].LastContact())
		}
	})
}

func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeServerCluster(t)
		defer c.stopAll()
		l := c.waitForLeader()
		r := consensus.DefaultConfig().Reloadable
		r.SnapshotThreshold, r.HeartbeatTimeout, r.ElectionTimeout = 7, 3*time.Second, 3*time.Second
		if err := l.Reload(r); err != nil {
			t.Fatal(err)
		}
		if got := l.Raft().ReloadableConfig(); got.SnapshotThreshold != 7 || got.HeartbeatTimeout != 3*time.Second {
			t.Errorf("reloaded to %+v", got)
		}
		r.HeartbeatTimeout = 100 * time.Millisecond // below the lease
		if err := l.Reload(r); !failure.Is(err, failure.Invalid) {
			t.Errorf("Reload below the lease = %v", err)
		}
	})
}

// An in-memory log is compacted automatically. A server that is added later still gets the whole state.
func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.stopAll()
		s := c.startServer("s1")
		if err := s.Bootstrap([]consensus.Server{{ID: "s1", Address: "s1", Voter: true}}); err != nil {
			t.Fatal(err)
		}
		c.waitForLeader()
		for range 20 {
			_, _, _ = s.Apply(t.Context(), append([]byte{'!'}, make([]byte, 1<<20)...)) // the state machine does not store rejected commands
		}
		time.Sleep(3 * time.Second)
		if index := lastSnapshotIndex(s); index == 0 {
			t.Error("20 MiB of log and no snapshot")
		}
		for range 600 { // more than the trailing entries
			s.mustApply(t, "x")
		}
		if err := s.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.startServer("s2")
		if err := s.AddVoter(t.Context(), "s2", "s2"); err != nil {
			t.Fatal(err)
		}
		c.servers["s2"].assertCommands(t, s.machine.Commands()...)
	})
}

var _ raft.BatchingFSM = (*consensustest.FSM)(nil)
