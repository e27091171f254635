package agent

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
)

func TestNewServerJoinsOnlyTheClusterOfItsGossipPool(t *testing.T) {
	t.Parallel()
	alive := func(cluster string) gossip.Server {
		return gossip.Server{ClusterID: cluster, Status: gossip.StatusAlive}
	}
	for _, c := range []struct {
		name    string
		servers []gossip.Server
		want    string // the server's cluster after a Raft connection from cluster a
	}{
		{"only new servers", []gossip.Server{alive("")}, "a"},
		{"the peer's cluster", []gossip.Server{alive(""), alive("a")}, "a"},
		{"another cluster", []gossip.Server{alive(""), alive("b")}, ""},
		{"both clusters", []gossip.Server{alive("b"), alive("a")}, "a"},
		{"failed servers of a replaced cluster", []gossip.Server{{ClusterID: "b", Status: gossip.StatusFailed}}, "a"},
	} {
		store, err := identity.Open("", "new", false)
		if err != nil {
			t.Fatal(err)
		}
		id := serverIdentity{store, func() []gossip.Server { return c.servers }}
		err = id.AdmitPeer(identity.Peer{Cluster: "a", Server: "leader"}, true)
		if got := store.Get().Cluster; got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("gossip has %s: got cluster %q and error %v, want cluster %q", c.name, got, err, c.want)
		}
	}
}
