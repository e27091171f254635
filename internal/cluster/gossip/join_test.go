package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestJoinAddresses(t *testing.T) {
	for _, c := range []struct {
		name  string
		addrs []string
		want  int
		fail  string // part of the error's text
	}{
		{"without a port", []string{"127.0.0.1"}, 1, ""},
		{"with a port", []string{"127.0.0.1:8301"}, 1, ""},
		{"several", []string{"127.0.0.1", "127.0.0.2"}, 2, ""},
		{"the same one twice", []string{"127.0.0.1", "127.0.0.1:8301", " 127.0.0.1 "}, 1, ""},
		{"IPv6 bare", []string{"fd00::7"}, 1, ""},
		{"IPv6 with a port", []string{"[fd00::7]:8301"}, 1, ""},
		{"IPv4 inside IPv6", []string{"::ffff:127.0.0.1"}, 1, ""},
		{"a name", []string{"servers.example"}, 2, ""},
		{"a name with a port", []string{"servers.example:8301"}, 2, ""},
		{"its own address and another", []string{"127.0.0.9", "127.0.0.1"}, 1, ""},
		{"its own address alone", []string{"127.0.0.9"}, 0, "all addresses point to this agent"},
		{"nobody there", []string{"127.0.0.66"}, 0, "1 error occurred:\n\t* Failed to join 127.0.0.66:8301: dial tcp 127.0.0.66:8301: connect: connection refused (no agent is listening at that address)\n\n"},
		{"one of two there", []string{"127.0.0.66", "127.0.0.1"}, 1, ""},
		{"an unknown name", []string{"nobody.example"}, 0, "Failed to join nobody.example: resolve name: no such host"},
		{"two failures", []string{"nobody.example", "127.0.0.66"}, 0, "2 errors occurred:\n\t* "},
		{"not an address", []string{"http://a"}, 0, "use host or host:port"},
		{"a bad port", []string{"127.0.0.1:99999"}, 0, "the port must be between 1 and 65535"},
		{"empty", []string{""}, 0, "use host or host:port"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				six := l.clientConfig(7)
				six.BindAddr = "fd00::7"
				l.startAgent(l.clientConfig(1))
				l.startAgent(l.clientConfig(2))
				l.startAgentAt("[fd00::7]:8301", six)
				conf := l.clientConfig(9)
				conf.LookupIP = func(_ context.Context, host string) ([]netip.Addr, error) {
					if host != "servers.example" {
						return nil, errors.New("no such host")
					}
					return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")}, nil
				}
				n, err := l.startAgent(conf).Join(t.Context(), c.addrs)
				if n != c.want || (err == nil) != (c.fail == "") || !strings.Contains(errText(err), c.fail) {
					t.Fatalf("got %d, %q; want %d, %q", n, errText(err), c.want, c.fail)
				}
				if err != nil && failure.KindOf(err) != failure.Internal {
					t.Errorf("kind is %s, and so not status 500", failure.KindOf(err))
				}
			})
		})
	}
}

func TestASilentAddressDoesNotDelayTheOthers(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		l.net.Cut("127.0.0.2", "127.0.0.66")
		start := time.Now()
		n, err := b.Join(t.Context(), []string{"127.0.0.66", "127.0.0.1"})
		if n != 1 || err != nil {
			t.Fatalf("got %d, %v", n, err)
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("took %s", took)
		}
		waitForStatuses(t, time.Second, "node-1=alive node-2=alive", a, b)
		start = time.Now()
		if _, err := b.Join(t.Context(), []string{"127.0.0.66"}); err == nil || !strings.Contains(err.Error(), "no response") {
			t.Errorf("got %v", err)
		}
		if took := time.Since(start); took > 6*time.Second {
			t.Errorf("giving up took %s", took)
		}
	})
}

func TestJoinReturnsWhenContextIsDone(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		l.net.Cut("127.0.0.1", "127.0.0.66")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if _, err := a.Join(ctx, []string{"127.0.0.66"}); err == nil {
			t.Error("joined no agent, but returned no error")
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("took %s", took)
		}
	})
}

// startRetryJoin runs a RetryJoin and returns the result of Run.
func (a *agent) startRetryJoin(t *testing.T, cfg gossip.RetryJoinConfig) (*gossip.RetryJoin, <-chan error) {
	t.Helper()
	r, err := gossip.NewRetryJoin(a.Pool, cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		synctest.Wait()
	})
	return r, done
}

func TestAgentsStartedAtOnceFormOnePool(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		list := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
		start := time.Now()
		var agents []*agent
		for n := 2; n <= 5; n++ {
			a := l.startAgent(l.clientConfig(n))
			r, _ := a.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: list})
			synctest.Wait()
			if n == 2 && r.Progress().Get().State != gossip.JoinAlone {
				t.Errorf("progress of the first agent: %q", r.Progress().Get())
			}
			agents = append(agents, a)
		}
		waitForStatuses(t, 2*time.Second, "node-2=alive node-3=alive node-4=alive node-5=alive", agents...)
		t.Logf("one pool after %s", time.Since(start))
	})
}

func TestRetryJoinReportsItsBackoff(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		r, _ := a.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.1", "127.0.0.2"}})
		synctest.Wait()
		p := r.Progress().Get()
		if p.State != gossip.JoinAlone || p.Attempts != 1 || len(p.Failures) != 1 || p.Failures[0].Addr != "127.0.0.2:8301" {
			t.Fatalf("got %+v", p)
		}
		if wait := time.Until(p.NextTry); wait < 100*time.Millisecond || wait > 400*time.Millisecond {
			t.Errorf("the second attempt comes after %s", wait)
		}
		time.Sleep(5 * time.Minute)
		p = r.Progress().Get()
		if p.Attempts < 14 || p.Attempts > 24 {
			t.Errorf("%d attempts in five minutes", p.Attempts)
		}
		if wait := time.Until(p.NextTry); wait > 38*time.Second {
			t.Errorf("the pause grew to %s", wait)
		}
		for _, text := range []string{"address=127.0.0.2:8301", "connection refused", "attempt=3", "retry_in="} {
			if !a.log.contains(text) {
				t.Errorf("no %q in the log:\n%s", text, a.log)
			}
		}
		l.startAgent(l.clientConfig(2))
		time.Sleep(40 * time.Second)
		if p := r.Progress().Get(); p.State != gossip.JoinDone || p.String() != "joined the lan pool" {
			t.Errorf("got %q", p)
		}
	})
}

func TestRetryJoinIsDoneWhenAListedAgentJoinsUs(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		r, _ := a.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.2"}})
		time.Sleep(10 * time.Minute)
		other := l.startAgent(l.clientConfig(3))
		other.mustJoin(a) // not in the list, so it may be in another pool
		synctest.Wait()
		if p := r.Progress().Get(); p.State != gossip.JoinTrying {
			t.Fatalf("done with an agent that is not listed: %q", p)
		}
		l.startAgent(l.clientConfig(2)).mustJoin(other)
		time.Sleep(3 * time.Second)
		if p := r.Progress().Get(); p.State != gossip.JoinDone {
			t.Errorf("got %q", p)
		}
	})
}

// TestServersThatRestartedApartFindEachOther restarts a server after two others have joined each other.
// It lists only itself, as the first server of a cluster may.
func TestServersThatRestartedApartFindEachOther(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		b := l.startAgent(l.serverConfig(2, "")).retryJoinAddrs(t, "127.0.0.1", "127.0.0.3")
		c := l.startAgent(l.serverConfig(3, "")).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
		waitForStatuses(t, 10*time.Second, "node-2=alive node-3=alive", b, c)
		a := l.startAgent(l.serverConfig(1, "")).retryJoinAddrs(t, "127.0.0.1")
		waitForStatuses(t, 40*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
	})
}

// Client agents that restart before the servers find each other, which completes their join.
func TestClientsThatJoinedEachOtherFindTheServers(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		b := l.startAgent(l.clientConfig(2)).retryJoinAddrs(t, "127.0.0.1", "127.0.0.3")
		c := l.startAgent(l.clientConfig(3)).retryJoinAddrs(t, "127.0.0.1", "127.0.0.2")
		waitForStatuses(t, 10*time.Second, "node-2=alive node-3=alive", b, c)
		a := l.startAgent(l.serverConfig(1, ""))
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
	})
}

// fakeSource returns a source that returns these results in turn, and then repeats the last one. It fails if a result
// is nil.
func fakeSource(results ...[]string) gossip.Source {
	return gossip.Source{Name: "provider=x", Addresses: func(context.Context) ([]string, error) {
		found := results[0]
		results = results[min(1, len(results)-1):]
		if found == nil {
			return nil, errors.New("no credentials")
		}
		return found, nil
	}}
}

func TestRetryJoinQueriesItsSources(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, other := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		source := fakeSource(nil, []string{"127.0.0.66", "127.0.0.2"})
		r, _ := a.startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.1"}, Sources: []gossip.Source{source}})
		synctest.Wait()
		p := r.Progress().Get()
		if p.State != gossip.JoinAlone || len(p.Failures) != 1 || p.Failures[0].Error() != "Failed to join provider=x: no credentials" {
			t.Fatalf("with a provider that fails: %+v", p)
		}
		if !a.log.contains("address=provider=x") && !a.log.contains(`address="provider=x"`) {
			t.Errorf("the failure is not in the log:\n%s", a.log)
		}
		waitForStatuses(t, 2*time.Second, "node-1=alive node-2=alive", a, other)
		synctest.Wait()
		if p := r.Progress().Get(); p.State != gossip.JoinDone {
			t.Errorf("with a provider that finds an agent: %q", p)
		}
	})
}

// TestManyAddresses has a source with more addresses than an attempt tries or a log can list.
func TestManyAddresses(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		found := make([]string, 20_000)
		for i := range found {
			found[i] = fmt.Sprintf("127.1.%d.%d", i/250, i%250+1)
		}
		r, _ := a.startRetryJoin(t, gossip.RetryJoinConfig{Sources: []gossip.Source{fakeSource(found)}, MaxAttempts: 1})
		synctest.Wait()
		p := r.Progress().Get()
		if len(p.Failures) != 1000 {
			t.Errorf("%d addresses were tried, want 1000", len(p.Failures))
		}
		if got := a.log.String(); strings.Count(got, "failed to join address") != 10 || !strings.Contains(got, "count=990") || !strings.Contains(got, "found=20000") {
			t.Errorf("want ten addresses, the count of the others, and that there are too many, in the log:\n%.2000s", got)
		}
		if text := (&gossip.JoinError{Failures: p.Failures}).Error(); !strings.HasPrefix(text, "1000 errors occurred:") || strings.Count(text, "Failed to join") != 10 || !strings.Contains(text, "and 990 more") {
			t.Errorf("the error is %.2000s", text)
		}
		if text := p.String(); !strings.HasSuffix(text, " and 990 more") || strings.Count(text, "127.1.") != 10 {
			t.Errorf("the progress is %.2000s", text)
		}
	})
}

func TestRetryJoinSkipsSourcesIfAnAddressResponds(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		l.startAgent(l.clientConfig(2))
		unused := gossip.Source{Name: "provider=x", Addresses: func(context.Context) ([]string, error) {
			t.Error("a source was asked")
			return nil, nil
		}}
		r, _ := l.startAgent(l.clientConfig(1)).startRetryJoin(t, gossip.RetryJoinConfig{Addresses: []string{"127.0.0.2"}, Sources: []gossip.Source{unused}})
		synctest.Wait()
		time.Sleep(time.Second)
		if p := r.Progress().Get(); p.State != gossip.JoinDone {
			t.Errorf("got %q", p)
		}
	})
}

func TestJoinMissing(t *testing.T) {
	for _, c := range []struct {
		name         string
		addrs, found []string // found is nil if the provider fails
		want         string
	}{
		{"all are there", []string{"127.0.0.1"}, []string{"127.0.0.2"}, ""},
		{"an address is silent", []string{"127.0.0.66", "127.0.0.2"}, []string{}, "127.0.0.66"},
		{"a machine that the provider knows is silent", []string{"127.0.0.2"}, []string{"127.0.0.66"}, "127.0.0.66"},
		{"the provider fails", []string{"127.0.0.2"}, nil, "provider=x"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				a := l.startAgent(l.clientConfig(1))
				l.startAgent(l.clientConfig(2))
				if got := strings.Join(a.JoinMissing(t.Context(), c.addrs, []gossip.Source{fakeSource(c.found)}), " "); got != c.want {
					t.Errorf("missing: %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestRetryMax(t *testing.T) {
	for _, c := range []struct {
		name  string
		addrs []string
		end   time.Duration // time at which the agent gives up; 0 is never
	}{
		{"ends the agent", []string{"127.0.0.2"}, 90 * time.Second},
		{"does not end an agent that is in its own list", []string{"127.0.0.1", "127.0.0.2"}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				start := time.Now()
				r, done := l.startAgent(l.clientConfig(1)).startRetryJoin(t, gossip.RetryJoinConfig{Addresses: c.addrs, MaxAttempts: 3})
				select {
				case err := <-done:
					if c.end == 0 {
						t.Fatalf("ended after %s with %v", time.Since(start), err)
					}
					if took := time.Since(start); took < c.end || took > c.end+40*time.Second {
						t.Errorf("ended after %s", took)
					}
					if err == nil || !strings.Contains(err.Error(), "retry_max exceeded") || !strings.Contains(err.Error(), "127.0.0.2:8301") {
						t.Errorf("got %v", err)
					}
					if s := r.Progress().Get().State; s != gossip.JoinGaveUp {
						t.Errorf("state is %d", s)
					}
				case <-time.After(time.Hour):
					if c.end != 0 {
						t.Fatal("continues without end")
					}
				}
			})
		})
	}
}

func TestRetryJoinRejectsInvalidAddresses(t *testing.T) {
	for _, addr := range []string{"http://127.0.0.1", "127.0.0.1:x"} {
		t.Run(addr, func(t *testing.T) {
			conf := gossip.DefaultConfig(gossip.LAN)
			conf.NodeName, conf.Identity.Datacenter = "a", "dc1"
			p, err := gossip.New(conf)
			if err != nil {
				t.Fatal(err)
			}
			_, err = gossip.NewRetryJoin(p, gossip.RetryJoinConfig{Addresses: []string{addr}})
			if !failure.Is(err, failure.Invalid) || !strings.Contains(err.Error(), "retry_join") {
				t.Errorf("got %v", err)
			}
		})
	}
}
