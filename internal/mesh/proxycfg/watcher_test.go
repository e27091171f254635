package proxycfg_test

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	agentcache "github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestSnapshotContainsEverything(t *testing.T) {
	withWatcher(t, func(t *testing.T, _ *fakeAgent, w *runningWatcher) {
		state := w.state()
		s := state.Snapshot
		if s == nil || state.Err != nil {
			t.Fatalf("got no snapshot: %v", state.Err)
		}
		if s.Node != "node1" || s.Datacenter != "dc1" || s.Registration.Port != 21000 || s.Registration.Proxy.DestinationServiceName != "web" {
			t.Errorf("got the registration %+v on %s in %s", s.Registration, s.Node, s.Datacenter)
		}
		if s.Roots.TrustDomain != "x.consul" || !strings.HasSuffix(s.Leaf.URI, "/svc/web") || !s.Rules.Allow || !s.Mesh.TransparentProxy.MeshDestinationsOnly {
			t.Errorf("got the roots %+v, the leaf for %s, the rules %+v and the mesh %+v", s.Roots, s.Leaf.URI, s.Rules, s.Mesh)
		}
		if len(s.Upstreams) != 1 || s.Upstreams[0].Err != nil || s.Upstreams[0].Chain.ServiceName != "api" || s.Upstreams[0].LocalBindPort != 9191 {
			t.Fatalf("got the upstreams %+v", s.Upstreams)
		}
		want := map[string]*proxycfg.Endpoints{"api": {Instances: []proxycfg.Endpoint{
			{Address: "10.0.0.1", Port: 21000, Service: "api", Passing: true, Weight: 1, Node: "n-10.0.0.1", ID: "api-proxy"},
		}}}
		if d := cmp.Diff(s.Upstreams[0].Endpoints, want); d != "" {
			t.Errorf("instances: got -, want +:\n%s", d)
		}
	})
}

func TestNoSnapshotWithoutEssentialObject(t *testing.T) {
	for _, path := range []string{registrationPath, rootsPath, leafPath, rulesPath, meshPath} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPopulatedFake(t)
				before := f.objects[path]
				f.fail(path, failure.PermissionDenied, "Permission denied")
				w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
				defer w.stop()
				time.Sleep(time.Minute)
				if s := w.state(); s.Snapshot != nil || !failure.Is(s.Err, failure.PermissionDenied) {
					t.Errorf("got %+v, %v, want no snapshot and the refusal", s.Snapshot, s.Err)
				}
				f.set(path, before.body)
				time.Sleep(10 * time.Second)
				if s := w.state(); s.Snapshot == nil || s.Err != nil {
					t.Errorf("after the refusal has ended: got %v", s.Err)
				}
			})
		})
	}
}

// TestFirstSnapshotDoesNotWaitLongForInstances has a datacenter that does not respond.
func TestFirstSnapshotDoesNotWaitLongForInstances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		f.set(apiChainPath, chain("api", "api@dc2"))
		f.stuck = apiPath + " dc=dc2"
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
		defer w.stop()
		if s := w.snapshot(); s != nil {
			t.Errorf("got a snapshot before the instances of a target were known or a second had passed")
		}
		time.Sleep(time.Second)
		if s := w.snapshot(); s == nil || len(s.Upstreams[0].Endpoints) != 1 {
			t.Errorf("after a second: got %+v, want a snapshot with the instances of one target", s)
		}
	})
}

func TestChangeSharesAllOtherFields(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		f.set(registrationPath, registration(apiUpstream, strings.ReplaceAll(apiUpstream, "api", "db")))
		f.set("/v1/discovery-chain/db", chain("db", "db/Service.Meta.v == 1"))
		f.set("/v1/health/connect/db", sidecars("db", "10.0.0.2"))
		f.set("/v1/health/connect/db filter=Service.Meta.v == 1", sidecars("db", "10.0.0.3"))
		time.Sleep(10 * time.Second)
		old := w.snapshot()
		f.set("/v1/health/connect/db", sidecars("db", "10.0.0.2", "10.0.0.4"))
		s := w.snapshot()
		if s == old {
			t.Fatal("got the same snapshot after a change")
		}
		was, is := old.Upstreams[1], s.Upstreams[1]
		if len(is.Endpoints["db"].Instances) != 2 || is.Chain != was.Chain || is.Endpoints["db/Service.Meta.v == 1"] != was.Endpoints["db/Service.Meta.v == 1"] {
			t.Errorf("the changed upstream: got %+v, want another instance and else the parts of %+v", is, was)
		}
		if s.Upstreams[0] != old.Upstreams[0] || s.Registration != old.Registration || s.Roots != old.Roots || s.Leaf != old.Leaf || s.Rules != old.Rules || s.Mesh != old.Mesh {
			t.Error("parts that have not changed are not shared")
		}

		// A change that does not affect proxies.
		f.set(apiPath, strings.ReplaceAll(sidecars("api", "10.0.0.1"), `"Status"`, `"Output":"200 OK","Status"`))
		if w.snapshot() != s {
			t.Error("got a new snapshot after a change of the output of a check")
		}
		f.set(leafPath, leaf(t, 2*time.Hour))
		renewed := w.snapshot()
		if renewed.Leaf == s.Leaf || renewed.Roots != s.Roots || !slices.Equal(renewed.Upstreams, s.Upstreams) {
			t.Error("after a change of the leaf: want only a new leaf")
		}
		f.set(rootsPath, rootsJSON(t))
		if rotated := w.snapshot(); rotated.Roots == s.Roots || rotated.Leaf != renewed.Leaf {
			t.Error("after a change of the roots: want only new roots")
		}
		f.set(rulesPath, `{"Allow":false,"Intentions":null}`)
		if s := w.snapshot(); s.Rules.Allow {
			t.Error("calls are allowed after a change of the rules")
		}
	})
}

func TestRemovedUpstreamStopsItsQueries(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		with := []string{leafPath, rootsPath, registrationPath, meshPath, apiChainPath, apiPath, rulesPath}
		slices.Sort(with)
		w.state()
		if got := f.blockedPaths(); !slices.Equal(got, with) {
			t.Errorf("with an upstream: got queries for %q, want %q", got, with)
		}
		f.set(registrationPath, registration())
		if s := w.snapshot(); len(s.Upstreams) != 0 {
			t.Errorf("got the upstreams %+v, want none", s.Upstreams)
		}
		without := slices.DeleteFunc(with, func(path string) bool { return path == apiChainPath || path == apiPath })
		if got := f.blockedPaths(); !slices.Equal(got, without) {
			t.Errorf("without upstreams: got queries for %q, want %q", got, without)
		}
	})
}

func TestInvalidChain(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		old := w.snapshot()
		f.fail(apiChainPath, failure.Invalid, "detected circular reference")
		state := w.state()
		u := state.Snapshot.Upstreams[0]
		if u.Chain != old.Upstreams[0].Chain || len(u.Endpoints) != 1 || u.Err == nil || !strings.Contains(u.Err.Error(), "circular") {
			t.Errorf("got %+v, want the last valid chain and the reason", u)
		}
		if state.Err != nil {
			t.Errorf("got the error %v for the whole proxy", state.Err)
		}
		f.set(apiChainPath, chain("api"))
		time.Sleep(10 * time.Second)
		if u := w.snapshot().Upstreams[0]; u.Err != nil {
			t.Errorf("got the error %v after the chain was corrected", u.Err)
		}

		// A new proxy has no last valid chain.
		f.fail(apiChainPath, failure.Invalid, "detected circular reference")
		other := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
		defer other.stop()
		if s := other.snapshot(); s == nil || s.Upstreams[0].Chain != nil || s.Upstreams[0].Err == nil {
			t.Errorf("a new proxy: got %+v, want a snapshot with the reason", s)
		}
	})
}

func TestUnreachableDatacenterKeepsItsInstances(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		f.set(apiPath+" dc=dc2", sidecars("api", "10.2.0.1"))
		f.set(apiChainPath, chain("api", "api@dc2"))
		time.Sleep(10 * time.Second)
		old := w.snapshot()
		if len(old.Upstreams[0].Endpoints) != 2 {
			t.Fatalf("got the instances %+v, want those of two datacenters", old.Upstreams[0].Endpoints)
		}
		f.fail(apiPath+" dc=dc2", failure.NoPath, "No path to datacenter")
		time.Sleep(time.Hour / 2)
		if s := w.state(); s.Snapshot != old || s.Err != nil {
			t.Errorf("got another snapshot or the error %v while the datacenter is away", s.Err)
		}
	})
}

func TestSnapshotOutlivesAgentUntilLeafExpires(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		old := w.snapshot()
		f.setUnreachable(errors.New("connection refused"))
		for _, after := range []time.Duration{0, 59 * time.Minute} {
			time.Sleep(after)
			if s := w.state(); s.Snapshot != old || s.Err == nil || !strings.Contains(s.Err.Error(), "connection refused") {
				t.Errorf("%v after the loss: got %p, %v, want the last snapshot and the reason", after, s.Snapshot, s.Err)
			}
		}
		time.Sleep(time.Minute)
		if s := w.state(); s.Snapshot != nil || s.Err == nil {
			t.Errorf("got a snapshot with an expired certificate, %v", s.Err)
		}
		f.setUnreachable(nil)
		f.set(leafPath, leaf(t, time.Hour))
		time.Sleep(10 * time.Second)
		if s := w.state(); s.Snapshot == nil || s.Err != nil || s.Snapshot.Upstreams[0] != old.Upstreams[0] {
			t.Errorf("after the return of the agent: got %+v, %v", s.Snapshot, s.Err)
		}
	})
}

func TestDeregistration(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		old := w.snapshot()
		f.fail(registrationPath, failure.NotFound, "unknown service ID: web-proxy")
		time.Sleep(proxycfg.DeregistrationGrace - 2*time.Second)
		if s := w.state(); s.Snapshot != old || !failure.Is(s.Err, failure.NotFound) {
			t.Errorf("before the end of the grace period: got %p, %v", s.Snapshot, s.Err)
		}
		f.set(registrationPath, registration(apiUpstream))
		time.Sleep(10 * time.Second)
		if s := w.state(); s.Snapshot != old || s.Err != nil {
			t.Errorf("registered again: got %p, %v, want the same snapshot", s.Snapshot, s.Err)
		}
		f.fail(registrationPath, failure.NotFound, "unknown service ID: web-proxy")
		time.Sleep(proxycfg.DeregistrationGrace)
		if s := w.state(); s.Snapshot != nil || !failure.Is(s.Err, failure.NotFound) {
			t.Errorf("after the grace period: got %p, %v, want no snapshot", s.Snapshot, s.Err)
		}
		if got := f.blockedPaths(); len(got) != 0 {
			t.Errorf("got queries for %q of a proxy that is not registered", got)
		}
		f.set(registrationPath, registration(apiUpstream))
		time.Sleep(10 * time.Second)
		if s := w.state(); s.Snapshot == nil || s.Err != nil || len(s.Snapshot.Upstreams[0].Endpoints) != 1 {
			t.Errorf("registered later: got %+v, %v", s.Snapshot, s.Err)
		}
	})
}

func TestWatchersShareQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		client := client.New(f)
		cache, stop := startCache(client)
		defer stop()
		var all []*runningWatcher
		for range 3 {
			all = append(all, startWatcher(t, proxycfg.Config{API: client, ID: "web-proxy", Cache: cache}))
		}
		other := startWatcher(t, proxycfg.Config{API: client, ID: "web-proxy", Cache: cache, Token: "other"})
		defer other.stop()
		queries := func(path string) int {
			synctest.Wait()
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.reading[path]
		}
		synctest.Wait()
		if _, err := cache.Connect(t.Context(), "", "api", agentcache.Options{}); err != nil {
			t.Errorf("DNS does not find the instances that proxies watch: %v", err)
		}
		for _, path := range []string{apiPath, apiChainPath} {
			if n := queries(path); n != 2 {
				t.Errorf("got %d queries for %s, want one for each of two tokens", n, path)
			}
		}
		all[0].stop()
		f.set(apiPath, sidecars("api", "10.0.0.9"))
		for i, w := range append(all[1:], other) {
			if got := w.snapshot().Upstreams[0].Endpoints["api"].Instances[0].Address; got != "10.0.0.9" {
				t.Errorf("watcher %d: got the instance %s after another one has stopped", i+1, got)
			}
		}
		all[1].stop()
		all[2].stop()
		time.Sleep(10 * time.Minute)
		for _, path := range []string{apiPath, apiChainPath} {
			if n := queries(path); n != 1 {
				t.Errorf("got %d queries for %s after all watchers with a token have stopped, want 1", n, path)
			}
		}
	})
}

// TestCacheProvidesTheSameInstances compares a Watcher in an agent with one that reads the API.
func TestCacheProvidesTheSameInstances(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, outside *runningWatcher) {
		const subset = "Node.Address != `10.0.0.1`"
		f.set(apiPath, sidecars("api", "10.0.0.1", "10.0.0.2"))
		f.set(apiPath+" filter="+subset, sidecars("api", "10.0.0.2"))
		f.set(apiPath+" dc=dc2", sidecars("api", "10.2.0.1"))
		f.set(apiPath+" peer=east", sidecars("api", "10.3.0.1"))
		f.set(apiChainPath, chain("api", "api/"+subset, "api@dc2"))
		f.set(registrationPath, registration(apiUpstream, `{"DestinationName":"api","DestinationPeer":"east"}`))
		api := client.New(f)
		cache, stop := startCache(api)
		defer stop()
		inside := startWatcher(t, proxycfg.Config{API: api, ID: "web-proxy", Cache: cache})
		defer inside.stop()
		for i, targets := range []int{3, 1} {
			got, want := inside.snapshot().Upstreams[i].Endpoints, outside.snapshot().Upstreams[i].Endpoints
			if d := cmp.Diff(got, want); d != "" || len(got) != targets {
				t.Errorf("upstream %d: got %d targets, want %d; got -, want +:\n%s", i, len(got), targets, d)
			}
		}
		outside.stop()
		old := inside.snapshot()
		if i := slices.IndexFunc(f.blockedPaths(), func(p string) bool { return strings.Contains(p, "filter") }); i >= 0 {
			t.Errorf("got the query %s, want the subset to be filtered locally", f.blockedPaths()[i])
		}

		f.setUnreachable(errors.New("no servers"))
		cache.InvalidateTokens(func(string) bool { return true })
		time.Sleep(30 * time.Minute)
		if s := inside.snapshot(); s != old {
			t.Errorf("without servers and cache entries: got %+v, want the last snapshot", s)
		}
	})
}

func TestTransparentProxyWatchesRequestedServices(t *testing.T) {
	withWatcher(t, func(t *testing.T, f *fakeAgent, w *runningWatcher) {
		explicit := w.snapshot()
		if explicit.Virtual != nil {
			t.Errorf("got the virtual addresses %+v for a proxy that is not transparent", explicit.Virtual)
		}
		const others = `{"DestinationName":"*","Config":{"protocol":"http"},"CentrallyConfigured":true}`
		f.set(registrationPath, strings.Replace(registration(apiUpstream, others), `"Proxy":{`, `"Proxy":{"Mode":"transparent",`, 1))
		if s := w.state(); s.Snapshot != explicit || !failure.Is(s.Err, failure.Unsupported) {
			t.Errorf("without the services that it may call: got %p, %v, want the last snapshot and the reason", s.Snapshot, s.Err)
		}
		f.set("/v1/ctl/callable/web", `{"Services":{"240.0.0.1":"api","240.0.0.2":"db","240.0.0.3":"cache"}}`)
		f.set("/v1/discovery-chain/db", strings.Replace(chain("db"), `{"Chain":{`, `{"Chain":{"AutoVirtualIPs":["240.0.0.2"],`, 1))
		f.set("/v1/health/connect/db", sidecars("db", "10.0.0.2"))
		time.Sleep(10 * time.Second)
		old := w.snapshot()
		if name := old.Virtual.Services[netip.MustParseAddr("240.0.0.2")]; name != "db" || len(old.Upstreams) != 1 {
			t.Fatalf("got the service %q for an address, and %d upstreams, want db and 1", name, len(old.Upstreams))
		}
		w.RequestService("db")
		w.RequestService("api") // the registration names it
		s := w.snapshot()
		if len(s.Upstreams) != 2 || s.Upstreams[0] != old.Upstreams[0] {
			t.Fatalf("got the upstreams %+v, want the old one and db", s.Upstreams)
		}
		db := s.Upstreams[1]
		if db.Err != nil || db.DestinationName != "db" || len(db.Endpoints) != 1 || !slices.Equal(db.VirtualAddresses, []string{"240.0.0.2"}) {
			t.Errorf("got %+v", db)
		}
		if w.RequestService("db"); w.snapshot() != s {
			t.Error("got another snapshot after the same service was needed again")
		}
	})
}

func TestServiceWithoutProxyAndRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		f.set(selfPath, `{"Config":{"NodeName":"node1","Datacenter":"dc1"}}`)
		f.set("/v1/discovery-chain/db", chain("db"))
		f.set("/v1/health/connect/db", sidecars("db", "10.0.0.2"))
		w := startWatcher(t, proxycfg.Config{API: client.New(f), Registration: &proxycfg.Registration{ID: "web", Service: "web"}})
		defer w.stop()
		s := w.snapshot()
		if s.Leaf == nil || s.Rules == nil || len(s.Upstreams) != 0 {
			t.Fatalf("got %+v, want the certificate and the rules of web, and no upstreams", s)
		}
		w.RequestService("db")
		if s = w.snapshot(); len(s.Upstreams) != 1 || len(s.Upstreams[0].Endpoints) != 1 {
			t.Errorf("got the upstreams %+v, want db with its instances", s.Upstreams)
		}
	})
}

// TestEachProblemIsLoggedOnce makes the servers unreachable, so that each read fails with a different message, and then
// breaks a discovery chain.
func TestEachProblemIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		f := newPopulatedFake(t)
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy", Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer w.stop()
		logged := func(when string, want ...string) {
			t.Helper()
			time.Sleep(time.Minute)
			w.state()
			lines := strings.Split(strings.TrimSpace(log.String()), "\n")
			log.Reset()
			if len(lines) != len(want) {
				t.Errorf("%s: logged %q, want %q", when, lines, want)
				return
			}
			for i := range want {
				if !strings.Contains(lines[i], want[i]) {
					t.Errorf("%s: logged %q, want %q", when, lines[i], want[i])
				}
			}
		}
		logged("at the start", "")
		before := map[string]string{}
		paths := []string{meshPath, rulesPath, leafPath, rootsPath, registrationPath}
		for _, path := range paths {
			before[path] = f.objects[path].body
			f.fail(path, failure.Unavailable, "no servers: "+path)
			w.state()
		}
		logged("without servers", "failed to update")
		for _, path := range paths {
			f.set(path, before[path])
		}
		logged("with servers", "updates resumed")
		f.fail(apiChainPath, failure.Invalid, "detected circular reference")
		logged("with an invalid chain", "service=api error=\"detected circular reference\" usable=true")
	})
}
