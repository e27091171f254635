package watcher_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeAgent responds without a network, so that tests can use fake time.
type fakeAgent struct {
	mu       sync.Mutex
	down     bool
	attempts []time.Time // times of requests for /v1/agent/self
	// responses are the bodies by path; other paths return 404.
	responses map[string]string
	// deny responds 403 to all other requests.
	deny bool
	// hangingPings is the number of requests for /v1/status/leader without a response.
	hangingPings atomic.Int64
	// hangingPath is a path whose requests get no response.
	hangingPath string
}

func (a *fakeAgent) set(change func(a *fakeAgent)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(a)
}

func (a *fakeAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/v1/status/leader" && a.hangingPings.Add(-1) >= 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.URL.Path == a.hangingPath {
		a.mu.Unlock()
		<-r.Context().Done()
		a.mu.Lock()
		return nil, r.Context().Err()
	}
	if r.URL.Path == "/v1/agent/self" {
		a.attempts = append(a.attempts, time.Now())
	}
	if a.down {
		return nil, errors.New("connection refused")
	}
	reply := func(code int, body string) (*http.Response, error) {
		return &http.Response{StatusCode: code, Status: http.StatusText(code), Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
	}
	switch body, ok := a.responses[r.URL.Path]; {
	case ok:
		return reply(200, body)
	case r.URL.Path == "/v1/agent/self":
		return reply(200, `{"Config":{"NodeName":"n1","Server":true}}`)
	case r.URL.Path == "/v1/status/leader":
		return reply(200, `"10.0.0.1:8300"`)
	case a.deny:
		return reply(403, `Permission denied: token with AccessorID 'x' lacks permission 'key:read' on "app/"`)
	default:
		return reply(404, "Invalid URL path: not a recognized HTTP API endpoint\n")
	}
}

// startWatcher runs a watcher until the returned function is called.
func startWatcher(t *testing.T, agents ...*fakeAgent) (s *watcher.Watcher, stop func()) {
	t.Helper()
	s = newWatcher(t, agents...)
	return s, runInBackground(s)
}

// newWatcher returns a watcher for agents, without starting it.
func newWatcher(t *testing.T, agents ...*fakeAgent) *watcher.Watcher {
	t.Helper()
	cfg := watcher.Config{TokenSource: "flag"}
	for i, a := range agents {
		name := string(rune('a' + i))
		cfg.Endpoints = append(cfg.Endpoints, tuiapi.Endpoint{Name: name, URL: "http://" + name, HTTP: &http.Client{Transport: a}})
	}
	s, err := watcher.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// runInBackground runs s until the returned function is called.
func runInBackground(s *watcher.Watcher) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Run(ctx) })
	return func() { cancel(); wg.Wait() }
}

func TestRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{}
		s, stop := startWatcher(t, a)
		defer stop()
		time.Sleep(time.Second)
		if c := s.Current().Connection; c.Link != source.Connected || c.Agent.Node != "n1" || c.Transport != source.LongPoll {
			t.Fatalf("connection %+v", c)
		}
		lost := time.Now()
		a.set(func(a *fakeAgent) { a.down, a.attempts = true, nil })
		time.Sleep(10 * time.Minute)
		st := s.Current()
		if c := st.Connection; c.Link != source.Lost || c.Since.Sub(lost) > 2*time.Second || c.Problem == nil || c.Problem.Kind != source.Unreachable || c.Agent.Node != "n1" {
			t.Errorf("connection %+v", c)
		}
		var longest time.Duration
		a.set(func(a *fakeAgent) {
			for i := range a.attempts[1:] {
				longest = max(longest, a.attempts[i+1].Sub(a.attempts[i]))
			}
			if n := len(a.attempts); n < 60 || n > 200 || a.attempts[0].Sub(lost) > 3*time.Second {
				t.Errorf("%d tries in ten minutes, the first after %s", n, a.attempts[0].Sub(lost))
			}
		})
		if longest > 10*time.Second || longest < 4*time.Second {
			t.Errorf("the longest pause is %s", longest)
		}
		a.set(func(a *fakeAgent) { a.down = false })
		s.Retry()
		synctest.Wait()
		if c := s.Current().Connection; c.Link != source.Connected || c.Attempt != 0 || c.Problem != nil {
			t.Errorf("after Retry %+v", c)
		}
	})
}

// TestSummaryWaitsForALeader reconnects to an agent that must first find a leader: the summary must include the new log
// entries.
func TestSummaryWaitsForALeader(t *testing.T) {
	raft := func(leader string, commit int) map[string]string {
		return map[string]string{
			"/v1/status/leader": strconv.Quote(leader),
			"/v1/operator/raft/configuration": fmt.Sprintf(
				`{"Servers":[{"ID":"id-1","Node":"n1","Address":"10.0.0.1:8300","Leader":%t,"Voter":true}]}`, leader != ""),
			"/v1/agent/self": fmt.Sprintf(`{"Config":{"NodeName":"n1","Server":true},"Stats":{"raft":{"commit_index":"%d"}}}`, commit),
		}
	}
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{responses: raft("10.0.0.1:8300", 10)}
		s, stop := startWatcher(t, a)
		defer stop()
		time.Sleep(5 * time.Second)
		a.set(func(a *fakeAgent) { a.down = true })
		time.Sleep(time.Minute)
		a.set(func(a *fakeAgent) { a.down, a.responses = false, raft("", 0) })
		s.Retry()
		time.Sleep(6 * time.Second)
		if c := s.Current().Connection; c.Link != source.Connected || c.Away != nil {
			t.Errorf("without a leader: %+v, %+v", c, c.Away)
		}
		a.set(func(a *fakeAgent) { a.responses = raft("10.0.0.1:8300", 14) })
		time.Sleep(10 * time.Second)
		if summary := s.Current().Connection.Away; summary == nil || summary.Writes != 4 {
			t.Errorf("with one: %+v", summary)
		}
		a.set(func(a *fakeAgent) { a.down = true })
		time.Sleep(time.Minute)
		a.set(func(a *fakeAgent) { a.down, a.responses = false, raft("", 0) })
		s.DismissOutageSummary()
		s.Retry()
		time.Sleep(30 * time.Second)
		if summary := s.Current().Connection.Away; summary == nil || summary.Writes != 0 {
			t.Errorf("when none comes: %+v", summary)
		}
	})
}

// TestStoppedServersAreDetected uses an agent that still reports the leader and all members as alive after two of three
// servers have stopped.
func TestStoppedServersAreDetected(t *testing.T) {
	raft := func(indexes ...int) string {
		var rows []string
		for i, n := range indexes {
			rows = append(rows, fmt.Sprintf(`{"ID":"id-%d","Node":"s%d","Address":"10.0.0.%d:8300","Leader":%t,"Voter":true,"LastIndex":%d}`, i, i, i+1, i == 0, n))
		}
		return `{"Servers":[` + strings.Join(rows, ",") + `]}`
	}
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{responses: map[string]string{
			"/v1/agent/members":               `[{"Name":"s0","Status":1,"Tags":{"role":"consul"}},{"Name":"s1","Status":1,"Tags":{"role":"consul"}},{"Name":"s2","Status":1,"Tags":{"role":"consul"}}]`,
			"/v1/operator/raft/configuration": raft(9, 9, 9),
		}}
		s, stop := startWatcher(t, a)
		defer stop()
		for _, x := range []struct {
			indexes []int
			want    string
		}{{[]int{9, 9, 9}, "3 of 3 servers, failure tolerance 1"}, {[]int{0, 9, 9}, "2 of 3 servers, failure tolerance 0"}, {[]int{0, 0, 9}, "no quorum: 1 of 3 servers, 2 needed"}} {
			a.set(func(a *fakeAgent) { a.responses["/v1/operator/raft/configuration"] = raft(x.indexes...) })
			time.Sleep(1500 * time.Millisecond)
			if v := s.Current().Cluster.Voting; v == nil || v.String() != x.want {
				t.Errorf("indexes %v: got %v, want %s", x.indexes, v, x.want)
			}
		}
	})
}

func TestOtherAddressIsTriedImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := &fakeAgent{down: true}, &fakeAgent{}
		s, stop := startWatcher(t, a, b)
		defer stop()
		synctest.Wait()
		if c := s.Current().Connection; c.Link != source.Connected || c.Address != "b" || len(c.Others) != 1 || c.Others[0] != "a" {
			t.Errorf("connection %+v", c)
		}
		a.set(func(a *fakeAgent) { a.down = false })
		b.set(func(a *fakeAgent) { a.down = true })
		time.Sleep(4 * time.Second)
		if c := s.Current().Connection; c.Link != source.Connected || c.Address != "a" {
			t.Errorf("after the second was lost: %+v", c)
		}
	})
}

// TestSignals checks that signals are coalesced, and that the watcher does not wait for consumers.
func TestSignals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{responses: map[string]string{}}
		s, stop := startWatcher(t, a)
		defer stop()
		time.Sleep(time.Second + 500*time.Millisecond) // between the polls, which are at whole seconds
		s.Current()
		for len(s.Changed()) > 0 {
			<-s.Changed()
		}
		time.Sleep(100 * time.Millisecond)
		// The first change is signaled immediately.
		s.SetReadOnly("1")
		if len(s.Changed()) != 1 {
			t.Fatal("the first change was not told at once")
		}
		<-s.Changed()
		s.SetReadOnly("2")
		time.Sleep(time.Second)
		if len(s.Changed()) != 0 {
			t.Error("a signal came before the last one was answered by Current")
		}
		if c := s.Current().Connection; c.ReadOnlyReason != "2" {
			t.Errorf("state says %q", c.ReadOnlyReason)
		}
		began, signals := time.Now(), 0
		for i := 0; time.Since(began) < time.Second; i++ {
			s.SetReadOnly(strings.Repeat("x", 1+i%2))
			time.Sleep(time.Millisecond)
			select {
			case <-s.Changed():
				signals++
				s.Current()
			default:
			}
		}
		if signals < 50 || signals > 64 {
			t.Errorf("%d signals in a second of changes, want one each 16 ms", signals)
		}
		before := s.Current()
		if again := s.Current(); again != before {
			t.Error("nothing changed, and Current made a new state")
		}
	})
}

func TestSectionsFailIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{deny: true, responses: map[string]string{"/v1/agent/members": `[{"Name":"n1","Status":1,"Tags":{"role":"consul"}}]`}}
		s := newWatcher(t, a)
		s.SetInterest(source.Interest{Sections: source.SectionSessions, Key: "app/x", Prefixes: []string{"app/"}})
		if st := s.Current(); st.Key.Phase != source.Loading || st.KV.Levels["app/"].Phase != source.Loading || st.Datacenters.Phase != source.Idle {
			t.Errorf("before any answer: key %v, level %v, datacenters %v", st.Key.Phase, st.KV.Levels["app/"].Phase, st.Datacenters.Phase)
		}
		defer runInBackground(s)()
		time.Sleep(3 * time.Second)
		st := s.Current()
		if p := st.Key.Problem; st.Key.Phase != source.Failed || p == nil || p.Kind != source.Denied || p.Rule != `key:read on "app/"` || p.Token != "flag" {
			t.Errorf("key %+v, problem %+v", st.Key.Status, p)
		}
		if l := st.KV.Levels["app/"]; l.Phase != source.Failed || l.Problem.Kind != source.Denied {
			t.Errorf("level %+v", l)
		}
		if st.Members.Phase != source.Ready || st.Members.Alive != 1 || st.Connection.Link != source.Connected {
			t.Errorf("members %+v, connection %+v", st.Members, st.Connection)
		}
		a.set(func(a *fakeAgent) { a.deny = false })
		time.Sleep(3 * time.Second)
		if st := s.Current(); st.Sessions.Phase != source.Unsupported {
			t.Errorf("sessions of an agent without them: %v", st.Sessions.Phase)
		}
		s.SetInterest(source.Interest{}) // while its reads are pending
		if st := s.Current(); st.Key.Phase != source.Idle || len(st.KV.Levels) != 0 {
			t.Errorf("nobody looks: key %v, %d levels", st.Key.Phase, len(st.KV.Levels))
		}
		time.Sleep(3 * time.Second)
		if st := s.Current(); st.Key.Phase != source.Idle || len(st.KV.Levels) != 0 {
			t.Errorf("later, nobody looks: key %v, %d levels", st.Key.Phase, len(st.KV.Levels))
		}
	})
}

// TestHealthIsWatchedOnEveryPage changes the state of a check while a page is open that shows no
// checks: the event must be recorded, with and without a change stream.
func TestHealthIsWatchedOnEveryPage(t *testing.T) {
	const failing = `{"Node":"n1","CheckID":"c","Name":"web answers","ServiceName":"web","Status":"critical"}`
	for _, page := range []source.Interest{{}, {LogLevel: "info"}, {Sections: source.SectionPeers}, {Key: "app/x", Prefixes: []string{""}}} {
		synctest.Test(t, func(t *testing.T) {
			polled := &fakeAgent{}
			streamed := &streamingAgent{[]byte(`{"type":"reset","topic":"checks:failing"}` + "\n" + `{"type":"ready","topic":"checks:failing"}` + "\n" +
				`{"type":"at","position":"a.1"}` + "\n" + `{"type":"put","topic":"checks:failing","key":"n1/c","row":` + failing + "}\n")}
			for name, transport := range map[string]http.RoundTripper{"long poll": polled, "stream": streamed} {
				s, err := watcher.New(watcher.Config{Endpoints: []tuiapi.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: transport}}}})
				if err != nil {
					t.Fatal(err)
				}
				polled.set(func(a *fakeAgent) {
					a.responses = map[string]string{"/v1/health/state/critical": `[]`, "/v1/health/state/warning": `[]`}
				})
				s.SetInterest(page)
				stop := runInBackground(s)
				time.Sleep(3 * time.Second)
				polled.set(func(a *fakeAgent) { a.responses["/v1/health/state/critical"] = `[` + failing + `]` })
				time.Sleep(poll.SlowInterval)
				if all := s.Current().Recent.Events; len(all) != 1 || all[0].Object != "web on n1" || all[0].Text != `is critical (check "web answers")` {
					t.Errorf("%s, interest %+v: events %+v", name, page, all)
				}
				stop()
			}
		})
	}
}

// TestNodeFoundByIDPrefixIsNotShown lets the catalog return the node "other" for both names, as it does if there is no
// node "db" and that node's ID starts with db.
func TestNodeFoundByIDPrefixIsNotShown(t *testing.T) {
	const other = `{"Node":{"ID":"db000000-0000-0000-0000-000000000000","Node":"other"},"Services":[{"ID":"web"}]}`
	synctest.Test(t, func(t *testing.T) {
		for name, shown := range map[string]bool{"db": false, "OTHER": true} {
			agent := &fakeAgent{responses: map[string]string{
				"/v1/catalog/node-services/" + name: other, "/v1/health/node/" + name: `[]`,
			}}
			endpoint := tuiapi.Endpoint{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: agent}}
			s, err := watcher.New(watcher.Config{Endpoints: []tuiapi.Endpoint{endpoint}})
			if err != nil {
				t.Fatal(err)
			}
			s.SetInterest(source.Interest{Node: name})
			stop := runInBackground(s)
			time.Sleep(3 * time.Second)
			got := s.Current().Node
			stop()
			if (got.Node != nil) != shown || (len(got.Services) > 0) != shown {
				t.Errorf("%s: got %+v, want shown = %t", name, got, shown)
			}
		}
	})
}

// TestMaintenanceIsNotAFailure reads a node in maintenance mode with one of two instances of a
// service: neither the node nor the service may count as critical, and the reason must be shown.
func TestMaintenanceIsNotAFailure(t *testing.T) {
	const check = `{"Node":"n1","CheckID":"_node_maintenance","Name":"Node Maintenance Mode","Status":"critical","Notes":"new disk"}`
	stream := ""
	for _, l := range []string{
		`"reset","topic":"checks:failing"`, `"reset","topic":"nodes"`, `"reset","topic":"services"`,
		`"put","topic":"nodes","key":"n1","row":{"Node":"n1","Services":1,"Passing":1,"Warning":0,"Critical":0,"Maintenance":true,"MaintenanceReason":"new disk"}`,
		`"put","topic":"services","key":"web","row":{"Name":"web","Kind":"","Tags":[],"Instances":2,"Passing":1,"Warning":0,"Critical":1,"Maintenance":1}`,
		`"ready","topic":"checks:failing"`, `"ready","topic":"nodes"`, `"ready","topic":"services"`, `"at","position":"a.1"`,
		`"put","topic":"checks:failing","key":"n1/_node_maintenance","row":` + check,
	} {
		stream += `{"type":` + l + "}\n"
	}
	synctest.Test(t, func(t *testing.T) {
		for name, transport := range map[string]http.RoundTripper{"stream": &streamingAgent{[]byte(stream)}, "long poll": &fakeAgent{responses: map[string]string{
			"/v1/health/state/critical": `[` + check + `]`, "/v1/health/state/warning": `[]`, "/v1/catalog/services": `{"web":[]}`, "/v1/catalog/nodes": `[{"Node":"n1"},{"Node":"n2"}]`,
			"/v1/health/state/any": `[` + check + `,{"Node":"n1","CheckID":"a","ServiceID":"web","ServiceName":"web","Status":"passing"},{"Node":"n2","CheckID":"a","ServiceID":"web","ServiceName":"web","Status":"passing"}]`,
		}}} {
			s, err := watcher.New(watcher.Config{Endpoints: []tuiapi.Endpoint{{Name: "a", URL: "http://a", HTTP: &http.Client{Transport: transport}}}})
			if err != nil {
				t.Fatal(err)
			}
			s.SetInterest(source.Interest{Sections: source.SectionServices | source.SectionNodes | source.SectionProblems})
			stop := runInBackground(s)
			time.Sleep(3 * time.Second)
			st := s.Current()
			stop()
			if p := st.Problems; len(p.Rows) != 1 || st.Health.Failing != 0 || p.Rows[0].Status != api.Maintenance || p.Rows[0].Output != "new disk" {
				t.Errorf("%s: problems %+v", name, p.Rows)
			}
			if r := st.Services.Rows; len(r) != 1 || r[0].Critical != 0 || r[0].Maintenance != 1 || r[0].Passing != 1 || r[0].Health() != api.Passing {
				t.Errorf("%s: services %+v", name, st.Services)
			}
			if r := st.Nodes.Rows; len(r) == 0 || r[0].Critical != 0 || r[0].Health() != api.Maintenance || r[0].MaintenanceReason != "new disk" {
				t.Errorf("%s: nodes %+v", name, st.Nodes)
			}
			if e := st.Recent.Events; name == "stream" && (len(e) != 1 || e[0].Object != "n1" || e[0].Text != "is in maintenance: new disk") {
				t.Errorf("%s: events %+v", name, e)
			}
		}
	})
}

// TestRoundTripTimes reads the coordinates of two nodes that are 3 and 4 ms from the origin in
// different directions.
func TestRoundTripTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{responses: map[string]string{
			"/v1/agent/members":    `[{"Name":"n1","Status":1},{"Name":"n2","Status":1},{"Name":"n3","Status":1}]`,
			"/v1/coordinate/nodes": `[{"Node":"n1","Coord":{"Vec":[0.003,0],"Height":0.0001}},{"Node":"n2","Coord":{"Vec":[0,0.004],"Height":0.0001,"Adjustment":0.001}}]`,
		}}
		s, stop := startWatcher(t, a)
		defer stop()
		for range 2 { // also after the members have changed
			time.Sleep(3 * time.Second)
			m := s.Current().Members.LAN
			if len(m) != 3 || m[0].RTT >= 0 || m[1].RTT.Round(time.Microsecond) != 6200*time.Microsecond || m[2].RTT >= 0 {
				t.Errorf("%d members: %+v", len(m), m)
			}
			a.set(func(a *fakeAgent) {
				a.responses["/v1/agent/members"] = `[{"Name":"n1","Status":1},{"Name":"n2","Status":4},{"Name":"n3","Status":1}]`
			})
		}
	})
}

// TestShortOutageIsNotReported checks that new log entries alone are reported only after a longer outage, and other
// changes always.
func TestShortOutageIsNotReported(t *testing.T) {
	began := time.Now()
	for name, c := range map[string]struct {
		summary *source.OutageSummary
		want    bool
	}{
		"never away":          {nil, false},
		"nothing changed":     {&source.OutageSummary{From: began, To: began.Add(time.Hour)}, false},
		"writes in a moment":  {&source.OutageSummary{From: began, To: began.Add(300 * time.Millisecond), Writes: 4}, false},
		"writes in a minute":  {&source.OutageSummary{From: began, To: began.Add(time.Minute), Writes: 4}, true},
		"leader in a moment":  {&source.OutageSummary{From: began, To: began.Add(time.Millisecond), Leader: "n2"}, true},
		"service in a moment": {&source.OutageSummary{From: began, To: began.Add(time.Millisecond), ServicesCritical: []string{"web"}, Writes: 1}, true},
	} {
		if got := c.summary.IsNoteworthy(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// TestOneLateResponseKeepsConnection delays one response of a busy agent beyond its timeout; the
// connection must remain, because the agent responds to other requests.
func TestOneLateResponseKeepsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &fakeAgent{}
		s, stop := startWatcher(t, a)
		defer stop()
		time.Sleep(500 * time.Millisecond)
		a.hangingPings.Store(1)
		time.Sleep(20 * time.Second)
		st := s.Current()
		if st.Connection.Link != source.Connected || len(st.Recent.Events) > 0 {
			t.Errorf("after one late answer: link %v, events %+v", st.Connection.Link, st.Recent.Events)
		}
		a.hangingPings.Store(1000)
		time.Sleep(20 * time.Second)
		if st := s.Current(); len(st.Recent.Events) == 0 {
			t.Error("an agent that does not answer was never lost")
		}
		a.hangingPings.Store(0)
	})
}
