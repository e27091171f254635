package tenants

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// episodeSubscriptions is the number of subscriptions that stay open during an episode.
const episodeSubscriptions = 40

// nextSubscription returns a subscription to a service of either tenant, whose fields may be malformed.
func (g generator) nextSubscription(token string) *streamapi.SubscribeRequest {
	req := &streamapi.SubscribeRequest{
		Kind:  pickRandom(g, []string{"health/service", "health/service", "health/connect", "health/ingress"}),
		Name:  "attacker-" + pickRandom(g, []string{"db", "px", "mg", "web", "api", "api-sidecar-proxy"}),
		Token: token,
		Stale: g.chance(50),
		Wait:  time.Hour,
	}
	if g.chance(70) {
		req.Name = strings.Replace(req.Name, "attacker", "victim", 1)
	}
	switch g.rand.IntN(20) {
	case 0, 1, 2:
		req.Name = g.respell(req.Name)
	case 3:
		req.Name = pickRandom(g, append([]string{"", "*", strings.Repeat("victim", 20_000)}, g.names...))
	case 4:
		req.Kind = pickRandom(g, []string{"", "kv", "health/state", "health/service/victim-db"})
	case 5:
		req.Peer = pickRandom(g, append([]string{"*", "local"}, g.names...))
	case 6:
		req.Datacenter = pickRandom(g, []string{"dc1", "DC1", "dc2", "dc1.peer"})
	case 7:
		req.TranslateOutside = "dc2"
	case 8:
		req.Digests = make([]byte, pickRandom(g, []int{3, 8, (streamapi.MaxDigests + 1) * stream.DigestSize}))
	case 9:
		req.Wait = pickRandom(g, []time.Duration{-1, 0, 1, 1<<63 - 1})
	}
	return req
}

// subscribe opens subscriptions on the server's RPC port, as a compromised client host could, and waits until each has
// its first update or has failed. The returned function closes them and returns the violations in all updates.
func (c *cluster) subscribe(who caller, requests []*streamapi.SubscribeRequest) (stop func() []violation) {
	ctx, cancel := context.WithCancel(c.t.Context())
	pool := rpc.NewPool(rpc.PoolConfig{DialTimeout: timeout, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}})
	addr := net.JoinHostPort(c.agents[0].Spec.Bind, "8300")
	received := make([][]byte, len(requests))
	var started, running sync.WaitGroup
	for i, req := range requests {
		started.Add(1)
		running.Go(func() {
			markStarted := sync.OnceFunc(started.Done)
			defer markStarted()
			err := rpc.OpenStream(ctx, pool, addr, streamapi.Subscribe, req, func(u *streamapi.Update) error {
				markStarted()
				for _, e := range u.Edits {
					received[i] = append(received[i], e.Text...)
				}
				return nil
			})
			if err != nil && ctx.Err() == nil {
				received[i] = append(received[i], err.Error()...)
				if failure.Is(err, failure.Unavailable) || strings.Contains(err.Error(), "panicked") {
					c.t.Errorf("subscription %.200v: %v", req, err)
				}
			}
		})
	}
	started.Wait()
	return func() (found []violation) {
		cancel()
		running.Wait()
		_ = pool.Close() // all streams have ended
		for i, req := range requests {
			op := &operation{method: "SUBSCRIBE", path: fmt.Sprintf("%s/%.100s", req.Kind, url.PathEscape(req.Name))}
			found = append(found, c.checkResponse(who, request{op: op}, response{body: received[i]})...)
		}
		return found
	}
}

// testSubscriptionOracle verifies that a leak in a delta would be found.
func (c *cluster) testSubscriptionOracle() {
	req := &streamapi.SubscribeRequest{Kind: "health/service", Name: "victim-db", Token: victim.token, Wait: time.Hour}
	found := c.subscribe(victim, []*streamapi.SubscribeRequest{req})()
	if !slices.ContainsFunc(found, func(v violation) bool { return strings.Contains(v.effect, "read canary-") }) {
		c.t.Errorf("with the victim's token, a subscription to victim-db has the effects %v, want a canary", found)
	}
}
