package local_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
)

// formatPending formats the writes that a sync has to make, separated by spaces.
func formatPending(s *local.State) string {
	var list []string
	for _, item := range s.Pending() {
		var words []string
		switch {
		case item.Node:
			words = append(words, "node")
		case item.DeletedService != "":
			words = append(words, "-"+item.DeletedService)
		case item.DeletedCheck != "":
			words = append(words, "-"+item.DeletedCheck)
		case item.Service != nil:
			words = append(words, item.Service.ID)
		}
		for _, c := range item.Checks {
			words = append(words, c.CheckID)
		}
		list = append(list, strings.Join(words, "+"))
	}
	return strings.Join(list, " ")
}

func acknowledgeAll(s *local.State) {
	for _, item := range s.Pending() {
		s.Acknowledge(&item)
	}
}

// catalogOf returns a catalog with copies of the agent's registrations.
func catalogOf(t *testing.T, s *local.State) *local.Remote {
	t.Helper()
	n := s.Node()
	r := &local.Remote{Node: &local.RemoteNode{ID: n.ID, Address: n.Address, Meta: n.Meta}}
	copyOf := func(from, to any) {
		b, err := json.Marshal(from)
		if err == nil {
			err = json.Unmarshal(b, to)
		}
		must(t, err)
	}
	for _, row := range s.Services() {
		r.Services = append(r.Services, new(local.Service))
		copyOf(row, r.Services[len(r.Services)-1])
	}
	for _, row := range s.Checks() {
		r.Checks = append(r.Checks, new(local.Check))
		copyOf(row, r.Checks[len(r.Checks)-1])
	}
	slices.SortFunc(r.Services, func(a, b *local.Service) int { return strings.Compare(a.ID, b.ID) })
	slices.SortFunc(r.Checks, func(a, b *local.Check) int { return strings.Compare(a.CheckID, b.CheckID) })
	return r
}

// TestCompare checks which differences between agent and catalog a full sync corrects, and which it
// accepts.
func TestCompare(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(r *local.Remote)
		want   string
	}{
		{"nothing", func(*local.Remote) {}, ""},
		{"the catalog lost the node", func(r *local.Remote) { *r = local.Remote{} }, "node free+of free proxy web+of web"},
		{"metadata of the node", func(r *local.Remote) { r.Node.Meta = map[string]string{"a": "b"} }, "node"},
		{"a port", func(r *local.Remote) { r.Services[2].Port++ }, "web"},
		{"the order of members in a proxy's JSON", func(r *local.Remote) { r.Services[1].Proxy.Config = json.RawMessage(`{"b":2,"a":1}`) }, ""},
		{"a value in a proxy's JSON", func(r *local.Remote) { r.Services[1].Proxy.Config = json.RawMessage(`{"a":1,"b":3}`) }, "proxy"},
		{"the output of a check", func(r *local.Remote) { r.Checks[1].Output = "old" }, "of web"},
		{"tags in a check", func(r *local.Remote) { r.Checks[1].ServiceTags = []string{"old"} }, "of web"},
		{"tags in a check, where the catalog decides them", func(r *local.Remote) { r.Checks[0].ServiceTags = []string{"old"} }, ""},
		{"a service that is not registered here, with its check", func(r *local.Remote) {
			r.Services = append(r.Services, &local.Service{ID: "stray"})
			r.Checks = append(r.Checks, &local.Check{Check: api.Check{CheckID: "of stray", ServiceID: "stray"}})
		}, "-stray"},
		{"a check that is not registered here", func(r *local.Remote) {
			r.Checks = append(r.Checks, &local.Check{Check: api.Check{CheckID: "stray", ServiceID: "web"}})
		}, "-stray"},
		{"what the leader registers", func(r *local.Remote) {
			r.Services = append(r.Services, &local.Service{ID: "consul"})
			r.Checks = append(r.Checks, &local.Check{Check: api.Check{CheckID: "serfHealth"}}, &local.Check{Check: api.Check{CheckID: "of consul", ServiceID: "consul"}})
		}, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := newState(t, "")
			for _, text := range []string{
				`{"name":"web","check":{"checkid":"of web","ttl":"1h"}}`,
				`{"name":"free","enable_tag_override":true,"check":{"checkid":"of free","ttl":"1h"}}`,
				`{"name":"proxy","kind":"connect-proxy","port":1,"proxy":{"destination_service_name":"web","config":{"a":1,"b":2}}}`,
			} {
				must(t, s.RegisterService(mustParseService(t, text), local.FromAPI, false, nil))
			}
			acknowledgeAll(s)
			catalog := catalogOf(t, s)
			test.change(catalog)
			s.Compare(catalog)
			if got := formatPending(s); got != test.want {
				t.Errorf("pending %q, want %q", got, test.want)
			}
		})
	}
}

// TestRestartKeepsStatuses restarts an agent whose checks were passing. They have not run again when the agent compares
// them with the catalog.
func TestRestartKeepsStatuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newState(t, dir)
	must(t, s.RegisterService(mustParseService(t, `{"name":"web","port":1,"checks":[
		{"checkid":"tcp","tcp":"127.0.0.1:1","interval":"10s"},
		{"checkid":"own","tcp":"127.0.0.1:1","interval":"10s","status":"warning"},
		{"checkid":"ttl","ttl":"1h"}]}`), local.FromAPI, false, nil))
	must(t, s.RegisterService(mustParseService(t, `{"name":"proxy","port":2,"check":{"checkid":"alias","alias_service":"db"}}`), local.FromAPI, false, nil))
	must(t, s.RegisterService(mustParseService(t, `{"name":"db","port":3,"check":{"checkid":"db","tcp":"127.0.0.1:3","interval":"10s"}}`), local.FromAPI, false, nil))
	acknowledgeAll(s)
	must(t, s.Close())
	catalog := catalogOf(t, s)
	for _, c := range catalog.Checks {
		c.Status, c.Output = api.Passing, "a result"
	}

	s = newState(t, dir)
	s.Compare(catalog)
	if got, want := checkStatuses(s), "alias=passing db=passing own=warning tcp=passing ttl=critical"; got != want {
		t.Errorf("after a restart: %s, want %s", got, want)
	}
	if c := s.Checks()["tcp"]; c.Output != "a result" {
		t.Errorf("the output is %q, want that in the catalog", c.Output)
	}
	acknowledgeAll(s)
	for _, c := range catalog.Checks {
		c.Status = api.Critical
	}
	s.Compare(catalog)
	if got, want := checkStatuses(s), "alias=passing db=passing own=warning tcp=passing ttl=critical"; got != want {
		t.Errorf("after another writer has changed the catalog: %s, want %s", got, want)
	}
}

// TestNodeMeta changes the node's metadata, as a reload does.
func TestNodeMeta(t *testing.T) {
	t.Parallel()
	s := newState(t, "")
	s.SetNodeMeta(nil)
	if got := formatPending(s); got != "" {
		t.Errorf("the same metadata: pending %q", got)
	}
	s.SetNodeMeta(map[string]string{"rack": "r1"})
	if got := formatPending(s); got != "node" || s.Node().Meta["rack"] != "r1" {
		t.Errorf("other metadata: pending %q, node %+v; want the node", got, s.Node())
	}
}

// TestOutputSyncsWithStatus changes the output of a passing check, whose sync is deferred, and then
// its status. Both are synced at once, and there is no later sync.
func TestOutputSyncsWithStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := local.New(local.Config{Node: local.Node{Name: "n1"}, CheckUpdateInterval: time.Minute}, checks.New(checks.Config{}))
		must(t, s.RegisterCheck(mustParseCheck(t, `{"name":"c","ttl":"1000h"}`), local.FromAPI, nil))
		acknowledgeAll(s)
		must(t, s.UpdateTTL("c", api.Passing, "one"))
		acknowledgeAll(s)
		must(t, s.UpdateTTL("c", api.Passing, "two"))
		if got := formatPending(s); got != "" {
			t.Errorf("pending %q right after a new output", got)
		}
		must(t, s.UpdateTTL("c", api.Critical, "three"))
		if got := formatPending(s); got != "c" {
			t.Errorf("pending %q after a new status, want the check", got)
		}
		acknowledgeAll(s)
		time.Sleep(time.Hour)
		if got := formatPending(s); got != "" {
			t.Errorf("pending %q an hour later", got)
		}
	})
}

// TestFailureReasonsSyncImmediately reports results of a check and counts the syncs: the first output and a new reason
// of a failure are synced at once, but not every output that is new in each run.
func TestFailureReasonsSyncImmediately(t *testing.T) {
	const interval = time.Minute
	repeat := func(n int, format string) (outputs []string) {
		for i := range n {
			outputs = append(outputs, fmt.Sprintf(format, i))
		}
		return outputs
	}
	words := strings.Fields("refused slow full empty down late gone lost torn dead cold hot")
	for _, test := range []struct {
		name    string
		status  string
		outputs []string
		want    int // syncs, one second after each output
	}{
		{"the first output of a failure", api.Critical, []string{"refused"}, 1},
		{"the first output of a passing check", api.Passing, []string{"fine"}, 1},
		{"a new output of a passing check", api.Passing, []string{"fine", "good"}, 1},
		{"a new reason", api.Critical, []string{"refused", "500 pool exhausted"}, 2},
		{"a new reason of a warning", api.Warning, []string{"slow", "full"}, 2},
		{"the same output", api.Critical, []string{"refused", "refused"}, 1},
		{"new numbers", api.Critical, repeat(20, "10:59:%02d id a%04x: refused"), 2},
		{"a new reason after new numbers", api.Critical, append(repeat(20, "refused %d"), "full"), 3},
		{"a new reason in every run", api.Critical, words, 10},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := local.New(local.Config{Node: local.Node{Name: "n1"}, CheckUpdateInterval: interval}, checks.New(checks.Config{}))
				must(t, s.RegisterCheck(mustParseCheck(t, `{"name":"c","ttl":"1000h","status":"`+test.status+`"}`), local.FromAPI, nil))
				acknowledgeAll(s)
				syncs, synced := 0, ""
				sync := func() {
					for _, item := range s.Pending() {
						syncs, synced = syncs+1, item.Checks[0].Output
						s.Acknowledge(&item)
					}
				}
				for _, output := range test.outputs {
					must(t, s.UpdateTTL("c", test.status, output))
					time.Sleep(time.Second)
					sync()
				}
				if syncs != test.want {
					t.Errorf("outputs %q: %d syncs, want %d", test.outputs, syncs, test.want)
				}
				time.Sleep(2 * interval)
				sync()
				if last := test.outputs[len(test.outputs)-1]; synced != last {
					t.Errorf("outputs %q: synced %q two intervals later, want %q", test.outputs, synced, last)
				}
			})
		})
	}
}

// TestAliasHasTheNewestReason changes the output of a failing check, which its alias must mirror.
func TestAliasHasTheNewestReason(t *testing.T) {
	t.Parallel()
	s := local.New(local.Config{Node: local.Node{Name: "n1"}, CheckUpdateInterval: time.Minute}, checks.New(checks.Config{}))
	must(t, s.RegisterService(mustParseService(t, `{"name":"web","check":{"checkid":"c","name":"c","ttl":"1h"}}`), local.FromAPI, false, nil))
	must(t, s.RegisterCheck(mustParseCheck(t, `{"id":"alias","name":"alias","alias_service":"web"}`), local.FromAPI, nil))
	for _, output := range []string{"refused", "pool exhausted"} {
		must(t, s.UpdateTTL("c", api.Critical, output))
		if got, want := s.Check("alias").Output, `Aliased check "c" failing: `+output; got != want {
			t.Errorf("output of the alias = %q, want %q", got, want)
		}
	}
}

// TestStatusIsLogged reports results of a check: each change of its status is one line, and so is a
// first result that is not passing.
func TestStatusIsLogged(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
	s := local.New(local.Config{Node: local.Node{Name: "n1"}, Logger: logger}, checks.New(checks.Config{}))
	must(t, s.RegisterService(mustParseService(t, `{"name":"web","check":{"checkid":"c","ttl":"1h"}}`), local.FromAPI, false, nil))
	for _, result := range [][2]string{
		{api.Critical, "dial tcp 127.0.0.1:80: connect: connection refused"}, {api.Critical, "still"},
		{api.Passing, "fine"}, {api.Passing, "good"}, {api.Warning, "slow"},
	} {
		must(t, s.UpdateTTL("c", result[0], result[1]))
	}
	want := `level=INFO msg="check is now critical" check=c service=web reason="connection refused"
level=INFO msg="check is now passing" check=c service=web
level=INFO msg="check is now warning" check=c service=web reason=slow
`
	if got := log.String(); got != want {
		t.Errorf("log\n%swant\n%s", got, want)
	}
}

// TestRegisteredAgainWithANewOutput registers a check again that others removed from the catalog,
// while the sync of a new output is deferred. The next sync restores the check, without waiting for
// the output.
func TestRegisteredAgainWithANewOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := local.New(local.Config{Node: local.Node{Name: "n1"}, CheckUpdateInterval: time.Minute}, checks.New(checks.Config{}))
		text := `{"name":"c","ttl":"1000h"}`
		must(t, s.RegisterCheck(mustParseCheck(t, text), local.FromAPI, nil))
		acknowledgeAll(s)
		must(t, s.RegisterCheck(mustParseCheck(t, text), local.FromAPI, nil))
		must(t, s.UpdateTTL("c", api.Critical, "new"))
		s.Verify(s.Unverified(), local.Removed{Checks: map[string]bool{"c": true}})
		if got := formatPending(s); got != "c" {
			t.Errorf("pending %q, want the check", got)
		}
	})
}

// BenchmarkFullSync compares an agent of 5,000 services with a catalog in which one differs, and
// syncs that one.
func BenchmarkFullSync(b *testing.B) {
	s := local.New(local.Config{Node: local.Node{ID: "id", Name: "n1", Address: "a"}}, checks.New(checks.Config{}))
	for i := range 5000 {
		d, err := local.ParseService(fmt.Appendf(nil, `{"Name":"s%04d","Port":%d,"Tags":["bench"],"Check":{"TTL":"1h","Status":"passing"}}`, i, 10000+i))
		if err == nil {
			err = d.Validate()
		}
		if err == nil {
			err = s.RegisterService(d, local.FromAPI, false, nil)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	catalog := &local.Remote{Node: &local.RemoteNode{ID: "id", Address: "a"}}
	for _, svc := range s.Services() {
		catalog.Services = append(catalog.Services, svc)
	}
	for _, c := range s.Checks() {
		catalog.Checks = append(catalog.Checks, c)
	}
	other := *catalog.Services[0]
	other.Port++
	catalog.Services[0] = &other
	b.ReportAllocs()
	for b.Loop() {
		if s.AnyMissing(catalog) {
			b.Fatal("the catalog lacks nothing")
		}
		s.Compare(catalog)
		items := s.Pending()
		if len(items) != 1 {
			b.Fatalf("%d differences, want 1", len(items))
		}
		s.Acknowledge(&items[0])
	}
}
