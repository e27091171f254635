package gossip_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestProbeShowsTheDirection cuts one direction between two of three agents. All stay alive, because the third one
// probes for them. Neither ping gets a response, but LastPacket shows which direction is cut.
func TestProbeShowsTheDirection(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		b.mustJoin(a)
		c.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
		for _, x := range []*agent{a, b, c} {
			for _, p := range mustProbe(t, x) {
				if p.PingError != nil || p.StreamError != nil || time.Since(p.LastPacket) > time.Second {
					t.Errorf("before the cut: %+v", p)
				}
			}
		}
		l.net.Cut("127.0.0.1", "127.0.0.2")
		time.Sleep(2 * time.Minute)
		waitForStatuses(t, 0, "node-1=alive node-2=alive node-3=alive", a, b, c)
		start := time.Now()
		mustProbe(t, a, "node-2")
		fromB := mustProbe(t, b, "node-1")
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("two probes took %s", took)
		}
		fromA := mustProbe(t, a, "node-2")
		for _, p := range append(fromA, fromB...) {
			if p.PingError == nil || p.StreamError == nil {
				t.Errorf("behind the cut: %+v", p)
			}
		}
		if len(fromA) != 1 || len(fromB) != 1 {
			t.Fatalf("probed %d and %d", len(fromA), len(fromB))
		}
		if fromA[0].LastPacket.Before(start) {
			t.Errorf("node-1 last heard node-2 %s ago, though node-2 pinged it", time.Since(fromA[0].LastPacket))
		}
		if silent := time.Since(fromB[0].LastPacket); silent < time.Minute {
			t.Errorf("node-2 heard node-1 %s ago, from behind the cut", silent)
		}
		if p := mustProbe(t, c); len(p) != 2 || p[0].PingError != nil || p[1].PingError != nil {
			t.Errorf("node-3 is not behind the cut: %+v", p)
		}
	})
}

func mustProbe(t *testing.T, a *agent, names ...string) []gossip.ProbeResult {
	t.Helper()
	p, err := a.Probe(t.Context(), names...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestProbeOfAFailedMember(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2))
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
		b.kill()
		waitForStatuses(t, 20*time.Second, "node-1=alive node-2=failed", a)
		p := mustProbe(t, a)
		if len(p) != 1 || p[0].PingError == nil || p[0].StreamError == nil || p[0].Member.Status != gossip.StatusFailed {
			t.Errorf("got %+v", p)
		}
		if p := mustProbe(t, a, "node-1", "nobody"); len(p) > 0 {
			t.Errorf("got %+v of this agent and an unknown one", p)
		}
	})
}

func TestIsAgentListeningFindsAgentsThatHaveNotJoined(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, member, outside := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3))
		member.mustJoin(a)
		l.startAgent(l.clientConfig(4))
		l.net.Cut("127.0.0.1", "127.0.0.4")
		for _, c := range []struct {
			rule, name, host string
			want             bool
		}{
			{"an agent that runs", "node-3", "127.0.0.3", true},
			{"an unreachable agent", "node-4", "127.0.0.4", false},
			{"a host without an agent", "node-9", "127.0.0.9", false},
			{"the address now belongs to a member", "old", "127.0.0.2", false},
			{"the address now belongs to this agent", "old", "127.0.0.1", false},
			{"a host name", "node-3", "example.com", false},
		} {
			if got := a.IsAgentListening(t.Context(), c.name, c.host); got != c.want {
				t.Errorf("%s: Responds(%s, %s) = %v, want %v", c.rule, c.name, c.host, got, c.want)
			}
		}
		time.Sleep(5 * time.Second)
		waitForStatuses(t, 0, "node-3=alive", outside)
	})
}

func TestProbesAreASample(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a := l.startAgent(l.clientConfig(1))
		for n := 2; n <= 30; n++ {
			c := l.clientConfig(n)
			c.Identity.Server = n%10 == 0
			l.startAgent(c).mustJoin(a)
		}
		time.Sleep(5 * time.Second)
		p := mustProbe(t, a)
		servers := 0
		for _, one := range p {
			if one.Member.Tags["role"] == "consul" {
				servers++
			}
		}
		if len(p) != gossip.MaxProbes || servers != 3 {
			t.Errorf("%d probes, %d of servers", len(p), servers)
		}
	})
}

func TestProbeBeforeThePoolRuns(t *testing.T) {
	p, err := gossip.New((&testNetwork{t: t}).clientConfig(1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Probe(t.Context()); !failure.Is(err, failure.Unavailable) {
		t.Errorf("got %v", err)
	}
}

func TestRejections(t *testing.T) {
	for _, c := range []struct {
		name     string
		one, two string // gossip keys of node-1, and of node-2, which joins
		reason   string
	}{
		{"the same key", redKey, redKey, ""},
		{"another key", redKey, blueKey, api.RejectedOtherKey},
		{"a key missing there", redKey, "", api.RejectedNoRemoteKey},
		{"a key missing here", "", redKey, api.RejectedNoLocalKey},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				one, two := l.clientConfig(1), l.clientConfig(2)
				one.EncryptKey, two.EncryptKey = c.one, c.two
				a, b := l.startAgent(one), l.startAgent(two)
				for range 3 {
					_, _ = b.Join(t.Context(), []string{"127.0.0.1"}) // only a's rejection matters
					time.Sleep(time.Second)
				}
				var got []string
				for _, r := range a.Rejections() {
					got = append(got, fmt.Sprintf("%s %s %t", r.Host, r.Reason, r.Count >= 3 && time.Since(r.Last) < 2*time.Second))
				}
				want := ""
				if c.reason != "" {
					want = "127.0.0.2 " + c.reason + " true"
				}
				if strings.Join(got, ", ") != want {
					t.Errorf("got %v, want %s\n%s", got, want, a.log)
				}
			})
		})
	}
}
