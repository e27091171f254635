package cache

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const queryPath = "/v1/query/q/execute"

func queryResult(addresses ...string) string {
	return `{"Service":"web","Nodes":` + webInstancesJSON(addresses...) + `}`
}

// wantQuery executes the query q. Without addresses, it expects no result.
func wantQuery(t *testing.T, s *Store, when string, o Options, addresses ...string) {
	t.Helper()
	o.Wait = true
	found, err := s.Query(t.Context(), "", "q", netip.MustParseAddr("10.0.0.9"), o)
	var got []string
	if found != nil {
		got = addressesOf(found.Service)
	}
	if !slices.Equal(got, addresses) {
		t.Errorf("%s: got %v (%v), want %v", when, got, err, addresses)
	}
}

func TestLastResultOfAQueryOutlivesTheServers(t *testing.T) {
	down := failure.New(failure.NoServer, "no server")
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		for _, address := range []string{"10.0.0.1", "10.0.0.2"} {
			a.setBody(queryPath, queryResult(address), 10)
			wantQuery(t, s, "with servers", Options{}, address)
		}
		a.setFailure(down, 0)
		for range 10 {
			time.Sleep(4 * time.Minute)
			wantQuery(t, s, "without servers", Options{}, "10.0.0.2")
		}
		wantQuery(t, s, "without allow_stale", Options{Fresh: true})
		wantQuery(t, s, "after max_stale", Options{MaxStale: time.Minute})

		for name, end := range map[string]func(){
			"deleted":      func() { a.setBody(queryPath, "", 10); wantQuery(t, s, "deleted", Options{}) },
			"no instances": func() { a.setBody(queryPath, queryResult(), 10); wantQuery(t, s, "no instances", Options{}) },
			"denied": func() {
				a.setFailure(failure.New(failure.PermissionDenied, "ACL not found"), 0)
				wantQuery(t, s, "denied", Options{})
			},
			"other permissions": func() { s.InvalidateTokens(func(string) bool { return true }) },
			"unused":            func() { time.Sleep(7 * time.Minute) },
		} {
			a.setFailure(nil, 0)
			a.setBody(queryPath, queryResult("10.0.0.3"), 10)
			wantQuery(t, s, "before "+name, Options{}, "10.0.0.3")
			end()
			a.setFailure(down, 0)
			wantQuery(t, s, "without servers after "+name, Options{})
		}
	})
}

// slowAPI delays the requests to another API.
type slowAPI struct {
	*fakeAPI
	delay atomic.Int64
}

func (a *slowAPI) Do(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	backoff.Sleep(ctx, time.Duration(a.delay.Load()))
	return a.fakeAPI.Do(ctx, method, path, query, body)
}

func TestSlowQueryRespondsInTimeAndStillUpdates(t *testing.T) {
	slow := &slowAPI{fakeAPI: newAPI()}
	runWithStore(t, func(c *Config) { c.API = client.New(slow) }, func(t *testing.T, _ *fakeAPI, s *Store) {
		slow.setBody(queryPath, queryResult("10.0.0.1"), 10)
		wantQuery(t, s, "at first", Options{}, "10.0.0.1")
		slow.delay.Store(int64(3 * time.Second))
		slow.setBody(queryPath, queryResult("10.0.0.2"), 10)
		start := time.Now()
		for range 10 {
			wantQuery(t, s, "while the servers are slow", Options{}, "10.0.0.1")
		}
		if took := time.Since(start); took != queryFallbackTimeout {
			t.Errorf("ten lookups took %v, want %v", took, queryFallbackTimeout)
		}
		time.Sleep(3 * time.Second)
		wantQuery(t, s, "after the response", Options{}, "10.0.0.2")
	})
}
