package antientropy_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeCatalog is the servers' side: the state of node n1, and the agent's requests.
type fakeCatalog struct {
	mu        sync.Mutex
	node      *local.RemoteNode
	services  map[string]*local.Service
	checks    map[string]*local.Check
	writes    []string
	reads     int
	fail      error        // error of every request
	kind      failure.Kind // kind of every response, unless Internal
	leader    string       // leader that any agent reports, even if the catalog fails
	rejectID  string       // ID of a registration that is rejected
	status    int          // status of that rejection
	noBatches bool         // whether batches are not supported
	requests  []int        // number of changes in each request
	onWrite   func()       // called at each write
	member    string       // node id of n1 in the leader's gossip; empty for none
}

func newCatalog() *fakeCatalog {
	return &fakeCatalog{services: map[string]*local.Service{}, checks: map[string]*local.Check{}}
}

func (c *fakeCatalog) Do(_ context.Context, method, path string, _ url.Values, body []byte) (int, http.Header, []byte, error) {
	if method == http.MethodPut && c.onWrite != nil {
		c.onWrite()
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
		return c.handleRead(path)
	case path == "/v1/ctl/catalog":
		return c.handleBatch(body)
	}
	return c.handleWrite(path, body)
}

// handleBatch handles a batch of changes.
func (c *fakeCatalog) handleBatch(body []byte) (int, http.Header, []byte, error) {
	if c.noBatches {
		return 404, nil, []byte("404 page not found"), nil
	}
	var changes []struct{ Register, Deregister json.RawMessage }
	if err := json.Unmarshal(body, &changes); err != nil {
		return 400, nil, []byte(err.Error()), nil
	}
	c.requests = append(c.requests, len(changes))
	type rejection struct {
		Status int
		Text   string
	}
	resp := make([]*rejection, len(changes))
	for i, change := range changes {
		path, body := "/v1/catalog/register", change.Register
		if change.Deregister != nil {
			path, body = "/v1/catalog/deregister", change.Deregister
		}
		if status, _, text, _ := c.handleWrite(path, body); status != 200 {
			resp[i] = &rejection{status, string(text)}
		}
	}
	b, err := json.Marshal(resp)
	return 200, nil, b, err
}

func (c *fakeCatalog) handleWrite(path string, body []byte) (int, http.Header, []byte, error) {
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
		c.node = &local.RemoteNode{ID: m.ID, Node: m.Node, Address: m.Address, TaggedAddresses: m.TaggedAddresses, Meta: m.NodeMeta}
	}
	if m.Service != nil {
		if m.Service.ID == c.rejectID {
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

func (c *fakeCatalog) handleRead(path string) (int, http.Header, []byte, error) {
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

func (c *fakeCatalog) takeWrites() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.writes
	c.writes = nil
	slices.Sort(w)
	return w
}

func (c *fakeCatalog) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// fixture is an agent with its registrations and its syncer in a synctest bubble.
type fixture struct {
	catalog        *fakeCatalog
	state          *local.State
	syncer         *antientropy.Syncer
	logged         bytes.Buffer
	nameTakenCalls int // number of calls of NameTaken
}

func runWithFakeCatalog(t *testing.T, f func(t *testing.T, w *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{catalog: newCatalog()}
		w.state = local.New(local.Config{
			Node:                local.Node{ID: "id-1", Name: "n1", Address: "10.0.0.1", Datacenter: "dc1", TaggedAddresses: map[string]string{"lan": "10.0.0.1"}, Meta: map[string]string{"rack": "r1"}},
			CheckUpdateInterval: 5 * time.Minute,
		}, checks.New(checks.Config{}))
		w.syncer = antientropy.New(antientropy.Config{
			Logger:    slog.New(slog.NewTextHandler(&w.logged, nil)),
			NameTaken: func(string) { w.nameTakenCalls++ },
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

func (w *fixture) registerService(t *testing.T, definition string) {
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

// waitForSync waits until the changes are sent.
func waitForSync() {
	time.Sleep(20 * time.Millisecond)
	synctest.Wait()
}

func (w *fixture) expectWrites(t *testing.T, want ...string) {
	t.Helper()
	waitForSync()
	if got := w.catalog.takeWrites(); !slices.Equal(got, want) {
		t.Errorf("written %q, want %q", got, want)
	}
}

func TestChangesSyncImmediatelyAndIdleWritesNothing(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.registerService(t, `{"name":"web","port":80,"checks":[{"ttl":"10h"},{"name":"b","checkid":"b","ttl":"10h"}]}`)
		w.expectWrites(t, "register web b service:web:1")
		if err := w.state.UpdateTTL("b", api.Passing, "ok"); err != nil {
			t.Fatal(err)
		}
		w.expectWrites(t, "register b")
		w.catalog.withLock(func() { w.catalog.reads = 0 })
		time.Sleep(10 * time.Minute)
		w.expectWrites(t)
		if w.catalog.reads < 8 || w.catalog.reads > 20 {
			t.Errorf("%d reads in ten minutes, want two each one to two minutes", w.catalog.reads)
		}
		if err := w.state.DeregisterService("web", nil); err != nil {
			t.Fatal(err)
		}
		w.expectWrites(t, "deregister b", "deregister service:web:1", "deregister web")
	})
}

func TestFullSyncCorrects(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.registerService(t, `{"name":"web","tags":["a"]}`)
		w.registerService(t, `{"name":"free","tags":["a"],"enable_tag_override":true,"check":{"ttl":"10h"}}`)
		waitForSync()
		w.catalog.takeWrites()
		w.catalog.withLock(func() {
			c := w.catalog
			other := *c.services["web"]
			other.Locality = &api.Locality{Zone: "z"}
			c.services["web"] = &other
			tagged := *c.services["free"]
			tagged.Tags = []string{"b"}
			tagged.TaggedAddresses = map[string]api.Address{"consul-virtual": {Address: "240.0.0.1"}}
			c.services["free"] = &tagged
			c.services["stray"] = &local.Service{ID: "stray", Service: "stray"}
			c.services["consul"] = &local.Service{ID: "consul", Service: "consul"}
			c.checks["serfHealth"] = &local.Check{Check: api.Check{CheckID: "serfHealth"}}
			c.checks["of-stray"] = &local.Check{Check: api.Check{CheckID: "of-stray", ServiceID: "stray"}}
			c.checks["alone"] = &local.Check{Check: api.Check{CheckID: "alone"}}
			c.node = &local.RemoteNode{ID: "id-1", Node: "n1", Address: "10.0.0.1", Meta: map[string]string{"x": "y"}}
		})
		time.Sleep(2 * time.Minute)
		w.expectWrites(t, "deregister alone", "deregister stray", "register node", "register web")
		if free := w.state.Service("free"); !slices.Equal(free.Tags, []string{"b"}) || free.TaggedAddresses["consul-virtual"].Address != "240.0.0.1" {
			t.Errorf("the catalog's part of a service was not taken over: %+v", free)
		}
		w.catalog.withLock(func() { w.catalog.services["free"].TaggedAddresses = nil })
		w.registerService(t, `{"name":"free","tags":["a"],"enable_tag_override":true,"check":{"ttl":"10h"}}`)
		if free := w.state.Service("free"); !slices.Equal(free.Tags, []string{"b"}) {
			t.Errorf("the same definition again took the tags back: %v", free.Tags)
		}
	})
}

// TestOutputOnlyChangeIsDeferred changes the output of a passing check. Only its first output is sent at once.
func TestOutputOnlyChangeIsDeferred(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.registerService(t, `{"name":"web","check":{"ttl":"10h","status":"passing"}}`)
		waitForSync()
		w.catalog.takeWrites()
		if err := w.state.UpdateTTL("service:web", api.Passing, "first"); err != nil {
			t.Fatal(err)
		}
		waitForSync()
		w.expectWrites(t, "register service:web")
		start := time.Now()
		if err := w.state.UpdateTTL("service:web", api.Passing, "new"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(149 * time.Second)
		w.expectWrites(t)
		time.Sleep(302 * time.Second)
		w.expectWrites(t, "register service:web")
		if took := time.Since(start); took < 150*time.Second {
			t.Errorf("told after %s", took)
		}
		if err := w.state.UpdateTTL("service:web", api.Critical, "newer"); err != nil {
			t.Fatal(err)
		}
		w.expectWrites(t, "register service:web")
	})
}

func TestFailuresAreRetried(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.catalog.withLock(func() { w.catalog.fail = errors.New("no leader") })
		w.registerService(t, `{"name":"web"}`)
		synctest.Wait()
		if err := w.syncer.Push(t.Context()); err == nil {
			t.Error("a push while the catalog is away did not fail")
		}
		time.Sleep(time.Hour)
		w.expectWrites(t)
		wantAgentBlocked(t, w.state, "")
		w.catalog.withLock(func() { w.catalog.fail = nil })
		time.Sleep(15 * time.Second)
		w.expectWrites(t, "register web")
		if err := w.syncer.Push(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestTransientFailuresAreNotRejections has servers that temporarily cannot write. The agent must not treat that as a
// rejection, which it would only retry with the next full sync, a minute or two later.
func TestTransientFailuresAreNotRejections(t *testing.T) {
	for _, kind := range []failure.Kind{failure.NoLeader, failure.NoPath, failure.Unavailable, failure.OutcomeUnknown, failure.Timeout, failure.RateLimited, failure.NotStored} {
		runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
			w.expectWrites(t, "register node")
			w.catalog.withLock(func() { w.catalog.kind = kind })
			w.registerService(t, `{"name":"web"}`)
			time.Sleep(time.Second)
			w.expectWrites(t)
			w.catalog.withLock(func() { w.catalog.kind = failure.Internal })
			time.Sleep(15 * time.Second)
			if got := w.catalog.takeWrites(); !slices.Equal(got, []string{"register web"}) {
				t.Errorf("after %v: written %q, want the service", kind, got)
			}
		})
	}
}

// TestPushAfterAFailure pushes while Run waits for its next attempt. Without a leader the push
// fails at once; with a leader it succeeds at once, and all other changes follow.
func TestPushAfterAFailure(t *testing.T) {
	for _, leader := range []string{"", "away"} {
		runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
			w.expectWrites(t, "register node")
			w.catalog.withLock(func() { w.catalog.fail, w.catalog.leader = errors.New("no leader"), leader })
			w.registerService(t, `{"name":"web"}`)
			time.Sleep(time.Minute)
			start := time.Now()
			if err := w.syncer.Push(t.Context()); err == nil || time.Since(start) > 0 {
				t.Errorf("without a leader: %v after %v", err, time.Since(start))
			}
			w.catalog.withLock(func() { w.catalog.fail, w.catalog.leader = nil, "10.0.0.2:8300" })
			if err := w.syncer.Push(t.Context()); err != nil || time.Since(start) > 0 {
				t.Errorf("with a leader: %v after %v", err, time.Since(start))
			}
			if got := w.catalog.takeWrites(); !slices.Equal(got, []string{"register web"}) {
				t.Errorf("written %q", got)
			}
			w.registerService(t, `{"name":"db"}`)
			w.expectWrites(t, "register db")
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
		runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
			w.expectWrites(t, "register node")
			w.catalog.withLock(func() {
				w.catalog.member = c.member
				w.catalog.node = &local.RemoteNode{ID: "id-2", Node: "n1", Address: "10.0.0.2"}
				w.catalog.services = map[string]*local.Service{"theirs": {ID: "theirs", Service: "theirs"}}
			})
			w.syncer.Recheck()
			w.expectWrites(t)
			w.registerService(t, `{"name":"web"}`)
			time.Sleep(10 * time.Minute)
			w.expectWrites(t)
			wantAgentBlocked(t, w.state, "node_name")
			if c.taken != (w.nameTakenCalls > 0) {
				t.Errorf("%s: told %d times that the name is taken", c.name, w.nameTakenCalls)
			}
			w.catalog.withLock(func() { w.catalog.node.ID = "id-1" })
			time.Sleep(time.Minute)
			w.expectWrites(t, "deregister theirs", "register node", "register web")
			wantAgentBlocked(t, w.state, "")
		})
	}
}

// TestNodeFoundByIDPrefixIsIgnored lets the catalog return another node, as it does if that node's ID starts with this
// agent's name.
func TestNodeFoundByIDPrefixIsIgnored(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.catalog.withLock(func() {
			w.catalog.node = &local.RemoteNode{ID: "id-2", Node: "other", Address: "10.0.0.2"}
			w.catalog.services = map[string]*local.Service{"theirs": {ID: "theirs", Service: "theirs"}}
		})
		w.syncer.Recheck()
		w.expectWrites(t, "register node")
	})
}

func TestServerTrigger(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.catalog.withLock(func() { w.catalog.fail = errors.New("no servers") })
		w.registerService(t, `{"name":"web"}`)
		time.Sleep(time.Hour)
		w.catalog.withLock(func() { w.catalog.fail = nil })
		w.syncer.Trigger()
		time.Sleep(3 * time.Second)
		w.expectWrites(t, "register web")
	})
}

func TestChangesAreSentWhenAServerAppears(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		for _, name := range []string{"a", "b", "c", "d", "e"} { // the delay of the full sync is random
			w.syncer.Trigger()
			w.registerService(t, `{"name":"`+name+`"}`)
			w.expectWrites(t, "register "+name)
		}
	})
}

// countDenials returns how many writes the syncer has logged as denied by ACLs.
func (w *fixture) countDenials() int { return strings.Count(w.logged.String(), "blocked by ACLs") }

func TestRejectionsDoNotBlockOtherChanges(t *testing.T) {
	for _, c := range []struct {
		status int
		old    bool
	}{{403, false}, {500, false}, {403, true}} {
		status := c.status
		runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
			w.expectWrites(t, "register node")
			w.catalog.withLock(func() { w.catalog.rejectID, w.catalog.status, w.catalog.noBatches = "bad", status, c.old })
			w.registerService(t, `{"name":"bad"}`)
			w.registerService(t, `{"name":"good"}`)
			w.expectWrites(t, "register good")
			if n := w.countDenials(); (status == 403) != (n == 1) {
				t.Errorf("%d: logged %d denials", status, n)
			}
			w.catalog.withLock(func() { w.catalog.rejectID = "" })
			time.Sleep(2 * time.Minute)
			w.expectWrites(t, "register bad")
		})
	}
}

func TestScaleFactor(t *testing.T) {
	for nodes, want := range map[int]int{0: 1, 1: 1, 128: 1, 129: 2, 256: 2, 512: 3, 1024: 4, 8192: 7} {
		if got := antientropy.ScaleFactor(nodes); got != want {
			t.Errorf("%d nodes: %d, want %d", nodes, got, want)
		}
	}
}

func TestChangesAreBatched(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		var names []string
		for i := range 200 {
			w.registerService(t, fmt.Sprintf(`{"name":"s%03d","check":{"ttl":"10h"}}`, i))
			names = append(names, fmt.Sprintf("register s%03[1]d service:s%03[1]d", i))
		}
		w.registerService(t, `{"name":"other","token":"x"}`)
		w.expectWrites(t, append([]string{"register other"}, names...)...)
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
		waitForSync()
		if got := len(w.catalog.takeWrites()); got != 200 {
			t.Errorf("%d removals, want 100 services and their checks", got)
		}
		if slices.Sort(w.catalog.requests); !slices.Equal(w.catalog.requests, []int{8, 64, 64, 64}) {
			t.Errorf("requests with %v removals", w.catalog.requests)
		}
	})
}

func TestPushDoesNotWaitForMore(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.registerService(t, `{"name":"web"}`)
		start := time.Now()
		if err := w.syncer.Push(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 0 || len(w.catalog.takeWrites()) != 1 {
			t.Errorf("told after %s", took)
		}
	})
}

// TestPushesShareRequests pushes from many goroutines while the catalog is busy. If the next request
// contains the change of a push, that push sends no request.
func TestPushesShareRequests(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		slow := func() { time.Sleep(time.Second) }
		w.catalog.withLock(func() { w.catalog.onWrite = slow })
		var group sync.WaitGroup
		push := func() {
			if err := w.syncer.Push(t.Context()); err != nil {
				t.Error(err)
			}
		}
		w.registerService(t, `{"name":"first"}`)
		group.Go(push)
		synctest.Wait()
		for i := range 20 {
			w.registerService(t, fmt.Sprintf(`{"name":"s%d"}`, i))
			group.Go(push)
		}
		start := time.Now()
		group.Wait()
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("20 pushes took %s, want the rest of one request and one more", took)
		}
		if !slices.Equal(w.catalog.requests, []int{20}) {
			t.Errorf("requests with %v changes, want 20 in one", w.catalog.requests)
		}
	})
}

// TestDriftIsDetectedAfterIdlePeriod changes the catalog without the agent, after many full syncs without a
// difference.
func TestDriftIsDetectedAfterIdlePeriod(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.registerService(t, `{"name":"web","check":{"ttl":"100h"}}`)
		w.expectWrites(t, "register node", "register web service:web")
		for _, step := range []struct {
			name   string
			change func(c *fakeCatalog)
			want   []string
		}{
			{"a service is lost", func(c *fakeCatalog) { delete(c.services, "web"); delete(c.checks, "service:web") }, []string{"register web service:web"}},
			{"a check differs", func(c *fakeCatalog) {
				row := *c.checks["service:web"]
				row.Status = api.Passing
				c.checks["service:web"] = &row
			}, []string{"register service:web"}},
			{"something strange is there", func(c *fakeCatalog) { c.services["stray"] = &local.Service{ID: "stray", Service: "stray"} }, []string{"deregister stray"}},
			{"the node is lost", func(c *fakeCatalog) {
				c.node, c.services, c.checks = nil, map[string]*local.Service{}, map[string]*local.Check{}
			}, []string{"register node", "register web service:web"}},
		} {
			time.Sleep(time.Hour)
			w.expectWrites(t)
			w.catalog.withLock(func() { step.change(w.catalog) })
			time.Sleep(2 * time.Minute)
			synctest.Wait()
			if got := w.catalog.takeWrites(); !slices.Equal(got, step.want) {
				t.Errorf("%s: written %q, want %q", step.name, got, step.want)
			}
		}
	})
}

// TestRejectionIsRetriedWhileIdle has a rejected change, and no other changes.
func TestRejectionIsRetriedWhileIdle(t *testing.T) {
	runWithFakeCatalog(t, func(t *testing.T, w *fixture) {
		w.expectWrites(t, "register node")
		w.catalog.withLock(func() { w.catalog.rejectID, w.catalog.status = "bad", 403 })
		w.registerService(t, `{"name":"bad"}`)
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := w.countDenials(); n < 25 {
			t.Errorf("tried %d times in an hour, want with every comparison", n)
		}
		w.catalog.withLock(func() { w.catalog.rejectID = "" })
		time.Sleep(2 * time.Minute)
		w.expectWrites(t, "register bad")
	})
}
