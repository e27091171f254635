package clusterhealth

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// fakeAgent maps paths to JSON responses; all other paths return 404.
type fakeAgent map[string]string

func (a fakeAgent) Do(_ context.Context, _, path string, query url.Values, _ []byte) (int, http.Header, []byte, error) {
	if len(query) > 0 {
		path += "?" + strings.NewReplacer("stale=", "stale", "%2C", ",").Replace(query.Encode())
	}
	text, ok := a[path]
	if !ok {
		return http.StatusNotFound, nil, nil, nil
	}
	if text == "" {
		return 0, nil, nil, errors.New("no answer in time")
	}
	return http.StatusOK, nil, []byte(text), nil
}

func newClient(t client.Transport) *client.Client {
	return client.New(t).WithErrors(client.ErrorFormat{Status: client.ConsulStatusError})
}

// electingAgent reports s1 as the leader until elected, and then s3.
type electingAgent struct {
	fakeAgent
	elected time.Time
}

func (a electingAgent) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	a.fakeAgent["/v1/status/leader?stale"] = `"10.0.0.1:8300"`
	if time.Now().After(a.elected) {
		a.fakeAgent["/v1/status/leader?stale"] = `"10.0.0.3:8300"`
	}
	return a.fakeAgent.Do(ctx, method, path, q, body)
}

// TestDeadLeaderIsNotAwaited uses an agent that still reports the leader while the servers block consistent reads.
func TestDeadLeaderIsNotAwaited(t *testing.T) {
	const path = "/v1/operator/raft/configuration"
	const raft = `{"Servers":[{"Node":"s1","Voter":true},{"Node":"s2","Voter":true},{"Node":"s3","Voter":true,"LastIndex":9}]}`
	var members []*api.AgentMember
	for _, name := range []string{"s1", "s2", "s3"} {
		members = append(members, &api.AgentMember{Name: name, Status: statusAlive, Tags: map[string]string{"role": "consul"}})
	}
	s, err := ReadServers(t.Context(), newClient(fakeAgent{path: "", path + "?stale": raft}), members, false, true)
	if err != nil || s.HasQuorum() {
		t.Errorf("got %v, %v", s, err)
	}
}

func TestReadServices(t *testing.T) {
	const checks, services = "/v1/health/state/critical?stale", "/v1/ctl/services?filter=Passing+%3D%3D+0&stale"
	const web, db = `{"Node":"n1","CheckID":"web","ServiceID":"web"}`, `{"Node":"n2","CheckID":"db","ServiceID":"db"}`
	for _, c := range []struct {
		name        string
		agent       fakeAgent
		level       health.Level
		text        string
		maintenance string
	}{
		{"nothing fails", fakeAgent{checks: "[]"}, health.OK, "no failing checks", ""},
		{"no instance left", fakeAgent{checks: "[" + web + "," + db + "]", services: `[{"Name":"web","Critical":1},{"Name":"db","Critical":1,"Passing":2}]`}, health.Critical, "web has no healthy instance, 2 failing checks", ""},
		{"others are left", fakeAgent{checks: "[" + db + "]", services: `[{"Name":"db","Critical":1,"Warning":1}]`}, health.Warning, "1 failing check", ""},
		{
			"a node in maintenance with a failing check", fakeAgent{checks: `[{"Node":"n1","CheckID":"_node_maintenance"},` + web + "]", services: `[{"Name":"web","Critical":1,"Maintenance":1}]`},
			health.OK, "no failing checks", "n1",
		},
		{
			"a service in maintenance, another one on its node fails",
			fakeAgent{checks: `[{"Node":"n1","CheckID":"_service_maintenance:web","ServiceID":"web"},` + web + `,{"Node":"n1","CheckID":"db","ServiceID":"db"}]`, services: `[{"Name":"db","Critical":1},{"Name":"web","Critical":1,"Maintenance":1}]`},
			health.Critical, "db has no healthy instance, 1 failing check", "web on n1",
		},
		{"the only node of a service has failed", fakeAgent{checks: `[{"Node":"n1","CheckID":"serfHealth"}]`, services: `[{"Name":"a","Critical":1},{"Name":"b","Critical":1}]`}, health.Critical, "2 services have no healthy instance (a, b)", ""},
		{"an agent that does not count instances", fakeAgent{checks: "[" + web + "]"}, health.Warning, "1 failing check", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s, err := ReadServices(t.Context(), newClient(c.agent), health.Gaps{})
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(s.Maintenance, " "); s.Level() != c.level || s.String() != c.text || got != c.maintenance {
				t.Errorf("level %d, %q, maintenance %q; want %d, %q, %q", s.Level(), s, got, c.level, c.text, c.maintenance)
			}
		})
	}
}

// TestTheNextLeaderIsAwaited reads the servers while they elect a leader.
func TestTheNextLeaderIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		a := fakeAgent{"/v1/operator/raft/configuration?stale": `{"Servers":[{"Node":"s1","Address":"10.0.0.1:8300","Leader":true,"Voter":true},` +
			`{"Node":"s2","Address":"10.0.0.2:8300","Voter":true,"LastIndex":9},{"Node":"s3","Address":"10.0.0.3:8300","Voter":true,"LastIndex":9}]}`}
		members := []*api.AgentMember{}
		for _, name := range []string{"s1", "s2", "s3"} {
			members = append(members, &api.AgentMember{Name: name, Status: statusAlive, Tags: map[string]string{"role": "consul"}})
		}
		s, err := ReadServers(t.Context(), newClient(electingAgent{a, began.Add(time.Second)}), members, false, false)
		if took := time.Since(began); err != nil || s.Leader == nil || s.Leader.Node != "s3" || took > electionWait {
			t.Errorf("after %v: leader %+v, %v; want s3", took, s.Leader, err)
		}
	})
}

func TestReadDurations(t *testing.T) {
	const path, at = "/v1/ctl/changes?kind=member,leader", `{"Time":"2026-01-31T08:00:`
	server := func(name string) *health.Server { return &health.Server{Node: name} }
	for _, c := range []struct {
		name    string
		changes string
		leader  *health.Server
		time    string
		missing string
	}{
		{"a leader that gossip still reports alive", at + `50Z","Kind":"leader","Node":"s2","Before":"leader"},` + at + `52Z","Kind":"leader","Node":"s1","After":"leader"}`, server("s1"), " for 8 s", "s2 for 10 s"},
		{"gossip has noticed it since", at + `50Z","Kind":"leader","Node":"s2","Before":"leader"},` + at + `55Z","Kind":"member","Node":"s2","Before":"alive","After":"failed"}`, nil, " for 10 s", "s2 for 10 s"},
		{"another server", at + `55Z","Kind":"member","Node":"s2","Before":"alive","After":"failed"},` + at + `57Z","Kind":"member","Node":"s2","Before":"failed","After":"left"}`, server("s1"), "", "s2 for 5 s"},
		{"it led before, and has returned since", at + `01Z","Kind":"leader","Node":"s2","Before":"leader"},` + at + `02Z","Kind":"member","Node":"s2","Before":"alive","After":"failed"},` + at + `03Z","Kind":"member","Node":"s2","Before":"failed","After":"alive"}`, server("s1"), "", "s2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := &Servers{Leader: c.leader}
			s.Missing = []*health.Server{server("s2")}
			s.ReadDurations(t.Context(), newClient(fakeAgent{path: `{"Now":"2026-01-31T08:01:00Z","Changes":[` + c.changes + `]}`}))
			if got := strings.Join(s.DescribeMissing(), ", "); DurationSuffix(s.LeaderFor) != c.time || got != c.missing {
				t.Errorf("leader%s, missing %s; want%s, %s", DurationSuffix(s.LeaderFor), got, c.time, c.missing)
			}
		})
	}
}

func TestFailures(t *testing.T) {
	const checks = `[{"Node":"n1","CheckID":"a","ServiceID":"a","ServiceName":"api","Output":"Timed out (1s) running check"},
		{"Node":"n3","CheckID":"_node_maintenance"},{"Node":"n3","CheckID":"c","ServiceID":"c","ServiceName":"web"},
		{"Node":"n2","CheckID":"disk","Name":"Disk"},{"Node":"n1","CheckID":"w","ServiceID":"w","ServiceName":"web","Output":"dial tcp 10.0.0.1:80: connect: connection refused"}]`
	s, err := ReadServices(t.Context(), newClient(fakeAgent{
		"/v1/health/state/critical?stale": checks, "/v1/ctl/services?filter=Passing+%3D%3D+0&stale": `[{"Name":"web","Critical":1}]`,
		"/v1/ctl/critical?stale": `[{"Node":"n1","CheckID":"w","Seconds":245}]`,
	}), health.Gaps{})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(s.FailureSummaries(), "; "), "web on n1: connection refused for 4 min; api on n1: timed out after 1 s; Disk on n2: critical"; got != want {
		t.Errorf("reasons %q, want %q", got, want)
	}
}
