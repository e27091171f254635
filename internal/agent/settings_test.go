package agent

import (
	"net/netip"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/config"
)

func TestSingleServerRejectsCorruptData(t *testing.T) {
	t.Parallel()
	self := config.Endpoint{Bind: netip.MustParseAddrPort("0.0.0.0:8301"), Advertise: netip.MustParseAddrPort("10.0.0.1:8301")}
	v6 := config.Endpoint{Bind: netip.MustParseAddrPort("[::1]:8301"), Advertise: netip.MustParseAddrPort("[::1]:8301")}
	tests := []struct {
		name   string
		expect int
		at     config.Endpoint
		join   []string
		reject bool
	}{
		{"nobody to join", 1, self, nil, true},
		{"itself to join", 1, self, []string{"10.0.0.1"}, true},
		{"itself to join, with a port", 1, self, []string{"10.0.0.1:8301", "0.0.0.0"}, true},
		{"itself to join, over IPv6", 1, v6, []string{"::1", "[::1]", "[::1]:8301"}, true},
		{"another to join", 1, self, []string{"10.0.0.1", "10.0.0.2"}, false},
		{"a name to join", 1, self, []string{"consul.example"}, false},
		{"one of three", 3, self, []string{"10.0.0.1"}, false},
		{"added to a cluster", 0, self, nil, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			rt := &config.Runtime{Config: &config.Config{}, SerfLAN: tt.at}
			rt.Expect, rt.RetryJoin = tt.expect, tt.join
			rt.Performance.RaftMultiplier = 1
			if got := raftSettings(rt).OnCorruption == consensus.FailStart; got != tt.reject {
				t.Errorf("refuses a damaged disk: %t, want %t", got, tt.reject)
			}
		})
	}
}

func TestServersPublishClusterIDFromTheStart(t *testing.T) {
	t.Parallel()
	self := identity.Identity{Server: "id", Cluster: "cluster"}
	tests := []struct {
		name   string
		server bool
		own    identity.Identity
		want   string
	}{
		{"a server that belongs to a cluster", true, self, "cluster"},
		{"an empty server", true, identity.Identity{Server: "id"}, ""},
		{"a client", false, identity.Identity{}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			rt := &config.Runtime{Config: &config.Config{Server: tt.server}}
			if got := gossipIdentity(rt, "id", tt.own).ClusterID; got != tt.want {
				t.Errorf("the first message names cluster %q, want %q", got, tt.want)
			}
		})
	}
}
