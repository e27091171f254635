package gossip_test

import (
	"strings"
	"testing"
	"time"
)

// TestPruneReachesAllAgents deletes a failed member while another agent loses all packets for a moment.
func TestPruneReachesAllAgents(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		a, b, c, dead := l.startAgent(l.clientConfig(1)), l.startAgent(l.clientConfig(2)), l.startAgent(l.clientConfig(3)), l.startAgent(l.clientConfig(4))
		for _, other := range []*agent{b, c, dead} {
			other.mustJoin(a)
		}
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive node-4=alive", a, b, c)
		dead.kill()
		waitForStatuses(t, time.Minute, "node-1=alive node-2=alive node-3=alive node-4=failed", a, b, c)

		l.net.Cut("127.0.0.1", "127.0.0.3")
		l.net.Cut("127.0.0.2", "127.0.0.3")
		time.AfterFunc(900*time.Millisecond, l.net.HealAll)
		if err := a.ForceLeave(t.Context(), "node-4", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		for _, one := range []*agent{a, b, c} {
			if strings.Contains(one.memberStatuses(), "node-4") {
				t.Errorf("%s still sees %s", one.LocalMember().Name, one.memberStatuses())
			}
		}
	})
}

// TestLeaveDuringPushPull leaves at various moments after a server has started, while it exchanges member lists with
// the other servers.
func TestLeaveDuringPushPull(t *testing.T) {
	for after := 25 * time.Millisecond; after < 500*time.Millisecond; after += 50 * time.Millisecond {
		t.Run(after.String(), func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				a, b := l.startAgent(l.serverConfig(1, "")), l.startAgent(l.serverConfig(2, ""))
				b.mustJoin(a)
				l.delay = 100 * time.Millisecond
				c := l.startAgent(l.serverConfig(3, "")).retryJoinAddrs(t, "127.0.0.1")
				time.Sleep(after)
				if err := c.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				c.kill()
				waitForStatuses(t, 2*time.Minute, "node-1=alive node-2=alive node-3=left", a, b)
			})
		})
	}
}
