package outage

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// startServers starts n servers with bootstrap_expect = n.
func startServers(t *testing.T, n int) *cluster {
	t.Helper()
	c := newCluster(t, n, false)
	for i := range n {
		c.start(i, fmt.Sprint("s", i+1), n, nil)
	}
	c.awaitHealthy(0)
	return c
}

// degradedReports returns the reports of a cluster that lacks servers, but can still write.
func degradedReports(state string) []expectation {
	return []expectation{
		{command: "check", code: 1, contains: []string{state}, excludes: []string{"critical"}},
		{command: "doctor", code: 16, contains: []string{state}, excludes: []string{"no leader"}},
	}
}

func TestOneOfFiveServers(t *testing.T) {
	t.Parallel()
	c := startServers(t, 5)
	began := time.Now()
	c.agents[4].Kill()
	c.checkAfterFault("the end of one of five servers", began, []int{0, 1, 2, 3}, degradedReports("4 of 5 servers, failure tolerance 1"), "s5 for ")
	// After it has left the member list, it is briefly still a peer, with an unknown name.
	removed := func(got commandResult) bool {
		return got.code == 0 && !strings.Contains(got.out, "s5") && !strings.Contains(got.out, "unknown")
	}
	c.awaitResult(0, removed, "operator", "raft", "list-peers")

	c.start(4, "s5", 5, nil)
	c.awaitResult(0, func(got commandResult) bool { return strings.Contains(got.out, "not yet voting: s5") }, "check")
	c.awaitHealthy(0)
}

func TestServerThatLeft(t *testing.T) {
	t.Parallel()
	c := startServers(t, 3)
	if got := c.runCtl(2, "leave"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.checkAfterFault("s3 has left", time.Now(), []int{0, 1}, degradedReports("2 of 3 servers, failure tolerance 0"), "s3 for ")
	if got := c.runCtl(0, "operator", "autopilot", "set-config", "-min-quorum", "2"); got.code != 0 {
		t.Fatal(got.out)
	}
	c.awaitHealthy(0)
}

// TestGrownCluster loses a server of a cluster that began with one and has grown to three since. No setting
// contains this number.
func TestGrownCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, false)
	quick := map[string]any{"autopilot": map[string]any{"server_stabilization_time": "1s"}}
	c.start(0, "s1", 1, quick)
	c.awaitResult(0, func(got commandResult) bool { return got.code == 0 }, "check")
	c.start(1, "s2", 1, quick)
	c.start(2, "s3", 1, quick)
	c.awaitResult(0, func(got commandResult) bool { return strings.Contains(got.out, "voters=3") }, "members", "-detailed")
	began := time.Now()
	c.agents[2].Kill()
	c.checkAfterFault("the end of one of three servers", began, []int{0, 1}, degradedReports("2 of 3 servers, failure tolerance 0"), "s3 for ")
}
