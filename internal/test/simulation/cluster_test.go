package simulation

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// testCluster is a cluster of three servers.
type testCluster struct {
	*Cluster
	servers []*schedule.Server
}

// startAll starts the servers.
func (c *testCluster) startAll() error {
	for i := range 3 {
		c.servers = append(c.servers, &schedule.Server{Slot: i, Name: fmt.Sprint("server", i), Addr: hostAddr(i), Expect: 3})
	}
	for _, s := range c.servers {
		for _, other := range c.servers {
			s.Join = append(s.Join, other.Addr)
		}
	}
	for _, s := range c.servers {
		if err := c.Start(s); err != nil {
			return err
		}
	}
	return nil
}

// requestUntilOK repeats a request for up to two minutes, until its status is 200, and returns the body.
func (c *testCluster) requestUntilOK(ctx context.Context, server int, method, path, body string) (string, error) {
	var last error
	for range 120 {
		a, err := c.Request(ctx, server, method, path, body)
		if err == nil && a.Status == http.StatusOK {
			return string(a.Body), nil
		}
		last = fmt.Errorf("%s %s: status %d: %.300s: %v", method, path, a.Status, a.Body, err)
		backoff.Sleep(ctx, time.Second)
	}
	return "", last
}

// leaderSlot returns the slot of the leader.
func (c *testCluster) leaderSlot(ctx context.Context) (int, error) {
	address, err := c.requestUntilOK(ctx, 0, http.MethodGet, "/v1/status/leader", "")
	for i, s := range c.servers {
		if strings.Contains(address, s.Addr.String()+":") {
			return i, err
		}
	}
	return 0, fmt.Errorf("%s leads: %v", address, err)
}
