package operatorapi_test

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/operatorapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// localDispatcher is the Dispatcher of a single server.
type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("a single server does not forward")
}

// fakeRaft returns a configuration and records its calls.
type fakeRaft struct {
	servers    []consensus.Server
	leadership watchable.Value[consensus.Leadership]
	calls      []string
}

func (r *fakeRaft) Configuration() ([]consensus.Server, uint64, error) { return r.servers, 12, nil }
func (r *fakeRaft) Leadership() *watchable.Value[consensus.Leadership] { return &r.leadership }
func (r *fakeRaft) TransferLeadership(_ context.Context, id string) error {
	return r.recordCall("transfer to " + id)
}
func (r *fakeRaft) RemoveServer(_ context.Context, id string) error {
	return r.recordCall("remove " + id)
}
func (r *fakeRaft) recordCall(what string) error { r.calls = append(r.calls, what); return nil }

// fakeState is a database that also implements the applier and the freshness of reads.
type fakeState struct {
	t       *testing.T
	db      *store.DB
	index   store.Index
	barrier error
}

func (s *fakeState) ReadBarrier(context.Context) error { return s.barrier }
func (s *fakeState) Contact() (bool, time.Duration)    { return true, 0 }
func (*fakeState) Complete() bool                      { return true }
func (s *fakeState) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

// fixture is a cluster of the leader n1, the voter n2 and a server that gossip does not know.
type fixture struct {
	raft   *fakeRaft
	state  *fakeState
	health operatorapi.Health
	deps   endpoint.Deps
	config operatorapi.Config
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	since := time.Date(2026, 11, 23, 8, 0, 0, 0, time.UTC)
	f := &fixture{
		raft: &fakeRaft{servers: []consensus.Server{
			{ID: "id-1", Address: "10.0.0.1:8300", Voter: true},
			{ID: "id-2", Address: "10.0.0.2:8300", Voter: true},
			{ID: "id-3", Address: "10.0.0.3:8300"},
		}},
		state: &fakeState{t: t, db: storetest.Open(t, autopilot.Module(), catalog.Module(), clusterinfo.Module()), index: 20},
		health: operatorapi.Health{
			Healthy: true, FailureTolerance: 1, Leader: "id-1", Voters: []string{"id-1", "id-2"},
			Servers: []operatorapi.ServerHealth{
				{ID: "id-1", Name: "n1", Address: "10.0.0.1:8300", Version: "1.21.4", NodeStatus: "alive", Status: "leader", LastTerm: 2, LastIndex: 30, Healthy: true, Voter: true, Leader: true, StableSince: since, Meta: map[string]string{"consul-version": "1.21.4"}},
				{ID: "id-2", Name: "n2", Address: "10.0.0.2:8300", Version: "1.21.4", NodeStatus: "alive", Status: "voter", LastContact: 20 * time.Millisecond, LastTerm: 2, LastIndex: 28, Healthy: true, Voter: true, StableSince: since},
			},
		},
	}
	f.raft.leadership.Set(consensus.Leadership{LeaderID: "id-1", IsLeader: true})
	f.deps = endpoint.Deps{DB: f.state.db, Reader: query.New(query.Config{DB: f.state.db, Freshness: f.state}), Applier: f.state, Authz: authz.Open{}}
	f.config = operatorapi.Config{
		Raft:    f.raft,
		Cluster: fakeCluster{peers: []string{}},
		LANKeys: &fakeKeyPool{},
		Servers: func() []gossip.Server {
			return []gossip.Server{{ID: "id-1", RaftID: "id-1", Name: "n1", RaftVersion: 3}, {ID: "new-node-id", RaftID: "id-2", Name: "n2"}}
		},
		Health: func(context.Context) (operatorapi.Health, error) { return f.health, nil },
		LastIndexes: func(context.Context) map[string]uint64 {
			last := map[string]uint64{}
			for _, s := range f.health.Servers {
				last[s.ID] = s.LastIndex
			}
			return last
		},
	}
	return f
}

func (f *fixture) routes() []httpapi.Route { return operatorapi.New(f.deps, f.config).Routes }

func (f *fixture) mux(t *testing.T) *httpapi.Mux {
	t.Helper()
	m, err := httpapi.NewMux(httpapi.Config{Routes: f.routes(), Dispatcher: localDispatcher{}})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (f *fixture) do(t *testing.T, method, target, body string) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	f.mux(t).ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

const (
	raftBody = `{"Servers":[` +
		`{"ID":"id-1","Node":"n1","Address":"10.0.0.1:8300","Leader":true,"ProtocolVersion":"3","Voter":true,"LastIndex":30},` +
		`{"ID":"id-2","Node":"n2","Address":"10.0.0.2:8300","Leader":false,"ProtocolVersion":"3","Voter":true,"LastIndex":28},` +
		`{"ID":"id-3","Node":"(unknown)","Address":"10.0.0.3:8300","Leader":false,"ProtocolVersion":"3","Voter":false,"LastIndex":0}],"Index":12}`
	healthBody = `{"Healthy":true,"FailureTolerance":1,"Servers":[` +
		`{"ID":"id-1","Name":"n1","Address":"10.0.0.1:8300","SerfStatus":"alive","Version":"1.21.4","Leader":true,"LastContact":"0s","LastTerm":2,"LastIndex":30,"Healthy":true,"Voter":true,"StableSince":"2026-11-23T08:00:00Z"},` +
		`{"ID":"id-2","Name":"n2","Address":"10.0.0.2:8300","SerfStatus":"alive","Version":"1.21.4","Leader":false,"LastContact":"20ms","LastTerm":2,"LastIndex":28,"Healthy":true,"Voter":true,"StableSince":"2026-11-23T08:00:00Z"}]}`
	stateBody = `{"Healthy":true,"FailureTolerance":1,"OptimisticFailureTolerance":1,"Servers":{` +
		`"id-1":{"ID":"id-1","Name":"n1","Address":"10.0.0.1:8300","NodeStatus":"alive","Version":"1.21.4","LastContact":"0s","LastTerm":2,"LastIndex":30,"Healthy":true,"StableSince":"2026-11-23T08:00:00Z","ReadReplica":false,"Status":"leader","Meta":{"consul-version":"1.21.4"},"NodeType":"voter"},` +
		`"id-2":{"ID":"id-2","Name":"n2","Address":"10.0.0.2:8300","NodeStatus":"alive","Version":"1.21.4","LastContact":"20ms","LastTerm":2,"LastIndex":28,"Healthy":true,"StableSince":"2026-11-23T08:00:00Z","ReadReplica":false,"Status":"voter","Meta":null,"NodeType":"voter"}},` +
		`"Leader":"id-1","Voters":["id-1","id-2"]}`
	defaults = `{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s",` +
		`"RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":0,"ModifyIndex":0}`
)

func TestRoutes(t *testing.T) {
	const (
		peer     = "/v1/operator/raft/peer"
		transfer = "/v1/operator/raft/transfer-leader"
		settings = "/v1/operator/autopilot/configuration"
	)
	for _, c := range []struct {
		name, method, target, send string
		status                     int
		body, calls                string
	}{
		{"raft configuration", "GET", "/v1/operator/raft/configuration", "", 200, raftBody, ""},
		{"transfer", "POST", transfer, "", 200, `{"Success":true}`, "transfer to "},
		{"transfer to a server", "POST", transfer + "?id=id-2", "", 200, `{"Success":true}`, "transfer to id-2"},
		{"transfer to an unknown server", "POST", transfer + "?id=id-9", "", 500, `id "id-9" was not found in the Raft configuration`, ""},
		{"remove by id", "DELETE", peer + "?id=id-3", "", 200, "", "remove id-3"},
		{"remove by address", "DELETE", peer + "?address=10.0.0.3:8300", "", 200, "", "remove id-3"},
		{"remove an unknown id", "DELETE", peer + "?id=id-9", "", 500, `id "id-9" was not found in the Raft configuration`, ""},
		{"remove an unknown address", "DELETE", peer + "?address=id-1", "", 500, `address "id-1" was not found in the Raft configuration`, ""},
		{"remove without id and address", "DELETE", peer, "", 400, "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove", ""},
		{"remove by id and address", "DELETE", peer + "?id=a&address=b", "", 400, "Must specify only one of ?id or ?address", ""},

		{"settings", "GET", settings, "", 200, defaults, ""},
		{"set the defaults", "PUT", settings, "{}", 200, "true", ""},
		{"set with a stale index", "PUT", settings + "?cas=3", "{}", 200, "false", ""},
		{"set with index 0 before the first change", "PUT", settings + "?cas=0", "{}", 200, "true", ""},
		{"set with an invalid index", "PUT", settings + "?cas=x", "{}", 400, `Error parsing cas value: strconv.ParseUint: parsing "x": invalid syntax`, ""},
		{"set an unknown field", "PUT", settings, `{"Foo":1}`, 400, `Error parsing autopilot config: json: unknown field "Foo"`, ""},
		{"set without a body", "PUT", settings, "", 400, "Error parsing autopilot config: EOF", ""},
		{"set a bad duration", "PUT", settings, `{"LastContactThreshold":"soon"}`, 400, `Error parsing autopilot config: time: invalid duration "soon"`, ""},
		{"set a negative duration", "PUT", settings, `{"LastContactThreshold":"-1s"}`, 200, "true", ""},
		{"set a field without effect", "PUT", settings, `{"UpgradeVersionTag":"x"}`, 200, "true", ""},

		{"health", "GET", "/v1/operator/autopilot/health", "", 200, healthBody, ""},
		{"state", "GET", "/v1/operator/autopilot/state", "", 200, stateBody, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			w := f.do(t, c.method, c.target, c.send)
			if w.Code != c.status {
				t.Errorf("status %d, want %d", w.Code, c.status)
			}
			if diff := cmp.Diff(w.Body.String(), c.body); diff != "" {
				t.Errorf("body (-got +want):\n%s", diff)
			}
			if got := strings.Join(f.raft.calls, ", "); got != c.calls {
				t.Errorf("asked raft to %q, want %q", got, c.calls)
			}
			if w.Header()["X-Consul-Index"] != nil {
				t.Errorf("headers %v", w.Header())
			}
		})
	}
}

func TestMissingSettingsTakeTheirDefaults(t *testing.T) {
	const settings = "/v1/operator/autopilot/configuration"
	f := newFixture(t)
	f.do(t, "PUT", settings, `{"cleanupdeadservers":false,"MaxTrailingLogs":9,"LastContactThreshold":1000000,"ServerStabilizationTime":"1m","MinQuorum":3,`+
		`"RedundancyZoneTag":"z","DisableUpgradeMigration":true,"UpgradeVersionTag":"v"}`)
	want := `{"CleanupDeadServers":false,"LastContactThreshold":"1ms","MaxTrailingLogs":9,"MinQuorum":3,"ServerStabilizationTime":"1m0s",` +
		`"RedundancyZoneTag":"z","DisableUpgradeMigration":true,"UpgradeVersionTag":"v","CreateIndex":21,"ModifyIndex":21}`
	if got := f.do(t, "GET", settings, "").Body.String(); got != want {
		t.Errorf("after setting all: got %s, want %s", got, want)
	}
	f.do(t, "PUT", settings, `{"MinQuorum":5}`)
	want = strings.NewReplacer(`"MinQuorum":0`, `"MinQuorum":5`, `"CreateIndex":0,"ModifyIndex":0`, `"CreateIndex":21,"ModifyIndex":22`).Replace(defaults)
	if got := f.do(t, "GET", settings, "").Body.String(); got != want {
		t.Errorf("after setting one: got %s, want %s", got, want)
	}
}

func TestUnhealthyClusterReturns429(t *testing.T) {
	f := newFixture(t)
	f.health = operatorapi.Health{}
	w := f.do(t, "GET", "/v1/operator/autopilot/health", "")
	if want := `{"Healthy":false,"FailureTolerance":0,"Servers":[]}`; w.Code != http.StatusTooManyRequests || w.Body.String() != want {
		t.Errorf("health: got %d %s, want 429 %s", w.Code, w.Body, want)
	}
	w = f.do(t, "GET", "/v1/operator/autopilot/state", "")
	if want := `{"Healthy":false,"FailureTolerance":0,"OptimisticFailureTolerance":0,"Servers":{},"Leader":"","Voters":[]}`; w.Code != http.StatusOK || w.Body.String() != want {
		t.Errorf("state: got %d %s, want 200 %s", w.Code, w.Body, want)
	}
}

func TestTransferFailsWithSingleServer(t *testing.T) {
	f := newFixture(t)
	f.raft.servers = f.raft.servers[:1]
	w := f.do(t, "POST", "/v1/operator/raft/transfer-leader", "")
	if w.Code != http.StatusInternalServerError || w.Body.String() != "cannot find peer" || f.raft.calls != nil {
		t.Errorf("got %d %s, asked %v", w.Code, w.Body, f.raft.calls)
	}
}

func TestWithoutALeader(t *testing.T) {
	f := newFixture(t)
	f.state.barrier = failure.New(failure.NoLeader, failure.TextNoLeader)
	f.config.Health = func(context.Context) (operatorapi.Health, error) {
		return operatorapi.Health{}, failure.New(failure.NoLeader, failure.TextNoLeader)
	}
	f.raft.leadership.Set(consensus.Leadership{})
	for _, c := range []struct {
		name, target string
		status       int
		has          string
	}{
		{"raft configuration", "/v1/operator/raft/configuration", 500, failure.TextNoLeader},
		{"stale raft configuration", "/v1/operator/raft/configuration?stale", 200, `"Node":"n1","Address":"10.0.0.1:8300","Leader":false,"ProtocolVersion":"3","Voter":true,"LastIndex":30`},
		{"settings", "/v1/operator/autopilot/configuration", 500, failure.TextNoLeader},
		{"stale settings", "/v1/operator/autopilot/configuration?stale", 200, `"MaxTrailingLogs":250`},
		{"health", "/v1/operator/autopilot/health", 500, failure.TextNoLeader},
		{"state", "/v1/operator/autopilot/state", 500, failure.TextNoLeader},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := f.do(t, "GET", c.target, "")
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.has) {
				t.Errorf("got %d %s, want %d with %s", w.Code, w.Body, c.status, c.has)
			}
		})
	}
}

// readOnly allows only reads for operators.
type readOnly struct{}

func (readOnly) Resolve(context.Context, string) (authz.Authorizer, error) { return readOnly{}, nil }
func (readOnly) Allow(r authz.Resource, _ string, a authz.Access) bool {
	return (r == authz.Operator || r == authz.Keyring) && a == authz.Read
}
func (readOnly) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func TestChangesNeedWriteAccess(t *testing.T) {
	for _, r := range newFixture(t).routes() {
		t.Run(r.Method+" "+r.Pattern, func(t *testing.T) {
			f := newFixture(t)
			f.deps.Authz = readOnly{}
			want := http.StatusForbidden
			if r.Method == http.MethodGet {
				want = http.StatusOK
			}
			if w := f.do(t, r.Method, r.Pattern+"?id=id-2", "{}"); w.Code != want {
				t.Errorf("got %d %s, want %d", w.Code, w.Body, want)
			}
			if f.raft.calls != nil || f.state.index != 20 {
				t.Errorf("changed something: %v", f.raft.calls)
			}
		})
	}
}

func TestOfficialClient(t *testing.T) {
	f := newFixture(t)
	srv := httptest.NewServer(f.mux(t))
	defer srv.Close()
	client, err := api.NewClient(&api.Config{Address: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	op := client.Operator()
	conf, err := op.RaftGetConfiguration(&api.QueryOptions{AllowStale: true})
	if err != nil || len(conf.Servers) != 3 || conf.Index != 12 || !conf.Servers[0].Leader || conf.Servers[1].Node != "n2" {
		t.Errorf("configuration %+v, error %v", conf, err)
	}
	if done, err := op.RaftLeaderTransfer("id-2", nil); err != nil || !done.Success {
		t.Errorf("transfer %+v, error %v", done, err)
	}
	if err := op.RaftRemovePeerByID("id-3", nil); err != nil {
		t.Error(err)
	}
	if err := op.RaftRemovePeerByAddress("10.0.0.2:8300", nil); err != nil {
		t.Error(err)
	}
	if diff := cmp.Diff(f.raft.calls, []string{"transfer to id-2", "remove id-3", "remove id-2"}); diff != "" {
		t.Error(diff)
	}
	checkSettings(t, op)
	f.health.Healthy = false
	f.health.Servers[1].LastContact = math.MaxInt64
	health, err := op.AutopilotServerHealth(nil)
	if err != nil || health.Healthy || len(health.Servers) != 2 || health.Servers[1].LastContact.Duration() != math.MaxInt64 {
		t.Errorf("health %+v, error %v", health, err)
	}
	state, err := op.AutopilotState(nil)
	if err != nil || state.Leader != "id-1" || state.Servers["id-1"].Status != api.AutopilotServerLeader {
		t.Errorf("state %+v, error %v", state, err)
	}
}

func checkSettings(t *testing.T, op *api.Operator) {
	t.Helper()
	conf := api.NewAutopilotConfiguration()
	conf.MaxTrailingLogs = 7
	if err := op.AutopilotSetConfiguration(&conf, nil); err != nil {
		t.Error(err)
	}
	got, err := op.AutopilotGetConfiguration(nil)
	if err != nil || got.MaxTrailingLogs != 7 || got.LastContactThreshold.Duration() != 200*time.Millisecond {
		t.Errorf("settings %+v, error %v", got, err)
	}
	if ok, err := op.AutopilotCASConfiguration(got, nil); err != nil || !ok {
		t.Errorf("check-and-set with the index: %v, %v", ok, err)
	}
	if ok, err := op.AutopilotCASConfiguration(got, nil); err != nil || ok {
		t.Errorf("check-and-set with an old index: %v, %v", ok, err)
	}
}

// TestRemovalReducesExpectedVoters removes a server from a cluster that had five voters. From then on it is expected to
// have as many as remain.
func TestRemovalReducesExpectedVoters(t *testing.T) {
	f := newFixture(t)
	storetest.Apply(t, f.state.db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 2})
	storetest.Apply(t, f.state.db, 2, clusterinfo.TypeResize, &clusterinfo.Resize{Voters: 5})
	for _, c := range []struct {
		id      string
		reduced bool
	}{{"id-3", false}, {"id-2", true}} { // id-3 is not a voter
		if w := f.do(t, "DELETE", "/v1/operator/raft/peer?id="+c.id, ""); w.Code != 200 {
			t.Fatal(w.Body)
		}
		tx, _ := f.state.db.Read()
		if now, err := clusterinfo.Get(nil, tx); err != nil || (now.Voters <= 2) != c.reduced {
			t.Errorf("after removing %s: %+v, %v; want fewer voters: %t", c.id, now, err, c.reduced)
		}
	}
}

func TestReadReplica(t *testing.T) {
	f := newFixture(t)
	f.config.Servers = func() []gossip.Server { return []gossip.Server{{RaftID: "id-3", NonVoter: true}} }
	f.health.Servers = append(f.health.Servers, operatorapi.ServerHealth{ID: "id-3", Status: "non-voter"})
	state := f.do(t, "GET", "/v1/operator/autopilot/state", "").Body.String()
	want := `"ReadReplica":true,"Status":"non-voter","Meta":null,"NodeType":"read-replica"}},` +
		`"Leader":"id-1","Voters":["id-1","id-2"],"ReadReplicas":["id-3"]}`
	if !strings.HasSuffix(state, want) {
		t.Errorf("state is %s, want it to end with %s", state, want)
	}
	w := f.do(t, "POST", "/v1/operator/raft/transfer-leader?id=id-3", "")
	if want := `server "id-3" is a read replica and cannot become the leader`; w.Body.String() != want || len(f.raft.calls) > 0 {
		t.Errorf("transfer to a read replica: got %q and the calls %v, want %q and none", w.Body, f.raft.calls, want)
	}
}
