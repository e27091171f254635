package cache

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Len returns the number of entries.
func (s *Store) Len() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.entries)
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeAPI is an HTTP API in memory with a body per path, whose blocking queries wait for the next
// change.
type fakeAPI struct {
	mu       sync.Mutex
	index    uint64
	bodies   map[string]string
	err      error
	status   int
	received []string
	changed  chan struct{}
	// behind is the index of a server without data that serves stale reads; 0 means that there is none. leaderless
	// fails all other reads.
	behind     uint64
	leaderless bool
}

func newAPI() *fakeAPI {
	return &fakeAPI{index: 10, bodies: map[string]string{}, changed: make(chan struct{})}
}

// setBody sets the body of a path; an empty one deletes it.
func (a *fakeAPI) setBody(path, body string, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.bodies[path], a.index = body, index
	a.wakeQueries()
}

func (a *fakeAPI) setFailure(err error, status int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.err, a.status = err, status
	a.wakeQueries()
}

func (a *fakeAPI) wakeQueries() {
	close(a.changed)
	a.changed = make(chan struct{})
}

func (a *fakeAPI) takeRequests() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := a.received
	a.received = nil
	return list
}

func (a *fakeAPI) Do(ctx context.Context, method, path string, query url.Values, _ []byte) (int, http.Header, []byte, error) {
	a.mu.Lock()
	a.received = append(a.received, fmt.Sprintf("%s %s?%s", method, path, query.Encode()))
	at, changed, fails := a.index, a.changed, a.err != nil || a.status != 0
	behind := a.behind > 0 && query.Has("stale")
	a.mu.Unlock()
	if index := query.Get("index"); !fails && index != "" && (behind || index == strconv.FormatUint(at, 10)) {
		wait, _ := time.ParseDuration(query.Get("wait"))
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			return 0, nil, nil, ctx.Err()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.behind > 0 && query.Has("stale"):
		return http.StatusOK, http.Header{"X-Consul-Index": {strconv.FormatUint(a.behind, 10)}}, []byte("[]"), nil
	case a.leaderless:
		return http.StatusInternalServerError, http.Header{failure.KindHeader: {failure.NoLeader.String()}}, []byte(failure.TextNoLeader), nil
	case a.err != nil:
		return 0, nil, nil, a.err
	case a.status != 0:
		return a.status, http.Header{failure.KindHeader: {failure.NoPath.String()}}, []byte("rpc error: " + failure.TextNoPath), nil
	case a.bodies[path] == "":
		return http.StatusNotFound, nil, nil, nil
	}
	return http.StatusOK, http.Header{"X-Consul-Index": {strconv.FormatUint(a.index, 10)}}, []byte(a.bodies[path]), nil
}

const webPath = "/v1/health/service/web"

func webInstancesJSON(addresses ...string) string {
	body := "["
	for i, a := range addresses {
		if i > 0 {
			body += ","
		}
		body += fmt.Sprintf(`{"Node":{"Node":"n%d","Address":%q},"Service":{"ID":"web","Service":"web","Port":80},"Checks":[]}`, i, a)
	}
	return body + "]"
}

func addressesOf(s *Service) []string {
	var list []string
	if s != nil {
		for _, in := range s.Instances {
			list = append(list, in.Node.Address.Text)
		}
	}
	return list
}

// runWithStore runs a Store in fake time.
func runWithStore(t *testing.T, change func(*Config), test func(*testing.T, *fakeAPI, *Store)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		a := newAPI()
		c := Config{API: client.New(a), Datacenter: "dc1"}
		if change != nil {
			change(&c)
		}
		s := New(c)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		ready := make(chan struct{})
		go func() { done <- s.Run(ctx, func() { close(ready) }) }()
		<-ready
		test(t, a, s)
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		if n := s.Len(); n != 0 {
			t.Errorf("%d views are left", n)
		}
	})
}

// expectAddresses looks up the service and compares its addresses.
func expectAddresses(t *testing.T, s *Store, o Options, addresses ...string) {
	t.Helper()
	got, err := s.Service(t.Context(), "", "web", o)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(addressesOf(got), addresses, cmpopts.EquateEmpty()); d != "" {
		t.Errorf("got - want +:\n%s", d)
	}
}

func TestEntryIsLoadedOnceAndKeptCurrent(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		if _, err := s.Service(t.Context(), "", "web", Options{}); !errors.Is(err, ErrNotCached) {
			t.Fatalf("without waiting: %v", err)
		}
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
		synctest.Wait()
		for range 5 {
			expectAddresses(t, s, Options{}, "10.0.0.1")
		}
		if d := cmp.Diff(a.takeRequests(), []string{"GET " + webPath + "?stale=", "GET " + webPath + "?index=10&stale=&wait=2m0s"}); d != "" {
			t.Errorf("requests, got - want +:\n%s", d)
		}
		a.setBody(webPath, webInstancesJSON("10.0.0.1", "10.0.0.2"), 11)
		synctest.Wait()
		expectAddresses(t, s, Options{}, "10.0.0.1", "10.0.0.2")
		a.setBody(webPath, "[]", 12)
		synctest.Wait()
		expectAddresses(t, s, Options{})
	})
}

func TestManyFirstUsersLoadOnce(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() { expectAddresses(t, s, Options{Wait: true}, "10.0.0.1") })
		}
		wg.Wait()
		synctest.Wait()
		if n := len(a.takeRequests()); n != 2 {
			t.Errorf("%d requests", n)
		}
	})
}

func TestMissingNamesAreNotKept(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		expectAddresses(t, s, Options{Wait: true})
		a.setBody(webPath, "[]", 10)
		expectAddresses(t, s, Options{Wait: true})
		if n := s.Len(); n != 0 {
			t.Errorf("%d views", n)
		}
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 11)
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
	})
}

func TestUnusedEntriesAreEvicted(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
		for range 10 { // used every minute
			time.Sleep(time.Minute)
			expectAddresses(t, s, Options{}, "10.0.0.1")
		}
		time.Sleep(7 * time.Minute)
		synctest.Wait()
		if n := s.Len(); n != 0 {
			t.Errorf("%d views", n)
		}
		a.takeRequests()
		time.Sleep(time.Hour)
		if list := a.takeRequests(); len(list) > 0 {
			t.Errorf("requests after the last use: %v", list)
		}
	})
}

func TestEntryOutlivesFailures(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
		a.setFailure(errors.New("no servers"), 0)
		time.Sleep(time.Minute)
		expectAddresses(t, s, Options{MaxStale: time.Hour}, "10.0.0.1")
		if _, err := s.Service(t.Context(), "", "web", Options{MaxStale: 30 * time.Second}); !errors.Is(err, ErrNotCached) {
			t.Errorf("older than allowed: %v", err)
		}
		a.setBody(webPath, webInstancesJSON("10.0.0.2"), 11)
		a.setFailure(nil, 0)
		time.Sleep(time.Minute)
		expectAddresses(t, s, Options{MaxStale: time.Second}, "10.0.0.2")
	})
}

func TestLowerIndex(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
		synctest.Wait()
		a.setBody(webPath, webInstancesJSON("10.0.0.2"), 3)
		time.Sleep(2 * time.Second)
		expectAddresses(t, s, Options{}, "10.0.0.2")
		a.setBody(webPath, webInstancesJSON("10.0.0.3"), 4)
		synctest.Wait()
		expectAddresses(t, s, Options{}, "10.0.0.3")
	})
}

// A server that returns after a while has an old state until it has caught up.
func TestLaggingServerDoesNotEmptyEntry(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		expectAddresses(t, s, Options{Wait: true}, "10.0.0.1")
		a.setFailure(errors.New("no servers"), 0)
		time.Sleep(time.Minute)
		set := func(behind uint64, leaderless bool) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.behind, a.leaderless, a.err = behind, leaderless, nil
		}
		set(7, true)
		time.Sleep(time.Minute)
		expectAddresses(t, s, Options{}, "10.0.0.1")
		set(7, false)
		time.Sleep(time.Minute)
		expectAddresses(t, s, Options{MaxStale: time.Second}, "10.0.0.1")
		set(0, false)
		a.setBody(webPath, webInstancesJSON("10.0.0.2"), 11)
		time.Sleep(time.Minute)
		expectAddresses(t, s, Options{MaxStale: time.Second}, "10.0.0.2")
	})
}

func TestFirstLoadThatFails(t *testing.T) {
	for _, c := range []struct {
		name   string
		err    error
		status int
		want   failure.Kind
	}{
		{"unknown datacenter", nil, http.StatusInternalServerError, failure.NoPath},
		{"no servers", failure.New(failure.Unavailable, "gone"), 0, failure.Unavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
				a.setFailure(c.err, c.status)
				if _, err := s.Service(t.Context(), "dc9", "web", Options{Wait: true}); failure.KindOf(err) != c.want {
					t.Errorf("got %v, want the kind %v", err, c.want)
				}
				if list := a.takeRequests(); len(list) != 1 || list[0] != "GET "+webPath+"?dc=dc9&stale=" {
					t.Errorf("requests %v", list)
				}
			})
		})
	}
}

// TestServersAreUnreachable responds like an agent that reaches no server. For NoPath, DNS would respond
// that the name does not exist.
func TestServersAreUnreachable(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setFailure(failure.New(failure.NoServer, failure.TextNoServers), 0)
		for _, o := range []Options{{Wait: true}, {Wait: true, Fresh: true}} {
			if _, err := s.Service(t.Context(), "dc1", "web", o); failure.KindOf(err) != failure.NoServer {
				t.Errorf("%+v: got %v of kind %v, want %v", o, err, failure.KindOf(err), failure.NoServer)
			}
		}
		if _, err := s.Owner(t.Context(), netip.MustParseAddr("10.0.0.1"), Options{Wait: true}); failure.KindOf(err) != failure.NoServer {
			t.Errorf("owner of an address: got %v of kind %v, want %v", err, failure.KindOf(err), failure.NoServer)
		}
	})
}

func TestFreshQueriesTheLeaderEveryTime(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		if _, err := s.Service(t.Context(), "", "web", Options{Fresh: true}); !errors.Is(err, ErrNotCached) {
			t.Errorf("without waiting: %v", err)
		}
		for range 2 {
			expectAddresses(t, s, Options{Wait: true, Fresh: true}, "10.0.0.1")
		}
		if d := cmp.Diff(a.takeRequests(), []string{"GET " + webPath + "?", "GET " + webPath + "?"}); d != "" {
			t.Errorf("requests, got - want +:\n%s", d)
		}
	})
}

func TestEntriesAreBounded(t *testing.T) {
	runWithStore(t, func(c *Config) { c.MaxEntries = 2 }, func(t *testing.T, a *fakeAPI, s *Store) {
		for i := range 5 {
			name := fmt.Sprintf("s%d", i)
			a.setBody("/v1/health/service/"+name, webInstancesJSON("10.0.0.1"), 10)
			got, err := s.Service(t.Context(), "", name, Options{Wait: true})
			if err != nil || len(got.Instances) != 1 {
				t.Fatal(got, err)
			}
		}
		if n := s.Len(); n != 2 {
			t.Errorf("%d views", n)
		}
	})
}

func TestInstances(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, `[
			{"Node":{"Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":{"wan":"1.2.3.4"},"Meta":{"b":"2","a":"1"}},
			 "Service":{"ID":"w1","Service":"web","Tags":["Blue"],"Address":"web.example","Port":80,"Weights":{"Passing":5,"Warning":2},"TaggedAddresses":{"wan":{"Address":"1.2.3.5","Port":81}}},
			 "Checks":[{"Status":"passing"},{"Status":"warning"}]},
			{"Node":{"Node":"n1","Address":"10.0.0.1"},"Service":{"ID":"w2","Service":"web","Address":"10.0.0.2","Port":8,"TaggedAddresses":{"lan_ipv4":{"Address":"10.0.0.2","Port":8}}},"Checks":[{"Status":"critical"},{"Status":"passing"}]}]`, 10)
		got, err := s.Service(t.Context(), "dc1", "web", Options{Wait: true})
		if err != nil {
			t.Fatal(err)
		}
		ip := func(text string, port int) Address { return Address{text, netip.MustParseAddr(text), port} }
		node := &Node{Name: "n1", Datacenter: "dc1", Address: ip("10.0.0.1", 0), Tagged: map[string]Address{"wan": ip("1.2.3.4", 0)}, Meta: []Pair{{"a", "1"}, {"b", "2"}}}
		want := &Service{Instances: []Instance{
			{Node: node, ID: "w1", Service: "web", Address: Address{Text: "web.example"}, Tagged: map[string]Address{"wan": ip("1.2.3.5", 81)}, Port: 80, Tags: []string{"blue"}, Health: Warning, Weight: 2},
			{Node: node, ID: "w2", Service: "web", Address: ip("10.0.0.2", 0), Port: 8, Tagged: map[string]Address{}, Health: Critical},
		}}
		if d := cmp.Diff(got.Instances, want.Instances, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); d != "" {
			t.Errorf("got - want +:\n%s", d)
		}
	})
}

func TestNode(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody("/v1/catalog/node/n1", `{"Node":{"Node":"n1","Address":"10.0.0.1"},"Services":{}}`, 10)
		a.setBody("/v1/catalog/node/n2", `null`, 10)
		if n, err := s.Node(t.Context(), "", "n1", Options{Wait: true}); err != nil || n == nil || n.Address.Text != "10.0.0.1" {
			t.Errorf("n1 is %v, %v", n, err)
		}
		if n, err := s.Node(t.Context(), "", "n2", Options{Wait: true}); err != nil || n != nil {
			t.Errorf("n2 is %v, %v", n, err)
		}
	})
}

func TestOnlyChangedInstancesAreConverted(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		update := func(index uint64, addresses ...string) {
			a.setBody(webPath, webInstancesJSON(addresses...), index)
			time.Sleep(time.Second)
		}
		lookup := func(want ...string) *Service {
			got, err := s.Service(t.Context(), "", "web", Options{Wait: true})
			if err != nil || !slices.Equal(addressesOf(got), want) {
				t.Fatalf("got %v, %v; want %v", addressesOf(got), err, want)
			}
			return got
		}
		update(10, "10.0.0.1", "10.0.0.2")
		before := lookup("10.0.0.1", "10.0.0.2")
		update(11, "10.0.0.1", "10.0.0.3") // no lookup converts this version
		update(12, "10.0.0.1", "10.0.0.4", "10.0.0.5")
		if after := lookup("10.0.0.1", "10.0.0.4", "10.0.0.5"); after.Instances[0].Node != before.Instances[0].Node {
			t.Error("an unchanged instance was converted again")
		}
	})
}

func TestOwner(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		for _, step := range []struct {
			name, ip, body string
			after          time.Duration
			want           Owner
			requests       int
		}{
			{"first lookup", "10.0.0.1", `{"Node":"n1"}`, 0, Owner{Node: "n1"}, 1},
			{"cached, in another notation", "::ffff:10.0.0.1", `{}`, foundTTL - 1, Owner{Node: "n1"}, 0},
			{"expired", "10.0.0.1", `{}`, 1, Owner{}, 1},
			{"cached without an owner", "10.0.0.1", `{"Service":"web"}`, missingTTL - 1, Owner{}, 0},
			{"new owner", "10.0.0.1", `{"Service":"web"}`, 1, Owner{Service: "web"}, 1},
		} {
			a.setBody("/v1/ctl/address", step.body, 10)
			time.Sleep(step.after)
			got, err := s.Owner(t.Context(), netip.MustParseAddr(step.ip), Options{Wait: true})
			want := slices.Repeat([]string{"GET /v1/ctl/address?ip=10.0.0.1&stale="}, step.requests)
			if requests := a.takeRequests(); err != nil || got != step.want || !slices.Equal(requests, want) {
				t.Errorf("%s: got %v, %v with requests %q; want %v with %q", step.name, got, err, requests, step.want, want)
			}
		}
	})
}

func TestOwnerCacheIsBounded(t *testing.T) {
	var c ownerCache
	for i := range byte(100) {
		c.put(netip.AddrFrom4([4]byte{10, 0, 0, i}), Owner{}, time.Now(), 8)
		if len(c.byIP) > 8 {
			t.Fatalf("%d entries after %d lookups, want at most 8", len(c.byIP), i+1)
		}
	}
}

func TestOwnerWithOlderServers(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody("/v1/catalog/nodes", `[{"Node":"n1","Address":"10.0.0.1"}]`, 10)
		a.setBody("/v1/catalog/services", `{"web":[],"db":[]}`, 10)
		a.setBody("/v1/catalog/service/web", `[{"ServiceName":"web","ServiceAddress":"10.1.0.1"},{"ServiceName":"web","ServiceAddress":"10.0.0.1"},{"ServiceName":"web","ServiceAddress":""}]`, 10)
		a.setBody("/v1/catalog/service/db", `[{"ServiceName":"db","ServiceAddress":"db.example"}]`, 10)
		owner := func(ip string) Owner {
			o, err := s.Owner(t.Context(), netip.MustParseAddr(ip), Options{Wait: true})
			if err != nil {
				t.Fatal(err)
			}
			return o
		}
		got := []Owner{owner("10.0.0.1"), owner("10.1.0.1"), owner("10.9.9.9"), owner("::ffff:10.0.0.1")}
		if d := cmp.Diff(got, []Owner{{Node: "n1"}, {Service: "web"}, {}, {Node: "n1"}}); d != "" {
			t.Errorf("got - want +:\n%s", d)
		}
		if n := len(a.takeRequests()); n != 5 {
			t.Errorf("%d requests for one lookup", n)
		}
		a.setBody("/v1/catalog/nodes", `[{"Node":"n9","Address":"10.9.9.9"}]`, 11)
		time.Sleep(2 * time.Second)
		if _, err := s.Owner(t.Context(), netip.MustParseAddr("10.0.0.1"), Options{}); err != nil {
			t.Errorf("lookup of a known address: %v", err)
		}
		if got := owner("10.9.9.9"); got.Node != "n9" {
			t.Errorf("owner of the address of a new node = %v", got)
		}
		if got := owner("10.0.0.1"); got != (Owner{Service: "web"}) {
			t.Errorf("owner of an old address = %v", got)
		}
	})
}

func TestLoadIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{API: client.New(hangingAPI{}), Datacenter: "dc1"}) // not running: every lookup is a load
		if _, err := s.Service(t.Context(), "", "web", Options{Wait: true}); failure.KindOf(err) != failure.Timeout {
			t.Errorf("got %v", err)
		}
	})
}

type hangingAPI struct{}

func (hangingAPI) Do(ctx context.Context, _, _ string, _ url.Values, _ []byte) (int, http.Header, []byte, error) {
	<-ctx.Done()
	return 0, nil, nil, ctx.Err()
}

// TestIntentionsOutliveServers uses a service's intentions while no server is reachable.
func TestIntentionsOutliveServers(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		const path = intention.RulesPath + "web"
		decide := func(want string) {
			t.Helper()
			rules, err := s.Intentions(t.Context(), "secret", "web")
			got := "failed"
			if err == nil {
				got = strconv.FormatBool(rules.AuthorizeConnection("db").Allow)
			}
			if got != want {
				t.Errorf("allowed: %s (%v), want %s", got, err, want)
			}
		}
		decide("failed") // older servers know no intentions
		a.setBody(path, `{"Allow":true}`, 11)
		lag := func(index uint64) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.behind = index
		}
		lag(5) // a lagging server would serve a stale read
		decide("true")
		lag(0)
		a.setBody(path, `{"Allow":true,"Intentions":[{"SourceName":"*","Action":"deny"}]}`, 12)
		synctest.Wait()
		decide("false")
		a.setFailure(errors.New("connection refused"), 0)
		time.Sleep(20 * time.Hour)
		decide("false")
	})
}

// TestMeshNames looks up the virtual address of a service and the gateways that lead to it.
func TestMeshNames(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody("/v1/ctl/virtual-ip/web", `{"Automatic":"240.0.0.1","Manual":null}`, 11)
		a.setBody("/v1/ctl/virtual-ip/none", `null`, 12)
		a.setBody("/v1/health/ingress/web", webInstancesJSON("10.0.0.9"), 13)
		o := Options{Wait: true}
		if ip, err := s.Virtual(t.Context(), "", "web", o); err != nil || ip.String() != "240.0.0.1" {
			t.Errorf("virtual address of web: %v, %v, want 240.0.0.1", ip, err)
		}
		if ip, err := s.Virtual(t.Context(), "", "none", o); err != nil || ip.IsValid() {
			t.Errorf("virtual address of none: %v, %v, want none", ip, err)
		}
		if got, err := s.Ingress(t.Context(), "", "web", o); err != nil || !slices.Equal(addressesOf(got), []string{"10.0.0.9"}) {
			t.Errorf("gateways to web: %v, %v, want 10.0.0.9", addressesOf(got), err)
		}
	})
}
