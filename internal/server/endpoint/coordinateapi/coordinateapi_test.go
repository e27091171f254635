package coordinateapi_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/coordinateapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testServer is a single-server cluster with the nodes n0 to n9.
type testServer struct {
	t        testing.TB
	db       *store.DB
	deps     endpoint.Deps
	config   coordinateapi.Config
	endpoint endpoint.Endpoint
	mux      http.Handler

	mu       sync.Mutex
	index    uint64
	batches  []int // number of entries in each applied update
	applyErr error // error to return from Apply
}

// Apply applies proposals immediately, as the log of a single-server cluster.
func (s *testServer) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applyErr != nil {
		return nil, s.applyErr
	}
	s.index++
	s.batches = append(s.batches, len(body.(*coordinate.Update).Entries))
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (s *testServer) batchSizes() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]int{}, s.batches...)
}

// localDispatcher is the Dispatcher of a single server.
type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}

// leaderFreshness is the query.Freshness of a leader.
type leaderFreshness struct{}

func (leaderFreshness) ReadBarrier(context.Context) error { return nil }
func (leaderFreshness) Contact() (bool, time.Duration)    { return true, 0 }
func (leaderFreshness) Complete() bool                    { return true }

func newTestServer(t testing.TB) *testServer {
	t.Helper()
	s := &testServer{t: t, db: storetest.Open(t, catalog.Module(), coordinate.Module())}
	for i := range 10 {
		s.index++
		storetest.Apply(t, s.db, s.index, catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: fmt.Sprint("n", i), Address: "10.0.0.1"}})
	}
	s.deps = endpoint.Deps{
		DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: leaderFreshness{}}), Applier: s, Authz: authz.Open{},
		Logger: slog.New(slog.DiscardHandler),
	}
	s.config.Datacenters = func() []coordinateapi.Datacenter { return nil }
	s.rebuildEndpoint()
	return s
}

// rebuildEndpoint creates the endpoint from the server's fields.
func (s *testServer) rebuildEndpoint() {
	s.endpoint = coordinateapi.New(s.deps, s.config)
	m, err := httpapi.NewMux(httpapi.Config{Routes: s.endpoint.Routes, Dispatcher: localDispatcher{}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.mux = m
}

// startLeaderTask runs the leader task until stop is called.
func (s *testServer) startLeaderTask() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		if err := <-done; err != nil {
			s.t.Errorf("the writer ended with %v", err)
		}
	}
}

func (s *testServer) doRequest(method, target, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

func updateJSON(node string, x float64) string {
	return fmt.Sprintf(`{"Node":%q,"Coord":{"Vec":[%g,0,0,0,0,0,0,0],"Error":0.5,"Adjustment":0.001,"Height":0.002}}`, node, x)
}

// sendUpdate sends an update, which must be accepted.
func (s *testServer) sendUpdate(node string, x float64) {
	s.t.Helper()
	if w := s.doRequest("PUT", "/v1/coordinate/update", updateJSON(node, x)); w.Code != 200 || w.Body.Len() != 0 {
		s.t.Errorf("%s: got %d %s", node, w.Code, w.Body)
	}
}

func entryJSON(node string, x float64) string {
	return fmt.Sprintf(`{"Node":%q,"Segment":"","Coord":{"Vec":[%g,0,0,0,0,0,0,0],"Error":0.5,"Adjustment":0.001,"Height":0.002}}`, node, x)
}

func TestUpdatesAreReadBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		defer s.startLeaderTask()()
		s.sendUpdate("n2", 3)
		s.sendUpdate("N1", 1)
		s.sendUpdate("nobody", 1)
		s.sendUpdate("n2", 2)
		time.Sleep(time.Second)
		synctest.Wait()
		for _, c := range []struct {
			name, target string
			status       int
			index, body  string
		}{
			{"all", "/v1/coordinate/nodes", 200, "11", "[" + entryJSON("n1", 1) + "," + entryJSON("n2", 2) + "]"},
			{"all of the segment", "/v1/coordinate/nodes?segment=", 200, "11", "[" + entryJSON("n1", 1) + "," + entryJSON("n2", 2) + "]"},
			{"all of another segment", "/v1/coordinate/nodes?segment=x", 200, "11", "[]"},
			{"one", "/v1/coordinate/node/n2", 200, "11", "[" + entryJSON("n2", 2) + "]"},
			{"one in another case", "/v1/coordinate/node/N2", 200, "11", "[" + entryJSON("n2", 2) + "]"},
			{"one without", "/v1/coordinate/node/n3", 404, "11", ""},
			{"one in another segment", "/v1/coordinate/node/n2?segment=x", 404, "11", ""},
			{"an unknown one", "/v1/coordinate/node/nobody", 404, "11", ""},
			{"none", "/v1/coordinate/node/", 404, "11", ""},
			{"datacenters", "/v1/coordinate/datacenters", 200, "", "[]"},
		} {
			w := s.doRequest("GET", c.target, "")
			if w.Code != c.status || w.Body.String() != c.body || w.Header().Get("X-Consul-Index") != c.index {
				t.Errorf("%s: got %d, index %s, %s", c.name, w.Code, w.Header().Get("X-Consul-Index"), w.Body)
			}
			if got := w.Header().Get("X-Consul-Effective-Consistency"); got != "" {
				t.Errorf("%s: it names a consistency: %s", c.name, got)
			}
		}
	})
}

func TestBadUpdatesAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		defer s.startLeaderTask()()
		for _, c := range []struct {
			body   string
			status int
			want   string
		}{
			{``, 400, "Request decode failed: EOF"},
			{`{"Node":"n1"}`, 400, "Missing coordinate for node n1: specify Coord with Vec, Error, Adjustment and Height"},
			{`{"Node":"n1","Coord":null}`, 400, "Missing coordinate for node n1: specify Coord with Vec, Error, Adjustment and Height"},
			{`{"Node":"n1","Coord":{"Vec":[1,2,3]}}`, 500, "node n1: invalid coordinate: Vec has 3 dimensions, expected 8"},
			{`{"Node":"n1","Coord":{"Vec":[1e999,0,0,0,0,0,0,0]}}`, 400, "Request decode failed: json: cannot unmarshal number 1e999"},
			{`{"Node":"n1","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Depth":1}}`, 400, `Request decode failed: json: unknown field "Depth"`},
			{`{"Node":"n1","Place":1}`, 400, `Request decode failed: json: unknown field "Place"`},
			{`{"Node":1}`, 400, "Request decode failed: json: cannot unmarshal number"},
		} {
			if w := s.doRequest("PUT", "/v1/coordinate/update", c.body); w.Code != c.status || !strings.HasPrefix(w.Body.String(), c.want) {
				t.Errorf("%s: got %d %s, want %d %s", c.body, w.Code, w.Body, c.status, c.want)
			}
		}
		time.Sleep(time.Minute)
		if got := s.batchSizes(); len(got) != 0 {
			t.Errorf("written: %v", got)
		}
	})
}

func TestLongSegmentDoesNotFailOtherUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		defer s.startLeaderTask()()
		long := strings.Replace(updateJSON("n1", 1), "{", `{"Segment":"`+strings.Repeat("s", 1<<16)+`",`, 1)
		if w := s.doRequest("PUT", "/v1/coordinate/update", long); w.Code != 400 {
			t.Errorf("update with a segment of 64 KiB: got status %d, want 400", w.Code)
		}
		s.sendUpdate("n2", 2)
		time.Sleep(time.Minute)
		if got := s.doRequest("GET", "/v1/coordinate/nodes", "").Body.String(); !strings.Contains(got, entryJSON("n2", 2)) {
			t.Errorf("coordinates = %s, want that of n2", got)
		}
	})
}

func TestUpdatesShareFewLogEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		for i := 10; i < 800; i++ {
			s.index++
			storetest.Apply(t, s.db, s.index, catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: fmt.Sprint("n", i), Address: "10.0.0.1"}})
		}
		defer s.startLeaderTask()()
		rejected := 0
		for i := range 700 {
			if w := s.doRequest("PUT", "/v1/coordinate/update", updateJSON(fmt.Sprint("n", i), 1)); w.Code == http.StatusTooManyRequests {
				rejected++
			}
		}
		s.sendUpdate("n0", 2) // a pending update can still be replaced
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		if got := fmt.Sprint(s.batchSizes()); got != "[128 128 128 128 128]" || rejected != 60 {
			t.Errorf("batches %s, %d refused", got, rejected)
		}
		s.sendUpdate("n700", 1)
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if got := len(s.batchSizes()); got != 5 {
			t.Errorf("%d batches: the next round came too early", got)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if got := s.batchSizes(); len(got) != 6 || got[5] != 1 {
			t.Errorf("batches %v: the next round did not come", got)
		}
	})
}

func TestNothingIsWrittenWhenNothingChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		defer s.startLeaderTask()()
		s.sendUpdate("n1", 1)
		time.Sleep(time.Minute)
		for range 40 {
			s.sendUpdate("n1", 1)
			s.sendUpdate("nobody", 1)
			time.Sleep(15 * time.Second)
		}
		if got := s.batchSizes(); len(got) != 1 {
			t.Errorf("written %v", got)
		}
	})
}

func TestPendingUpdatesAreDroppedOnLeadershipLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		if w := s.doRequest("PUT", "/v1/coordinate/update", updateJSON("n1", 1)); w.Code != 500 || w.Body.String() != failure.TextNoLeader {
			t.Errorf("before anybody leads: %d %s", w.Code, w.Body)
		}
		stop := s.startLeaderTask()
		s.sendUpdate("n1", 1)
		stop()
		if w := s.doRequest("PUT", "/v1/coordinate/update", updateJSON("n1", 1)); w.Code != 500 {
			t.Errorf("after the end of leadership: %d %s", w.Code, w.Body)
		}
		defer s.startLeaderTask()()
		s.sendUpdate("n2", 2)
		time.Sleep(time.Minute)
		if w := s.doRequest("GET", "/v1/coordinate/nodes", ""); w.Body.String() != "["+entryJSON("n2", 2)+"]" {
			t.Errorf("the next leadership wrote what the last was told: %s", w.Body)
		}
	})
}

func TestFailedWriteDoesNotBlockLaterUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		defer s.startLeaderTask()()
		s.applyErr = failure.New(failure.OutcomeUnknown, "nobody knows")
		s.sendUpdate("n1", 1)
		time.Sleep(time.Second)
		synctest.Wait()
		s.mu.Lock()
		s.applyErr = nil
		s.mu.Unlock()
		s.sendUpdate("n2", 2)
		time.Sleep(time.Minute)
		if w := s.doRequest("GET", "/v1/coordinate/nodes", ""); w.Body.String() != "["+entryJSON("n2", 2)+"]" {
			t.Errorf("got %s", w.Body)
		}
	})
}

func TestBlockingReads(t *testing.T) {
	for _, c := range []struct {
		name, target string
		updatedNode  string
		wakes        bool
	}{
		{"all, one moves", "/v1/coordinate/nodes", "n2", true},
		{"a node, it moves", "/v1/coordinate/node/n1", "n1", true},
		{"a node, another moves", "/v1/coordinate/node/n1", "n2", false},
		{"a node without, it gets one", "/v1/coordinate/node/n3", "n3", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestServer(t)
				defer s.startLeaderTask()()
				s.sendUpdate("n1", 1)
				time.Sleep(10 * time.Second)
				began := time.Now()
				done := make(chan time.Duration, 1)
				go func() {
					s.doRequest("GET", c.target+"?index=11&wait=1m", "")
					done <- time.Since(began)
				}()
				synctest.Wait()
				s.sendUpdate(c.updatedNode, 5)
				if took := <-done; (took < time.Minute) != c.wakes {
					t.Errorf("it took %v", took)
				}
			})
		})
	}
}

// readableNode allows reading the named node, and no writes.
type readableNode string

func (r readableNode) Resolve(context.Context, string) (authz.Authorizer, error) { return r, nil }
func (r readableNode) Allow(res authz.Resource, name string, a authz.Access) bool {
	return res == authz.Node && name == string(r) && a == authz.Read
}
func (readableNode) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func TestPermissionsAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		stop := s.startLeaderTask()
		s.sendUpdate("n1", 1)
		s.sendUpdate("n2", 2)
		time.Sleep(time.Second)
		stop()
		s.deps.Authz = readableNode("n2")
		s.rebuildEndpoint()
		defer s.startLeaderTask()()
		if w := s.doRequest("GET", "/v1/coordinate/nodes", ""); w.Body.String() != "["+entryJSON("n2", 2)+"]" {
			t.Errorf("all: %s", w.Body)
		}
		if w := s.doRequest("GET", "/v1/coordinate/node/n1", ""); w.Code != 403 {
			t.Errorf("a hidden node: %d %s", w.Code, w.Body)
		}
		if w := s.doRequest("PUT", "/v1/coordinate/update", updateJSON("n2", 1)); w.Code != 403 {
			t.Errorf("an update: %d %s", w.Code, w.Body)
		}
	})
}

func TestDisabled(t *testing.T) {
	s := newTestServer(t)
	s.config.Disabled = true
	s.rebuildEndpoint()
	for _, r := range s.endpoint.Routes {
		if r.Where != httpapi.Local {
			t.Errorf("%s is not answered by the agent that was asked", r.Pattern)
		}
		w := s.doRequest(r.Method, strings.Replace(r.Pattern, "{node}", "n1", 1), updateJSON("n1", 1))
		if w.Code != 401 || w.Body.String() != "Coordinate support disabled" {
			t.Errorf("%s: got %d %s", r.Pattern, w.Code, w.Body)
		}
	}
}
