package identity_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func mustOpen(t testing.TB, dir, node string, configured bool) *identity.Store {
	t.Helper()
	s, err := identity.Open(dir, node, configured)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestIdentityIsBoundToTheLog(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	first := mustOpen(t, dir, "n1", false).Get()
	if first != (identity.Identity{Server: "n1"}) {
		t.Errorf("new server is %+v, want the node id and no cluster", first)
	}
	if again := mustOpen(t, dir, "n2", true).Get(); again != first {
		t.Errorf("after a restart with another node id: %+v, want %+v", again, first)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	one, two := mustOpen(t, dir, "n1", true).Get(), mustOpen(t, "", "n1", true).Get()
	if one.Server == two.Server || identity.NodeIDFromRaftID(one.Server) != "n1" || !strings.HasPrefix(one.Server, "n1:") {
		t.Errorf("two logs of one configured node id are %q and %q, want different ids of node n1", one.Server, two.Server)
	}
}

func TestLogOfAnEarlierVersionKeepsItsID(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	if id := mustOpen(t, dir, "n1", true).Get(); id.Server != "n1" || !id.ByLog {
		t.Errorf("identity %+v, want server n1 that learns its cluster from the log", id)
	}
}

func TestCorruptIdentityIsNotReplaced(t *testing.T) {
	dir := t.TempDir()
	mustOpen(t, dir, "n1", false)
	if err := os.WriteFile(filepath.Join(dir, "identity"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.Open(dir, "n1", false); !durable.IsCorruption(err) {
		t.Errorf("Open = %v, want damage", err)
	}
}

func TestAdmitPeer(t *testing.T) {
	for _, c := range []struct {
		name     string
		own      string // cluster
		peer     identity.Peer
		raft     bool
		rejected bool
		joined   string
	}{
		{"a leader of the cluster", "a", identity.Peer{Cluster: "a", Server: "n2", Want: "n1"}, true, false, "a"},
		{"it wants another server", "a", identity.Peer{Cluster: "a", Server: "n2", Want: "n3"}, true, true, "a"},
		{"another cluster", "a", identity.Peer{Cluster: "b", Server: "n2"}, true, true, "a"},
		{"a call from another cluster", "a", identity.Peer{Cluster: "b"}, false, true, "a"},
		{"a call from a new client", "a", identity.Peer{}, false, false, "a"},
		{"a new server sends Raft messages", "a", identity.Peer{Server: "n2"}, true, true, "a"},
		{"the first leader takes a new server in", "", identity.Peer{Cluster: "b", Server: "n2", Want: "n1"}, true, false, "b"},
		{"a call takes nobody in", "", identity.Peer{Cluster: "b", Server: "n2"}, false, false, ""},
		{"Raft messages without a sender", "", identity.Peer{Cluster: "b"}, true, true, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := mustOpen(t, "", "n1", false)
			if c.own != "" {
				if err := s.Join(c.own, true); err != nil {
					t.Fatal(err)
				}
			}
			err := s.AdmitPeer(c.peer, c.raft)
			if (err != nil) != c.rejected || err != nil && !failure.Is(err, failure.Conflict) {
				t.Errorf("Welcome(%+v, %v) = %v, want refused %v", c.peer, c.raft, err, c.rejected)
			}
			if got := s.Get().Cluster; got != c.joined {
				t.Errorf("then in cluster %q, want %q", got, c.joined)
			}
		})
	}
}

func TestLegacyPeersAreRejectedAfterUpgrade(t *testing.T) {
	s := mustOpen(t, t.TempDir(), "n1", false)
	if err := s.AdmitLegacyPeer(true); err != nil {
		t.Errorf("before: %v", err)
	}
	if err := s.AdmitPeer(identity.Peer{Cluster: "b", Server: "n2"}, true); err != nil || s.Get().Cluster != "" {
		t.Errorf("with a log without an id: %v, cluster %q; want it from the log only", err, s.Get().Cluster)
	}
	if err := s.Join("a", true); err != nil {
		t.Fatal(err)
	}
	if err := s.AdmitLegacyPeer(true); !failure.Is(err, failure.Conflict) {
		t.Errorf("after: %v, want it refused", err)
	}
}

func TestReservationExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, "", "n1", false)
		if err := s.ReserveForCluster("a", time.Second); err != nil {
			t.Fatal(err)
		}
		other := identity.Peer{Cluster: "b", Server: "n2"}
		if s.ReserveForCluster("b", time.Second) == nil || s.AdmitPeer(other, true) == nil {
			t.Error("another cluster took a server that is bound")
		}
		time.Sleep(2 * time.Second)
		if err := s.AdmitPeer(other, true); err != nil {
			t.Errorf("after the promise ended: %v", err)
		}
		if s.ReserveForCluster("a", time.Second) == nil {
			t.Error("a server of a cluster promised to join another")
		}
	})
}

// After a crash while a cluster is created, the server must not belong to a cluster without a log,
// and must not create a second one.
func TestCrashWhileAClusterIsMade(t *testing.T) {
	dir := t.TempDir()
	if err := mustOpen(t, dir, "n1", false).BeginCluster("a"); err != nil {
		t.Fatal(err)
	}
	s := mustOpen(t, dir, "n1", false)
	if err := s.CancelCluster(); err != nil || s.Get() != (identity.Identity{Server: "n1"}) {
		t.Errorf("with an empty log: %+v, %v; want no cluster", s.Get(), err)
	}
	if err := errors.Join(s.BeginCluster("b"), s.ConfirmCluster(), s.CancelCluster()); err != nil || s.Get().Cluster != "b" {
		t.Errorf("once made: %+v, %v; want cluster b", s.Get(), err)
	}
	if err := s.BeginCluster("c"); !failure.Is(err, failure.Conflict) {
		t.Errorf("a second cluster: %v, want it refused", err)
	}
}
