package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// fakeCluster is the environment of a recorder: a state, a Raft configuration and a gossip pool.
type fakeCluster struct {
	t       *testing.T
	db      *store.DB
	index   store.Index
	leader  watchable.Value[consensus.Leadership]
	members watchable.Value[[]gossip.Member]

	mu      sync.Mutex
	servers []consensus.Server
	// others are the other servers by address.
	others map[string]*Recorder
}

// fetchHistory is Recorder.fetchHistory without a network.
func (c *fakeCluster) fetchHistory(ctx context.Context, addr string, req *transferRequest, receive func(*transferChunk) error) error {
	c.mu.Lock()
	other := c.others[addr]
	c.mu.Unlock()
	if other == nil {
		return errors.New("connection refused")
	}
	return other.sendHistory(ctx, req, receive)
}

func (c *fakeCluster) Leadership() *watchable.Value[consensus.Leadership] { return &c.leader }

func (c *fakeCluster) Configuration() ([]consensus.Server, uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers, 1, nil
}

func (c *fakeCluster) setConfiguration(servers ...consensus.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers = servers
}

func (c *fakeCluster) applyRegistration(r *catalog.Registration) {
	c.t.Helper()
	c.index++
	storetest.Apply(c.t, c.db, c.index, catalog.TypeRegister, r)
}

func (c *fakeCluster) applyRemoval(r *catalog.Removal) {
	c.t.Helper()
	c.index++
	storetest.Apply(c.t, c.db, c.index, catalog.TypeDeregister, r)
}

func newMember(name string, status gossip.Status) gossip.Member {
	return gossip.Member{Name: name, Addr: "10.0.0.1", Status: status, Tags: map[string]string{"role": "consul", "port": "8300", "id": "id-" + name}}
}

// withRecorder runs a recorder while f runs, in fake time.
func withRecorder(t *testing.T, auth authz.Resolver, f func(c *fakeCluster, r *Recorder)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{t: t, db: storetest.Open(t, catalog.Module())}
		c.members.Set([]gossip.Member{newMember("s1", gossip.StatusAlive), newMember("s2", gossip.StatusFailed)})
		c.setConfiguration(consensus.Server{ID: "id-s1", Voter: true})
		c.leader.Set(consensus.Leadership{LeaderID: "id-s1", IsLeader: true, Since: time.Now()})
		r := New(Config{
			Name: "s1", Authz: auth, Logger: slog.New(slog.DiscardHandler), State: c.db, Raft: c,
			ReadBarrier: func(context.Context) error { return nil },
			Members: func() ([]gossip.Member, <-chan struct{}) {
				return c.members.Watch()
			},
		})
		r.fetchHistory = c.fetchHistory
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = r.Run(ctx, func() {}) })
		defer running.Wait()
		defer cancel()
		synctest.Wait()
		time.Sleep(time.Minute)
		f(c, r)
	})
}

// formatChanges returns the changes of a recorder as text.
func formatChanges(r *Recorder) (list []string) {
	_, changes := r.changesBetween(time.Time{}, time.Time{}, func(*Change) bool { return true })
	for _, c := range changes {
		list = append(list, strings.Join([]string{c.Kind, c.Node, c.Service, c.Check, c.Before + ">" + c.After, c.Reason}, " "))
	}
	return list
}

func TestSources(t *testing.T) {
	withRecorder(t, authz.Open{}, func(c *fakeCluster, r *Recorder) {
		node := catalog.Node{Node: "c1", Address: "10.0.0.9"}
		checks := func(list ...*catalog.Check) {
			c.t.Helper()
			c.applyRegistration(&catalog.Registration{Node: node, Checks: list})
			time.Sleep(time.Second)
		}
		web := func(status, output string) *catalog.Check {
			return &catalog.Check{Node: "c1", CheckID: "http", ServiceID: "web1", Status: status, Output: output}
		}
		checks(&catalog.Check{Node: "c1", CheckID: api.SerfHealthCheckID, Status: api.Passing})
		c.applyRegistration(&catalog.Registration{Node: node, Service: &catalog.Service{Node: "c1", ID: "web1", Service: "web"}})
		time.Sleep(time.Second)
		checks(web(api.Passing, ""))
		checks(web(api.Critical, "\n500 out of connections \nmore"))
		checks(web(api.Critical, "another output is no change"))
		checks(&catalog.Check{Node: "c1", CheckID: api.NodeMaintenanceCheckID, Status: api.Critical, Notes: "new disk"})
		c.applyRemoval(&catalog.Removal{Node: "c1", CheckID: api.NodeMaintenanceCheckID})
		time.Sleep(time.Second)
		c.applyRemoval(&catalog.Removal{Node: "c1", ServiceID: "web1"})
		time.Sleep(time.Second)

		c.members.Set([]gossip.Member{newMember("s1", gossip.StatusAlive), newMember("s2", gossip.StatusAlive), newMember("s3", gossip.StatusAlive)})
		synctest.Wait()
		c.members.Set([]gossip.Member{newMember("s1", gossip.StatusAlive), newMember("s2", gossip.StatusFailed), newMember("s3", gossip.StatusLeft)})
		time.Sleep(time.Second)
		c.leader.Set(consensus.Leadership{Since: time.Now()})
		time.Sleep(time.Second)
		c.leader.Set(consensus.Leadership{LeaderID: "id-s2", Since: time.Now()})
		time.Sleep(time.Second)
		c.setConfiguration(consensus.Server{ID: "id-s2", Voter: true}, consensus.Server{ID: "id-s3"})
		time.Sleep(2 * pollInterval)

		got := formatChanges(r)
		want := []string{
			"leader s1   >leader ",
			"member c1   >alive ",
			"service c1 web  >registered ",
			"health c1 web http passing>critical 500 out of connections",
			"health c1  _node_maintenance >maintenance new disk",
			"health c1  _node_maintenance maintenance> ",
			"health c1 web http critical> ",
			"service c1 web  registered> ",
			"member s2   failed>alive ",
			"member s2   alive>failed ",
			"member s3   alive>left ",
			"leader s1   leader> ",
			"leader s2   >leader ",
			"configuration s1   voter> ",
			"configuration s2   >voter ",
			"configuration s3   >non-voter ",
		}
		// Simultaneous changes have no order.
		slices.Sort(got)
		slices.Sort(want)
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
	})
}

// TestLateChangesHaveTheirTime applies an entry an hour after the leader recorded it.
func TestLateChangesHaveTheirTime(t *testing.T) {
	now := start.Add(time.Hour)
	before := &catalog.Check{Node: "c1", CheckID: "http", Status: api.Passing}
	after := &catalog.Check{Node: "c1", CheckID: "http", Status: api.Critical, Since: start.Unix()}
	if got, ok := diffCheck(before, after, now); !ok || !got.Time.Equal(start) {
		t.Errorf("time %v, %t, want %v", got.Time, ok, start)
	}
	after.Since = now.Unix()
	if got, ok := diffCheck(before, after, now.Add(time.Millisecond)); !ok || got.Time.Equal(now) {
		t.Errorf("time %v, %t, want the time with milliseconds", got.Time, ok)
	}
}

// TestHistoryOfOtherServers starts a server while two others run, of which one has just started, too, and the other one
// responds later.
func TestHistoryOfOtherServers(t *testing.T) {
	withRecorder(t, authz.Open{}, func(c *fakeCluster, r *Recorder) {
		const n = chunkSize + 10
		first := r.begin.Add(-10 * time.Hour)
		old := &Recorder{cfg: r.cfg, history: newHistory(first)}
		for i := range n {
			old.add(Change{Time: first.Add(time.Duration(i) * time.Second), Kind: Health, Node: "n", After: []string{"critical", "passing"}[i%2]})
		}
		young := &Recorder{cfg: r.cfg, history: newHistory(r.begin.Add(-time.Second))}
		own := len(formatChanges(r))

		two, three := newMember("s2", gossip.StatusAlive), newMember("s3", gossip.StatusAlive)
		two.Addr, three.Addr = "10.0.0.2", "10.0.0.3"
		c.members.Set([]gossip.Member{newMember("s1", gossip.StatusAlive), two, three})
		time.Sleep(time.Minute)
		if got := len(formatChanges(r)); got != own+1 { // s2 has returned
			t.Errorf("%d changes although no server answers, want %d", got, own+1)
		}
		c.mu.Lock()
		c.others = map[string]*Recorder{"10.0.0.2:8300": young, "10.0.0.3:8300": old}
		c.mu.Unlock()
		time.Sleep(2 * pollInterval)
		if got := len(formatChanges(r)); got != own+1+n || !r.begin.Equal(first) {
			t.Errorf("%d changes since %v, want %d since %v", got, r.begin, own+1+n, first)
		}

		// After a snapshot was restored, the changes since the last commit are requested.
		old.add(
			Change{Time: time.Now().Add(-time.Hour), Kind: Service, Node: "n", ServiceID: "long ago", After: stateRegistered},
			Change{Time: time.Now(), Kind: Service, Node: "n", ServiceID: "missed", After: stateRegistered},
		)
		c.applyRegistration(&catalog.Registration{Node: catalog.Node{Node: "c1", Address: "10.0.0.9"}})
		tx, _ := c.db.Read()
		var snapshot bytes.Buffer
		if err := c.db.Persist(tx, &snapshot); err != nil {
			t.Fatal(err)
		}
		if err := c.db.Load(&snapshot); err != nil {
			t.Fatal(err)
		}
		time.Sleep(pollInterval)
		if got := len(formatChanges(r)); got != own+2+n {
			t.Errorf("%d changes after a restore, want %d", got, own+2+n)
		}
	})
}

// TestHistoryOfNewCluster starts three servers together: only the leader has recorded its election.
func TestHistoryOfNewCluster(t *testing.T) {
	withRecorder(t, authz.Open{}, func(c *fakeCluster, r *Recorder) {
		follower := &Recorder{cfg: r.cfg, history: newHistory(r.begin.Add(-time.Second))}
		leader := &Recorder{cfg: r.cfg, history: newHistory(r.begin)}
		leader.add(Change{Time: r.begin.Add(time.Second), Kind: Leader, Node: "s3", After: stateLeader})
		two, three := newMember("s2", gossip.StatusAlive), newMember("s3", gossip.StatusAlive)
		two.Addr, three.Addr = "10.0.0.2", "10.0.0.3"
		c.mu.Lock()
		c.others = map[string]*Recorder{"10.0.0.2:8300": follower, "10.0.0.3:8300": leader}
		c.mu.Unlock()
		c.members.Set([]gossip.Member{newMember("s1", gossip.StatusAlive), two, three})
		time.Sleep(2 * pollInterval)
		if got := formatChanges(r); !slices.Contains(got, "leader s3   >leader ") {
			t.Errorf("the election of s3 is missing in %q", got)
		}
	})
}

// nodeReadAuthorizer is allowed to read the node c1 and nothing else.
type nodeReadAuthorizer struct{}

func (v nodeReadAuthorizer) Resolve(context.Context, string) (authz.Authorizer, error) { return v, nil }
func (nodeReadAuthorizer) Allow(r authz.Resource, name string, _ authz.Access) bool {
	return r == authz.Node && name == "c1"
}
func (nodeReadAuthorizer) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

// localDispatcher is the Dispatcher of a single server.
type localDispatcher struct{ httpapi.Dispatcher }

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }

func getChanges(t *testing.T, r *Recorder, query string) (*httptest.ResponseRecorder, changesResponse) {
	t.Helper()
	m, err := httpapi.NewMux(httpapi.Config{Routes: Routes(r), Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	m.ServeHTTP(w, httptest.NewRequest(http.MethodGet, Path+query, nil))
	var a changesResponse
	if w.Code == http.StatusOK {
		if err := json.Unmarshal(w.Body.Bytes(), &a); err != nil {
			t.Fatalf("%s: %v", w.Body, err)
		}
	}
	return w, a
}

func TestRoute(t *testing.T) {
	add := func(r *Recorder) {
		now, before := time.Now(), time.Now().Add(-45*time.Second)
		r.add(
			Change{Time: before, Kind: Health, Node: "c1", Check: "disk", After: "critical"},
			Change{Time: before, Kind: Health, Node: "c1", Check: "http", Service: "web", After: "critical"},
			Change{Time: before, Kind: Member, Node: "c2", After: "failed"},
			Change{Time: before, Kind: Configuration, Node: "c1", After: "voter"},
			Change{Time: now, Kind: Health, Node: "c1", Check: "disk", After: "passing"},
		)
	}
	withRecorder(t, authz.Open{}, func(_ *fakeCluster, r *Recorder) {
		add(r)
		for query, want := range map[string]int{
			"": 6, "?since=30s": 1, "?since=1h": 6, "?since=2000-01-01T00:00:00Z&kind=member": 1, "?kind=health,member": 4,
			"?kind=health&kind=leader": 4, "?node=C1": 4, "?service=WEB": 1, "?service=none": 0,
		} {
			if w, a := getChanges(t, r, query); w.Code != http.StatusOK || len(a.Changes) != want || a.Changes == nil || a.Begin.IsZero() {
				t.Errorf("%s: %d changes, want %d: %d %s", query, len(a.Changes), want, w.Code, w.Body)
			}
		}
		for _, query := range []string{"?kind=weather", "?since=yesterday", "?since=-1h"} {
			if w, _ := getChanges(t, r, query); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), ": use ") {
				t.Errorf("%s: got %d %s, want 400 and what to use", query, w.Code, w.Body)
			}
		}
	})
	withRecorder(t, nodeReadAuthorizer{}, func(_ *fakeCluster, r *Recorder) {
		add(r)
		w, a := getChanges(t, r, "?token=secret")
		for _, c := range a.Changes {
			if c.Node != "c1" || c.Check != "disk" {
				t.Errorf("the token may not read %+v", c)
			}
		}
		if len(a.Changes) != 2 || w.Header().Get("X-Consul-Results-Filtered-By-ACLs") != "true" {
			t.Errorf("%d changes, headers %v; want 2, and that others are hidden", len(a.Changes), w.Header())
		}
	})
}

func TestRouteBlocks(t *testing.T) {
	withRecorder(t, authz.Open{}, func(_ *fakeCluster, r *Recorder) {
		w, _ := getChanges(t, r, "")
		index := w.Header().Get("X-Consul-Index")
		started := time.Now()
		go func() {
			time.Sleep(time.Minute)
			r.add(Change{Time: time.Now(), Kind: Member, Node: "c1", After: "failed"})
			r.add(Change{Time: time.Now(), Kind: Member, Node: "c2", After: "failed"})
		}()
		w, a := getChanges(t, r, "?kind=member&index="+index)
		if took := time.Since(started); took != time.Minute+batchDelay || len(a.Changes) != 2 || w.Header().Get("X-Consul-Index") == index {
			t.Errorf("after %v: %d changes, index %s, before %s", took, len(a.Changes), w.Header().Get("X-Consul-Index"), index)
		}
		started = time.Now()
		if getChanges(t, r, "?index=7"); time.Since(started) != 0 {
			t.Errorf("the index of another server blocked for %v", time.Since(started))
		}
		started = time.Now()
		if getChanges(t, r, "?wait=10s&index="+w.Header().Get("X-Consul-Index")); time.Since(started) != 10*time.Second {
			t.Errorf("wait=10s blocked for %v", time.Since(started))
		}
	})
}
