package streamapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// listServer serves subscriptions. Every token can read the service web and all nodes.
type listServer struct {
	*streamapi.Subscriptions
	t     *testing.T
	db    *store.DB
	index uint64

	leaderless        atomic.Bool
	permissions       atomic.Int64 // their version
	permissionLookups atomic.Int64
}

// ReadBarrier, Contact and Complete implement query.Freshness.
func (s *listServer) ReadBarrier(context.Context) error {
	if s.leaderless.Load() {
		return failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	return nil
}
func (s *listServer) Contact() (bool, time.Duration) { return !s.leaderless.Load(), 0 }
func (s *listServer) Complete() bool                 { return true }

func runWithListServer(t *testing.T, test func(*testing.T, *listServer)) {
	synctest.Test(t, func(t *testing.T) {
		s := &listServer{t: t, db: storetest.Open(t, catalog.Module())}
		policy := &rulestest.Policy{Rules: `service "web" { policy = "read" } node_prefix "" { policy = "read" }`}
		s.Subscriptions = &streamapi.Subscriptions{
			Hub:      stream.New(stream.Config{DB: s.db, AffectedItems: catalogapi.AffectedItems}),
			Reader:   query.New(query.Config{DB: s.db, Freshness: s}),
			OpenList: catalogapi.New(endpoint.Deps{Authz: policy}, catalogapi.Config{}).Topics.OpenList,
			Permissions: func(context.Context, string, bool) (any, error) {
				s.permissionLookups.Add(1)
				return s.permissions.Load(), nil
			},
		}
		go func() { _ = s.Hub.Run(t.Context(), func() {}) }() // returns nil when the test ends
		s.register("n0")
		test(t, s)
	})
}

func (s *listServer) register(node string) {
	s.index++
	storetest.Apply(s.t, s.db, s.index, catalog.TypeRegister, &catalog.Registration{
		Node:    catalog.Node{Node: node, Address: "10.0.0.1"},
		Service: &catalog.Service{ID: "web", Service: "web"},
	})
	synctest.Wait()
}

// openSubscription is a running subscription. Its fields may be read after synctest.Wait.
type openSubscription struct {
	mu      sync.Mutex
	updates []*streamapi.Update
	ended   bool
	err     error
}

func (s *listServer) subscribe(req streamapi.SubscribeRequest) *openSubscription {
	o := &openSubscription{}
	go func() { // returns when the test ends
		err := s.Serve(s.t.Context(), &req, func(u *streamapi.Update) error {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.updates = append(o.updates, u)
			return nil
		})
		o.mu.Lock()
		defer o.mu.Unlock()
		o.ended, o.err = true, err
	}()
	synctest.Wait()
	return o
}

func (o *openSubscription) String() string {
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	return fmt.Sprintf("%d updates, ended=%t, error=%v", len(o.updates), o.ended, o.err)
}

func (o *openSubscription) expect(t *testing.T, when, want string) {
	t.Helper()
	if got := o.String(); !strings.HasPrefix(got, want) {
		t.Errorf("%s: got %s, want %s", when, got, want)
	}
}

var webSubscription = streamapi.SubscribeRequest{Kind: catalogapi.ListService, Name: "web", Token: "t", Wait: time.Minute}

func TestInvalidSubscriptionsGetNoUpdate(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		tooMany := make([]byte, (streamapi.MaxDigests+1)*stream.DigestSize)
		for _, c := range []struct {
			req  streamapi.SubscribeRequest
			want failure.Kind
		}{
			{streamapi.SubscribeRequest{Kind: "kv", Name: "web"}, failure.Unsupported},
			{streamapi.SubscribeRequest{Kind: catalogapi.ListService}, failure.BadRequest},
			{streamapi.SubscribeRequest{Kind: catalogapi.ListService, Name: "web", Digests: []byte("odd")}, failure.BadRequest},
			{streamapi.SubscribeRequest{Kind: catalogapi.ListService, Name: "web", Digests: tooMany}, failure.BadRequest},
			{streamapi.SubscribeRequest{Kind: catalogapi.ListConnect, Name: "db"}, failure.PermissionDenied},
			{streamapi.SubscribeRequest{Kind: catalogapi.ListIngress, Name: "db"}, failure.PermissionDenied},
		} {
			if o := s.subscribe(c.req); len(o.updates) > 0 || !failure.Is(o.err, c.want) {
				t.Errorf("%s %q with %d bytes of digests: got %s, want %v", c.req.Kind, c.req.Name, len(c.req.Digests), o, c.want)
			}
		}
	})
}

func TestNoChangeIsSentAfterPermissionsChange(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		o := s.subscribe(webSubscription)
		s.register("n1")
		o.expect(t, "with the same permissions", "2 updates, ended=false")
		s.permissions.Add(1)
		s.register("n2")
		o.expect(t, "with other permissions", "2 updates, ended=true, error=<nil>")
	})
}

func TestIdleSubscriptionsShareThePermissionCheck(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		var all []*openSubscription
		for range 100 {
			all = append(all, s.subscribe(webSubscription))
		}
		time.Sleep(time.Second)
		s.permissionLookups.Store(0)
		time.Sleep(10 * time.Second)
		if got := s.permissionLookups.Load(); got != 5 {
			t.Errorf("%d permission lookups in 10 s, want 5", got)
		}
		s.permissions.Add(1)
		time.Sleep(2 * time.Second)
		for _, o := range all {
			o.expect(t, "2 s after a change of permissions", "1 updates, ended=true, error=<nil>")
		}
		if got := s.Reader.NumBlocked(); got != 0 {
			t.Errorf("%d reads still count as blocked, want 0", got)
		}
	})
}

func TestChangesForManySubscribersAreBatchedAndSpreadOut(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		var all []*openSubscription
		for range 1000 {
			all = append(all, s.subscribe(webSubscription))
		}
		sent := 0
		for i := range 100 {
			s.register(fmt.Sprint("n", i+1))
			time.Sleep(20 * time.Millisecond)
			synctest.Wait()
			total := 0
			for _, o := range all {
				o.mu.Lock()
				total += len(o.updates)
				o.mu.Unlock()
			}
			if i > 50 && total-sent > len(all)/4 {
				t.Fatalf("change %d was followed by %d updates within 20 ms, want them spread out", i, total-sent)
			}
			sent = total
		}
		if sent > 12*len(all) {
			t.Errorf("100 changes in 2 s took %d updates per subscriber, want at most 12", sent/len(all))
		}
		time.Sleep(400 * time.Millisecond)
		synctest.Wait()
		for _, o := range all {
			if got := o.updates[len(o.updates)-1].Index; got != s.index {
				t.Fatalf("400 ms after the last change, a subscriber has index %d, want %d", got, s.index)
			}
		}
	})
}

func TestSubscriptionsWithoutALeader(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		before := s.subscribe(webSubscription)
		s.leaderless.Store(true)
		s.subscribe(webSubscription).expect(t, "default mode", "0 updates, ended=true, error=No cluster leader")
		stale := webSubscription
		stale.Stale = true
		during := s.subscribe(stale)
		time.Sleep(5 * time.Second)
		if during.expect(t, "stale mode", "1 updates, ended=false"); during.updates[0].KnownLeader {
			t.Error("the update reports a known leader, want none")
		}
		s.leaderless.Store(false)
		time.Sleep(2 * time.Second)
		during.expect(t, "its agent must learn of the leader", "1 updates, ended=true, error=<nil>")
		before.expect(t, "after a short election", "1 updates, ended=false")

		go s.Reader.WatchLeader(t.Context(), 7*time.Second, func() (bool, <-chan struct{}) { return false, nil })
		time.Sleep(8 * time.Second)
		before.expect(t, "after a long election", "1 updates, ended=true, error=No cluster leader")
	})
}

func TestSubscriptionsExpire(t *testing.T) {
	runWithListServer(t, func(t *testing.T, s *listServer) {
		req := webSubscription
		req.Wait = 0
		s.subscribe(req).expect(t, "without a wait", "1 updates, ended=true, error=<nil>")
		req.Wait = 1<<63 - 1
		o := s.subscribe(req)
		time.Sleep(11 * time.Minute)
		o.expect(t, "after the maximum wait", "1 updates, ended=true, error=<nil>")
	})
}
