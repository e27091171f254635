package antientropy_test

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/agent/local/journal"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	servers "github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// catalogFixture is the real catalog and an agent of node n1 that can be restarted, in fake time.
type catalogFixture struct {
	t         *testing.T
	db        *store.DB
	endpoint  endpoint.Endpoint
	dropHints bool           // whether the agent receives no notification about removals
	authz     authz.Resolver // nil allows everything
	mux       *httpapi.Mux
	dir       string
	files     []*local.ServiceDefinition // definitions in the agent's configuration files

	mu          sync.Mutex
	index       uint64
	unreachable bool

	state  *local.State
	syncer *antientropy.Syncer
	stop   func()
}

func (w *catalogFixture) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index++
	return storetest.TryApply(w.t, w.db, w.index, typ, body)
}

func (*catalogFixture) ReadBarrier(context.Context) error              { return nil }
func (*catalogFixture) Contact() (bool, time.Duration)                 { return true, 0 }
func (*catalogFixture) Complete() bool                                 { return true }
func (*catalogFixture) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*catalogFixture) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}

// Do sends a request of the agent to the catalog.
func (w *catalogFixture) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	w.mu.Lock()
	unreachable := w.unreachable
	w.mu.Unlock()
	if unreachable {
		return 0, nil, nil, failure.New(failure.Unavailable, "away")
	}
	return inprocess.Transport(w.mux.Do).Do(ctx, method, path, q, body)
}

func (w *catalogFixture) setUnreachable(unreachable bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreachable = unreachable
}

func runWithRealCatalog(t *testing.T, f func(*testing.T, *catalogFixture)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &catalogFixture{t: t, db: storetest.Open(t, servers.Module()), dir: dir, index: 10}
		w.buildCatalogAPI(catalogapi.Config{})
		w.putCatalog("register", `{"ID":"5b1a4e3c-6c0a-4d3b-9b0e-0123456789ab","Node":"n1","Address":"10.0.0.1","Check":{"CheckID":"serfHealth","Status":"passing"}}`)
		w.startAgent()
		f(t, w)
		w.stop()
	})
}

// buildCatalogAPI creates the API of the catalog.
func (w *catalogFixture) buildCatalogAPI(c catalogapi.Config) {
	c.NotifyRemoval = func(node string) {
		if strings.EqualFold(node, "n1") && w.syncer != nil && !w.dropHints {
			w.syncer.Recheck()
		}
	}
	w.endpoint = catalogapi.New(endpoint.Deps{Datacenter: "dc1", DB: w.db, Reader: query.New(query.Config{DB: w.db, Freshness: w}), Applier: w, Authz: cmp.Or[authz.Resolver](w.authz, authz.Open{})}, c)
	var err error
	if w.mux, err = httpapi.NewMux(httpapi.Config{Routes: w.endpoint.Routes, Dispatcher: w}); err != nil {
		w.t.Fatal(err)
	}
}

// startAgent starts the agent with its data directory and its files.
func (w *catalogFixture) startAgent() {
	w.t.Helper()
	runner := checks.New(checks.Config{})
	w.state = local.New(local.Config{Node: local.Node{ID: "5b1a4e3c-6c0a-4d3b-9b0e-0123456789ab", Name: "n1", Address: "10.0.0.1", Datacenter: "dc1"}, Dir: w.dir, Authz: w.authz}, runner)
	if err := w.state.Load(); err != nil {
		w.t.Fatal(err)
	}
	w.reloadFiles()
	w.syncer = antientropy.New(antientropy.Config{}, w.state, client.New(w))
	ctx, cancel := context.WithCancel(w.t.Context())
	var group sync.WaitGroup
	for _, run := range []func(context.Context, func()) error{runner.Run, w.state.Run, w.syncer.Run} {
		group.Go(func() { _ = run(ctx, func() {}) })
	}
	state := w.state
	w.stop = func() {
		cancel()
		group.Wait()
		if err := state.Close(); err != nil {
			w.t.Error(err)
		}
	}
	synctest.Wait()
}

func (w *catalogFixture) reloadFiles() {
	w.t.Helper()
	if err := w.state.Reload(w.files, nil); err != nil {
		w.t.Fatal(err)
	}
}

func (w *catalogFixture) putCatalog(what, body string) {
	w.t.Helper()
	rec := httptest.NewRecorder()
	w.mux.ServeHTTP(rec, httptest.NewRequest(http.MethodPut, "/v1/catalog/"+what, strings.NewReader(body)))
	if rec.Code != http.StatusOK {
		w.t.Fatalf("%s %s: %d %s", what, body, rec.Code, rec.Body)
	}
}

func parseDefinition(t *testing.T, text string) *local.ServiceDefinition {
	t.Helper()
	d, err := local.ParseService([]byte(text))
	if err == nil {
		err = d.Validate()
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const webText = `{"Name":"web","Port":80,"Checks":[{"CheckID":"alive","TTL":"1000h","Status":"passing"},{"CheckID":"ready","TTL":"1000h","Status":"passing"}]}`

// registerService registers a service as the agent's HTTP API does.
func (w *catalogFixture) registerService(text string) {
	w.t.Helper()
	if err := w.state.RegisterService(parseDefinition(w.t, text), local.FromAPI, false, nil); err != nil {
		w.t.Fatal(err)
	}
	if w.syncer.Push(w.t.Context()) != nil {
		if err := w.state.PersistPending(); err != nil {
			w.t.Fatal(err)
		}
	}
}

// expectRegistered compares the service and check IDs in the catalog and on the agent with the sorted names, now and
// after some full syncs.
func (w *catalogFixture) expectRegistered(when string, names ...string) {
	w.t.Helper()
	for _, later := range []time.Duration{0, 10 * time.Minute} {
		time.Sleep(later)
		waitForSync()
		if got := w.catalogIDs(); !slices.Equal(got, names) {
			w.t.Errorf("%s, after %v: the catalog has %v, want %v", when, later, got, names)
		}
		agentIDs := slices.Concat(slices.Collect(maps.Keys(w.state.Services())), slices.Collect(maps.Keys(w.state.Checks())))
		slices.Sort(agentIDs)
		if !slices.Equal(agentIDs, names) {
			w.t.Errorf("%s, after %v: the agent has %v, want %v", when, later, agentIDs, names)
		}
	}
}

func (w *catalogFixture) catalogIDs() []string {
	rec := httptest.NewRecorder()
	w.mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/v1/health/node/n1", nil))
	var list []struct{ CheckID string }
	if err := json.Unmarshal(rec.Body.Bytes(), &list); err != nil {
		w.t.Fatal(err)
	}
	names := []string{}
	for _, c := range list {
		if c.CheckID != "serfHealth" {
			names = append(names, c.CheckID)
		}
	}
	rec = httptest.NewRecorder()
	w.mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/v1/catalog/node/n1", nil))
	var node *struct{ Services map[string]any }
	if err := json.Unmarshal(rec.Body.Bytes(), &node); err != nil {
		w.t.Fatal(err)
	}
	if node != nil {
		names = append(names, slices.Collect(maps.Keys(node.Services))...)
	}
	slices.Sort(names)
	return names
}

// countPersisted returns the number of registrations in the data directory.
func (w *catalogFixture) countPersisted() int {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(w.dir, "registrations"))
	path := filepath.Join(w.t.TempDir(), "copy")
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	file, found, err := journal.Open(path)
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return len(found.Values)
}

const (
	removeWeb   = `{"Node":"n1","ServiceID":"web"}`
	removeReady = `{"Node":"N1","CheckID":"ready"}`
)

func TestServiceThatIsRemovedStaysRemoved(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.registerService(webText)
		w.registerService(`{"Name":"other","Port":1}`)
		w.expectRegistered("registered", "alive", "other", "ready", "web")
		w.putCatalog("deregister", removeReady)
		w.expectRegistered("a check is removed", "alive", "other", "web")
		w.putCatalog("deregister", removeWeb)
		w.expectRegistered("the service is removed", "other")
		if n := w.countPersisted(); n != 1 {
			t.Errorf("%d registrations are kept", n)
		}
		w.stop()
		w.startAgent()
		w.expectRegistered("restarted", "other")
		w.registerService(webText)
		w.expectRegistered("registered again", "alive", "other", "ready", "web")
		w.stop()
		w.startAgent()
		w.expectRegistered("and restarted", "alive", "other", "ready", "web")
	})
}

func TestRemovedWhileTheAgentIsDown(t *testing.T) {
	for _, c := range []struct {
		name string
		down time.Duration
		want []string
	}{
		{"for a day", 24 * time.Hour, []string{}},
		{"for longer than it is remembered", 80 * time.Hour, []string{"alive", "ready", "web"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
				taskCtx, cancel := context.WithCancel(t.Context())
				done := make(chan error, 1)
				go func() { done <- w.endpoint.Tasks[0].Run(taskCtx) }()
				w.registerService(webText)
				w.expectRegistered("registered", "alive", "ready", "web")
				w.stop()
				w.putCatalog("deregister", removeWeb)
				time.Sleep(c.down)
				w.startAgent()
				w.expectRegistered(c.name, c.want...)
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestRegisteredAgainAfterItWasRemoved(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		all := []string{"alive", "ready", "web"}
		w.dropHints = true // the agent receives no notification
		w.registerService(webText)
		w.expectRegistered("registered", all...)
		for range 3 {
			w.putCatalog("deregister", removeWeb)
			w.registerService(webText)
			if got := w.catalogIDs(); !slices.Equal(got, all) {
				t.Errorf("registered again before the agent looked: the catalog has %v", got)
			}
			w.expectRegistered("the same again", all...)
		}
		w.putCatalog("deregister", removeReady)
		w.registerService(webText)
		w.expectRegistered("a check with its service", all...)
		before := w.index
		w.registerService(webText)
		if w.index != before {
			t.Error("registering what is there was written")
		}
		w.putCatalog("deregister", removeWeb)
		time.Sleep(3 * time.Minute)
		w.expectRegistered("removed for good") // the earlier registration does not count
	})
}

func TestRegisteredWhileTheCatalogIsUnreachable(t *testing.T) {
	for _, restart := range []bool{false, true} {
		runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
			all := []string{"alive", "ready", "web"}
			w.registerService(webText)
			w.expectRegistered("registered", all...)
			w.setUnreachable(true)
			w.putCatalog("deregister", removeWeb)
			time.Sleep(5 * time.Minute)
			w.registerService(webText)
			if restart {
				w.stop()
				w.startAgent()
			}
			w.setUnreachable(false)
			time.Sleep(5 * time.Minute)
			w.expectRegistered("back", all...)
			// The missing notification has no lasting effect.
			w.stop()
			w.putCatalog("deregister", removeWeb)
			w.startAgent()
			w.expectRegistered("removed")
		})
	}
}

func TestServiceOfAFileThatIsRemoved(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		all := []string{"alive", "ready", "web"}
		w.files = []*local.ServiceDefinition{parseDefinition(t, webText)}
		w.reloadFiles()
		w.expectRegistered("defined", all...)
		w.putCatalog("deregister", removeWeb)
		w.expectRegistered("removed")
		w.reloadFiles()
		w.expectRegistered("reloaded", all...)
		w.reloadFiles()
		w.putCatalog("deregister", removeWeb)
		w.expectRegistered("removed again")
		w.stop()
		w.startAgent()
		w.expectRegistered("restarted", all...)
	})
}

func TestWholeNodeComesBack(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.registerService(webText)
		w.expectRegistered("registered", "alive", "ready", "web")
		w.putCatalog("deregister", `{"Node":"n1"}`)
		time.Sleep(3 * time.Minute)
		w.expectRegistered("its node was removed", "alive", "ready", "web")
	})
}

// TestRemovedBeforeTheLeaderRegistersTheAgent removes a registration of an agent right after
// the agent has joined.
func TestRemovedBeforeTheLeaderRegistersTheAgent(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		w.buildCatalogAPI(catalogapi.Config{Member: func(string) (id, address string, alive bool) { return "", "10.0.0.1", true }})
		w.putCatalog("deregister", `{"Node":"n1","CheckID":"serfHealth"}`)
		w.registerService(webText)
		w.expectRegistered("registered", "alive", "ready", "web")
		w.putCatalog("deregister", removeWeb)
		w.expectRegistered("removed")
	})
}

func TestOnlyAgentsAreRemembered(t *testing.T) {
	runWithRealCatalog(t, func(t *testing.T, w *catalogFixture) {
		removed := func(node string) string {
			rec := httptest.NewRecorder()
			w.mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/v1/ctl/removed/"+node, nil))
			return rec.Body.String()
		}
		w.putCatalog("register", `{"Node":"external","Address":"db","Service":{"Service":"db"}}`)
		w.putCatalog("deregister", `{"Node":"external","ServiceID":"db"}`)
		w.putCatalog("deregister", `{"Node":"n1","ServiceID":"never"}`)
		w.registerService(webText)
		if err := w.state.DeregisterService("web", nil); err != nil {
			t.Fatal(err)
		}
		w.expectRegistered("deregistered at the agent")
		if a, b := removed("external"), removed("n1"); a != "[]" || b != "[]" {
			t.Errorf("remembered: %s and %s", a, b)
		}
		w.stop()
		w.putCatalog("register", `{"Node":"n1","SkipNodeUpdate":true,"Service":{"Service":"web"}}`)
		w.putCatalog("deregister", removeWeb)
		if got := removed("N1"); !strings.HasPrefix(got, `[{"ServiceID":"web","Removed":"2000-01-01T`) {
			t.Errorf("remembered: %s", got)
		}
		w.putCatalog("register", `{"Node":"n1","SkipNodeUpdate":true,"Service":{"Service":"web"}}`)
		if got := removed("n1"); got != "[]" {
			t.Errorf("remembered though it is back: %s", got)
		}
	})
}
