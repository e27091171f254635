package server

import (
	"slices"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

func TestForeignServers(t *testing.T) {
	server := func(name, dc string, status gossip.Status) gossip.Member {
		return gossip.Member{Name: name, Addr: "10.0.0.1", Status: status, Tags: map[string]string{"role": "consul", "dc": dc, "port": "8300"}}
	}
	alive, failed := gossip.StatusAlive, gossip.StatusFailed
	lan := []gossip.Member{server("s1", "dc1", alive), server("S2", "dc1", failed)}
	federated := []gossip.Member{server("s1.dc1", "dc1", alive), server("s2.dc1", "dc1", alive), server("s1.dc2", "dc2", alive)}
	start := time.Now()
	for _, c := range []struct {
		name  string
		lan   []gossip.Member
		other gossip.Member
		after time.Duration
		want  []string
	}{
		{"only neighbours", lan, server("s3.dc2", "dc2", alive), wanJoinInterval, nil},
		{"a server that may be starting", lan, server("x1.dc1", "dc1", alive), wanJoinInterval - 1, nil},
		{"a server of another cluster", lan, server("x1.dc1", "dc1", alive), wanJoinInterval, []string{"x1.dc1"}},
		{"a failed server of another cluster", lan, server("x1.dc1", "dc1", failed), wanJoinInterval, nil},
		{"before the pool starts", nil, server("x1.dc1", "dc1", alive), wanJoinInterval, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			wan := append(slices.Clone(federated), c.other)
			foreign := foreignServers{}
			if got := foreign.update(c.lan, wan, start); len(got) > 0 {
				t.Errorf("at first: %q", got)
			}
			if got := foreign.update(c.lan, wan, start.Add(c.after)); !slices.Equal(got, c.want) {
				t.Errorf("after %v: %q, want %q", c.after, got, c.want)
			}
			if got := foreign.update(c.lan, federated, start.Add(c.after)); len(got)+len(foreign) > 0 {
				t.Errorf("after they left: %q, %v", got, foreign)
			}
		})
	}
}
