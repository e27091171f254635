package routing

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// fakeSource is a source whose members a test sets.
type fakeSource struct {
	mu      sync.Mutex
	members []gossip.Member
	changes watchable.Value[uint64]
}

func (p *fakeSource) Members() []gossip.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.members)
}

func (p *fakeSource) Changes() *watchable.Value[uint64] { return &p.changes }

func (p *fakeSource) setMembers(members ...gossip.Member) {
	p.mu.Lock()
	p.members = members
	p.mu.Unlock()
	p.changes.Update(func(n uint64) uint64 { return n + 1 })
}

// serverMember returns a server member n of dc.
func serverMember(dc string, n int, status gossip.Status) gossip.Member {
	return gossip.Member{
		Name: fmt.Sprintf("s%d", n), Addr: fmt.Sprintf("10.0.0.%d", n), Port: 8301, Status: status,
		Tags: map[string]string{"role": "consul", "dc": dc, "id": fmt.Sprintf("id-%s-%d", dc, n), "port": "8300"},
	}
}

func clientMember(n int) gossip.Member {
	return gossip.Member{
		Name: fmt.Sprintf("c%d", n), Addr: fmt.Sprintf("10.0.1.%d", n), Port: 8301, Status: gossip.StatusAlive,
		Tags: map[string]string{"role": "node", "dc": "dc1", "id": fmt.Sprintf("id-c-%d", n)},
	}
}

// startRouter starts a router, inside synctest.
func startRouter(t *testing.T, cfg Config) *Router {
	t.Helper()
	if cfg.Datacenter == "" {
		cfg.Datacenter = "dc1"
	}
	r := New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	ready := make(chan struct{})
	go func() { done <- r.Run(ctx, func() { close(ready) }) }()
	<-ready
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return r
}

func mustPick(t *testing.T, r *Router) string {
	t.Helper()
	s, err := r.Pick("")
	if err != nil {
		t.Fatal(err)
	}
	return s.Addr
}

func TestPickIsSticky(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeSource{}
		p.setMembers(serverMember("dc1", 1, gossip.StatusAlive), serverMember("dc1", 2, gossip.StatusAlive), clientMember(1))
		r := startRouter(t, Config{Sources: []Source{p}})
		first := mustPick(t, r)
		for range 100 {
			if got := mustPick(t, r); got != first {
				t.Fatalf("moved from %s to %s", first, got)
			}
		}
		// New servers do not change the choice either.
		p.setMembers(append(p.Members(), serverMember("dc1", 3, gossip.StatusAlive), serverMember("dc1", 4, gossip.StatusAlive))...)
		synctest.Wait()
		if got := mustPick(t, r); got != first || len(r.Servers("")) != 4 {
			t.Errorf("moved from %s to %s among %v", first, got, r.Servers(""))
		}
	})
}

func TestFailedServersBecomeTheLastChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeSource{}
		p.setMembers(serverMember("dc1", 1, gossip.StatusAlive), serverMember("dc1", 2, gossip.StatusAlive), serverMember("dc1", 3, gossip.StatusAlive))
		r := startRouter(t, Config{Sources: []Source{p}})
		var seen []string
		for range 6 {
			a := mustPick(t, r)
			seen = append(seen, a)
			r.NotifyFailed(a)
		}
		if diff := cmp.Diff(seen[:3], seen[3:]); diff != "" || seen[0] == seen[1] || seen[1] == seen[2] {
			t.Errorf("asked %v", seen)
		}
		before := r.Changes().Get()
		r.NotifyFailed("10.9.9.9:8300")
		if r.Changes().Get() != before {
			t.Error("an unknown server changed the list")
		}
	})
}

func TestPick(t *testing.T) {
	alive, failed := gossip.StatusAlive, gossip.StatusFailed
	for _, c := range []struct {
		name    string
		members []gossip.Member
		self    string
		dc      string
		want    string
		kind    failure.Kind
		text    string
	}{
		{name: "only server", members: []gossip.Member{serverMember("dc1", 1, alive)}, want: "10.0.0.1:8300"},
		{name: "named datacenter", members: []gossip.Member{serverMember("dc1", 1, alive)}, dc: "dc1", want: "10.0.0.1:8300"},
		{name: "no members", kind: failure.NoServer, text: "No known Consul servers"},
		{name: "only clients", members: []gossip.Member{clientMember(1)}, kind: failure.NoServer, text: "No known Consul servers"},
		{name: "unknown datacenter", members: []gossip.Member{serverMember("dc1", 1, alive)}, dc: "dc9", kind: failure.NoPath, text: "No path to datacenter"},
		{name: "other datacenter", members: []gossip.Member{serverMember("dc1", 1, alive), serverMember("dc2", 2, alive)}, dc: "dc2", want: "10.0.0.2:8300"},
		{name: "not this server", members: []gossip.Member{serverMember("dc1", 1, alive), serverMember("dc1", 2, alive)}, self: "id-dc1-1", want: "10.0.0.2:8300"},
		{name: "failed ones last", members: []gossip.Member{serverMember("dc1", 1, failed), serverMember("dc1", 2, alive)}, want: "10.0.0.2:8300"},
		{name: "failed one if there is no other", members: []gossip.Member{serverMember("dc1", 1, failed)}, want: "10.0.0.1:8300"},
		{name: "not one that left", members: []gossip.Member{serverMember("dc1", 1, gossip.StatusLeft)}, kind: failure.NoServer, text: "No known Consul servers"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &fakeSource{}
				p.setMembers(c.members...)
				r := startRouter(t, Config{Sources: []Source{p}, SelfID: c.self})
				s, err := r.Pick(c.dc)
				if s.Addr != c.want {
					t.Errorf("got %q, want %q", s.Addr, c.want)
				}
				if (err == nil) != (c.text == "") || err != nil && (err.Error() != c.text || !failure.Is(err, c.kind)) {
					t.Errorf("got error %v of kind %s", err, failure.KindOf(err))
				}
			})
		})
	}
}

func TestRebalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeSource{}
		var members []gossip.Member
		for n := 1; n <= 7; n++ {
			members = append(members, serverMember("dc1", n, gossip.StatusAlive))
		}
		members = append(members, serverMember("dc1", 8, gossip.StatusFailed))
		p.setMembers(members...)
		r := startRouter(t, Config{Sources: []Source{p}})
		firsts := map[string]bool{}
		for range 60 {
			start := r.Changes().Get()
			_, changed := r.Changes().Watch()
			from := time.Now()
			<-changed
			if took := time.Since(from); took < 2*time.Minute || took > 3*time.Minute {
				t.Fatalf("shuffled after %s", took)
			}
			if r.Changes().Get() != start+1 {
				t.Fatal("shuffled twice")
			}
			firsts[mustPick(t, r)] = true
			if last := r.Servers("")[7].Addr; last != "10.0.0.8:8300" {
				t.Fatalf("the failed server is not last, but %s", last)
			}
		}
		if len(firsts) < 5 {
			t.Errorf("in 60 shuffles only %v came first", firsts)
		}
	})
}

func TestRebalanceInterval(t *testing.T) {
	for _, c := range []struct {
		name             string
		members, servers int
		min, max         time.Duration
	}{
		{"no members", 0, 0, 2 * time.Minute, 3 * time.Minute},
		{"a small cluster", 100, 3, 2 * time.Minute, 3 * time.Minute},
		{"ten thousand agents", 10_000, 3, 2 * time.Minute, 3 * time.Minute},
		{"a hundred thousand agents", 100_000, 3, 520 * time.Second, 521 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			for range 100 {
				if got := rebalanceInterval(c.members, c.servers); got < c.min || got > c.max {
					t.Fatalf("got %s", got)
				}
			}
		})
	}
}

func TestServersTrackTheSources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan, wan := &fakeSource{}, &fakeSource{}
		r := startRouter(t, Config{Sources: []Source{lan, wan}})
		_, changed := r.Changes().Watch()
		if _, err := r.Pick(""); err == nil {
			t.Fatal("picked a server although there is none")
		}
		lan.setMembers(serverMember("dc1", 1, gossip.StatusAlive), serverMember("dc1", 2, gossip.StatusAlive))
		<-changed
		first := mustPick(t, r)

		wanMember := serverMember("dc1", 1, gossip.StatusAlive)
		wanMember.Name, wanMember.Addr = "s1.dc1", "192.0.2.1"
		wanOther := serverMember("dc1", 2, gossip.StatusAlive)
		wanOther.Name, wanOther.Addr = "s2.dc1", "192.0.2.2"
		wan.setMembers(wanMember, wanOther, serverMember("dc3", 5, gossip.StatusAlive), serverMember("dc2", 6, gossip.StatusAlive))
		synctest.Wait()
		if diff := cmp.Diff([]string{"dc1", "dc2", "dc3"}, r.Datacenters()); diff != "" {
			t.Error(diff)
		}
		for _, s := range r.Servers("") {
			if strings.HasPrefix(s.Addr, "192.") {
				t.Errorf("the WAN address of a LAN server is used: %+v", s)
			}
		}

		// The current server fails, then restarts at another address. The WAN pool reports both servers as
		// alive all the time.
		which := 1
		if first == "10.0.0.2:8300" {
			which = 2
		}
		lan.setMembers(serverMember("dc1", which, gossip.StatusFailed), serverMember("dc1", 3-which, gossip.StatusAlive))
		synctest.Wait()
		if got := mustPick(t, r); got == first {
			t.Errorf("still picks %s, which failed", got)
		}
		back := serverMember("dc1", which, gossip.StatusAlive)
		back.Addr = "10.0.0.99"
		lan.setMembers(back, serverMember("dc1", 3-which, gossip.StatusLeft))
		synctest.Wait()
		if got := mustPick(t, r); got != "10.0.0.99:8300" || len(r.Servers("")) != 1 {
			t.Errorf("got %s among %v", got, r.Servers(""))
		}
	})
}

func TestRenamedServerIsListedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakeSource{}
		renamed := serverMember("dc1", 1, gossip.StatusAlive)
		renamed.Name, renamed.Addr = "z", "10.0.0.50"
		p.setMembers(serverMember("dc1", 1, gossip.StatusFailed), renamed)
		r := startRouter(t, Config{Sources: []Source{p}})
		if got := r.Servers(""); len(got) != 1 || got[0].Addr != "10.0.0.50:8300" {
			t.Errorf("got %+v", got)
		}
	})
}

// TestNearestServerOfAnotherDatacenter has servers in dc2 at distances in milliseconds. Server 9 has failed.
func TestNearestServerOfAnotherDatacenter(t *testing.T) {
	for _, c := range []struct {
		name      string
		distances map[string]int // by address
		first     []string       // the possible ones
	}{
		{"unknown distances", nil, []string{"10.0.0.1:8300", "10.0.0.2:8300", "10.0.0.3:8300"}},
		{"one is nearer", map[string]int{"10.0.0.1:8300": 90, "10.0.0.2:8300": 20, "10.0.0.3:8300": 40, "10.0.0.9:8300": 1}, []string{"10.0.0.2:8300"}},
		{"two are equally near", map[string]int{"10.0.0.1:8300": 42, "10.0.0.2:8300": 40, "10.0.0.3:8300": 90}, []string{"10.0.0.1:8300", "10.0.0.2:8300"}},
		{"one distance is known", map[string]int{"10.0.0.3:8300": 90}, []string{"10.0.0.3:8300"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				var distances map[string]int
				p := &fakeSource{}
				p.setMembers(serverMember("dc1", 7, gossip.StatusAlive), serverMember("dc2", 1, gossip.StatusAlive), serverMember("dc2", 2, gossip.StatusAlive),
					serverMember("dc2", 3, gossip.StatusAlive), serverMember("dc2", 9, gossip.StatusFailed))
				r := startRouter(t, Config{Sources: []Source{p}, Distance: func(s gossip.Server) (time.Duration, bool) {
					mu.Lock()
					defer mu.Unlock()
					d, ok := distances[s.Addr]
					return time.Duration(d) * time.Millisecond, ok
				}})
				mu.Lock()
				distances = c.distances // measured after the first members were found
				mu.Unlock()
				time.Sleep(resortInterval)
				synctest.Wait()
				seen := map[string]bool{}
				for range 60 {
					s, err := r.Pick("dc2")
					if err != nil {
						t.Fatal(err)
					}
					seen[s.Addr] = true
					if list := r.Servers("dc2"); list[3].Addr != "10.0.0.9:8300" {
						t.Fatalf("the failed server is not last: %+v", list)
					}
					time.Sleep(rebalanceMin + rebalanceSpread)
				}
				if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, c.first) {
					t.Errorf("picked %v, want %v", got, c.first)
				}
			})
		})
	}
}

func BenchmarkPick(b *testing.B) {
	p := &fakeSource{}
	for n := 1; n <= 5; n++ {
		p.members = append(p.members, serverMember("dc1", n, gossip.StatusAlive))
	}
	r := New(Config{Datacenter: "dc1", Sources: []Source{p}})
	r.refreshTable()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := r.Pick(""); err != nil {
			b.Fatal(err)
		}
	}
}
