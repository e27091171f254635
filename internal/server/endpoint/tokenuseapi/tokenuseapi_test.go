package tokenuseapi_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/tokenuseapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// datacenter has one server with the tokens root, app and local. A token's accessor is its name.
type datacenter struct {
	t        *testing.T
	name     string
	other    atomic.Pointer[datacenter] // nil if it is unreachable
	db       *store.DB
	mux      *httpapi.Mux
	api      *client.Client
	resolver *auth.Resolver

	mu       sync.Mutex
	index    uint64
	noLeader bool
}

func (d *datacenter) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.noLeader {
		return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	d.index++
	return storetest.TryApply(d.t, d.db, d.index, typ, body)
}

// setNoLeader returns the index of the last log entry.
func (d *datacenter) setNoLeader(noLeader bool) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.noLeader = noLeader
	return d.index
}

func (d *datacenter) CanServeLocally(_ httpapi.Placement, dc string) bool {
	return dc == "" || dc == d.name
}
func (*datacenter) ReadBarrier(context.Context) error { return nil }
func (*datacenter) Contact() (bool, time.Duration)    { return true, 0 }
func (*datacenter) Complete() bool                    { return true }

func (d *datacenter) Forward(ctx context.Context, _ httpapi.Placement, _ string, r *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	other := d.other.Load()
	if other == nil {
		return nil, failure.New(failure.NoServer, failure.TextNoRemoteServer)
	}
	return other.mux.ServeWire(ctx, r), nil
}

func (d *datacenter) mustApply(typ uint8, body codec.Message) {
	d.t.Helper()
	if _, err := d.Apply(d.t.Context(), typ, body); err != nil {
		d.t.Fatal(err)
	}
}

func (d *datacenter) createToken(name string) {
	token := acl.Token{AccessorID: name, SecretID: name + "-secret", Local: name == "local", Created: time.Now().UnixNano()}
	if name == "root" {
		token.Grants.Policies = []acl.Link{{ID: acl.ManagementPolicy}}
	}
	d.mustApply(acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: token})
}

// newDatacenter returns a datacenter that has not begun tracking.
func newDatacenter(t *testing.T, name string, all ...string) *datacenter {
	d, log := &datacenter{t: t, name: name, db: storetest.Open(t, acl.Module())}, slog.New(slog.DiscardHandler)
	d.mustApply(acl.TypeStart, &acl.Start{Time: time.Now().UnixNano()})
	for _, name := range []string{"root", "app", "local"} {
		d.createToken(name)
	}
	d.api = client.New(inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		return d.mux.Do(ctx, r)
	}))
	recorder, reader := tokenuseapi.NewRecorder(d.db, d.api, name, "dc1", log), query.New(query.Config{DB: d.db, Freshness: d})
	var err error
	d.resolver, err = auth.NewResolver(auth.Config{Enabled: true, Datacenter: name, DB: d.db, Reader: reader, RecordUse: recorder.Record})
	if err != nil {
		t.Fatal(err)
	}
	e := tokenuseapi.New(
		endpoint.Deps{Datacenter: name, Primary: "dc1", DB: d.db, Reader: reader, Applier: endpoint.RequireGrant(d), Authz: d.resolver, Logger: log},
		tokenuseapi.Config{ACLsEnabled: d.resolver.Enabled, Datacenters: func() []string { return all }, API: d.api})
	if d.mux, err = httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: d, ACLs: d.resolver}); err != nil {
		t.Fatal(err)
	}
	go recorder.Run(t.Context(), func() {})
	return d
}

// use uses a token, waits, and returns the time of the use.
func (d *datacenter) use(name string, wait time.Duration) time.Time {
	d.t.Helper()
	at := time.Now()
	if _, err := d.resolver.Resolve(d.t.Context(), name+"-secret"); err != nil {
		d.t.Fatal(err)
	}
	time.Sleep(wait)
	synctest.Wait()
	return at
}

func (d *datacenter) expect(name string, lastUsed time.Time, complete bool) api.TokenUsage {
	d.t.Helper()
	usage, err := d.api.TokenUsage(d.t.Context(), name, client.Options{Token: "root-secret"})
	if got, ok := usage.Tokens[name]; !ok || !got.LastUsed.Equal(lastUsed) || got.Complete != complete {
		d.t.Errorf("token %s: usage %+v, error %v; want LastUsed %v, Complete %t", name, usage, err, lastUsed, complete)
	}
	synctest.Wait()
	return usage
}

func TestBusyTokenIsWrittenHourlyAndNeverLooksUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatacenter(t, "dc1")
		tx, _ := d.db.Read()
		tokensIndex, start := store.MaxIndex(tx, acl.TableTokens), d.setNoLeader(false)
		for range 5 * 60 * 3 {
			at := d.use("root", 20*time.Second)
			usage, err := d.api.TokenUsage(t.Context(), "", client.Options{Token: "root-secret"})
			if got := usage.Tokens["root"].UnusedSince; got.Before(at) {
				t.Fatalf("used at %v, but unused since %v (error %v)", at, got, err)
			}
		}
		time.Sleep(24 * time.Hour)
		tx, _ = d.db.Read()
		if writes := d.setNoLeader(false) - start; writes > 6 || store.MaxIndex(tx, acl.TableTokens) != tokensIndex {
			t.Errorf("%d writes for 5 hours of use, and the index of the tokens went from %d to %d; want at most 6 and no change",
				writes, tokensIndex, store.MaxIndex(tx, acl.TableTokens))
		}
	})
}

func TestUnknownIsNotNever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatacenter(t, "dc1")
		time.Sleep(time.Hour)
		d.setNoLeader(true)
		used := d.use("local", time.Minute)
		d.expect("local", time.Time{}, false)
		d.setNoLeader(false)
		time.Sleep(time.Minute)
		d.createToken("new")
		d.expect("local", used, true)
		d.expect("app", time.Time{}, false) // older than the tracking
		d.expect("new", time.Time{}, true)

		backup := storetest.Dump(t, d.db)
		used = d.use("app", 2*time.Hour)
		if err := storetest.Restore(t, d.db, 100, backup, store.Replace{Jump: 1000}); err != nil {
			t.Fatal(err)
		}
		d.use("root", 2*time.Minute)
		d.expect("app", used, false)
		d.expect("new", time.Time{}, false)

		d.mustApply(acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: []string{"app"}})
		d.createToken("app")
		d.expect("app", time.Time{}, true)
	})
}

func TestGlobalTokenIsUsedInAnyDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dc1, dc2 := newDatacenter(t, "dc1", "dc1", "dc2"), newDatacenter(t, "dc2")
		dc1.use("root", 0)
		used := dc2.use("app", time.Minute)
		dc2.use("local", time.Minute)
		usage := dc1.expect("app", time.Time{}, false)
		if !slices.Equal(usage.MissingDatacenters, []string{"dc2"}) || !usage.Tokens["app"].UnusedSince.IsZero() {
			t.Errorf("usage %+v, want dc2 to be missing and no UnusedSince", usage)
		}
		dc2.expect("app", used, false) // the primary datacenter is missing, although the WAN pool does not list it
		dc1.other.Store(dc2)
		dc1.expect("app", used, true)
		dc1.expect("local", time.Time{}, true)
	})
}

func TestUsesOutlastSecondaryDatacenter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dc1, dc2 := newDatacenter(t, "dc1"), newDatacenter(t, "dc2")
		dc1.use("root", time.Hour)
		used := dc2.use("app", time.Hour)
		dc2.other.Store(dc1)
		time.Sleep(time.Minute)
		dc1.expect("app", used, true)
	})
}

func TestIdleTokenIsRecordedImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatacenter(t, "dc1")
		d.use("root", 0)
		d.use("app", 24*time.Hour+10*time.Second)
		d.expect("app", d.use("app", time.Second), true)
	})
}

func TestClientsCannotRecordOrReadUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatacenter(t, "dc1")
		d.use("root", time.Minute)
		const path, body = "/v1/internal/ctl/token-uses", `{"local":1}`
		w := httptest.NewRecorder()
		d.mux.ServeHTTP(w, httptest.NewRequest("PUT", path+"?token=root-secret", strings.NewReader(body)))
		fromAgent := d.mux.ServeWire(t.Context(), &httpapi.WireRequest{
			Method: "PUT", Path: path, Token: "root-secret", Body: []byte(body), From: httpapi.FromClient,
		})
		if w.Code != 404 || fromAgent.Status != 403 {
			t.Errorf("PUT %s: status %d over HTTP and %d from a client agent, want 404 and 403", path, w.Code, fromAgent.Status)
		}
		for _, path := range []string{path, api.TokenUsagePath} {
			if _, err := d.api.Get(t.Context(), path, client.Options{Token: "app-secret"}, nil); client.StatusCode(err) != 403 {
				t.Errorf("GET %s without acl:read: error %v, want status 403", path, err)
			}
		}
		d.expect("local", time.Time{}, true)
	})
}
