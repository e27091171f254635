package routing

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

func TestForgedGossipDoesNotHideRespondingDatacenter(t *testing.T) {
	const addr = "10.0.0.1:8300"
	withTag := func(name, value string) []gossip.Member {
		m := serverMember("dc2", 1, gossip.StatusAlive)
		m.Tags[name] = value
		return []gossip.Member{m}
	}
	crowd := []gossip.Member{serverMember("dc2", 1, gossip.StatusAlive)}
	for n := 2; n < 200; n++ {
		crowd = append(crowd, serverMember("dc2", n, gossip.StatusAlive))
	}
	for _, c := range []struct {
		name   string
		forged []gossip.Member
		listed bool // whether gossip alone lists the address
	}{
		{"another port", withTag("port", "1"), false},
		{"another datacenter", withTag("dc", "dc3"), false},
		{"another role", withTag("role", "node"), false},
		{"failed", []gossip.Member{serverMember("dc2", 1, gossip.StatusFailed), serverMember("dc2", 2, gossip.StatusAlive)}, true},
		{"left", []gossip.Member{serverMember("dc2", 1, gossip.StatusLeft)}, false},
		{"removed", nil, false},
		{"invented servers that are nearer", crowd, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wan fakeSource
				var stopped atomic.Bool
				wan.setMembers(serverMember("dc2", 1, gossip.StatusAlive))
				r := startRouter(t, Config{
					Sources:  []Source{&fakeSource{}, &wan},
					Distance: func(s gossip.Server) (time.Duration, bool) { return time.Millisecond, s.Addr != addr },
					Probe: func(_ context.Context, s gossip.Server) bool {
						return s.Datacenter == "dc2" && s.Addr == addr && !stopped.Load()
					},
				})
				synctest.Wait()
				wan.setMembers(c.forged...)
				for _, later := range []time.Duration{0, rebalanceMin + rebalanceSpread} {
					time.Sleep(later)
					synctest.Wait()
					if s, err := r.Pick("dc2"); err != nil || s.Addr != addr || s.Status != gossip.StatusAlive {
						t.Fatalf("after %s: picked %s (%s), %v, want %s", later, s.Addr, s.Status, err, addr)
					}
				}
				stopped.Store(true)
				time.Sleep(disputedInterval)
				synctest.Wait()
				listed := slices.ContainsFunc(r.Servers("dc2"), func(s gossip.Server) bool { return s.Addr == addr })
				if listed != c.listed {
					t.Errorf("after the server has stopped: listed = %t, want %t", listed, c.listed)
				}
			})
		})
	}
}
