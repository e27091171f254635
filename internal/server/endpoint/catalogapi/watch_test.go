package catalogapi_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// countingReader is a Reader that counts evaluations of reads by the watched path. Reads outside of a
// watcher are not counted.
type countingReader struct {
	endpoint.Reader
	mu        sync.Mutex
	evaluated map[string]int
}

// watchedPathKey is the context key of a request's path.
type watchedPathKey struct{}

func (c *countingReader) Read(ctx context.Context, o query.Options, read query.ReadFunc) (query.Meta, error) {
	path, isWatch := ctx.Value(watchedPathKey{}).(string)
	return c.Reader.Read(ctx, o, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		if isWatch {
			c.mu.Lock()
			c.evaluated[path]++
			c.mu.Unlock()
		}
		return read(ws, tx)
	})
}

// takeCounts returns the number of evaluations per path since its last call.
func (c *countingReader) takeCounts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.evaluated
	c.evaluated = map[string]int{}
	return out
}

// watchers are blocking queries, each of which returns once.
type watchers struct {
	wg       sync.WaitGroup
	mu       sync.Mutex
	returned map[string]string // index of each response
}

func (w *watchers) startWatch(ctx context.Context, h http.Handler, path, index string) {
	ctx = context.WithValue(ctx, watchedPathKey{}, path)
	w.wg.Go(func() {
		rec := httptest.NewRecorder()
		h.ServeHTTP(rec, httptest.NewRequestWithContext(ctx, http.MethodGet, path+"?wait=10m&index="+index, nil))
		w.mu.Lock()
		defer w.mu.Unlock()
		if ctx.Err() == nil {
			w.returned[path] = rec.Header().Get("X-Consul-Index")
		}
	})
}

// takeReturned returns the paths whose queries have returned since its last call.
func (w *watchers) takeReturned() map[string]string {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.returned
	w.returned = map[string]string{}
	return out
}

// TestChangeWakesOnlyAffectedWatchers has a thousand services with three instances each, and a watcher
// for each service.
func TestChangeWakesOnlyAffectedWatchers(t *testing.T) {
	const services, nodes = 1000, 30
	synctest.Test(t, func(t *testing.T) {
		a, _ := newWritableSetup(t)
		reader := &countingReader{Reader: a.Reader, evaluated: map[string]int{}}
		a.Reader = reader
		mux := newMux(t, a)
		for i := range nodes {
			mustRegister(t, mux, fmt.Sprintf(`{"Node":"n%d","Address":"10.0.0.%d"}`, i, i))
		}
		for i := range services {
			for j := range 3 {
				mustRegister(t, mux, fmt.Sprintf(`{"Node":"n%d","SkipNodeUpdate":true,"Service":{"Service":"s%d"},"Check":{"CheckID":"s%d","ServiceID":"s%d","Status":"passing"}}`, (i+j)%nodes, i, i, i))
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		w := &watchers{returned: map[string]string{}}
		of := func(i int) string { return fmt.Sprintf("/v1/health/service/s%d", i) }
		for i := range services {
			w.startWatch(ctx, mux, of(i), "99999")
		}
		others := []string{"/v1/health/state/any", "/v1/catalog/services", "/v1/catalog/node/n0", "/v1/catalog/node/n1", "/v1/health/node/n0", "/v1/health/node/n1", "/v1/health/checks/s30", "/v1/catalog/service/s31", "/v1/catalog/nodes", "/v1/ctl/services"}
		for _, path := range others {
			w.startWatch(ctx, mux, path, "99999")
		}
		synctest.Wait()
		// Services with an instance on n1.
		var onN1 []string
		for i := range services {
			if (nodes+1-i%nodes)%nodes < 3 {
				onN1 = append(onN1, of(i))
			}
		}
		// They wait for an index that is never reached, so each re-evaluates after every relevant change and none
		// returns.
		reader.takeCounts()
		for _, c := range []struct {
			name, body string
			wakes      []string // watchers that must wake, once each
		}{
			{"a check of an instance", `{"Node":"n0","SkipNodeUpdate":true,"Check":{"CheckID":"s30","ServiceID":"s30","Status":"critical"}}`,
				[]string{of(30), "/v1/health/state/any", "/v1/health/node/n0", "/v1/health/checks/s30", "/v1/ctl/services"}},
			{"the same again", `{"Node":"n0","SkipNodeUpdate":true,"Check":{"CheckID":"s30","ServiceID":"s30","Status":"critical"}}`, nil},
			{"an instance", `{"Node":"n1","SkipNodeUpdate":true,"Service":{"Service":"s31","Port":1}}`,
				[]string{of(31), "/v1/catalog/service/s31", "/v1/catalog/services", "/v1/catalog/node/n1", "/v1/ctl/services"}},
			{"a check of a node", `{"Node":"n1","SkipNodeUpdate":true,"Check":{"CheckID":"disk","Status":"passing"}}`,
				append(onN1, "/v1/health/state/any", "/v1/health/node/n1", "/v1/health/checks/s30", "/v1/catalog/service/s31", "/v1/ctl/services")},
		} {
			if rec := doRequest(mux, http.MethodPut, "/v1/catalog/register", c.body); rec.Code != http.StatusOK {
				t.Fatalf("%s: %d %s", c.name, rec.Code, rec.Body)
			}
			if returned := w.takeReturned(); len(returned) != 0 {
				t.Errorf("%s: answered %v", c.name, returned)
			}
			want := map[string]int{}
			for _, path := range c.wakes {
				want[path] = 1
			}
			if got := reader.takeCounts(); !maps.Equal(got, want) {
				t.Errorf("%s: evaluated %v, want %v", c.name, got, want)
			}
		}
		// Watchers that wait for a lower index return, once each.
		cancel()
		w.wg.Wait()
		ctx, cancel = context.WithCancel(t.Context())
		index := doRequest(mux, http.MethodGet, "/v1/catalog/nodes", "").Header().Get("X-Consul-Index")
		if highest := doRequest(mux, http.MethodGet, "/v1/health/state/any", "").Header().Get("X-Consul-Index"); len(highest) > len(index) || len(highest) == len(index) && highest > index {
			index = highest
		}
		for i := range services {
			w.startWatch(ctx, mux, of(i), index)
		}
		w.startWatch(ctx, mux, "/v1/health/state/any", index)
		if returned := w.takeReturned(); len(returned) != 0 {
			t.Fatalf("answered before anything happened: %v", returned)
		}
		mustRegister(t, mux, `{"Node":"n20","SkipNodeUpdate":true,"Check":{"CheckID":"s500","ServiceID":"s500","Status":"critical"}}`)
		if returned := w.takeReturned(); len(returned) != 2 || returned[of(500)] == "" || returned["/v1/health/state/any"] == "" {
			t.Errorf("answered %v, want the watchers of s500 and of all checks", returned)
		}
		cancel()
		w.wg.Wait()
	})
}

// TestWatchersReturnOnChange changes each watched object and checks which watchers return.
func TestWatchersReturnOnChange(t *testing.T) {
	for _, c := range []struct {
		name, path, body string
		want             []string
	}{
		{"a check of an instance", "register", `{"Node":"n1","SkipNodeUpdate":true,"Check":{"CheckID":"tcp","ServiceID":"web-1","Status":"critical"}}`,
			[]string{"/v1/health/service/web", "/v1/health/checks/web", "/v1/catalog/service/web", "/v1/health/node/n1", "/v1/health/state/any"}},
		{"a check of a node", "register", `{"Node":"n1","SkipNodeUpdate":true,"Check":{"CheckID":"ping","Status":"critical"}}`,
			[]string{"/v1/health/service/web", "/v1/health/checks/web", "/v1/catalog/service/web", "/v1/health/node/n1", "/v1/health/state/any", "/v1/health/connect/web"}},
		{"a service elsewhere", "register", `{"Node":"n3","SkipNodeUpdate":true,"Service":{"Service":"new"}}`,
			[]string{"/v1/catalog/services", "/v1/health/service/new", "/v1/catalog/node/n3"}},
		{"a node elsewhere", "register", `{"Node":"n4","Address":"10.0.0.4"}`, []string{"/v1/catalog/nodes"}},
		{"the last instance", "deregister", `{"Node":"n3","ServiceID":"db"}`,
			[]string{"/v1/catalog/services", "/v1/health/service/db", "/v1/catalog/node/n3"}},
		{"the last check", "deregister", `{"Node":"n2","CheckID":"tcp"}`,
			[]string{"/v1/health/service/web", "/v1/health/checks/web", "/v1/catalog/service/web", "/v1/health/state/any"}},
		{"the proxy", "deregister", `{"Node":"n1","ServiceID":"web-1-proxy"}`, []string{"/v1/catalog/services", "/v1/health/connect/web"}},
		{"a node with all on it", "deregister", `{"Node":"n3"}`,
			[]string{"/v1/catalog/nodes", "/v1/catalog/services", "/v1/health/service/db", "/v1/catalog/node/n3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _ := newWritableSetup(t)
				mux := newMux(t, a)
				mustRegister(t, mux, meshRegistrations...)
				ctx, cancel := context.WithCancel(t.Context())
				w := &watchers{returned: map[string]string{}}
				for _, path := range []string{
					"/v1/catalog/nodes", "/v1/catalog/services", "/v1/catalog/service/web", "/v1/catalog/node/n3", "/v1/health/node/n1",
					"/v1/health/service/web", "/v1/health/service/db", "/v1/health/service/new", "/v1/health/connect/web", "/v1/health/checks/web", "/v1/health/state/any",
				} {
					w.startWatch(ctx, mux, path, doRequest(mux, http.MethodGet, path, "").Header().Get("X-Consul-Index"))
				}
				if early := w.takeReturned(); len(early) != 0 {
					t.Errorf("answered before anything happened: %v", early)
				}
				if rec := doRequest(mux, http.MethodPut, "/v1/catalog/"+c.path, c.body); rec.Code != http.StatusOK {
					t.Fatalf("%d %s", rec.Code, rec.Body)
				}
				got := w.takeReturned()
				for _, path := range c.want {
					if got[path] != "15" {
						t.Errorf("%s was answered with index %q, want 15", path, got[path])
					}
					delete(got, path)
				}
				for path, index := range got {
					t.Errorf("%s was woken with index %s", path, index)
				}
				cancel()
				w.wg.Wait()
			})
		})
	}
}

// TestWatcherOfMissingServiceStaysIdle waits for a service that is never registered, while others are
// registered and deregistered.
func TestWatcherOfMissingServiceStaysIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := newWritableSetup(t)
		mux := newMux(t, a)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w := &watchers{returned: map[string]string{}}
		w.startWatch(ctx, mux, "/v1/health/service/never", "1")
		synctest.Wait()
		mustRegister(t, mux, meshRegistrations...)
		for _, body := range []string{`{"Node":"n3"}`, `{"Node":"n1"}`} {
			doRequest(mux, http.MethodPut, "/v1/catalog/deregister", body)
			if got := w.takeReturned(); len(got) != 0 {
				t.Errorf("answered %v", got)
			}
		}
		cancel()
		w.wg.Wait()
	})
}
