package cache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// subscribe is a streamapi.SubscribeFunc. It encodes the updates as an RPC does.
func (p *agentPair) subscribe(ctx context.Context, req *streamapi.SubscribeRequest, receive func(*streamapi.Update) error) error {
	p.mu.Lock()
	p.upstream = append(p.upstream, fmt.Sprintf("subscribe %s/%s, stale=%t", req.Kind, req.Name, req.Stale))
	err, old := p.upstreamErr, p.oldServer
	p.mu.Unlock()
	if old {
		return failure.New(failure.Unsupported, "unknown method")
	}
	if err != nil {
		return err
	}
	return p.subscriptions.Serve(ctx, req, func(u *streamapi.Update) error {
		encoded, err := codec.Encode(u)
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.updateBytes += len(encoded)
		err = p.upstreamErr
		p.mu.Unlock()
		var decoded streamapi.Update
		if err == nil {
			err = codec.Decode(encoded, &decoded)
		}
		if err != nil {
			return err
		}
		return receive(&decoded)
	})
}

// takeUpdateBytes returns the size of the updates since the last call.
func (p *agentPair) takeUpdateBytes() int {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.updateBytes
	p.updateBytes = 0
	return n
}

// webInstance returns the registration of an instance that is as large as a typical one of an agent.
func webInstance(node int, status string) string {
	return fmt.Sprintf(`{"Node":"n%d","Address":"10.0.0.1","NodeMeta":{"pad":%q},"Service":{"Service":"web"},"Checks":[
		{"CheckID":"alive","Status":"passing"},{"CheckID":"http","ServiceID":"web","Status":%q,"Output":%[3]q}]}`,
		node, strings.Repeat("x", 500), status)
}

func TestAgentReceivesOnlyWhatChanged(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		for i := range 40 {
			p.registerAll(webInstance(i, "passing"))
		}
		rowBytes := p.get(onWeb+"?cached").Body.Len() / 40
		for _, step := range []struct {
			name     string
			do       func()
			maxBytes int
		}{
			{"the subscription starts", func() {}, 100},
			{"a check fails", func() { p.registerAll(webInstance(7, "critical")) }, 400},
			{"an instance is added", func() { p.registerAll(webInstance(1000, "passing")) }, rowBytes + 100},
			{"an instance is removed", func() { p.putCatalog("deregister", `{"Node":"n8"}`) }, 100},
			{"the subscription is renewed", func() { time.Sleep(3 * time.Minute) }, 200},
			{"two instances change during an outage", func() {
				p.setOutage(failure.New(failure.Unavailable, "connection lost"), true)
				p.registerAll(webInstance(9, "critical"))
				synctest.Wait()
				p.registerAll(webInstance(20, "critical"))
				p.takeUpdateBytes() // they were lost
				p.setOutage(nil, true)
				time.Sleep(maxResubscribeDelay)
			}, 2*rowBytes + 200},
		} {
			step.do()
			if got := p.takeUpdateBytes(); got == 0 || got > step.maxBytes {
				t.Errorf("%s: got %d bytes, want 1 to %d", step.name, got, step.maxBytes)
			}
			p.expectResponse(onWeb+"?cached", "HIT", "0", "")
		}
	})
}

func TestLargeUpdateIsAppliedAtOnce(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webInstance(0, "passing"))
		p.get(onWeb + "?cached")
		p.setOutage(failure.New(failure.Unavailable, "connection lost"), true)
		for i := range 40 { // several messages
			p.registerAll(webInstance(i, "warning"))
		}
		synctest.Wait()
		e := p.store.entries[key{kind: kindService, name: "web"}]
		before := e.current.Load()
		p.setOutage(nil, true)
		<-before.next
		if got := len(e.current.Load().found.Rows()); got != 40 {
			t.Errorf("the next version has %d instances, want 40", got)
		}
	})
}

func TestOlderServerGetsBlockingQueries(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.oldServer = true
		p.registerAll(webOne)
		w := p.startWatchers(t.Context(), 1, onWeb+"?index=11")
		p.registerAll(webTwo)
		w.expectResponses(t, "older server", "200 12", 1)

		w = p.startWatchers(t.Context(), 1, onWeb+"?index=12&wait=10m")
		p.mu.Lock()
		p.oldServer = false
		p.mu.Unlock()
		time.Sleep(3 * time.Minute)
		w.expectResponses(t, "the server was upgraded", "", 0)
		p.takeUpdateBytes()
		p.putCatalog("deregister", `{"Node":"n2"}`)
		w.expectResponses(t, "upgraded server", "200 13", 1)
		if p.takeUpdateBytes() == 0 {
			t.Error("after the upgrade, the change did not arrive by subscription")
		}
	})
}

// The servers limit the streams of an agent, which needs some for its other requests.
func TestEntriesAboveTheLimitUseBlockingQueries(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.store.subscriptions.Add(maxSubscriptions)
		p.registerAll(webOne)
		w := p.startWatchers(t.Context(), 1, onWeb+"?index=11")
		p.registerAll(webTwo)
		w.expectResponses(t, "an instance was added", "200 12", 1)
		if got := p.takeUpdateBytes(); got != 0 {
			t.Errorf("got %d bytes by subscription, want none", got)
		}
	})
}

func TestShortOutageDoesNotWakeWatchers(t *testing.T) {
	retry := func(c *Config, _ *httpapi.Config) { c.RetryTimeout = 7 * time.Second }
	runWithAgentPair(t, retry, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		w := p.startWatchers(t.Context(), 1, onWeb+"?index=11")
		p.setOutage(failure.New(failure.Unavailable, "connection lost"), true)
		p.registerAll(webTwo)
		time.Sleep(time.Second)
		w.expectResponses(t, "during the outage", "", 0)
		p.setOutage(nil, true)
		time.Sleep(maxResubscribeDelay)
		w.expectResponses(t, "after the outage", "200 12", 1)
		if got := w.last.Header().Get("X-Consul-KnownLeader"); got != "true" {
			t.Errorf("X-Consul-KnownLeader = %q, want true", got)
		}
	})
}

func TestTranslatedAddressesArriveAsDeltas(t *testing.T) {
	inOtherDatacenter := func(c *Config, mux *httpapi.Config) {
		c.Datacenter, c.TranslateOutside, mux.TranslateOutside = "dc2", "dc2", "dc2"
	}
	runWithAgentPair(t, inOtherDatacenter, func(t *testing.T, p *agentPair) {
		for i, path := range []string{onWeb + "?passing", "/v1/catalog/service/web?", onWeb + "?filter=Node.Address+%3D%3D+%2210.0.0.1%22"} {
			p.get(path + "&dc=dc1&cached")
			p.takeUpdateBytes()
			p.registerAll(fmt.Sprintf(`{"Node":"n1","Address":"10.0.0.1","TaggedAddresses":{"wan":"192.0.2.%d"},"Service":{"Service":"web"}}`, i))
			if p.takeUpdateBytes() == 0 {
				t.Errorf("%s: the change did not arrive by subscription", path)
			}
			want := doGet(t.Context(), p.server, path+"&translate-outside=dc2").Body.String()
			if p.expectResponse(path+"&dc=dc1&cached", "HIT", "0", want); !strings.Contains(want, fmt.Sprintf(`"Address":"192.0.2.%d"`, i)) {
				t.Errorf("%s: got %s, want the WAN address", path, want)
			}
		}
	})
}

// randomCatalogWrite returns a write on few names, which differ in case and are prefixes of each other.
func randomCatalogWrite(r *rand.Rand) (what, body string) {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	node := fmt.Sprintf(`"Node":%q`, pick("n1", "N1", "n1-a", "n10", "n2", "n3"))
	id, name := pick("a", "A", "ab", "b"), pick("web", "WEB", "web-proxy", "db")
	status := pick("passing", "warning", "critical")
	switch r.IntN(12) {
	case 0:
		return "deregister", "{" + node + "}"
	case 1:
		return "deregister", fmt.Sprintf(`{%s,"ServiceID":%q}`, node, id)
	case 2:
		return "deregister", fmt.Sprintf(`{%s,"CheckID":%q}`, node, pick("c1", "c2"))
	case 3:
		body = fmt.Sprintf(`"ID":"00000000-0000-4000-8000-00000000000%d"`, r.IntN(3)) // renames a node
	case 4, 5:
		body = fmt.Sprintf(`"Check":{"CheckID":%q,"Status":%q}`, pick("c1", "c2"), status)
	case 6, 7:
		body = fmt.Sprintf(`"Service":{"ID":%q,"Service":%q,"Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":%q}}`,
			id, name, pick("web", "db"))
	default:
		body = fmt.Sprintf(`"Service":{"ID":%q,"Service":%q,"Connect":{"Native":%t}},"Check":{"CheckID":%q,"ServiceID":%[1]q,"Status":%[5]q}`,
			id, name, r.IntN(2) == 0, pick("c1", "c2"), status)
	}
	return "register", fmt.Sprintf(`{%s,"Address":"10.0.0.%d","SkipNodeUpdate":%t,%s}`, node, r.IntN(2), r.IntN(2) == 0, body)
}

func TestSubscribedEntriesEqualTheServer(t *testing.T) {
	someRules := `service "web" { policy = "read" } service "db" { policy = "read" } node_prefix "n1" { policy = "read" }`
	for name, auth := range map[string]authz.Resolver{"all": authz.Open{}, "some": &rulestest.Policy{Rules: someRules}} {
		t.Run(name, func(t *testing.T) {
			runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
				admin := p.server
				p.replaceServer(auth, importFromCatalog())
				r := rand.New(rand.NewPCG(1, 2))
				for step := range 400 {
					for range 1 + r.IntN(3) {
						what, body := randomCatalogWrite(r)
						// Some of these fail, for example because another node has the name.
						admin.Do(t.Context(), &httpapi.WireRequest{Method: "PUT", Path: "/v1/catalog/" + what, Body: []byte(body)})
					}
					synctest.Wait()
					for _, path := range []string{
						"health/service/web?", "health/connect/web?", "health/connect/db?", "health/ingress/web?",
						"health/service/web?peer=p&", "catalog/service/web?",
					} {
						target := "/v1/" + path + "index=1&wait=1ms"
						got, want := p.get(target, "X-Consul-Token", "t"), doGet(t.Context(), p.server, target, "X-Consul-Token", "t")
						headers := []string{"X-Consul-Results-Filtered-By-ACLs"}
						if want.Body.String() != "[]" { // otherwise the index may be that of the last deletion of any service
							headers = append(headers, "X-Consul-Index")
						}
						for _, h := range headers {
							if got.Header().Get(h) != want.Header().Get(h) || got.Body.String() != want.Body.String() {
								t.Fatalf("step %d: %s:\ngot  %v %s\nwant %v %s", step, target, got.Header(), got.Body, want.Header(), want.Body)
							}
						}
					}
				}
				for _, request := range p.takeUpstreamRequests() {
					if strings.Contains(request, "index=") {
						t.Errorf("got the blocking query %s, want only subscriptions", request)
					}
				}
			})
		})
	}
}

// BenchmarkChange changes one check of a watched service, and waits until the client agent has the change. It includes
// the work of both agents, but not Raft or the network.
func BenchmarkChange(b *testing.B) {
	for _, instances := range []int{20, 2000} {
		b.Run(fmt.Sprint("instances=", instances), func(b *testing.B) {
			p := newAgentPair(b, nil)
			defer p.runCache()()
			for i := range instances {
				p.registerAll(webInstance(i, "passing"))
			}
			p.get(onWeb + "?index=1")
			e, _ := p.store.getOrStartEntry(key{kind: kindService, name: "web"}, true, true)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				v := e.current.Load()
				p.registerAll(webInstance(7, []string{"critical", "passing"}[i%2]))
				<-v.next
			}
		})
	}
}

func TestSubscriptionWaitsForASignalDuringAnOutage(t *testing.T) {
	const hold = 7 * time.Second
	var recovered chan struct{}
	await := func(c *Config, _ *httpapi.Config) {
		recovered = make(chan struct{}) // in the test's bubble
		c.RetryTimeout = hold
		c.Await = func(ctx context.Context, _ string, _ httpapi.Need) {
			select {
			case <-recovered:
			case <-ctx.Done():
			}
		}
	}
	runWithAgentPair(t, await, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		p.get(onWeb + "?cached")
		p.takeUpdateBytes()
		p.setOutage(failure.New(failure.Unavailable, "connection lost"), true)
		p.registerAll(webTwo)
		count := func() int {
			synctest.Wait()
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.upstream)
		}
		before := count()
		time.Sleep(hold - time.Second)
		if got := count() - before; got != 0 {
			t.Errorf("got %d requests during the outage, want 0", got)
		}
		p.takeUpdateBytes()
		p.setOutage(nil, true)
		close(recovered)
		if p.takeUpdateBytes() == 0 {
			t.Error("got no update right after the signal")
		}
	})
}
