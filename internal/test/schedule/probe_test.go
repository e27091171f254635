package schedule

import (
	"testing"
	"time"
)

func TestCheckVotersRequiresAllServers(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name    string
		servers int // the Raft configuration has three voters
		want    bool
	}{
		{"a voter is no server", 2, false},
		{"all servers are voters", 3, true},
		{"a server is no voter", 4, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			cluster := &serverGroup{Cluster: &threeVoters{}}
			for i := range tt.servers {
				cluster.addToSlot(i, Server{Addr: serverAddr(i)})
			}
			p := &prober{ctx: t.Context(), cluster: cluster, clock: func() time.Duration { return 0 }}
			if err := p.checkVoters(); (err == nil) != tt.want {
				t.Errorf("whole with %d servers and 3 voters = %v, want no error: %t", tt.servers, err, tt.want)
			}
		})
	}
}
