package cache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// proxyWatch records what WatchInstances yields.
type proxyWatch struct {
	nodes watchable.Value[string]
	err   watchable.Value[error]
	stop  func()
}

func startProxyWatch(s *Store, q proxycfg.InstanceQuery) *proxyWatch {
	if q.Token == nil {
		q.Token = func() string { return "" }
	}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	w := &proxyWatch{stop: func() { cancel(); done.Wait() }}
	done.Go(func() {
		for rows, err := range s.WatchInstances(ctx, q) {
			if w.err.Set(err); err != nil {
				continue
			}
			var nodes []string
			for _, r := range rows {
				nodes = append(nodes, r.Node.Node)
			}
			w.nodes.Set(strings.Join(nodes, " "))
		}
	})
	synctest.Wait()
	return w
}

func (w *proxyWatch) expectNodes(t *testing.T, when, want string) {
	t.Helper()
	synctest.Wait()
	if got := w.nodes.Get(); got != want {
		t.Errorf("%s: got instances on %q (error %v), want %q", when, got, w.err.Get(), want)
	}
}

var plainWeb = proxycfg.InstanceQuery{Service: "web", NonMesh: true}

func TestProxiesDNSAndHTTPCostOneWatch(t *testing.T) {
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne)
		all := startProxyWatch(p.store, plainWeb)
		defer all.stop()
		subset := startProxyWatch(p.store, proxycfg.InstanceQuery{
			Service:    "WEB",
			NonMesh:    true,
			Datacenter: "dc1",
			Filter:     "Service.Port == 2",
			Token:      func() string { return acl.AnonymousSecret },
		})
		defer subset.stop()
		blocking := p.startWatchers(t.Context(), 10, onWeb+"?index=11&wait=10m")
		expectAddresses(t, p.store, Options{}, "10.0.0.1")
		p.takeUpstreamRequests()

		p.registerAll(webTwo)
		all.expectNodes(t, "all instances", "n1 n2")
		subset.expectNodes(t, "subset", "n2")
		blocking.expectResponses(t, "blocking queries", "200 12", 10)
		expectAddresses(t, p.store, Options{}, "10.0.0.1", "10.0.0.2")
		if got := p.takeUpstreamRequests(); len(got) > 1 || p.store.Len() != 1 {
			t.Errorf("got %d entries and the requests %v for one change, want one of each", p.store.Len(), got)
		}
	})
}

func TestProxiesAndOtherReadersDoNotDisplaceEachOther(t *testing.T) {
	small := func(c *Config, _ *httpapi.Config) { c.MaxEntries, c.MaxBytes, c.MaxLoads = 1, 1000, 1 }
	runWithAgentPair(t, small, func(t *testing.T, p *agentPair) {
		p.registerAll(webOne, `{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"db"}}`)
		missing := startProxyWatch(p.store, proxycfg.InstanceQuery{Service: "later", NonMesh: true})
		p.expectResponse("/v1/health/service/db?cached", "MISS", "", "")
		web := startProxyWatch(p.store, plainWeb)
		p.registerAll(webTwo)
		web.expectNodes(t, "in a full cache", "n1 n2")
		p.expectResponse("/v1/health/service/db?cached", "HIT", "0", "")
		web.stop()
		if n := p.store.Len(); n != 2 {
			t.Errorf("got %d entries after a proxy has left a full cache, want those of db and the other proxy", n)
		}

		time.Sleep(time.Hour)
		p.registerAll(`{"Node":"n3","Address":"10.0.0.3","Service":{"Service":"later"}}`)
		missing.expectNodes(t, "after an idle hour", "n3")
		missing.stop()
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if n := p.store.Len(); n != 0 || p.store.pinned != 0 {
			t.Errorf("got %d entries, %d of them pinned, without readers", n, p.store.pinned)
		}
	})
}

func TestProxiesNoticeReturnedServersSoon(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		w := startProxyWatch(s, plainWeb)
		defer w.stop()
		want := "n0"
		for i := range 10 {
			a.setFailure(nil, http.StatusInternalServerError)
			if i%2 == 0 {
				s.InvalidateTokens(func(string) bool { return true })
			}
			time.Sleep(10 * time.Minute)
			w.expectNodes(t, "during an outage", want)
			a.setBody(webPath, webInstancesJSON(make([]string, i+2)...), uint64(11+i))
			a.setFailure(nil, 0)
			time.Sleep(maxPinnedBackoff)
			want += fmt.Sprintf(" n%d", i+1)
			w.expectNodes(t, "after an outage", want)
		}
	})
}

func TestProxiesGetChangedPermissions(t *testing.T) {
	const (
		readWeb = `service_prefix "web" { policy = "read" } `
		readN1  = `node "n1" { policy = "read" }`
	)
	runWithAgentPair(t, nil, func(t *testing.T, p *agentPair) {
		p.registerAll(richRegistrations...)
		w := startProxyWatch(p.store, proxycfg.InstanceQuery{Service: "web", Token: func() string { return "secret" }})
		defer w.stop()
		w.expectNodes(t, "with all permissions", "n1 n3")
		for _, c := range []struct {
			rules, want string
			denied      bool
		}{
			{readWeb + readN1, "n1", false},
			{readN1, "n1", true}, // the proxy keeps what it has
			{readWeb + `node "n3" { policy = "read" }`, "n3", false},
		} {
			p.replaceServer(&rulestest.Policy{Rules: c.rules}, catalogapi.Config{})
			p.store.InvalidateTokens(func(token string) bool { return token == "secret" })
			time.Sleep(maxPinnedBackoff)
			w.expectNodes(t, c.rules, c.want)
			if err := w.err.Get(); failure.Is(err, failure.PermissionDenied) != c.denied {
				t.Errorf("%s: got error %v, want denied=%t", c.rules, err, c.denied)
			}
		}
	})
}

func TestProxiesFollowAReplacedToken(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		a.setBody(webPath, webInstancesJSON("10.0.0.1"), 10)
		var token watchable.Value[string]
		token.Set("old")
		w := startProxyWatch(s, proxycfg.InstanceQuery{Service: "web", NonMesh: true, Token: token.Get})
		defer w.stop()
		token.Set("new")
		time.Sleep(10 * time.Minute)
		a.takeRequests()
		time.Sleep(5 * time.Minute)
		if got := strings.Join(a.takeRequests(), "\n"); !strings.Contains(got, "token=new") || strings.Contains(got, "old") {
			t.Errorf("got requests\n%s\nwant only the new token", got)
		}
	})
}

func TestProxyWithInvalidFilter(t *testing.T) {
	runWithStore(t, nil, func(t *testing.T, a *fakeAPI, s *Store) {
		w := startProxyWatch(s, proxycfg.InstanceQuery{Service: "web", Filter: ")"})
		defer w.stop()
		if err, got := w.err.Get(), a.takeRequests(); !failure.Is(err, failure.Invalid) || len(got) > 0 {
			t.Errorf("got error %v and requests %v, want Invalid and none", err, got)
		}
	})
}

func TestSubsetFilterEvaluatesOnlyChangedRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	match := func(h *catalog.Health) bool {
		return (h.Node.ModifyIndex+h.Service.ModifyIndex+h.Checks[0].ModifyIndex)%2 == 0
	}
	calls := 0
	f := subsetFilter{match: func(h *catalog.Health) bool { calls++; return match(h) }}
	rows := make([]catalog.Health, 20)
	for i := range rows {
		rows[i].Node, rows[i].Service, rows[i].Checks = &catalog.Node{}, &catalog.Service{}, []*catalog.Check{{}}
	}
	f.selectRows(rows)
	for step := range 200 {
		rows, calls = slices.Clone(rows), 0
		switch row, index := &rows[random.IntN(len(rows))], random.Uint64(); step % 3 {
		case 0:
			row.Node = &catalog.Node{ModifyIndex: index}
		case 1:
			row.Service = &catalog.Service{ModifyIndex: index}
		default:
			row.Checks = []*catalog.Check{{ModifyIndex: index}}
		}
		got := f.selectRows(rows)
		want := slices.DeleteFunc(slices.Clone(rows), func(h catalog.Health) bool { return !match(&h) })
		if calls != 1 || !slices.EqualFunc(got, want, func(a, b catalog.Health) bool { return a.Instance == b.Instance }) {
			t.Fatalf("step %d: got %d rows after %d evaluations, want %d after 1", step, len(got), calls, len(want))
		}
	}
}
