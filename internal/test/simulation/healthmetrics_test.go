package simulation

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// TestHealthMetricsReportOutages scrapes a server and a client agent while the quorum, and then every server, is lost.
func TestHealthMetricsReportOutages(t *testing.T) {
	t.Parallel()
	const path = "/v1/ctl/metrics/health"
	c := &replicaCluster{testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, 1)}}
	runInBubble(t, func(ctx context.Context) {
		c.ctx = ctx
		c.add(2, false)
		c.add(2, false)
		c.awaitVotes(0, "vv")
		c.do(func() error {
			return c.Start(&schedule.Server{
				Slot: 2, Name: "client", Addr: hostAddr(2), Join: []netip.Addr{hostAddr(0)}, Settings: map[string]any{"server": false},
			})
		})
		backoff.Sleep(ctx, 30*time.Second)
		c.expect(2, http.MethodGet, path, "", `consul_health_node_status{check="serfHealth",node="client",status="passing"} 1`)
		c.do(func() error { return c.Kill(c.servers[1]) })
		backoff.Sleep(ctx, 30*time.Second)
		for _, agent := range []int{0, 2} {
			c.expect(agent, http.MethodGet, path+"?stale", "", "\nconsul_up 0\n")
			c.expect(agent, http.MethodGet, path, "", "\nconsul_raft_leader 0\n")
		}
		c.do(func() error { return c.Kill(c.servers[0]) })
		c.expect(2, http.MethodGet, path, "", "\nconsul_up 0\n")
		c.err = errors.Join(c.err, c.Close())
	})
	if c.err != nil {
		t.Error(c.err)
	}
}
