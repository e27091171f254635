package local_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
)

// TestIncrementalDefaultsMatchFreshState registers and removes random proxies and changes random entries. The state
// receives first the entries for waiting proxies, then all. The settings must equal those of a new state that receives
// all entries at once.
func TestIncrementalDefaultsMatchFreshState(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	names := []string{"a", "b", "c", "d", "e"}
	some := func() string { return names[random.IntN(len(names))] }
	open := func() *local.State {
		return local.New(local.Config{Node: local.Node{Name: "n1"}, ProxyDefaults: true}, checks.New(checks.Config{}))
	}
	stored := &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{}}
	// read sets the entries for which proxies wait, or all. As in responses of a server, no entry is shared.
	read := func(s *local.State, missing bool) {
		for token, services := range s.DefaultsNeeded(missing) {
			found := &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{}}
			if stored.Proxy != nil {
				e := *stored.Proxy
				found.Proxy = &e
			}
			for _, name := range services {
				if e := stored.Services[name]; e != nil {
					next := *e
					found.Services[name] = &next
				}
			}
			s.SetDefaults(token, services, found)
		}
	}
	s := open()
	registered := map[string]string{}
	for n := range 500 {
		id := fmt.Sprintf("p%d", random.IntN(6))
		switch random.IntN(6) {
		case 0:
			if registered[id] != "" {
				must(t, s.DeregisterService(id, nil))
				delete(registered, id)
			}
		case 1:
			stored.Proxy = nil
			if random.IntN(2) == 0 {
				stored.Proxy = &entry.ProxyDefaults{Mode: []string{"", "transparent"}[random.IntN(2)], Config: map[string]any{"protocol": "http"}}
			}
		case 2, 3:
			name := some()
			if stored.Services[name] = nil; random.IntN(4) > 0 {
				e := &entry.ServiceDefaults{Protocol: []string{"http", "grpc", "tcp"}[random.IntN(3)]}
				if random.IntN(2) == 0 {
					e.UpstreamConfig = &entry.UpstreamSettings{Overrides: []*entry.Upstream{{Name: some(), ConnectTimeoutMs: 1 + random.IntN(2)}}}
				}
				stored.Services[name] = e
			}
		default:
			registered[id] = fmt.Sprintf(`{"name":%q,"kind":"connect-proxy","port":1,"token":"t%d","proxy":{"destination_service_name":%q,
				"upstreams":[{"destination_name":%q,"local_bind_port":2}]}}`, id, random.IntN(2), some(), some())
			must(t, s.RegisterService(mustParseService(t, registered[id]), local.FromAPI, false, nil))
			read(s, true)
			read(s, true) // for upstreams that entries have added
			if waiting := s.DefaultsNeeded(true); len(waiting) > 0 {
				t.Fatalf("step %d: after the registration, proxies wait for %v", n, waiting)
			}
		}
		read(s, false)
		read(s, true)
		fresh := open()
		for _, id := range slices.Sorted(maps.Keys(registered)) {
			must(t, fresh.RegisterService(mustParseService(t, registered[id]), local.FromAPI, false, nil))
		}
		read(fresh, false)
		read(fresh, true)
		if d := cmp.Diff(s.Services(), fresh.Services()); d != "" {
			t.Fatalf("step %d: got -, want the proxies of a new state +:\n%s", n, d)
		}
	}
}

// TestUnneededDefaultsArePruned changes an entry while no proxy needs it. A proxy that is registered later waits for
// the new one.
func TestUnneededDefaultsArePruned(t *testing.T) {
	s := local.New(local.Config{Node: local.Node{Name: "n1"}, ProxyDefaults: true}, checks.New(checks.Config{}))
	register := func() {
		must(t, s.RegisterService(mustParseService(t, `{"name":"g","kind":"mesh-gateway","port":1,"token":"s"}`), local.FromAPI, false, nil))
	}
	register()
	s.SetDefaults("s", []string{"g"}, &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{"g": {Protocol: "http"}}})
	must(t, s.DeregisterService("g", nil))
	register()
	if got, want := fmt.Sprint(s.DefaultsNeeded(true)), "map[s:[g]]"; got != want {
		t.Errorf("after the proxy was registered again, it waits for the entries of %s, want %s", got, want)
	}
}

// TestDeniedDefaults registers a proxy while its token cannot read entries. The other one keeps its settings.
func TestDeniedDefaults(t *testing.T) {
	s := local.New(local.Config{Node: local.Node{Name: "n1"}, ProxyDefaults: true}, checks.New(checks.Config{}))
	protocols := func() string {
		text := ""
		for _, id := range []string{"a", "b"} {
			if in := s.Service(id); in != nil {
				text += id + string(in.Proxy.Config) + " "
			}
		}
		return text
	}
	register := func(name string) {
		must(t, s.RegisterService(mustParseService(t, fmt.Sprintf(`{"name":%q,"kind":"connect-proxy","port":1,"proxy":{"destination_service_name":%[1]q}}`, name)), local.FromAPI, false, nil))
	}
	register("a")
	s.SetDefaults("", []string{"a"}, &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{"a": {Protocol: "http"}}})
	register("b")
	s.SetDefaults("", []string{"a", "b"}, nil)
	if got, want := protocols(), `a{"protocol":"http"} b `; got != want || len(s.DefaultsNeeded(true)) > 0 {
		t.Errorf("settings %s, want %s; waits for %v", got, want, s.DefaultsNeeded(true))
	}
}
