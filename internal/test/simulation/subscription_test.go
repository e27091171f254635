package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var subscriptionRuns = flag.Uint64("subscriptions", 4, "how many random runs compare a client agent's cache with the servers")

const (
	managementSecret = "00000000-0000-4000-8000-000000000000"
	// clientSlot is the slot of the client agent.
	clientSlot = 3
	// relaySlot is the slot of the client agent's server, if it is in another datacenter.
	relaySlot = 4
	// convergenceTime is how long a cache may lag once all faults are over. It covers an election, a connection's
	// keepalive timeout and the backoff.
	convergenceTime = 40 * time.Second
)

// cachedPaths are the reads that the client agent keeps up to date, for each token.
var cachedPaths = []string{"/v1/health/service/web", "/v1/health/connect/web", "/v1/catalog/service/db"}

// tenantID is the accessor ID or secret of one of the two tokens whose permissions change.
func tenantID(kind string, n int) string {
	return fmt.Sprintf("%s-0000-4000-8000-00000000000%d", kind, n)
}

const accessorPrefix, secretPrefix = "acce5500", "5ec2e700"

// cacheCluster is three servers and a client agent, with ACLs denying by default.
type cacheCluster struct {
	testCluster
	remote bool // the client agent is in a second datacenter, whose server relays its subscriptions
	client *schedule.Server
	rand   *rand.Rand
	saved  string // a snapshot
	log    []string
	hits   int // comparisons that were served from the cache
}

// TestCachedResponsesEqualTheServers makes random writes, ACL changes, restores, leader changes and connection losses.
// Afterward, the client agent's cache must respond like a server, for every token. At no time may it contain an instance
// on a node that no policy has ever allowed. With odd seeds, the client agent is in another datacenter.
func TestCachedResponsesEqualTheServers(t *testing.T) {
	for seed := range *subscriptionRuns {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			c := &cacheCluster{
				testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, seed)},
				remote:      seed%2 == 1,
				rand:        rand.New(rand.NewPCG(seed, 0)),
			}
			var err error
			runInBubble(t, func(ctx context.Context) { err = errors.Join(c.run(ctx), c.Close()) })
			if err != nil {
				t.Errorf("%v\nafter:\n%s", err, strings.Join(c.log, "\n"))
			}
		})
	}
}

func (c *cacheCluster) run(ctx context.Context) (err error) {
	if err := c.setUp(ctx); err != nil {
		return err
	}
	watching, stop := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	leaks := make([]error, 2*len(cachedPaths))
	for i := range leaks {
		watchers.Go(func() { leaks[i] = c.watchForLeaks(watching, cachedPaths[i/2], tenantID(secretPrefix, i%2)) })
	}
	defer func() {
		stop()
		watchers.Wait()
		err = errors.Join(append(leaks, err)...)
	}()
	for range 8 {
		// Without a fault, a change takes a few round trips, and one of permissions up to 2 s more.
		delay := 3 * time.Second
		for range 10 {
			if c.rand.IntN(15) == 0 {
				delay, err = convergenceTime, c.injectFault(ctx)
			} else {
				c.writeRandomly(ctx)
			}
			if err != nil {
				return err
			}
		}
		if err := c.net.Heal(); err != nil {
			return err
		}
		backoff.Sleep(ctx, delay)
		if err := c.compareWithServer(ctx); err != nil {
			return err
		}
	}
	if c.hits == 0 {
		return errors.New("no response came from the cache")
	}
	return nil
}

func (c *cacheCluster) setUp(ctx context.Context) (err error) {
	acl := map[string]any{
		"enabled":        true,
		"default_policy": "deny",
		"tokens":         map[string]any{"initial_management": managementSecret, "default": managementSecret},
	}
	join := []netip.Addr{hostAddr(0), hostAddr(1), hostAddr(2)}
	for i := range relaySlot + 1 {
		s := &schedule.Server{Slot: i, Name: fmt.Sprint("agent", i), Addr: hostAddr(i), Join: join}
		s.Settings = map[string]any{
			"acl":                acl,
			"server":             i != clientSlot,
			"leave_on_terminate": false,
			"primary_datacenter": "dc1",
			"ports":              map[string]any{"dns": -1},
		}
		if i >= clientSlot && c.remote {
			s.Join, s.Settings["datacenter"] = []netip.Addr{hostAddr(relaySlot)}, "dc2"
		}
		switch {
		case i < clientSlot:
			s.Expect, c.servers = 3, append(c.servers, s)
		case i == clientSlot:
			c.client = s
		case c.remote:
			s.Expect, s.Settings["retry_join_wan"] = 1, []string{hostAddr(0).String()}
		default:
			continue
		}
		if err := c.Start(s); err != nil {
			return err
		}
	}
	for i := range 3 {
		policy := fmt.Sprintf(`{"Name":"p%d","Rules":%q}`, i, c.randomRules())
		if _, err := c.requestUntilOK(ctx, clientSlot, http.MethodPut, "/v1/acl/policy?dc=dc1", policy); err != nil {
			return err
		}
	}
	c.putToken(ctx, 0)
	c.putToken(ctx, 1)
	for range 20 {
		c.writeRandomly(ctx)
	}
	c.saved, err = c.requestUntilOK(ctx, 0, http.MethodGet, "/v1/snapshot", "")
	return err
}

func (c *cacheCluster) pick(list ...string) string { return list[c.rand.IntN(len(list))] }

// randomRules returns rules that never allow the node "secret".
func (c *cacheCluster) randomRules() string {
	return fmt.Sprintf(`node_prefix %q { policy = "read" } service_prefix %q { policy = "read" }`,
		c.pick("n", "n", "n1", "n2"), c.pick("", "", "web", "db"))
}

// send sends a request to a random server and returns the body. It may fail: the comparison does not depend on that.
func (c *cacheCluster) send(ctx context.Context, method, path, body string) string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	resp, err := c.Request(ctx, c.rand.IntN(len(c.servers)), method, path, body)
	c.log = append(c.log, fmt.Sprintf("%s %s %.200q: %d %v", method, path, body, resp.Status, err))
	return string(resp.Body)
}

// putToken creates a token or changes its policy.
func (c *cacheCluster) putToken(ctx context.Context, n int) {
	accessor := tenantID(accessorPrefix, n)
	body := fmt.Sprintf(`{"AccessorID":%q,"SecretID":%q,"Policies":[{"Name":"p%d"}]}`,
		accessor, tenantID(secretPrefix, n), c.rand.IntN(3))
	c.send(ctx, http.MethodPut, "/v1/acl/token", body)
	c.send(ctx, http.MethodPut, "/v1/acl/token/"+accessor, body)
}

func (c *cacheCluster) writeRandomly(ctx context.Context) {
	node, id := c.pick("n1", "n2", "n3", "secret"), c.pick("a", "b", "c")
	register := func(fields string) {
		c.send(ctx, http.MethodPut, "/v1/catalog/register", fmt.Sprintf(`{"Node":%q,"Address":"10.9.0.1",%s}`, node, fields))
	}
	status := c.pick("passing", "critical")
	switch c.rand.IntN(20) {
	case 0:
		c.send(ctx, http.MethodPut, "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q}`, node))
	case 1, 2:
		c.send(ctx, http.MethodPut, "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q,"ServiceID":%q}`, node, id))
	case 3, 4:
		c.putToken(ctx, c.rand.IntN(2))
	case 5:
		c.send(ctx, http.MethodDelete, "/v1/acl/token/"+tenantID(accessorPrefix, c.rand.IntN(2)), "")
	case 6, 7:
		name := c.pick("p0", "p1", "p2")
		_, policyID, _ := strings.Cut(c.send(ctx, http.MethodGet, "/v1/acl/policy/name/"+name, ""), `"ID":"`)
		policyID, _, _ = strings.Cut(policyID, `"`)
		c.send(ctx, http.MethodPut, "/v1/acl/policy/"+policyID, fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, c.randomRules()))
	case 8:
		entry := fmt.Sprintf(`{"Kind":"terminating-gateway","Name":"gw","Services":[{"Name":%q}]}`, c.pick("web", "db", "*"))
		c.send(ctx, http.MethodPut, "/v1/config", entry)
	case 9:
		register(fmt.Sprintf(`"Service":{"ID":%q,"Service":"gw","Kind":"terminating-gateway","Port":1}`, id))
	case 10, 11:
		register(fmt.Sprintf(`"Service":{"ID":%q,"Service":"web-proxy","Kind":"connect-proxy","Port":1,
			"Proxy":{"DestinationServiceName":"web"}}`, id))
	case 12, 13:
		register(fmt.Sprintf(`"Check":{"CheckID":"power","Status":%q}`, status))
	default:
		register(fmt.Sprintf(`"Service":{"ID":%q,"Service":%q},"Check":{"CheckID":%[1]q,"ServiceID":%[1]q,"Status":%[3]q}`,
			id, c.pick("web", "web", "db"), status))
	}
}

func (c *cacheCluster) injectFault(ctx context.Context) error {
	server := c.servers[c.rand.IntN(len(c.servers))]
	cut := func(l *schedule.Condition) { l.Cut = true }
	fault := c.pick("restore", "transfer", "kill", "kill all", "isolate server", "isolate client")
	c.log = append(c.log, fault+" "+server.Name)
	var err error
	switch fault {
	case "restore":
		c.send(ctx, http.MethodPut, "/v1/snapshot", c.saved)
	case "transfer":
		c.send(ctx, http.MethodPost, "/v1/operator/raft/transfer-leader", "")
	case "kill":
		err = errors.Join(c.Kill(server), c.Start(server))
	case "kill all":
		err = c.Kill(c.servers...)
		for _, s := range c.servers {
			err = errors.Join(err, c.Start(s))
		}
	case "isolate server":
		err = c.net.DegradeLinks(c.serverLinks(server), cut)
	default:
		err = c.net.DegradeLinks(c.serverLinks(c.client), cut)
	}
	backoff.Sleep(ctx, time.Duration(c.rand.Int64N(int64(25*time.Second))))
	return err
}

// watchForLeaks reads path from the client agent with blocking queries, until ctx is done or it finds a hidden node.
func (c *cacheCluster) watchForLeaks(ctx context.Context, path, token string) error {
	for index := "1"; ctx.Err() == nil; {
		resp, err := c.Request(ctx, clientSlot, http.MethodGet, path+"?dc=dc1&token="+token+"&index="+index, "")
		if strings.Contains(string(resp.Body), `"secret"`) {
			return fmt.Errorf("%s with the token %s: got %s, want nothing about the node \"secret\"", path, token, resp.Body)
		}
		if err != nil || resp.Status != http.StatusOK {
			backoff.Sleep(ctx, time.Second)
			continue
		}
		index = resp.Header.Get("X-Consul-Index")
	}
	return nil
}

func (c *cacheCluster) compareWithServer(ctx context.Context) error {
	describe := func(r workload.Response) string {
		if r.Status != http.StatusOK {
			return fmt.Sprint(r.Status)
		}
		text := fmt.Sprintf("filtered=%q %s", r.Header.Get("X-Consul-Results-Filtered-By-ACLs"), r.Body)
		if string(r.Body) == "[]" { // the index may be that of the last deletion of any service
			return text
		}
		return "index=" + r.Header.Get("X-Consul-Index") + " " + text
	}
	for _, token := range []string{managementSecret, tenantID(secretPrefix, 0), tenantID(secretPrefix, 1)} {
		for _, path := range cachedPaths {
			got, err := c.Request(ctx, clientSlot, http.MethodGet, path+"?dc=dc1&cached&token="+token, "")
			if err != nil {
				return err
			}
			want, err := c.Request(ctx, 0, http.MethodGet, path+"?token="+token, "")
			if err != nil {
				return err
			}
			if got.Header.Get("X-Cache") == "HIT" {
				c.hits++
			}
			if describe(got) != describe(want) {
				return fmt.Errorf("%s with the token %s:\ngot  %s\nwant %s", path, token, describe(got), describe(want))
			}
		}
	}
	return nil
}
