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

// TestScrapesDoNotWaitForServers scrapes a client agent with ACLs just after its server has stopped responding.
// Prometheus gives up after 10 seconds.
func TestScrapesDoNotWaitForServers(t *testing.T) {
	t.Parallel()
	acl := map[string]any{
		"enabled":        true,
		"default_policy": "deny",
		"token_ttl":      "1s",
		"tokens":         map[string]any{"initial_management": "root", "agent": "root"},
	}
	for _, scrape := range []struct {
		path, want string
		limit      time.Duration
	}{
		{"/metrics?token=root", "\ngo_goroutines ", 3 * time.Second},
		{"/v1/agent/metrics?format=prometheus&token=root", "\ngo_goroutines ", 3 * time.Second},
		{"/metrics?token=uncached", "Permission denied", 3 * time.Second},
		{"/v1/ctl/metrics/health?token=uncached", "\nconsul_up 0\n", 9 * time.Second},
	} {
		c := &replicaCluster{testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, 1)}}
		runInBubble(t, func(ctx context.Context) {
			c.ctx = ctx
			server := &schedule.Server{Name: "server", Addr: hostAddr(0), Expect: 1, Settings: map[string]any{"acl": acl}}
			c.do(func() error { return c.Start(server) })
			c.do(func() error {
				return c.Start(&schedule.Server{
					Slot:     1,
					Name:     "client",
					Addr:     hostAddr(1),
					Join:     []netip.Addr{hostAddr(0)},
					Settings: map[string]any{"server": false, "acl": acl},
				})
			})
			backoff.Sleep(ctx, 30*time.Second)
			c.expect(1, http.MethodGet, "/metrics?token=root", "", "")
			c.do(func() error { return c.Pause(server) })
			backoff.Sleep(ctx, time.Second)
			var cancel context.CancelFunc
			c.ctx, cancel = context.WithTimeout(ctx, scrape.limit)
			defer cancel()
			c.expect(1, http.MethodGet, scrape.path, "", scrape.want)
			c.err = errors.Join(c.err, c.Close())
		})
		if c.err != nil {
			t.Error(c.err)
		}
	}
}
