package forward

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// awaitedServer is a server that accepts connections after up, and holds calls until ready.
type awaitedServer struct {
	up, ready time.Duration
	legacy    bool
}

// startWithAwaitedServers is startWithServers for Await. It also returns the number of calls that reach a server.
func startWithAwaitedServers(t *testing.T, localDC string, servers [3]awaitedServer) (*Forwarder, []string, *atomic.Int64) {
	f, addrs := startWithServers(t, localDC, [3]fakeServer{withLeader, withLeader, withLeader})
	began, calls := time.Now(), new(atomic.Int64)
	f.awaitConnection = func(ctx context.Context, _ *rpc.Pool, addr string) bool {
		return backoff.Sleep(ctx, servers[slices.Index(addrs, addr)].up-time.Since(began))
	}
	f.callAwait = func(ctx context.Context, _ *rpc.Pool, addr string, _ *awaitRequest) error {
		s := servers[slices.Index(addrs, addr)]
		if time.Since(began) < s.up {
			return failure.New(failure.Unavailable, "connection refused")
		}
		if calls.Add(1); s.legacy {
			return failure.New(failure.Unsupported, "unknown method")
		}
		if !backoff.Sleep(ctx, s.ready-time.Since(began)) {
			return failure.Wrap(failure.Timeout, ctx.Err())
		}
		return nil
	}
	return f, addrs, calls
}

// TestAwait lets a hundred requests wait for up to a minute.
func TestAwait(t *testing.T) {
	const limit, ms = time.Minute, time.Millisecond
	down, leaderless := awaitedServer{up: time.Hour}, awaitedServer{ready: time.Hour}
	type servers = [3]awaitedServer
	for _, c := range []struct {
		name    string
		from    string // datacenter
		servers servers
		took    time.Duration
		calls   int64
		next    int // the server for the next request
	}{
		{"a short election", "dc1", servers{{ready: 40 * ms}, {}, {}}, 40 * ms, 1, 0},
		{"a long election", "dc1", servers{{ready: 5000 * ms}, {ready: 4990 * ms}, down}, 5000 * ms, 2, 0},
		{"no quorum", "dc1", servers{leaderless, leaderless, leaderless}, limit, 3, 0},
		{"a partitioned server", "dc1", servers{leaderless, leaderless, {}}, electionGrace + preferenceGrace, 3, 2},
		{"a crashed server", "dc1", servers{down, {ready: ms}, {}}, ms, 1, 1},
		{"all servers restart", "dc1", servers{down, down, {up: 3000 * ms, ready: 4000 * ms}}, 4000 * ms, 1, 2},
		{"all servers are down", "dc1", servers{down, down, down}, limit, 0, 0},
		{"an election in another datacenter", "dc2", servers{down, {ready: 900 * ms}, leaderless}, 900 * ms, 2, 1},
		{"another datacenter is down", "dc2", servers{down, down, down}, 0, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, addrs, calls := startWithAwaitedServers(t, c.from, c.servers)
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				began := time.Now()
				var requests sync.WaitGroup
				for range 100 {
					requests.Go(func() { f.Await(ctx, "dc1", httpapi.NeedLeader) })
				}
				requests.Wait()
				if took := time.Since(began); took != c.took || calls.Load() != c.calls {
					t.Errorf("waited %v with %d calls, want %v and %d", took, calls.Load(), c.took, c.calls)
				}
				if got := f.router.Servers("dc1")[0].Addr; got != addrs[c.next] {
					t.Errorf("the next request goes to %s, want number %d of %q", got, c.next, addrs)
				}
			})
		})
	}
}

func TestAwaitDoesNotKeepCallingOlderServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _, calls := startWithAwaitedServers(t, "dc1", [3]awaitedServer{{legacy: true}, {legacy: true}, {legacy: true}})
		for range 100 {
			f.Await(t.Context(), "", httpapi.NeedLeader)
			time.Sleep(legacyInterval / 50)
		}
		if got := calls.Load(); got != 2 {
			t.Errorf("100 waits in two intervals made %d calls, want 2", got)
		}
	})
}

// TestAwaitEndsWhenServersFail checks that requests need not wait for their timeout to fail with NoServer.
func TestAwaitEndsWhenServersFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := awaitedServer{up: time.Hour}
		f, _, _ := startWithAwaitedServers(t, "dc1", [3]awaitedServer{down, down, down})
		lan := f.cfg.Sources[0].(*threeServers)
		time.AfterFunc(time.Second, func() {
			lan.status.Store(int64(gossip.StatusFailed))
			lan.changes.Update(func(n uint64) uint64 { return n + 1 })
		})
		began := time.Now()
		if f.Await(t.Context(), "", httpapi.NeedConnection); time.Since(began) != time.Second {
			t.Errorf("waited %v, want 1s", time.Since(began))
		}
	})
}

// TestServerReleasesBackgroundRequestsGradually lets agents wait on a server that gets a leader after a second.
func TestServerReleasesBackgroundRequestsGradually(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits, background atomic.Int64
		f := New(Config{Datacenter: "dc1", Server: &Server{Await: func(context.Context, httpapi.Need) {
			waits.Add(1)
			time.Sleep(time.Second)
		}}})
		began := time.Now()
		call := func(req awaitRequest) time.Duration {
			if _, err := f.handleAwait(t.Context(), &req); err != nil {
				t.Errorf("%+v: %v", req, err)
			}
			return time.Since(began)
		}
		for _, req := range []awaitRequest{{Need: 200}, {Need: uint8(httpapi.NeedLeader), Datacenter: "unknown"}} {
			if took := call(req); took != 0 {
				t.Errorf("%+v was held for %v, want 0s", req, took)
			}
		}
		var agents sync.WaitGroup
		for range releaseBurst + 2*releaseRate {
			agents.Go(func() {
				call(awaitRequest{Need: uint8(httpapi.NeedLeader), Background: true})
				background.Add(1)
			})
		}
		if took := call(awaitRequest{Need: uint8(httpapi.NeedLeader), Datacenter: "DC1"}); took != time.Second {
			t.Errorf("a client's request was held for %v, want 1s", took)
		}
		time.Sleep(time.Second + time.Microsecond)
		if got := background.Load(); got != releaseBurst+releaseRate || waits.Load() != 1 {
			t.Errorf("released %d agents in the first second after %d waits, want %d and 1", got, waits.Load(), releaseBurst+releaseRate)
		}
		agents.Wait()
	})
}

func TestLateReadsShareAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int64
		busy := func(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
			delay := time.Second
			if req.Path == probeRequest.Path {
				probes.Add(1)
				delay = lanProbe.timeout / 2
			}
			time.Sleep(delay)
			return withLeader(ctx, req)
		}
		f, _ := startWithServers(t, "dc1", [3]fakeServer{busy, busy, busy})
		var reads sync.WaitGroup
		for range 100 {
			reads.Go(func() {
				if _, err := f.Forward(t.Context(), httpapi.Server, "", &httpapi.WireRequest{Method: "GET", Path: "/v1/kv/a"}); err != nil {
					t.Error(err)
				}
			})
		}
		if reads.Wait(); probes.Load() != 1 {
			t.Errorf("100 late reads caused %d probes, want 1", probes.Load())
		}
	})
}
