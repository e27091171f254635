package antientropy_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// catalog is the servers' side: the state of node n1, and the requests of the agent.
type catalog struct {
	mu       sync.Mutex
	node     *local.RemoteNode
	services map[string]*local.Service
	checks   map[string]*local.Check
	writes   []string
	reads    int
	fail     error        // error of every request
	kind     failure.Kind // kind of every response, unless Internal
	leader   string       // leader that any agent reports, even if the catalog fails
	refuse   string       // id of a registration that is refused
	status   int          // status of that refusal
	old      bool         // whether batches are not supported
	requests []int        // number of changes in each request
	busy     func()       // called at each write
	member   string       // node id of n1 in the leader's gossip; empty for none
}

func newCatalog() *catalog {
	return &catalog{services: map[string]*local.Service{}, checks: map[string]*local.Check{}}
}

func (c *catalog) Do(_ context.Context, method, path string, _ url.Values, body []byte) (int, http.Header, []byte, error) {
	if method == http.MethodPut && c.busy != nil {
		c.busy()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if path == "/v1/status/leader" && c.leader != "away" {
		return 200, nil, fmt.Appendf(nil, "%q", c.leader), nil
	}
	if c.fail != nil {
		return 0, nil, nil, c.fail
	}
	if c.kind != failure.Internal {
		return c.kind.HTTPStatus(), http.Header{failure.KindHeader: {c.kind.String()}}, []byte("no luck"), nil
	}
	switch {
	case method == http.MethodGet:
		return c.read(path)
	case path == "/v1/ctl/catalog":
		return c.several(body)
	}
	return c.write(path, body)
}

// several handles a batch of changes.
func (c *catalog) several(body []byte) (int, http.Header, []byte, error) {
	if c.old {
		return 404, nil, []byte("404 page not found"), nil
	}
	var changes []struct{ Register, Deregister json.RawMessage }
	if err := json.Unmarshal(body, &changes); err != nil {
		return 400, nil, []byte(err.Error()), nil
	}
	c.requests = append(c.requests, len(changes))
	type refused struct {
		Status int
		Text   string
	}
	answer := make([]*refused, len(changes))
	for i, change := range changes {
		path, body := "/v1/catalog/register", change.Register
		if change.Deregister != nil {
			path, body = "/v1/catalog/deregister", change.Deregister
		}
		if status, _, text, _ := c.write(path, body); status != 200 {
			answer[i] = &refused{status, string(text)}
		}
	}
	b, err := json.Marshal(answer)
	return 200, nil, b, err
}

func (c *catalog) write(path string, body []byte) (int, http.Header, []byte, error) {
	var m struct {
		ID, Node, Address  string
		TaggedAddresses    map[string]string
		NodeMeta           map[string]string
		Service            *local.Service
		Checks             []*local.Check
		SkipNodeUpdate     bool
		ServiceID, CheckID string
		Datacenter         string
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return 400, nil, []byte(err.Error()), nil
	}
	if path == "/v1/catalog/deregister" {
		c.writes = append(c.writes, "deregister "+m.ServiceID+m.CheckID)
		delete(c.services, m.ServiceID)
		delete(c.checks, m.CheckID)
		for id, k := range c.checks {
			if k.ServiceID == m.ServiceID && m.ServiceID != "" {
				delete(c.checks, id)
			}
		}
		return 200, nil, []byte("true"), nil
	}
	what := "register"
	if c.node == nil || !m.SkipNodeUpdate {
		what += " node"
		c.node = &local.RemoteNode{ID: m.ID, Address: m.Address, TaggedAddresses: m.TaggedAddresses, Meta: m.NodeMeta}
	}
	if m.Service != nil {
		if m.Service.ID == c.refuse {
			return c.status, nil, []byte("no"), nil
		}
		what += " " + m.Service.ID
		c.services[m.Service.ID] = m.Service
	}
	for _, k := range m.Checks {
		what += " " + k.CheckID
		c.checks[k.CheckID] = k
	}
	c.writes = append(c.writes, what)
	return 200, nil, []byte("true"), nil
}

func (c *catalog) read(path string) (int, http.Header, []byte, error) {
	c.reads++
	var v any
	switch path {
	case "/v1/catalog/node/n1":
		if c.node != nil {
			v = map[string]any{"Node": c.node, "Services": c.services}
		}
	case "/v1/health/node/n1":
		list := []*local.Check{}
		for _, k := range c.checks {
			list = append(list, k)
		}
		v = list
	case "/v1/ctl/member/n1":
		if c.member == "" {
			return 404, nil, nil, nil
		}
		return 200, nil, []byte(c.member), nil
	default:
		return 404, nil, []byte("unexpected " + path), nil
	}
	b, err := json.Marshal(v)
	return 200, nil, b, err
}

func (c *catalog) took() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.writes
	c.writes = nil
	slices.Sort(w)
	return w
}

func (c *catalog) set(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// fixture is an agent with its registrations and its syncer in a bubble.
type fixture struct {
	catalog *catalog
	state   *local.State
	syncer  *antientropy.Syncer
	blocked []string
	taken   int // number of calls of NameTaken
}

func live(t *testing.T, f func(t *testing.T, w *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{catalog: newCatalog()}
		w.state = local.New(local.Config{
			Node:                local.Node{ID: "id-1", Name: "n1", Address: "10.0.0.1", Datacenter: "dc1", TaggedAddresses: map[string]string{"lan": "10.0.0.1"}, Meta: map[string]string{"rack": "r1"}},
			CheckUpdateInterval: 5 * time.Minute,
		}, checks.New(checks.Config{}))
		w.syncer = antientropy.New(antientropy.Config{
			Blocked: func(what string) { w.blocked = append(w.blocked, what) }, NameTaken: func(string) { w.taken++ },
		}, w.state, client.New(w.catalog))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- w.syncer.Run(ctx, func() {}) }()
		synctest.Wait()
		f(t, w)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (w *fixture) register(t *testing.T, definition string) {
	t.Helper()
	d, err := local.ParseService([]byte(definition))
	if err == nil {
		err = d.Validate()
	}
	if err == nil {
		err = w.state.RegisterService(d, local.FromAPI, false, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// settle waits until the changes are sent.
func settle() {
	time.Sleep(20 * time.Millisecond)
	synctest.Wait()
}

func (w *fixture) expect(t *testing.T, want ...string) {
	t.Helper()
	settle()
	if got := w.catalog.took(); !slices.Equal(got, want) {
		t.Errorf("written %q, want %q", got, want)
	}
}

func TestChangesAreToldAtOnceAndQuietStaysQuiet(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.register(t, `{"name":"web","port":80,"checks":[{"ttl":"10h"},{"name":"b","checkid":"b","ttl":"10h"}]}`)
		w.expect(t, "register web b service:web:1")
		if err := w.state.UpdateTTL("b", checks.Passing, "ok"); err != nil {
			t.Fatal(err)
		}
		w.expect(t, "register b")
		w.catalog.set(func() { w.catalog.reads = 0 })
		time.Sleep(10 * time.Minute)
		w.expect(t)
		if w.catalog.reads < 8 || w.catalog.reads > 20 {
			t.Errorf("%d reads in ten minutes, want two each one to two minutes", w.catalog.reads)
		}
		if err := w.state.DeregisterService("web", nil); err != nil {
			t.Fatal(err)
		}
		w.expect(t, "deregister b", "deregister service:web:1", "deregister web")
	})
}

func TestFullSyncCorrects(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.register(t, `{"name":"web","tags":["a"]}`)
		w.register(t, `{"name":"free","tags":["a"],"enable_tag_override":true,"check":{"ttl":"10h"}}`)
		settle()
		w.catalog.took()
		w.catalog.set(func() {
			c := w.catalog
			other := *c.services["web"]
			other.Locality = &local.Locality{Zone: "z"}
			c.services["web"] = &other
			tagged := *c.services["free"]
			tagged.Tags = []string{"b"}
			tagged.TaggedAddresses = map[string]local.Address{"consul-virtual": {Address: "240.0.0.1"}}
			c.services["free"] = &tagged
			c.services["stray"] = &local.Service{ID: "stray", Service: "stray"}
			c.services["consul"] = &local.Service{ID: "consul", Service: "consul"}
			c.checks["serfHealth"] = &local.Check{CheckID: "serfHealth"}
			c.checks["of-stray"] = &local.Check{CheckID: "of-stray", ServiceID: "stray"}
			c.checks["alone"] = &local.Check{CheckID: "alone"}
			c.node = &local.RemoteNode{ID: "id-1", Address: "10.0.0.1", Meta: map[string]string{"x": "y"}}
		})
		time.Sleep(2 * time.Minute)
		w.expect(t, "deregister alone", "deregister stray", "register node", "register web")
		if free := w.state.Service("free"); !slices.Equal(free.Tags, []string{"b"}) || free.TaggedAddresses["consul-virtual"].Address != "240.0.0.1" {
			t.Errorf("the catalog's part of a service was not taken over: %+v", free)
		}
		w.catalog.set(func() { w.catalog.services["free"].TaggedAddresses = nil })
		w.register(t, `{"name":"free","tags":["a"],"enable_tag_override":true,"check":{"ttl":"10h"}}`)
		if free := w.state.Service("free"); !slices.Equal(free.Tags, []string{"b"}) {
			t.Errorf("the same definition again took the tags back: %v", free.Tags)
		}
	})
}

// TestOutputAloneWaits changes the output of a passing check. Only its first output is sent at once.
func TestOutputAloneWaits(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.register(t, `{"name":"web","check":{"ttl":"10h","status":"passing"}}`)
		settle()
		w.catalog.took()
		if err := w.state.UpdateTTL("service:web", checks.Passing, "first"); err != nil {
			t.Fatal(err)
		}
		settle()
		w.expect(t, "register service:web")
		start := time.Now()
		if err := w.state.UpdateTTL("service:web", checks.Passing, "new"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(149 * time.Second)
		w.expect(t)
		time.Sleep(302 * time.Second)
		w.expect(t, "register service:web")
		if took := time.Since(start); took < 150*time.Second {
			t.Errorf("told after %s", took)
		}
		if err := w.state.UpdateTTL("service:web", checks.Critical, "newer"); err != nil {
			t.Fatal(err)
		}
		w.expect(t, "register service:web")
	})
}

func TestFailuresAreTriedAgain(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.catalog.set(func() { w.catalog.fail = errors.New("no leader") })
		w.register(t, `{"name":"web"}`)
		synctest.Wait()
		if err := w.syncer.Push(t.Context()); err == nil {
			t.Error("a push while the catalog is away did not fail")
		}
		time.Sleep(time.Hour)
		w.expect(t)
		wantAgentBlocked(t, w.state, "")
		w.catalog.set(func() { w.catalog.fail = nil })
		time.Sleep(15 * time.Second)
		w.expect(t, "register web")
		if err := w.syncer.Push(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestPassingFailuresAreNoRefusals has servers that cannot write temporarily. The agent must not
// treat that as a refusal, which it would only retry with the next full sync, a minute or two
// later.
func TestPassingFailuresAreNoRefusals(t *testing.T) {
	for _, kind := range []failure.Kind{failure.NoLeader, failure.NoPath, failure.Unavailable, failure.OutcomeUnknown, failure.Timeout, failure.RateLimited, failure.NotStored} {
		live(t, func(t *testing.T, w *fixture) {
			w.expect(t, "register node")
			w.catalog.set(func() { w.catalog.kind = kind })
			w.register(t, `{"name":"web"}`)
			time.Sleep(time.Second)
			w.expect(t)
			w.catalog.set(func() { w.catalog.kind = failure.Internal })
			time.Sleep(15 * time.Second)
			if got := w.catalog.took(); !slices.Equal(got, []string{"register web"}) {
				t.Errorf("after %v: written %q, want the service", kind, got)
			}
		})
	}
}

// TestPushAfterAFailure pushes while Run waits for its next attempt. Without a leader the push
// fails at once; with a leader it succeeds at once, and all other changes follow.
func TestPushAfterAFailure(t *testing.T) {
	for _, leader := range []string{"", "away"} {
		live(t, func(t *testing.T, w *fixture) {
			w.expect(t, "register node")
			w.catalog.set(func() { w.catalog.fail, w.catalog.leader = errors.New("no leader"), leader })
			w.register(t, `{"name":"web"}`)
			time.Sleep(time.Minute)
			began := time.Now()
			if err := w.syncer.Push(t.Context()); err == nil || time.Since(began) > 0 {
				t.Errorf("without a leader: %v after %v", err, time.Since(began))
			}
			w.catalog.set(func() { w.catalog.fail, w.catalog.leader = nil, "10.0.0.2:8300" })
			if err := w.syncer.Push(t.Context()); err != nil || time.Since(began) > 0 {
				t.Errorf("with a leader: %v after %v", err, time.Since(began))
			}
			if got := w.catalog.took(); !slices.Equal(got, []string{"register web"}) {
				t.Errorf("written %q", got)
			}
			w.register(t, `{"name":"db"}`)
			w.expect(t, "register db")
		})
	}
}

// TestNodeOfAnotherAgent has another agent's node with this agent's name in the catalog.
func TestNodeOfAnotherAgent(t *testing.T) {
	for _, c := range []struct {
		name   string
		member string // node id in the leader's gossip
		taken  bool
	}{
		{"another machine", `{"ID":"id-2","Address":"10.0.0.2","Alive":true}`, true},
		{"another machine that is dead", `{"ID":"id-2","Address":"10.0.0.2"}`, false},
		{"this agent, which the leader has not written yet", `{"ID":"id-1","Address":"10.0.0.1","Alive":true}`, false},
		{"servers that cannot tell", "", false},
	} {
		live(t, func(t *testing.T, w *fixture) {
			w.expect(t, "register node")
			w.catalog.set(func() {
				w.catalog.member = c.member
				w.catalog.node = &local.RemoteNode{ID: "id-2", Address: "10.0.0.2"}
				w.catalog.services = map[string]*local.Service{"theirs": {ID: "theirs", Service: "theirs"}}
			})
			w.syncer.Recheck()
			w.expect(t)
			w.register(t, `{"name":"web"}`)
			time.Sleep(10 * time.Minute)
			w.expect(t)
			wantAgentBlocked(t, w.state, "node_name")
			if c.taken != (w.taken > 0) {
				t.Errorf("%s: told %d times that the name is taken", c.name, w.taken)
			}
			w.catalog.set(func() { w.catalog.node.ID = "id-1" })
			time.Sleep(time.Minute)
			w.expect(t, "deregister theirs", "register node", "register web")
			wantAgentBlocked(t, w.state, "")
		})
	}
}

func TestServerTrigger(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.catalog.set(func() { w.catalog.fail = errors.New("no servers") })
		w.register(t, `{"name":"web"}`)
		time.Sleep(time.Hour)
		w.catalog.set(func() { w.catalog.fail = nil })
		w.syncer.Trigger()
		time.Sleep(3 * time.Second)
		w.expect(t, "register web")
	})
}

func TestChangesAreSentWhenAServerAppears(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		for _, name := range []string{"a", "b", "c", "d", "e"} { // the delay of the full sync is random
			w.syncer.Trigger()
			w.register(t, `{"name":"`+name+`"}`)
			w.expect(t, "register "+name)
		}
	})
}

func TestRefusalsHoldNothingUp(t *testing.T) {
	for _, c := range []struct {
		status int
		old    bool
	}{{403, false}, {500, false}, {403, true}} {
		status := c.status
		live(t, func(t *testing.T, w *fixture) {
			w.expect(t, "register node")
			w.catalog.set(func() { w.catalog.refuse, w.catalog.status, w.catalog.old = "bad", status, c.old })
			w.register(t, `{"name":"bad"}`)
			w.register(t, `{"name":"good"}`)
			w.expect(t, "register good")
			if blocked := strings.Join(w.blocked, " "); (status == 403) != (blocked == "service.registration") {
				t.Errorf("%d: blocked %q", status, blocked)
			}
			w.catalog.set(func() { w.catalog.refuse = "" })
			time.Sleep(2 * time.Minute)
			w.expect(t, "register bad")
		})
	}
}

func TestScale(t *testing.T) {
	for nodes, want := range map[int]int{0: 1, 1: 1, 128: 1, 129: 2, 256: 2, 512: 3, 1024: 4, 8192: 7} {
		if got := antientropy.Scale(nodes); got != want {
			t.Errorf("%d nodes: %d, want %d", nodes, got, want)
		}
	}
}

func TestManyAreToldTogether(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		var names []string
		for i := range 200 {
			w.register(t, fmt.Sprintf(`{"name":"s%03d","check":{"ttl":"10h"}}`, i))
			names = append(names, fmt.Sprintf("register s%03[1]d service:s%03[1]d", i))
		}
		w.register(t, `{"name":"other","token":"x"}`)
		w.expect(t, append([]string{"register other"}, names...)...)
		slices.Sort(w.catalog.requests)
		if want := []int{8, 64, 64, 64}; !slices.Equal(w.catalog.requests, want) {
			t.Errorf("requests with %v changes, want %v", w.catalog.requests, want)
		}
		w.catalog.requests = nil
		for i := range 100 {
			if err := w.state.DeregisterService(fmt.Sprintf("s%03d", i), nil); err != nil {
				t.Error(err)
			}
		}
		settle()
		if got := len(w.catalog.took()); got != 200 {
			t.Errorf("%d removals, want 100 services and their checks", got)
		}
		if slices.Sort(w.catalog.requests); !slices.Equal(w.catalog.requests, []int{8, 64, 64, 64}) {
			t.Errorf("requests with %v removals", w.catalog.requests)
		}
	})
}

func TestPushDoesNotWaitForMore(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.register(t, `{"name":"web"}`)
		began := time.Now()
		if err := w.syncer.Push(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 0 || len(w.catalog.took()) != 1 {
			t.Errorf("told after %s", took)
		}
	})
}

// TestPushesShare pushes from many goroutines while the catalog is busy. If the next request
// contains the change of a push, that push sends no request.
func TestPushesShare(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		slow := func() { time.Sleep(time.Second) }
		w.catalog.set(func() { w.catalog.busy = slow })
		var group sync.WaitGroup
		push := func() {
			if err := w.syncer.Push(t.Context()); err != nil {
				t.Error(err)
			}
		}
		w.register(t, `{"name":"first"}`)
		group.Go(push)
		synctest.Wait()
		for i := range 20 {
			w.register(t, fmt.Sprintf(`{"name":"s%d"}`, i))
			group.Go(push)
		}
		began := time.Now()
		group.Wait()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("20 pushes took %s, want the rest of one request and one more", took)
		}
		if !slices.Equal(w.catalog.requests, []int{20}) {
			t.Errorf("requests with %v changes, want 20 in one", w.catalog.requests)
		}
	})
}

// TestQuietTimeHidesNothing changes the catalog without the agent, after many full syncs without a
// difference.
func TestQuietTimeHidesNothing(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.register(t, `{"name":"web","check":{"ttl":"100h"}}`)
		w.expect(t, "register node", "register web service:web")
		for _, step := range []struct {
			name   string
			change func(c *catalog)
			want   []string
		}{
			{"a service is lost", func(c *catalog) { delete(c.services, "web"); delete(c.checks, "service:web") }, []string{"register web service:web"}},
			{"a check differs", func(c *catalog) {
				row := *c.checks["service:web"]
				row.Status = checks.Passing
				c.checks["service:web"] = &row
			}, []string{"register service:web"}},
			{"something strange is there", func(c *catalog) { c.services["stray"] = &local.Service{ID: "stray", Service: "stray"} }, []string{"deregister stray"}},
			{"the node is lost", func(c *catalog) {
				c.node, c.services, c.checks = nil, map[string]*local.Service{}, map[string]*local.Check{}
			}, []string{"register node", "register web service:web"}},
		} {
			time.Sleep(time.Hour)
			w.expect(t)
			w.catalog.set(func() { step.change(w.catalog) })
			time.Sleep(2 * time.Minute)
			synctest.Wait()
			if got := w.catalog.took(); !slices.Equal(got, step.want) {
				t.Errorf("%s: written %q, want %q", step.name, got, step.want)
			}
		}
	})
}

// TestRefusalIsTriedAgainInQuietTimes has a refused change, and no other changes.
func TestRefusalIsTriedAgainInQuietTimes(t *testing.T) {
	live(t, func(t *testing.T, w *fixture) {
		w.expect(t, "register node")
		w.catalog.set(func() { w.catalog.refuse, w.catalog.status = "bad", 403 })
		w.register(t, `{"name":"bad"}`)
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := len(w.blocked); n < 25 {
			t.Errorf("tried %d times in an hour, want with every comparison", n)
		}
		w.catalog.set(func() { w.catalog.refuse = "" })
		time.Sleep(2 * time.Minute)
		w.expect(t, "register bad")
	})
}
