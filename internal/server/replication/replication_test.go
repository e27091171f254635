package replication_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/server/replication"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// root is the secret of the management token, which is also the replication token.
const root = "22222222-2222-4222-8222-222222222222"

// datacenter is a datacenter with one server.
type datacenter struct {
	t          testing.TB
	name       string
	others     *sync.Map // *datacenter by name
	db         *store.DB
	mux        *httpapi.Mux
	endpoints  []endpoint.Endpoint
	replicator *replication.Replicator
	progress   replication.Progress
	guard      *lineageapi.Guard
	logged     logBuffer
	stop       context.CancelFunc // stops the leader tasks
	settings

	mu          sync.Mutex
	writes      int // log entries
	largest     int // bytes of the largest entry
	unreachable atomic.Bool
	lost        atomic.Bool // pending requests get no response
	// afterResponse is called when a request of another datacenter has been served.
	afterResponse atomic.Pointer[func(*httpapi.WireRequest)]
}

// settings are the properties in which datacenters differ.
type settings struct {
	management   string // the initial management token
	noTokens     bool   // tokens are not replicated
	olderServers bool   // commands of log format 6 are not supported
	olderVersion bool   // the lineage is neither checked nor reported
}

func (d *datacenter) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	if format, _ := d.db.CommandFormat(typ); d.olderServers && format >= lineage.Format {
		return nil, failure.New(failure.Unsupported, "upgrade the older servers")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes++
	d.largest = max(d.largest, body.Msgsize())
	return storetest.TryApply(d.t, d.db, uint64(d.writes), typ, body)
}

// logEntryCount returns the number of log entries.
func (d *datacenter) logEntryCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.writes
}

func (d *datacenter) CanServeLocally(_ httpapi.Placement, dc string) bool {
	return dc == "" || dc == d.name
}
func (d *datacenter) Forward(ctx context.Context, _ httpapi.Placement, dc string, r *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	found, ok := d.others.Load(dc)
	if !ok {
		return nil, failure.New(failure.NoPath, failure.TextNoPath)
	}
	remote := found.(*datacenter)
	if remote.unreachable.Load() {
		return nil, failure.New(failure.NoServer, failure.TextNoRemoteServer)
	}
	resp := remote.mux.ServeWire(ctx, r)
	if _, _, sent := resp.Segments(); sent != nil {
		sent()
	}
	if remote.lost.Load() {
		return nil, failure.New(failure.NoServer, failure.TextNoRemoteServer)
	}
	if after := remote.afterResponse.Load(); after != nil {
		(*after)(r)
	}
	return resp, nil
}
func (*datacenter) ReadBarrier(context.Context) error { return nil }
func (*datacenter) Contact() (bool, time.Duration)    { return true, 0 }
func (*datacenter) Complete() bool                    { return true }

// startDatacenter returns a new cluster for a datacenter whose primary is dc1.
func startDatacenter(t testing.TB, name string, others *sync.Map, s settings) *datacenter {
	t.Helper()
	db := storetest.Open(t, acl.Module(), configentry.Module(), clusterinfo.Module(), lineage.Module())
	d := &datacenter{t: t, name: name, others: others, db: db, settings: s}
	info := &clusterinfo.Change{ID: uuid.NewString(), Format: lineage.Format}
	if s.olderServers {
		info.Format--
	}
	if _, err := d.Apply(t.Context(), clusterinfo.TypeChange, info); err != nil {
		t.Fatal(err)
	}
	d.initComponents()
	return d
}

// initComponents creates everything that a server has in memory, except for its state, and makes the server reachable.
func (d *datacenter) initComponents() {
	t, name := d.t, d.name
	t.Helper()
	log := slog.New(slog.NewTextHandler(&d.logged, nil))
	do := func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse { return d.mux.Do(ctx, r) }
	d.guard = lineageapi.NewGuard(lineageapi.GuardConfig{Datacenter: name, DB: d.db, Applier: d, Logger: log})
	reader := query.New(query.Config{DB: d.db, Freshness: d})
	resolver, err := auth.NewResolver(auth.Config{
		Enabled: true, Datacenter: name, Primary: "dc1", ReplicateTokens: !d.noTokens, DB: d.db, Reader: reader,
		API: client.New(d.guard.CheckingTransport(inprocess.Transport(do))), TTL: 30 * time.Second, DownPolicy: auth.DownExtend,
	})
	if err != nil {
		t.Fatal(err)
	}
	deps := endpoint.Deps{
		Datacenter: name, Primary: "dc1", DB: d.db, Reader: reader, Applier: d, Logger: log,
		Authz: resolver,
	}
	d.endpoints = []endpoint.Endpoint{
		aclapi.New(deps, aclapi.Config{
			Enabled: true, ReplicateTokens: !d.noTokens, InitialManagement: cmp.Or(d.management, root), ReplicationStatus: d.progress.Statuses, RulesFor: resolver.RulesFor,
		}),
		configentryapi.New(deps, configentryapi.Config{Writer: configentryapi.NewWriter(deps), Bootstrap: new(watchable.Value[[]entry.Entry])}),
	}
	leader := func(context.Context, *httpapi.Request) (*httpapi.Response, error) { return nil, nil }
	routes := lineageapi.New(deps, lineageapi.Config{Guard: d.guard, API: inprocess.Transport(do), ResolvesInPrimary: resolver.ResolvesInPrimary}).Routes
	routes = append(routes, httpapi.Route{Method: http.MethodGet, Pattern: "/v1/status/leader", Where: httpapi.Server, Handle: leader})
	var shared []endpoint.Shared
	for _, e := range d.endpoints {
		routes, shared = append(routes, e.Routes...), append(shared, e.Shared)
	}
	d.replicator = replication.New(replication.Config{
		Datacenter: name, Primary: "dc1", Shared: shared, DB: d.db, Reader: reader, Progress: &d.progress, Logger: deps.Logger,
		Do: do, Guard: d.guard,
		Token: func() string { return root }, TokenForRemoteDC: resolver.TokenForRemoteDC,
	})
	config := httpapi.Config{Routes: append(routes, d.replicator.Routes()...), Dispatcher: d, Primary: d.replicator.PrimaryForwarder()}
	if !d.olderVersion {
		config.Lineage = lineageapi.Precondition(d.db, d.ReadBarrier)
	}
	if d.mux, err = httpapi.NewMux(config); err != nil {
		t.Fatal(err)
	}
	d.others.Store(name, d)
}

// startLeaderTasks runs the leader tasks until the end of the test.
func (d *datacenter) startLeaderTasks() {
	var ctx context.Context
	ctx, d.stop = context.WithCancel(d.t.Context())
	tasks := d.replicator.LeaderTasks()
	for _, e := range d.endpoints {
		tasks = append(tasks, e.Tasks...)
	}
	alwaysLeader := func() (leader.State, <-chan struct{}) { return leader.State{IsLeader: true}, nil }
	restored := func() <-chan struct{} {
		_, abandoned := d.db.Read()
		return abandoned
	}
	go leader.Run(ctx, alwaysLeader, restored, slog.New(slog.DiscardHandler), tasks...)
	synctest.Wait()
}

// do sends a request such as `PUT config {}` and returns the status and the body.
func (d *datacenter) do(request string) string {
	d.t.Helper()
	return d.doAs(root, request)
}

func (d *datacenter) doAs(token, request string) string {
	d.t.Helper()
	parts := strings.SplitN(request+"  ", " ", 3)
	w := httptest.NewRecorder()
	r := httptest.NewRequest(parts[0], "/v1/"+parts[1], strings.NewReader(parts[2]))
	r.Header.Set("X-Consul-Token", token)
	d.mux.ServeHTTP(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body.String()))
}

func (d *datacenter) wantResponse(request, begin string) {
	d.t.Helper()
	if got := d.do(request); !strings.HasPrefix(got, begin) {
		d.t.Errorf("%s: %s: got %s, want %s", d.name, request, got, begin)
	}
}

// dumpSharedState returns what the datacenters share.
func (d *datacenter) dumpSharedState() string {
	d.t.Helper()
	tx, _ := d.db.Read()
	var all strings.Builder
	for _, e := range d.endpoints {
		for _, table := range e.Shared.Tables {
			rows, err := e.Shared.Rows(nil, tx, table)
			if err != nil {
				d.t.Fatal(err)
			}
			for _, r := range rows {
				fmt.Fprintf(&all, "%s %s %q\n", r.Table, r.Key, r.Body)
			}
		}
	}
	return all.String()
}

// withFederation runs f with a primary datacenter dc1 and a secondary dc2, whose leader tasks are running.
func withFederation(t *testing.T, f func(t *testing.T, dc1, dc2 *datacenter)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dc1, dc2 := startBoth(t, settings{}, settings{})
		f(t, dc1, dc2)
	})
}

// startBoth starts dc1 and dc2, and their leader tasks.
func startBoth(t *testing.T, primary, secondary settings) (dc1, dc2 *datacenter) {
	all := new(sync.Map)
	dc1, dc2 = startDatacenter(t, "dc1", all, primary), startDatacenter(t, "dc2", all, secondary)
	dc1.startLeaderTasks()
	dc2.startLeaderTasks()
	return dc1, dc2
}

// lookupID returns the ID of a named object.
func (d *datacenter) lookupID(path string) string {
	d.t.Helper()
	var found struct{ ID string }
	if err := json.Unmarshal([]byte(d.do("GET " + path)[4:]), &found); err != nil {
		d.t.Fatal(err)
	}
	return found.ID
}

func TestLocalTokenOfPrimaryCannotWriteThroughSecondary(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		const local = "33333333-3333-4333-8333-333333333333"
		dc1.wantResponse(`PUT acl/token {"Local":true,"SecretID":"`+local+`","Policies":[{"Name":"global-management"}]}`, "200 {")
		for _, request := range []string{`PUT acl/policy {"Name":"p"}`, `PUT config {"Kind":"service-defaults","Name":"web"}`} {
			if got := dc2.doAs(local, request); !strings.HasPrefix(got, "403 ACL not found") {
				t.Errorf("dc2: %s: got %s, want 403 ACL not found", request, got)
			}
			if got := dc1.doAs(local, request); !strings.HasPrefix(got, "200 ") {
				t.Errorf("dc1: %s: got %s, want 200", request, got)
			}
		}
	})
}

func TestResponseWaitsForReplication(t *testing.T) {
	withFederation(t, func(_ *testing.T, dc1, dc2 *datacenter) {
		dc2.wantResponse(`PUT acl/policy {"Name":"p"}`, "200 {")
		dc2.wantResponse("GET acl/policy/name/p", "200 {")
		dc2.wantResponse(`PUT acl/role {"Name":"r","Policies":[{"Name":"p"}]}`, "200 {")
		dc2.wantResponse("GET acl/role/name/r", "200 {")
		dc2.wantResponse(`PUT acl/policy/`+dc2.lookupID("acl/policy/name/p")+` {"Name":"q"}`, "200 {")
		dc2.wantResponse("GET acl/policy/name/p", "404")
		dc2.wantResponse("GET acl/policy/name/q", "200 {")
		dc2.wantResponse("DELETE acl/policy/"+dc2.lookupID("acl/policy/name/q"), "200 true")
		dc2.wantResponse("GET acl/policy/name/q", "404")
		dc2.wantResponse(`PUT config {"Kind":"service-defaults","Name":"web","Protocol":"http"}`, "200 true")
		dc2.wantResponse("GET config/service-defaults/web", "200 {")
		dc2.wantResponse(`PUT config {"Kind":"service-defaults","Name":"Web"}`, "200 true")
		dc2.wantResponse("GET config/service-defaults/Web", `200 {"Kind":"service-defaults","Name":"Web"`)
		dc2.wantResponse(`PUT config {"Kind":"service-router","Name":"web","Routes":[{}]}`, "500 ") // rejected by the primary
		dc2.wantResponse("DELETE config/service-defaults/web", "200 {}")
		dc2.wantResponse("GET config/service-defaults/web", "404")
		if dc1.dumpSharedState() != dc2.dumpSharedState() {
			t.Errorf("the copy differs:\n%s\nfrom\n%s", dc2.dumpSharedState(), dc1.dumpSharedState())
		}
	})
}

func TestNothingIsWrittenWhileNothingDiffers(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.wantResponse(`PUT acl/policy {"Name":"p"}`, "200 {")
		synctest.Wait()
		replicated := dc2.logEntryCount()
		dc1.wantResponse(`PUT acl/token {"Local":true}`, "200 {") // is not shared
		time.Sleep(time.Hour)
		if written := dc2.logEntryCount() - replicated; written != 0 {
			t.Errorf("%d log entries in an hour without changes", written)
		}
		if c := dc2.progress.Statuses()["acl"]; time.Since(c.Succeeded) > 2*time.Minute || c.IsFailing() {
			t.Errorf("the copy was not compared: %+v", c)
		}
	})
}

func TestLargeStateIsReplicatedInBatches(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.unreachable.Store(true)
		time.Sleep(time.Minute)
		for i := range 300 {
			dc1.wantResponse(fmt.Sprintf(`PUT acl/policy {"Name":"p%d","Description":%q}`, i, strings.Repeat("x", 10_000)), "200 {")
		}
		dc1.unreachable.Store(false)
		time.Sleep(time.Minute)
		if dc1.dumpSharedState() != dc2.dumpSharedState() {
			t.Error("the copy differs")
		}
		if dc2.largest > 512<<10 {
			t.Errorf("a log entry with %d bytes", dc2.largest)
		}
	})
}

// TestLongNamesAreReplicatedInBatches creates and deletes entries whose names together exceed a request and a batch.
func TestLongNamesAreReplicatedInBatches(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		for _, request := range []string{`PUT config {"Kind":"service-defaults","Name":"%s"}`, "DELETE config/service-defaults/%s"} {
			dc1.unreachable.Store(true)
			dc1.wantResponse(`PUT config {"Kind":"service-defaults","Name":"wake","Meta":{"a":"`+request[:3]+`"}}`, "200")
			synctest.Wait()
			for i := range 40 {
				dc1.wantResponse(fmt.Sprintf(request, fmt.Sprint(i, strings.Repeat("x", 65000))), "200")
			}
			dc1.unreachable.Store(false)
			time.Sleep(time.Minute)
			if got, want := dc2.dumpSharedState(), dc1.dumpSharedState(); got != want {
				t.Fatalf("%s: the replica has %d bytes, want %d", request, len(got), len(want))
			}
		}
		dc2.mu.Lock()
		defer dc2.mu.Unlock()
		if dc2.largest > 1<<20 {
			t.Errorf("the largest log entry has %d bytes, want at most 1 MiB", dc2.largest)
		}
	})
}

func TestNamesCanBeSwapped(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.wantResponse(`PUT acl/policy {"Name":"a"}`, "200 {")
		dc1.wantResponse(`PUT acl/policy {"Name":"b"}`, "200 {")
		synctest.Wait()
		a, b := dc1.lookupID("acl/policy/name/a"), dc1.lookupID("acl/policy/name/b")
		dc1.unreachable.Store(true)
		time.Sleep(2 * time.Minute)
		dc1.wantResponse(`PUT acl/policy/`+a+` {"Name":"c"}`, "200 {")
		dc1.wantResponse(`PUT acl/policy/`+b+` {"Name":"a"}`, "200 {")
		dc1.wantResponse(`PUT acl/policy/`+a+` {"Name":"b"}`, "200 {")
		dc1.unreachable.Store(false)
		time.Sleep(time.Minute)
		if dc2.lookupID("acl/policy/name/a") != b || dc2.lookupID("acl/policy/name/b") != a || dc1.dumpSharedState() != dc2.dumpSharedState() {
			t.Errorf("the copy differs:\n%s\nfrom\n%s", dc2.dumpSharedState(), dc1.dumpSharedState())
		}
	})
}

func TestRestoredReplicaIsCorrected(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		old := storetest.Dump(t, dc2.db)
		dc1.wantResponse(`PUT acl/policy {"Name":"p"}`, "200 {")
		synctest.Wait()
		if err := dc2.db.Load(bytes.NewReader(old)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		dc2.wantResponse("GET acl/policy/name/p", "200 {")
	})
}

func TestPrimaryIsUnreachable(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.unreachable.Store(true)
		time.Sleep(2 * time.Minute)
		dc2.wantResponse(`PUT acl/policy {"Name":"p"}`, "500 "+failure.TextNoRemoteServer+" (only the primary datacenter dc1 can serve this request)")
		dc2.wantResponse("GET acl/policies", "200 [")
		dc2.wantResponse(`PUT acl/token {"Local":true}`, "200 {")
		dc2.wantResponse(`PUT acl/token {}`, "500 ")
		dc2.wantResponse("GET acl/replication", `200 {"Enabled":true,"Running":true,"SourceDatacenter":"dc1","ReplicationType":"tokens"`)
		if c := dc2.progress.Statuses()["acl"]; !c.IsFailing() || c.Message != failure.TextNoRemoteServer {
			t.Errorf("the failure is not reported: %+v", c)
		}
		dc1.unreachable.Store(false)
		dc2.wantResponse(`PUT acl/policy {"Name":"p"}`, "200 {")
		dc2.wantResponse("GET acl/policy/name/p", "200 {")
		if c := dc2.progress.Statuses()["acl"]; c.IsFailing() {
			t.Errorf("the copy was not tried again: %+v", c)
		}
	})
}

func TestTokens(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		const id, local = "33333333-3333-4333-8333-333333333333", "44444444-4444-4444-8444-444444444444"
		dc2.wantResponse(`PUT acl/token {"AccessorID":"`+id+`"}`, "200 {")
		dc2.wantResponse(`PUT acl/token {"AccessorID":"`+local+`","Local":true}`, "200 {")
		dc1.wantResponse("GET acl/token/"+id, "200 {")
		dc1.wantResponse("GET acl/token/"+local, "403 ")
		for _, accessor := range []string{id, local} {
			same := fmt.Sprintf(`{"Description":"d","Local":%v}`, accessor == local)
			dc2.wantResponse("PUT acl/token/"+accessor+" "+same, "200 {")
			dc2.wantResponse("PUT acl/token/"+accessor+"/clone {}", "200 {")
			dc2.wantResponse("DELETE acl/token/"+accessor, "200 true")
			dc2.wantResponse("GET acl/token/"+accessor, "403 ")
		}
		dc1.wantResponse("GET acl/token/"+id, "403 ")
		dc2.wantResponse("PUT acl/bootstrap", "500 "+failure.TextACLDisabled)
		dc2.wantResponse(`PUT acl/auth-method {"Name":"m","Type":"jwt","TokenLocality":"global"}`, "500 Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter")
	})
}

func TestAuthMethodsOfBothDatacenters(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		const config = `"Type":"jwt","Config":{"JWKSURL":"http://127.0.0.1:1"}`
		dc1.wantResponse(`PUT acl/auth-method {"Name":"everywhere","TokenLocality":"global",`+config+`}`, "200 {")
		dc1.wantResponse(`PUT acl/auth-method {"Name":"here",`+config+`}`, "200 {")
		dc2.wantResponse(`PUT acl/auth-method {"Name":"here","Description":"own",`+config+`}`, "200 {")
		dc1.wantResponse(`PUT acl/binding-rule {"AuthMethod":"everywhere","BindType":"service","BindName":"x"}`, "200 {")
		synctest.Wait()
		dc2.wantResponse(`PUT acl/binding-rule {"AuthMethod":"everywhere","BindType":"service","BindName":"y"}`, "200 {")
		dc2.wantResponse(`PUT acl/binding-rule {"AuthMethod":"here","BindType":"service","BindName":"z"}`, "200 {")
		count := func(d *datacenter, want int) {
			t.Helper()
			if n := strings.Count(d.do("GET acl/binding-rules"), "BindName"); n != want {
				t.Errorf("%s has %d binding rules, want %d", d.name, n, want)
			}
		}
		count(dc1, 2)
		count(dc2, 3)
		dc2.wantResponse("GET acl/auth-method/here", `200 {"Name":"here","Type":"jwt","Description":"own"`)
		dc2.wantResponse("DELETE acl/auth-method/everywhere", "200 true")
		count(dc1, 0)
		count(dc2, 1)
	})
}

// TestTablesOfALaterVersionAreNotListed requests a table that the primary datacenter does not know. An empty list of it
// would delete the replica's rows.
func TestTablesOfALaterVersionAreNotListed(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, _ *datacenter) {
		list := func(query string) string {
			resp := dc1.mux.ServeWire(t.Context(), &httpapi.WireRequest{
				Method: http.MethodGet, Path: "/v1/internal/ctl/shared/acl", RawQuery: query, Token: root, Hops: 1,
			})
			if resp.Status != http.StatusOK {
				t.Fatalf("%s: %d %s", query, resp.Status, resp.Body)
			}
			return string(resp.Body)
		}
		const known = "table=" + acl.TablePolicies
		want := list(known)
		if got := list(known + "&table=later"); got != want || !strings.Contains(got, acl.TablePolicies) {
			t.Errorf("with an unknown table: got %q, want %q", got, want)
		}
	})
}

// TestPermissionsAreRecheckedAfterTheWait blocks with a token that is allowed to read all entries only as long as there
// are none.
func TestPermissionsAreRecheckedAfterTheWait(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, _ *datacenter) {
		list := func(index string) *httpapi.WireResponse {
			resp := dc1.mux.ServeWire(t.Context(), &httpapi.WireRequest{
				Method: http.MethodGet, Path: "/v1/internal/ctl/shared/configuration%20entries", RawQuery: "table=config-entries&wait=1m&index=" + index, Hops: 1,
			})
			if _, _, sent := resp.Segments(); sent != nil {
				sent()
			}
			return resp
		}
		if resp := list("0"); resp.Status != http.StatusOK {
			t.Fatalf("without entries: %d %s", resp.Status, resp.Body)
		}
		waiting := make(chan *httpapi.WireResponse, 1)
		go func() { waiting <- list("1") }()
		synctest.Wait()
		dc1.wantResponse(`PUT config {"Kind":"service-defaults","Name":"secret"}`, "200 true")
		if resp := <-waiting; resp.Status != http.StatusForbidden || strings.Contains(string(resp.Body), "Kind") {
			t.Errorf("with an entry that the token may not read: %d %q", resp.Status, resp.Body)
		}
	})
}
