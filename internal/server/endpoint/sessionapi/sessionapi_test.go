package sessionapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/sessionapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testCluster is a single-server cluster with the node s1, whose check serfHealth passes.
type testCluster struct {
	t        testing.TB
	db       *store.DB
	endpoint endpoint.Endpoint
	mux      http.Handler

	mu       sync.Mutex
	index    uint64
	applyErr error // returned by Apply

	authorizing func() // called before each request is authorized, if it is set
	auth        authz.Resolver
}

// Resolve implements authz.Resolver.
func (s *testCluster) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	if f := s.authorizing; f != nil {
		s.authorizing = nil
		f()
	}
	return s.auth.Resolve(ctx, token)
}

// Apply applies proposals immediately, as the log of a single-server cluster.
func (s *testCluster) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applyErr != nil {
		return nil, s.applyErr
	}
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (s *testCluster) lastIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index
}

func (s *testCluster) CanServeLocally(httpapi.Placement, string) bool { return true }
func (s *testCluster) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*testCluster) ReadBarrier(context.Context) error { return nil }
func (*testCluster) Contact() (bool, time.Duration)    { return true, 0 }
func (*testCluster) Complete() bool                    { return true }

func newTestCluster(t testing.TB) *testCluster {
	t.Helper()
	s := &testCluster{t: t, auth: authz.Open{}, db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module())}
	if _, err := s.Apply(t.Context(), catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "s1", Address: "10.0.0.1"},
		Checks: []*catalog.Check{{CheckID: "serfHealth", Status: "passing"}}}); err != nil {
		t.Fatal(err)
	}
	s.restart()
	return s
}

// restart replaces the endpoint, as when another server becomes the leader.
func (s *testCluster) restart() {
	d := endpoint.Deps{DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: s, Logger: slog.New(slog.DiscardHandler)}
	s.endpoint = sessionapi.New(d, sessionapi.Config{MinTTL: 10 * time.Second})
	mux, err := httpapi.NewMux(httpapi.Config{Routes: append(s.endpoint.Routes, kvapi.New(d, kvapi.Config{MaxValueBytes: 100}).Routes...), Dispatcher: s, NodeName: "s1"})
	if err != nil {
		s.t.Fatal(err)
	}
	s.mux = mux
}

// becomeLeader runs the leader task until stop is called.
func (s *testCluster) becomeLeader() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	run := s.endpoint.Tasks[0].Run
	go func() { done <- run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		if err := <-done; err != nil {
			s.t.Errorf("the duty ended with %v", err)
		}
	}
}

func (s *testCluster) do(method, path, body string) (status int, respBody string) {
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest(method, "/v1/"+path, strings.NewReader(body)))
	return w.Code, strings.TrimSpace(w.Body.String())
}

// createSession creates a session and returns its ID.
func (s *testCluster) createSession(body string) string {
	s.t.Helper()
	status, respBody := s.do("PUT", "session/create", body)
	var got struct{ ID string }
	if err := json.Unmarshal([]byte(respBody), &got); status != 200 || err != nil || got.ID == "" {
		s.t.Fatalf("create %s: %d %s", body, status, respBody)
	}
	return got.ID
}

func (s *testCluster) expect(method, path string, status int, want string) {
	s.t.Helper()
	if got, respBody := s.do(method, path, ""); got != status || respBody != want {
		s.t.Errorf("%s %s: %d %s, want %d %s", method, path, got, respBody, status, want)
	}
}

// TestStoredFields compares the stored request fields with what Consul stores.
func TestStoredFields(t *testing.T) {
	for _, c := range []struct {
		body, want string // NodeChecks, ServiceChecks, LockDelay, TTL
	}{
		{``, `["serfHealth"] null 15000000000 ""`},
		{`{"NodeChecks":[]}`, `[] null 15000000000 ""`},
		{`{"NodeChecks":null}`, `null null 15000000000 ""`},
		{`{"Checks":[]}`, `[] null 15000000000 ""`},
		{`{"Checks":null}`, `[] null 15000000000 ""`},
		{`{"checks":null}`, `[] null 15000000000 ""`},
		{`{"CHECKS":null}`, `[] null 15000000000 ""`},
		{`{"Checks":null,"NodeChecks":null}`, `[] null 15000000000 ""`},
		{`{"Checks":[],"NodeChecks":null}`, `[] null 15000000000 ""`},
		{`{"NodeChecks":[],"ServiceChecks":[]}`, `[] [] 15000000000 ""`},
		{`{"ServiceChecks":[{"ID":"serfHealth"}]}`, `["serfHealth"] [{"ID":"serfHealth","Namespace":""}] 15000000000 ""`},
		{`{"LockDelay":"5s"}`, `["serfHealth"] null 5000000000 ""`},
		{`{"LockDelay":5}`, `["serfHealth"] null 5000000000 ""`},
		{`{"LockDelay":999}`, `["serfHealth"] null 999000000000 ""`},
		{`{"LockDelay":1000}`, `["serfHealth"] null 1000 ""`},
		{`{"LockDelay":"2m"}`, `["serfHealth"] null 120000000000 ""`},
		{`{"LockDelay":0}`, `["serfHealth"] null 0 ""`},
		{`{"LockDelay":true}`, `["serfHealth"] null 0 ""`},
		{`{"LockDelay":1.5}`, `["serfHealth"] null 1000000000 ""`},
		{`{"LockDelay":"5ns"}`, `["serfHealth"] null 5000000000 ""`},
		{`{"TTL":"10000ms"}`, `["serfHealth"] null 15000000000 "10000ms"`},
		{`{"TTL":"0s"}`, `["serfHealth"] null 15000000000 "0s"`},
		{`{"ID":"mine","unknown":1}`, `["serfHealth"] null 15000000000 ""`},
	} {
		s := newTestCluster(t)
		id := s.createSession(c.body)
		_, respBody := s.do("GET", "session/info/"+id, "")
		var got []struct{ NodeChecks, ServiceChecks, LockDelay, TTL json.RawMessage }
		if err := json.Unmarshal([]byte(respBody), &got); err != nil || len(got) != 1 {
			t.Fatalf("%s: %s %v", c.body, respBody, err)
		}
		if text := fmt.Sprintf("%s %s %s %s", got[0].NodeChecks, got[0].ServiceChecks, got[0].LockDelay, got[0].TTL); text != c.want {
			t.Errorf("%s: %s, want %s", c.body, text, c.want)
		}
	}
}

// TestSessionChecks combines NodeChecks, Checks and ServiceChecks that are absent, null, empty and set. A session must
// be invalidated by exactly the checks that it names, and by serfHealth unless the request opts out.
func TestSessionChecks(t *testing.T) {
	const absent = ""
	for _, c := range []struct{ nodeChecks, checks, want string }{
		{absent, absent, "serfHealth"},
		{absent, `null`, ""},
		{absent, `[]`, ""},
		{absent, `["old"]`, "serfHealth old"},
		{absent, `["serfHealth"]`, "serfHealth"},
		{`null`, absent, ""},
		{`null`, `null`, ""},
		{`null`, `[]`, ""},
		{`null`, `["old"]`, "old"},
		{`[]`, absent, ""},
		{`[]`, `null`, ""},
		{`[]`, `[]`, ""},
		{`[]`, `["old"]`, "old"},
		{`["new"]`, absent, "new"},
		{`["new"]`, `null`, "new"},
		{`["new"]`, `[]`, "new"},
		{`["new"]`, `["old"]`, "new old"},
		{`["new"]`, `["serfHealth"]`, "serfHealth new"},
	} {
		for serviceChecks, more := range map[string]string{absent: "", `null`: "", `[]`: "", `[{"ID":"service"}]`: " service"} {
			body := `{"Name":"x"`
			for name, value := range map[string]string{"NodeChecks": c.nodeChecks, "Checks": c.checks, "ServiceChecks": serviceChecks} {
				if value != absent {
					body += fmt.Sprintf(",%q:%s", name, value)
				}
			}
			body += "}"
			s := newTestCluster(t)
			setStatus := func(check, status string) {
				if _, err := s.Apply(t.Context(), catalog.TypeRegister, &catalog.Registration{
					Node:   catalog.Node{Node: "s1", Address: "10.0.0.1"},
					Checks: []*catalog.Check{{CheckID: check, Status: status}},
				}); err != nil {
					t.Fatal(err)
				}
			}
			all := []string{"serfHealth", "new", "old", "service"}
			for _, check := range all {
				setStatus(check, api.Passing)
			}
			var got []string
			for _, check := range all {
				id := s.createSession(body)
				setStatus(check, api.Critical)
				if _, info := s.do("GET", "session/info/"+id, ""); !strings.Contains(info, id) {
					got = append(got, check)
				}
				setStatus(check, api.Passing)
			}
			if want := strings.Fields(c.want + more); !slices.Equal(got, want) {
				t.Errorf("%s: the session ends with %q, want %q", body, got, want)
			}
		}
	}
}

func TestRejectedRequests(t *testing.T) {
	s := newTestCluster(t)
	for _, c := range []struct {
		body   string
		status int
		want   string
	}{
		{`{"NodeChecks":["nope"]}`, 500, "apply failed: Missing check 'nope' registration"},
		{`{"Node":"nope"}`, 500, "apply failed: Missing node registration"},
		{`{"Behavior":"x"}`, 500, "Invalid Behavior setting 'x'"},
		{`{"TTL":"5s"}`, 500, "Invalid Session TTL '5000000000', must be between [10s=24h0m0s]"},
		{`{"TTL":"25h"}`, 500, "Invalid Session TTL '90000000000000', must be between [10s=24h0m0s]"},
		{`{"TTL":"-1s"}`, 500, "Invalid Session TTL '-1000000000', must be between [10s=24h0m0s]"},
		{`{"TTL":"x"}`, 500, `Session TTL 'x' invalid: time: invalid duration "x"`},
		{`{"TTL":10}`, 400, "Request decode failed: json: cannot unmarshal number into Go struct field createSessionBody.TTL of type string"},
		{`{"LockDelay":"x"}`, 400, `Request decode failed: time: invalid duration "x"`},
		{`{"Node":""}`, 500, "Must provide Node"},
		{`{"ID":1}`, 400, "Request decode failed: json: cannot unmarshal number into Go struct field createSessionBody.ID of type string"},
		{`{`, 400, "Request decode failed: unexpected EOF"},
	} {
		if status, respBody := s.do("PUT", "session/create", c.body); status != c.status || respBody != c.want {
			t.Errorf("%s: %d %s, want %d %s", c.body, status, respBody, c.status, c.want)
		}
	}
	s.expect("GET", "session/list", 200, "[]")
	s.expect("GET", "session/info/nope", 200, "[]")
	s.expect("GET", "session/info/", 400, "Missing session")
	s.expect("GET", "session/node/", 400, "Missing node name")
	s.expect("PUT", "session/destroy/nope", 200, "true")
	s.expect("PUT", "session/renew/nope?wait=x", 400, "Invalid wait time")
	s.expect("PUT", "session/renew/nope", 404, "Session id 'nope' not found")
}

func TestSessionsExpireAfterTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestCluster(t)
		stop := s.becomeLeader()
		id := s.createSession(`{"TTL":"10s","LockDelay":"3s"}`)
		forever := s.createSession(``)
		s.expect("PUT", "kv/k?acquire="+id, 200, "true")
		time.Sleep(15 * time.Second)
		if status, respBody := s.do("PUT", "session/renew/"+id, ""); status != 200 || !strings.Contains(respBody, id) {
			t.Fatalf("renew: %d %s", status, respBody)
		}
		time.Sleep(15 * time.Second)

		// A new leader counts from the start of its term. Until then, nothing can be renewed.
		stop()
		s.restart()
		s.expect("PUT", "session/renew/"+id, 500, "No cluster leader")
		stop = s.becomeLeader()
		time.Sleep(20*time.Second - time.Nanosecond)
		synctest.Wait()
		s.expect("PUT", "kv/k?acquire="+forever, 200, "false")
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		s.expect("GET", "session/info/"+id, 200, "[]")
		s.expect("PUT", "session/renew/"+id, 404, "Session id '"+id+"' not found")

		// The key cannot be locked for 3 s.
		s.expect("PUT", "kv/k?acquire="+forever, 200, "false")
		time.Sleep(3*time.Second - time.Nanosecond)
		synctest.Wait()
		s.expect("PUT", "kv/k?acquire="+forever, 200, "false")
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		s.expect("PUT", "kv/k?acquire="+forever, 200, "true")
		stop()
	})
}

func TestFailedExpiryIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestCluster(t)
		defer s.becomeLeader()()
		id := s.createSession(`{"TTL":"10s"}`)
		s.mu.Lock()
		s.applyErr = failure.New(failure.OutcomeUnknown, "no answer")
		s.mu.Unlock()
		time.Sleep(25 * time.Second)
		synctest.Wait()
		// The expiry may be applied later, so the session must not be renewed.
		s.expect("PUT", "session/renew/"+id, 404, "Session id '"+id+"' not found")
		s.mu.Lock()
		s.applyErr = nil
		s.mu.Unlock()
		time.Sleep(time.Second)
		synctest.Wait()
		s.expect("GET", "session/info/"+id, 200, "[]")
	})
}

// TestRenewalDuringDestruction renews a session that is destroyed after the renewal has read it.
func TestRenewalDuringDestruction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestCluster(t)
		defer s.becomeLeader()()
		id := s.createSession(`{"TTL":"10s"}`)
		s.authorizing = func() { s.expect("PUT", "session/destroy/"+id, 200, "true") }
		s.do("PUT", "session/renew/"+id, "") // either response is correct
		before := s.lastIndex()
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := s.lastIndex() - before; n > 1 {
			t.Errorf("%d log entries for a session that does not exist, want at most 1", n)
		}
	})
}

func TestManySessionsExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestCluster(t)
		defer s.becomeLeader()()
		for range 3000 {
			s.createSession(`{"TTL":"10s"}`)
		}
		before := s.lastIndex()
		time.Sleep(20 * time.Second)
		synctest.Wait()
		s.expect("GET", "session/list", 200, "[]")
		if n := s.lastIndex() - before; n > 4 {
			t.Errorf("%d log entries", n)
		}
	})
}
