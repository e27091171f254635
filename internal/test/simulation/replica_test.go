package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// replicaCluster is a cluster with read replicas. Its methods do nothing after the first error.
type replicaCluster struct {
	testCluster
	ctx context.Context
	err error
}

// TestReadReplicas covers the states that random schedules do not reach or do not wait for.
func TestReadReplicas(t *testing.T) {
	for name, run := range map[string]func(*replicaCluster){
		"does not count for bootstrap_expect": (*replicaCluster).bootstrapWithReplica,
		"the leader becomes one and back":     (*replicaCluster).convertLeader,
		"the last voter becomes one":          (*replicaCluster).convertLastVoter,
		"dead server cleanup":                 (*replicaCluster).failReplicaAndVoter,
		"serves a client agent":               (*replicaCluster).serveClientAgent,
		"restore and recovery":                (*replicaCluster).restoreAndRecover,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := &replicaCluster{testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, 1)}}
			runInBubble(t, func(ctx context.Context) {
				c.ctx = ctx
				run(c)
				c.err = errors.Join(c.err, c.Close())
			})
			if c.err != nil {
				t.Error(c.err)
			}
		})
	}
}

func (c *replicaCluster) bootstrapWithReplica() {
	c.add(3, true)
	c.add(3, false)
	c.add(3, false)
	backoff.Sleep(c.ctx, time.Minute)
	c.expect(1, http.MethodGet, "/v1/status/leader", "", `""`)
	c.add(3, false)
	c.awaitVotes(0, "nvvv")
}

func (c *replicaCluster) convertLeader() {
	for range 3 {
		c.add(3, false)
	}
	c.awaitVotes(0, "vvv")
	// All voters are replicas, so one of them leads and none is demoted.
	for i := range 3 {
		c.servers[i].ReadReplica = true
	}
	c.do(func() error { return c.Kill(c.servers...) })
	for _, s := range c.servers {
		c.do(func() error { return c.Start(s) })
	}
	c.awaitVotes(0, "vvv")
	var leader int
	c.do(func() (err error) { leader, err = c.leaderSlot(c.ctx); return err })
	c.restart((leader+1)%3, false)
	c.restart((leader+2)%3, false)
	c.awaitVotes(0, "vvv"[:leader]+"n"+"vvv"[leader+1:])
	c.expect(leader, http.MethodPut, "/v1/kv/a", "x", "true")
	c.restart(leader, false)
	c.awaitVotes(0, "vvv")
}

func (c *replicaCluster) convertLastVoter() {
	c.add(1, false)
	c.add(0, true)
	c.awaitVotes(0, "vn")
	c.expect(0, http.MethodPut, "/v1/agent/leave", "", "the other servers are read replicas")
	c.servers[0].Expect = 0
	c.restart(0, true)
	c.awaitVotes(0, "vn")
	c.expect(1, http.MethodPut, "/v1/kv/a", "x", "true")
	c.add(0, false)
	c.awaitVotes(0, "nnv")
}

// failReplicaAndVoter checks that min_quorum neither keeps a failed replica nor counts a running one.
func (c *replicaCluster) failReplicaAndVoter() {
	for i := range 5 {
		c.add(3, i >= 3)
	}
	c.awaitVotes(0, "vvvnn")
	c.expect(0, http.MethodPut, "/v1/operator/autopilot/configuration", `{"MinQuorum": 3}`, "true")
	c.do(func() error { return c.Kill(c.servers[4]) })
	backoff.Sleep(c.ctx, 5*time.Second)
	c.expect(3, http.MethodGet, "/v1/operator/autopilot/state", "", `"FailureTolerance":1,`)
	c.expect(3, http.MethodGet, "/v1/ctl/verdict", "", "3 of 3 servers, failure tolerance 1")
	c.do(func() error { return c.Kill(c.servers[2]) })
	c.awaitVotes(0, "vvvn-")
	c.do(func() error { return errors.Join(c.Start(c.servers[2]), c.Start(c.servers[4])) })
	c.awaitVotes(0, "vvvnn")
	c.expect(3, http.MethodPut, "/v1/agent/leave", "", "")
	c.awaitVotes(0, "vvv-n")
}

// serveClientAgent watches a service through a client agent that can connect only to the replica.
func (c *replicaCluster) serveClientAgent() {
	c.add(1, false)
	c.add(0, true)
	c.awaitVotes(0, "vn")
	client := &schedule.Server{
		Slot:     2,
		Name:     "client",
		Addr:     hostAddr(2),
		Join:     []netip.Addr{hostAddr(1)},
		Settings: map[string]any{"server": false},
	}
	c.do(func() error {
		toVoter := []schedule.Link{{From: client.Addr, To: hostAddr(0)}}
		return errors.Join(c.net.DegradeLinks(toVoter, func(l *schedule.Condition) { l.Refused = true }), c.Start(client))
	})
	backoff.Sleep(c.ctx, 30*time.Second)
	for port := range 3 {
		instance := fmt.Sprintf(`{"Node": "external", "Address": "192.0.2.1", "Service": {"Service": "web", "Port": 8%d}}`, port)
		c.expect(0, http.MethodPut, "/v1/catalog/register", instance, "true")
		c.expect(2, http.MethodGet, "/v1/health/service/web", "", fmt.Sprintf(`"Port":8%d`, port))
		backoff.Sleep(c.ctx, time.Second)
		c.expect(2, http.MethodGet, "/v1/health/service/web?cached", "", fmt.Sprintf(`"Port":8%d`, port))
	}
}

// restoreAndRecover restores a snapshot through a replica, loses the only voter, and recovers from the replica's log.
func (c *replicaCluster) restoreAndRecover() {
	c.add(1, false)
	c.add(0, true)
	c.awaitVotes(0, "vn")
	c.expect(1, http.MethodPut, "/v1/kv/a", "saved", "true")
	var saved string
	c.do(func() (err error) {
		saved, err = c.requestUntilOK(c.ctx, 1, http.MethodGet, "/v1/snapshot", "")
		return err
	})
	c.expect(1, http.MethodPut, "/v1/kv/a", "later", "true")
	c.expect(1, http.MethodPut, "/v1/snapshot", saved, "")
	c.expect(1, http.MethodGet, "/v1/kv/a?raw", "", "saved")
	c.awaitVotes(1, "vn")
	c.do(func() error { return c.Kill(c.servers[0]) })
	c.expect(1, http.MethodGet, "/v1/kv/a?raw", "", "No cluster leader")
	c.expect(1, http.MethodGet, "/v1/kv/a?raw&stale", "", "saved")
	c.awaitVotes(1, "vn")
	c.do(func() error { return c.Kill(c.servers[1]) })
	c.do(func() error {
		dir := c.DataDir(c.servers[1])
		id, err := os.ReadFile(filepath.Join(dir, "node-id"))
		peers := fmt.Appendf(nil, `[{"id": %q, "address": "%s:8300"}]`, id, c.servers[1].Addr)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "raft", "peers.json"), peers, 0o600), c.Start(c.servers[1]))
	})
	c.awaitVotes(1, "-v")
	c.add(0, false)
	c.awaitVotes(1, "-nv")
	c.expect(2, http.MethodGet, "/v1/kv/a?raw", "", "saved")
}

func (c *replicaCluster) do(f func() error) {
	if c.err == nil {
		c.err = f()
	}
}

// add starts a server that joins the first two.
func (c *replicaCluster) add(expect int, readReplica bool) {
	i := len(c.servers)
	s := &schedule.Server{
		Slot:        i,
		Name:        fmt.Sprint("server", i),
		Addr:        hostAddr(i),
		Join:        []netip.Addr{hostAddr(0), hostAddr(1)},
		Expect:      expect,
		ReadReplica: readReplica,
	}
	c.servers = append(c.servers, s)
	c.do(func() error { return c.Start(s) })
}

func (c *replicaCluster) restart(i int, readReplica bool) {
	c.do(func() error { return c.Kill(c.servers[i]) })
	c.servers[i].ReadReplica = readReplica
	c.do(func() error { return c.Start(c.servers[i]) })
}

// expect sends a request whose response must contain want or, if want is empty, have the status 200.
func (c *replicaCluster) expect(server int, method, path, body, want string) {
	c.do(func() error {
		a, err := c.Request(c.ctx, server, method, path, body)
		if err != nil || !strings.Contains(string(a.Body), want) || want == "" && a.Status != http.StatusOK {
			return fmt.Errorf("%s %s at server %d: got %d %s %v, want %q", method, path, server, a.Status, a.Body, err, want)
		}
		return nil
	})
}

// awaitVotes waits until a server's Raft configuration has been as wanted for longer than a promotion takes. want has a
// character per server: v for a voter, n for a non-voter, and - if it is not a peer.
func (c *replicaCluster) awaitVotes(server int, want string) {
	c.do(func() error {
		var got []byte
		for n, stable := 0, 0; n < 60; n++ {
			body, err := c.requestUntilOK(c.ctx, server, http.MethodGet, "/v1/operator/raft/configuration?stale", "")
			var config struct {
				Servers []struct {
					Address string
					Voter   bool
				}
			}
			if err = errors.Join(err, json.Unmarshal([]byte(body), &config)); err != nil {
				return err
			}
			got = []byte(strings.Repeat("-", len(c.servers)))
			for _, p := range config.Servers {
				for i, s := range c.servers {
					if p.Address == s.Addr.String()+":8300" {
						got[i] = map[bool]byte{true: 'v', false: 'n'}[p.Voter]
					}
				}
			}
			if stable++; string(got) != want {
				stable = 0
			}
			if stable > 15 {
				return nil
			}
			backoff.Sleep(c.ctx, 2*time.Second)
		}
		return fmt.Errorf("votes are %s, want %s", got, want)
	})
}
