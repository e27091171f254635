package doctor

import (
	"fmt"
	"testing"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
)

// makeMembers returns a list of n members, of which the last five are servers.
func makeMembers(n int) []*consulapi.AgentMember {
	list := make([]*consulapi.AgentMember, n)
	for i := range list {
		role := "node"
		if i >= n-5 {
			role = "consul"
		}
		list[i] = &consulapi.AgentMember{
			Name: fmt.Sprintf("n%d", i), Addr: fmt.Sprintf("10.0.%d.%d", i/250, i%250), Port: 8301, Status: statusAlive,
			Tags: map[string]string{"role": role, "id": fmt.Sprintf("id%d", i), "build": "1.21.4:ctl"},
		}
	}
	return list
}

// makeLargeCluster returns a cluster of n members with the given number of queried agents. Each has probed 16 others,
// one of which did not respond.
func makeLargeCluster(n, queried int) *clusterState {
	c := &clusterState{now: time.Now()}
	for i := range queried {
		v := &agentView{address: fmt.Sprintf("http://10.0.%d.%d:8500", i/250, i%250), members: makeMembers(n), leader: "10.0.0.1:8300"}
		v.self.Config.NodeName, v.self.Config.Datacenter = fmt.Sprintf("n%d", i), "dc1"
		g := &api.GossipInfo{}
		for k := range 16 {
			seconds := 0.001
			p := api.ProbeResult{Member: fmt.Sprintf("n%d", (i+k+1)%n), Status: statusAlive, PingSeconds: &seconds}
			if k == 0 {
				p.PingSeconds, p.PingError = nil, "no answer"
				v.reprobes = map[string]api.ProbeResult{p.Member: p}
			}
			g.Probes = append(g.Probes, p)
		}
		v.diagnosis = &api.Diagnosis{Gossip: g}
		c.views = append(c.views, v)
	}
	return c
}

func TestAllQueriesServersFirst(t *testing.T) {
	c := makeLargeCluster(5000, 1)
	others := c.unqueriedMembers()
	if len(others) != 4999 {
		t.Fatalf("%d others", len(others))
	}
	for i, at := range others[:5] {
		if want := fmt.Sprintf("http://10.0.19.%d:8500", 245+i); at.Address != want {
			t.Errorf("other %d is %s, want the server at %s", i, at, want)
		}
	}
}

func TestIdenticalMembersAreInterned(t *testing.T) {
	c := makeLargeCluster(100, 3)
	c.views[2].members[7].Status = statusFailed
	c.analyzeAgentViews()
	for i := range 100 {
		a, b, other := c.views[0].members[i], c.views[1].members[i], c.views[2].members[i]
		if a != b || (a == other) != (i != 7) {
			t.Fatalf("member %d: %p %p %p", i, a, b, other)
		}
	}
}

// BenchmarkLargeCluster measures the checks, excluding requests, for 5,000 members with the maximum number queried.
func BenchmarkLargeCluster(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		c := makeLargeCluster(5000, maxDiscoveredMembers)
		b.StartTimer()
		c.analyzeAgentViews()
		if r := runChecks(c); len(r.Findings) == 0 {
			b.Fatal("nothing was found")
		}
	}
}
