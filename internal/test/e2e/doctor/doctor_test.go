package doctor

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

func TestSkewedClock(t *testing.T) {
	if !agentproc.CanShiftClock {
		t.Skip("a program's clock can be shifted only on Linux on amd64")
	}
	t.Parallel()
	w := newCluster(t, 2)
	w.start(0, w.serverSpec(0, 1))
	c := w.clientSpec(1, 1)
	c.Spawn = func(cmd *exec.Cmd) error { return agentproc.StartWithClock(cmd, -90*time.Second) }
	w.start(1, c)
	w.awaitDiagnosis(diagnosis{
		findings: "warning clock/c2",
		evidence: []string{"the clock on c2 (" + w.apiURLs[1] + ") is 1m", " behind the local clock (±"},
		fix:      []string{"NTP service"},
		text:     []string{"  clock: The clock on c2 differs from the local clock.\n"},
	})
}

func TestVersionSkew(t *testing.T) {
	t.Parallel()
	w := newCluster(t, 2)
	w.start(0, w.serverSpec(0, 1))
	c := w.clientSpec(1, 1)
	c.Binary = binaryPath(olderVersion)
	w.start(1, c)
	w.awaitDiagnosis(diagnosis{
		findings: "warning version",
		evidence: []string{"1.1.0: c2", "1.2.0: s1"},
		fix:      []string{"Finish the upgrade"},
		text:     []string{"  version: Members are running 2 different versions.\n"},
	})
}

func TestIntegrationOneWayGossip(t *testing.T) {
	t.Parallel()
	w := newNetworkCluster(t, 3)
	w.startServers(3)
	if err := w.fabric.CutLink(0, 1, 8301); err != nil {
		t.Fatal(err)
	}
	w.awaitDiagnosis(diagnosis{
		findings: "critical gossip/s1",
		evidence: []string{"s1 (" + w.apiURLs[0] + ") pinged s2 at " + w.addrs[1] + ":8301 over UDP: no response"},
		fix:      []string{"Open the gossip port", "from s1 to s2"},
		text:     []string{"  gossip: Gossip is blocked in one direction: packets from s1 do not reach s2, but the reverse direction works.\n"},
	})
	if err := w.fabric.RestoreLinks(0); err != nil {
		t.Fatal(err)
	}
	w.awaitHealthy()
}

func TestIntegrationWrongGossipKey(t *testing.T) {
	t.Parallel()
	w := newNetworkCluster(t, 2)
	w.startServers(1)
	c := w.clientSpec(1, 1)
	c.Extra["encrypt"] = otherGossipKey
	w.start(1, c)
	fix := []string{"serf/local.keyring"}
	w.awaitDiagnosis(diagnosis{findings: "critical gossip-key/" + w.addrs[1], evidence: []string{"s1 (" + w.apiURLs[0] + ") rejected gossip from " + w.addrs[1]}, fix: fix}, "-http-addr", w.apiURLs[0])
	w.awaitDiagnosis(diagnosis{findings: "critical gossip-key/c2", evidence: []string{"c2 (" + w.apiURLs[1] + ") failed to join after"}, fix: fix}, "-http-addr", w.apiURLs[1])
	w.awaitDiagnosis(diagnosis{findings: "critical gossip-key/c2", evidence: []string{"s1 (" + w.apiURLs[0] + ") rejected gossip from " + w.addrs[1], "c2 (" + w.apiURLs[1] + ") failed to join after"}, fix: fix})
}

func TestIntegrationOpenScriptChecks(t *testing.T) {
	t.Parallel()
	w := newNetworkCluster(t, 2)
	w.startServers(1)
	c := w.clientSpec(1, 1)
	c.Extra["enable_script_checks"] = true
	c.Extra["addresses"] = map[string]any{"http": "127.0.0.1 " + w.addrs[1]}
	w.start(1, c)
	w.awaitDiagnosis(diagnosis{
		findings: "critical script-checks/c2, warning http/c2",
		evidence: []string{"c2 (" + w.apiURLs[1] + ") has enable_script_checks set and serves its API at tcp://" + w.addrs[1] + ":8500"},
		fix:      []string{"enable_local_script_checks"},
	})
}

func TestHealthyThenFailingServerThenNoQuorum(t *testing.T) {
	t.Parallel()
	w := newCluster(t, 4)
	w.start(3, w.clientSpec(3, 3))
	w.startServers(3)
	conf := filepath.Join(w.procs[2].Spec.Dir, "config")
	healthy := diagnosis{text: []string{"Queried s3 (" + w.apiURLs[2] + ").\n"}}
	w.awaitDiagnosis(healthy, "-config-dir", conf) // no finding that the agent's own ports are in use
	w.procs[2].Kill()
	w.awaitDiagnosis(diagnosis{text: []string{"  cluster state: Error querying the agent at " + w.apiURLs[2]}}, "-config-dir", conf)
	w.awaitDiagnosis(diagnosis{
		findings: "warning member/s3",
		evidence: []string{"s1 (" + w.apiURLs[0] + ") reports s3 (" + w.addrs[2] + ") as failed", "2 of 3 servers, failure tolerance 0", "the server is still a Raft peer"},
		fix:      []string{"Restart the agent on s3", "ctl force-leave s3", "ctl operator raft remove-peer -id "},
		text:     []string{"  member: Server s3 has failed.\n"},
	})
	w.procs[1].Kill()
	w.awaitDiagnosis(diagnosis{
		findings: "critical quorum, critical member/s2, critical member/s3",
		evidence: []string{"s1 (" + w.apiURLs[0] + ") has no known leader", "s2 (" + w.addrs[1] + ":8300): failed"},
		fix:      []string{"Start at least 1 of the missing servers"},
		text:     []string{"  quorum: No quorum: 1 of 3 voting servers are alive, 2 needed. The cluster cannot accept writes.\n"},
	})
	w.start(1, w.serverSpec(1, 3))
	w.start(2, w.serverSpec(2, 3))
	w.awaitHealthy()
}

// TestStaleRaftPeer restarts two of three servers without their gossip files, so that only their
// Raft logs name the third server.
func TestStaleRaftPeer(t *testing.T) {
	t.Parallel()
	w := newCluster(t, 3)
	w.startServers(3)
	peers := w.mustRunCtl("operator", "raft", "list-peers", "-http-addr", w.apiURLs[0])
	fields := strings.Fields(regexp.MustCompile(`(?m)^s3 .*$`).FindString(peers))
	if len(fields) < 2 {
		t.Fatalf("the list of Raft peers has no s3:\n%s", peers)
	}
	id := fields[1]
	for _, p := range w.procs {
		p.Kill()
	}
	for i := range 2 {
		if err := os.RemoveAll(filepath.Join(w.procs[i].Spec.Dir, "data", "serf")); err != nil {
			t.Fatal(err)
		}
		s := w.serverSpec(i, 3)
		s.Join = w.addrs[:2]
		w.start(i, s)
	}
	w.awaitDiagnosis(diagnosis{
		findings: "warning stale-peer/" + id,
		evidence: []string{"the Raft configuration lists " + id + " at " + w.addrs[2] + ":8300 (voter: true)", "gossip status: not a member, according to s1"},
		fix:      []string{"`ctl operator raft remove-peer -id " + id + "`"},
		text:     []string{"it counts toward quorum but never votes.\n"},
	})
	w.mustRunCtl("operator", "raft", "remove-peer", "-http-addr", w.apiURLs[0], "-id", id)
	w.awaitDiagnosis(diagnosis{
		findings: "warning servers",
		evidence: []string{"bootstrap_expect is 3, but the current voter count is 2"},
		fix:      []string{"`ctl operator autopilot set-config -min-quorum 2`"},
		text:     []string{"Leader s", "; 2 of 3 servers, failure tolerance 0.\n"},
	})
	w.mustRunCtl("operator", "autopilot", "set-config", "-http-addr", w.apiURLs[0], "-min-quorum", "2")
	w.awaitHealthy()
}
