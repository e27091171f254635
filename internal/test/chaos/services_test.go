package chaos

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// Bounds for gossip among five members with its default settings. Each member probes the
// others in turn, one in a probe interval, and a probe takes one more interval. Then it
// suspects the failed member for at least suspicion_mult and at most six times as many probe
// intervals; each further member that suspects it shortens that time. Source: the public
// documentation of memberlist.
const (
	members       = 5
	probeInterval = time.Second
	suspicionMin  = 4 * probeInterval
	detection     = (members-1)*probeInterval + probeInterval + 6*suspicionMin
	// reconnection allows for four rounds of push/pull and of Serf's reconnects. One is not always enough: members skip
	// a reconnect at random, and skip a push/pull while they suspect all others.
	reconnection = 4 * 30 * time.Second
	// settling allows for the leader's write to reach followers and caches, on a host that other processes may slow
	// down. A cache that misses the change and needs the next full comparison takes a minute.
	settling = 10 * time.Second
)

// checkDNSInstances returns an error unless DNS of agent i returns n instances of a service.
func (c *Cluster) checkDNSInstances(ctx context.Context, i int, service string, n int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := c.fabric.Dialer(i)(ctx, "udp", c.fabric.ClientAddr(i)+":8600")
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second)) // a dead connection fails the exchange
	q := new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV)
	client := dns.Client{Net: "udp"}
	m, _, err := client.ExchangeWithConn(q, &dns.Conn{Conn: conn})
	if err != nil {
		return err
	}
	if len(m.Answer) != n {
		return fmt.Errorf("%s: %s, %d answers of %s, want %d", c.specs[i].Name, dns.RcodeToString[m.Rcode], len(m.Answer), service, n)
	}
	return nil
}

// awaitDNSInstances waits until DNS of each agent returns n instances of a service, and returns the time
// since from.
func (c *Cluster) awaitDNSInstances(t *testing.T, from time.Time, bound time.Duration, agents []int, service string, n int) time.Duration {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for _, i := range agents {
		for {
			err := c.checkDNSInstances(t.Context(), i, service, n)
			if err == nil {
				break
			}
			if time.Since(from) > bound {
				t.Fatalf("not within %v: %v\n%s", bound, err, c.Process(i).LogTail(2000))
			}
			<-tick.C
		}
	}
	return time.Since(from)
}

// awaitMemberFailed waits until server i lists a member as failed, and returns the time since from.
func (c *Cluster) awaitMemberFailed(t *testing.T, i int, member string, from time.Time) time.Duration {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		a, err := c.Request(t.Context(), i, http.MethodGet, "/v1/agent/members?filter="+url.QueryEscape(`Name == "`+member+`" and Status == 4`), "")
		if took := time.Since(from); err == nil && strings.Contains(string(a.Body), member) {
			return took
		} else if took > detection {
			t.Fatalf("%s has not failed within %v: %s, %v", member, detection, a.Body, err)
		}
		<-tick.C
	}
}

// changeDetector collects changes of data that must not change.
type changeDetector struct {
	wg     sync.WaitGroup
	cancel context.CancelFunc
	mu     sync.Mutex
	reads  int
	seen   []string // descriptions of the changes
}

// watch watches a path on the agents with blocking queries. A different body is a change; a different index is one only
// with checkIndex, for paths whose index covers no other data.
func (w *changeDetector) watch(ctx context.Context, c *Cluster, agents []int, path string, checkIndex bool) {
	for _, i := range agents {
		w.wg.Go(func() {
			index, body := "", ""
			for ctx.Err() == nil {
				a, err := c.Request(ctx, i, http.MethodGet, path+"&wait=5s&index="+index, "")
				if ctx.Err() != nil {
					return
				}
				w.mu.Lock()
				w.reads++
				now := a.Header.Get("X-Consul-Index")
				switch {
				case err != nil || a.Status != http.StatusOK:
					w.seen = append(w.seen, fmt.Sprintf("%s at %s: status %d: %s: %v", path, c.specs[i].Name, a.Status, a.Body, err))
				case body != "" && string(a.Body) != body:
					w.seen = append(w.seen, fmt.Sprintf("%s at %s: was %s and is %s", path, c.specs[i].Name, body, a.Body))
				case body != "" && now != index && checkIndex:
					w.seen = append(w.seen, fmt.Sprintf("%s at %s: woken by index %s, was %s", path, c.specs[i].Name, now, index))
				}
				w.mu.Unlock()
				index, body = now, string(a.Body)
			}
		})
	}
}

// stopAndReport stops watching and fails the test for each change.
func (w *changeDetector) stopAndReport(t *testing.T) {
	t.Helper()
	w.cancel()
	w.wg.Wait()
	for _, s := range w.seen {
		t.Error(s)
	}
	if w.reads == 0 {
		t.Error("no read has succeeded")
	}
	t.Logf("%d reads, %d changes of other services and nodes", w.reads, len(w.seen))
}

// TestIntegrationServicesTrackAgentHealth kills, restarts and isolates an agent. DNS must stop returning
// its services when gossip reports the failure, and return them again without a new
// registration, while all other services stay unchanged.
func TestIntegrationServicesTrackAgentHealth(t *testing.T) {
	t.Parallel() // it mostly waits
	fabric := isolatingFabric(t, members)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := NewCluster(ClusterConfig{Binary: binary, Dir: dir, Servers: 3, Clients: 2}, fabric)
	defer c.Close()
	for i := range c.Len() {
		if err := c.Start(i); err != nil {
			t.Fatal(err)
		}
	}
	const victim, neighbor = 3, 4
	others := []int{0, 1, 2, neighbor}
	leader := c.awaitLeader(t)
	for _, r := range []struct {
		agent int
		body  string
	}{
		{victim, `{"Name":"own","Port":80}`},
		{victim, `{"Name":"told","Port":81,"Check":{"TTL":"1h","Status":"passing"}}`},
		{victim, `{"Name":"shared","Port":82}`},
		{neighbor, `{"Name":"shared","Port":82}`},
		{neighbor, `{"Name":"other","Port":83,"Check":{"TTL":"1h","Status":"passing"}}`},
		{0, `{"Name":"other","Port":83}`},
	} {
		if a, err := c.Request(t.Context(), r.agent, http.MethodPut, "/v1/agent/service/register", r.body); err != nil || a.Status != http.StatusOK {
			t.Fatalf("register %s: %d %s, %v", r.body, a.Status, a.Body, err)
		}
	}
	all := func(from time.Time, bound time.Duration, there int) time.Duration {
		t.Helper()
		c.awaitDNSInstances(t, from, bound, others, "own", there)
		c.awaitDNSInstances(t, from, bound, others, "told", there)
		return c.awaitDNSInstances(t, from, bound, others, "shared", 1+there)
	}
	all(time.Now(), detection, 1)
	c.awaitDNSInstances(t, time.Now(), detection, others, "other", 2)

	ctx, cancel := context.WithCancel(t.Context())
	w := &changeDetector{cancel: cancel}
	defer cancel()
	c.awaitLogIdle(t, leader, 3*time.Second)
	w.watch(ctx, c, others, "/v1/health/service/other?x", true)
	w.watch(ctx, c, []int{0, 1, 2}, "/v1/health/node/"+c.specs[neighbor].Name+"?x", true)
	for i := range 3 {
		w.watch(ctx, c, []int{0, neighbor}, "/v1/health/node/"+c.specs[i].Name+"?x", true)
	}
	own := url.QueryEscape(`Node != "` + c.specs[victim].Name + `"`)
	w.watch(ctx, c, []int{0, neighbor}, "/v1/health/state/any?filter="+own, false)
	w.watch(ctx, c, []int{0, neighbor}, "/v1/catalog/nodes?filter="+own, false)
	w.watch(ctx, c, []int{0, neighbor}, "/v1/catalog/services?x", false)

	vanishes := func(what string, from time.Time) {
		t.Helper()
		known := c.awaitMemberFailed(t, leader, c.specs[victim].Name, from)
		took := all(from, detection+settling, 0)
		t.Logf("%s: failed in gossip after %v, removed from DNS of all agents after %v; the bound is %v", what, known, took, detection+settling)
		if took > known+settling {
			t.Errorf("%s: DNS returned the services until %v after the leader had listed the agent as failed, want at most %v", what, took-known, settling)
		}
	}
	began := time.Now()
	c.Kill(victim)
	vanishes("killed", began)

	began = time.Now()
	if err := c.Start(victim); err != nil {
		t.Fatal(err)
	}
	const restart = settling // it joins, and the leader notices
	t.Logf("restarted: returned by DNS of all agents after %v; the bound is %v", all(began, restart, 1), restart)

	began = time.Now()
	if err := fabric.Isolate(victim); err != nil {
		t.Fatal(err)
	}
	vanishes("isolated", began)
	began = time.Now()
	if err := fabric.Heal(victim); err != nil {
		t.Fatal(err)
	}
	t.Logf("healed: returned by DNS of all agents after %v; the bound is %v", all(began, reconnection+restart, 1), reconnection+restart)
	c.awaitDNSInstances(t, time.Now(), settling, append(others, victim), "other", 2)

	w.stopAndReport(t)
	if now := c.awaitLeader(t); now != leader {
		t.Errorf("server%d leads, it was server%d", now, leader)
	}
	if err := c.CheckRunning(); err != nil {
		t.Error(err)
	}
}

// awaitLogIdle waits until a server's Raft log has not grown for span.
func (c *Cluster) awaitLogIdle(t *testing.T, i int, span time.Duration) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	last, since, began := "", time.Now(), time.Now()
	for time.Since(since) < span || last == "" {
		if time.Since(began) > time.Minute {
			t.Fatalf("the log of server%d still grows, it is at %s", i, last)
		}
		a, err := c.Request(t.Context(), i, http.MethodGet, "/v1/agent/self", "")
		if err != nil || a.Status != http.StatusOK {
			t.Fatalf("status %d, %v", a.Status, err)
		}
		_, now, _ := strings.Cut(string(a.Body), `"last_log_index":`)
		now, _, _ = strings.Cut(strings.TrimLeft(now, ` "`), `"`)
		if _, err := strconv.ParseUint(now, 10, 64); err != nil {
			t.Fatalf("last_log_index is %q", now)
		}
		if now != last {
			last, since = now, time.Now()
		}
		<-tick.C
	}
}
